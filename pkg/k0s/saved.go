package k0s

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"path"
	"regexp"
	"strconv"
	"time"

	"github.com/kubectl-ha/kubectl-ha/pkg/shell"
)

// BackupDir is the folder with the backups that stay on a controller. Only root can enter it.
const BackupDir = keptDir + "/backups"

// SavedBackup is a file in BackupDir.
type SavedBackup struct {
	Name  string    `json:"name"`
	Taken time.Time `json:"taken"`
	Size  int64     `json:"size"`                 // in bytes
	K0s   string    `json:"k0sVersion,omitempty"` // empty if the backup doesn't say
}

// listBackups finds the version in the description, which follows the archive's first header.
const listBackups = `cd ` + BackupDir + ` 2>/dev/null || exit 0
for file in *; do
	[ -f "$file" ] || continue
	version=$(gzip -dc <"$file" 2>/dev/null | head -c 1024 | tr -d '\0' | sed -n 's/^k0s //p')
	echo "$(stat -L -c '%Y %s' "./$file") $file $version"
done`

var savedLine = regexp.MustCompile(`(?m)^(\d{1,12}) (\d{1,15}) (\w[\w.-]{0,254})(?: (\S*))?$`)

// ListBackups returns the files in BackupDir, sorted by name.
func (n *Instance) ListBackups(ctx context.Context) ([]SavedBackup, error) {
	out, err := n.Conn.Output(ctx, shell.Script(listBackups), nil)
	if err != nil {
		return nil, fmt.Errorf("listing backups: %w", err)
	}
	var all []SavedBackup
	for _, match := range savedLine.FindAllStringSubmatch(out, -1) {
		seconds, _ := strconv.ParseInt(match[1], 10, 64) // the pattern only matches valid numbers
		size, _ := strconv.ParseInt(match[2], 10, 64)
		version, _ := ParseVersion(match[4])
		all = append(all, SavedBackup{Name: match[3], Taken: time.Unix(seconds, 0).UTC(), Size: size, K0s: version.String()})
	}
	return all, nil
}

// CopyBackup streams a file in BackupDir to out.
func (n *Instance) CopyBackup(ctx context.Context, name string, out io.Writer) error {
	if err := n.Conn.Stream(ctx, shell.Exec("cat", path.Join(BackupDir, name)), nil, out); err != nil {
		return fmt.Errorf("reading the backup %s: %w", name, err)
	}
	return nil
}

// saveBackup writes its input and the output of a `k0s backup` command to the file $name.
const saveBackup = writtenFunctions + `umask 077
folder=` + BackupDir + `
mkdir -p /run/kubectl-ha && exec 9>/run/kubectl-ha/backup.lock && flock 9 || exit 1
trap 'discard "$folder/.saving-"' EXIT
trap 'exit 1' HUP INT TERM PIPE
mkdir -p "$folder" && scratch "$folder/.saving-" && { cat && TMPDIR=$part "$@"; } >"$part/new" &&
	gzip -t <"$part/new" && sync "$part/new" && place "$part/new" "$folder/$name"`

// SaveBackup is like Backup, but writes the backup to a file in BackupDir. It only checks the archive's checksum.
func (n *Instance) SaveBackup(ctx context.Context, cluster, name string) error {
	size, err := n.diskUsage(ctx, n.memberDir()+"/snap/db", n.dataDir()+"/images")
	if err == nil {
		err = n.checkSpace(ctx, "a backup", BackupDir, 2*size) // k0s copies the database first
	}
	var start []byte
	if err == nil {
		start, err = n.describe(ctx, cluster)
	}
	if err == nil {
		script := shell.Script(saveBackup, n.backupCommand()...).With("name", name)
		err = n.Conn.Stream(ctx, script, bytes.NewReader(start), nil)
	}
	if err != nil {
		return fmt.Errorf("backing up k0s: %w", err)
	}
	return nil
}

// OwnBackups returns the paths of the backups in BackupDir that this host has written.
func (n *Instance) OwnBackups(ctx context.Context) ([]string, error) {
	out, err := n.Conn.Output(ctx, shell.Script(writtenFunctions+`own `+BackupDir+`/`), nil)
	if err != nil {
		return nil, fmt.Errorf("listing backups: %w", err)
	}
	return ownBackup.FindAllString(out, -1), nil
}

var ownBackup = regexp.MustCompile(`(?m)^` + BackupDir + `/\w[\w.-]{0,254}$`)

// deleteBackups needs writtenFunctions.
const deleteBackups = `discard ` + BackupDir + `/ && { rmdir ` + BackupDir + ` 2>/dev/null || :; }`

// DeleteBackups deletes what this host has written to BackupDir. The folder stays if it's a link or a mount point, or
// has other files.
func (n *Instance) DeleteBackups(ctx context.Context) error {
	if _, err := n.Conn.Output(ctx, shell.Script(writtenFunctions+deleteBackups), nil); err != nil {
		return fmt.Errorf("deleting backups: %w", err)
	}
	return nil
}
