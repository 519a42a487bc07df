package k0s

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/kubectl-ha/kubectl-ha/pkg/etcd"
	"github.com/kubectl-ha/kubectl-ha/pkg/shell"
)

// Checkpoint tells the next run how far an interrupted recovery, restore or move has come. It's in etcd's data, so it
// disappears with that data. The host may have been repaired since, so compare the checkpoint with the host before you use
// it.
type Checkpoint struct {
	Cluster string    `json:"cluster"` // fingerprint of the cluster's CA
	Began   time.Time `json:"began"`   // when the first run began

	// Backup is the checksum of the snapshot that a restore has created the data from.
	Backup []byte `json:"backup,omitempty"`
	// Restoring is set until a restore has run the steps that need the backup. After those, ha init can finish it.
	Restoring bool `json:"restoring,omitempty"`
	// Restored is when the run began that finished those steps.
	Restored time.Time `json:"restored,omitzero"`
	// OutOfService has the SSH addresses of the workers that were out of service when a restore began.
	OutOfService []string `json:"outOfService,omitempty"`

	// MovedFrom is the host's previous address, while ha apply moves it to a new one.
	MovedFrom string `json:"movedFrom,omitempty"`

	EtcdCluster uint64        `json:"etcdCluster,omitempty"` // ID of etcd's cluster, which a restore changes
	Member      uint64        `json:"member,omitempty"`      // ID of the host's member; 0 if its etcd didn't respond
	Index       uint64        `json:"index,omitempty"`       // its last committed log entry before k0s was stopped
	Members     []etcd.Member `json:"members,omitempty"`     // before the recovery
	Survivor    uint64        `json:"survivor,omitempty"`    // ID of the member that becomes the only one
	Isolated    bool          `json:"isolated,omitempty"`    // etcd may have removed the other members from this data
	Joining     []string      `json:"joining,omitempty"`     // SSH addresses of the controllers that still have to join

	// Unchanged is set if etcd hasn't added anything to its log since the command that left the checkpoint.
	// Instance.Checkpoint finds that out, and ignores the value in the file.
	Unchanged bool `json:"unchanged,omitempty"`
}

// NeedsBackup reports whether the checkpoint is from a restore that only the same command can finish. If the user has started
// k0s again with the data from before, that restore is over. The checkpoint can be nil.
func (checkpoint *Checkpoint) NeedsBackup() bool {
	return checkpoint != nil && checkpoint.Restoring && (checkpoint.Backup != nil || checkpoint.Unchanged)
}

// checkpointName is in a folder whose other files etcd ignores.
const checkpointName = "kubectl-ha.checkpoint"

// memberDir returns the folder with all data of the etcd member. The folder above it can be a link or a mount point.
func (n *Instance) memberDir() string { return path.Join(n.dataDir(), "etcd", "member") }

// lockData waits for other commands that work on the data in $member. They continue if their SSH connection is lost.
// The stamp changes whenever etcd adds to its log. Without a quorum, it doesn't.
const lockData = `mkdir -p -m 0700 /run/kubectl-ha && exec 9>/run/kubectl-ha/data.lock || exit 1
timeout 600 flock 9 || { echo "another command is still working on etcd's data" >&2; exit 1; }
stamp() { (cd "$member/wal" && set -- *.wal && shift $(($# - 1)) && sha256sum "$1") 2>/dev/null; }
`

// checkpointWork writes $checkpoint before the rest of the script, and again with a stamp when the script and process $pid have
// ended.
const checkpointWork = `write() {
	[ -d "$member" ] || return 0
	file=$member/` + checkpointName + `
	rm -f "$file.part" && (set -C && printf '%s\n%s\n' "$checkpoint" "$1" >"$file.part") && sync "$file.part" &&
		mv -fT "$file.part" "$file"
}
write '' || exit 1
trap 'code=$?; [ -z "$pid" ] || wait "$pid"; write "$(stamp)" && exit $code; exit 1' EXIT
trap 'exit 1' HUP INT TERM PIPE
pid=
`

// lockedData returns a script that has etcd's data to itself. The variable member is the folder with that data.
// The script can use writtenFunctions.
func (n *Instance) lockedData(script shell.Command) shell.Command {
	return shell.Format("%s%s", shell.Script(writtenFunctions+lockData), script).With("member", n.memberDir())
}

// withData runs a script like lockedData describes.
func (n *Instance) withData(ctx context.Context, script shell.Command, stdin io.Reader) (string, error) {
	return n.Conn.Output(ctx, n.lockedData(script), stdin)
}

// withCheckpoint is like withData, and leaves a checkpoint about the data as the script has left it.
func (n *Instance) withCheckpoint(ctx context.Context, checkpoint Checkpoint, script shell.Command, stdin io.Reader) error {
	_, err := n.withData(ctx, shell.Format("%s%s", checkpoint.script(), script), stdin)
	return err
}

// script returns checkpointWork for this checkpoint.
func (checkpoint *Checkpoint) script() shell.Command {
	text, _ := json.Marshal(checkpoint) //nolint:errchkjson // it only fails for years after 9999
	return shell.Script(checkpointWork).With("checkpoint", string(text))
}

// WriteCheckpoint replaces the host's checkpoint. Without etcd data, it does nothing.
func (n *Instance) WriteCheckpoint(ctx context.Context, checkpoint Checkpoint) error {
	if err := n.withCheckpoint(ctx, checkpoint, shell.Script(":"), nil); err != nil {
		return fmt.Errorf("saving the progress of the recovery: %w", err)
	}
	return nil
}

// printCheckpoint prints the checkpoint, and a second line if its stamp is still right.
const printCheckpoint = `file=$member/` + checkpointName + `
[ -f "$file" ] && [ ! -L "$file" ] || exit 0
head -n 1 "$file"
stamp=$(stamp) || exit 0
[ "$(sed -n 2p "$file")" != "$stamp" ] || echo unchanged`

// Checkpoint returns the host's checkpoint, or nil if it has no valid one for the cluster with these CAs. If an
// interrupted command is still stopping or isolating etcd, Checkpoint waits for it.
func (n *Instance) Checkpoint(ctx context.Context, cas ...string) (*Checkpoint, error) {
	out, err := n.withData(ctx, shell.Script(printCheckpoint), nil)
	if err != nil {
		return nil, fmt.Errorf("looking for an interrupted recovery: %w", err)
	}
	text, state, _ := strings.Cut(out, "\n")
	checkpoint := new(Checkpoint)
	if valid := json.Unmarshal([]byte(text), checkpoint) == nil; !valid || !slices.Contains(cas, checkpoint.Cluster) {
		return nil, nil
	}
	checkpoint.Unchanged = strings.TrimSpace(state) == "unchanged"
	return checkpoint, nil
}

// MayHaveCheckpoint is false if the host has no checkpoint. It's faster than Checkpoint, and doesn't need to know the cluster.
func (n *Instance) MayHaveCheckpoint(ctx context.Context) bool {
	_, err := n.Conn.ReadFile(ctx, path.Join(n.memberDir(), checkpointName))
	return !errors.Is(err, fs.ErrNotExist)
}

// DeleteCheckpoint deletes the host's checkpoint, if it has one.
func (n *Instance) DeleteCheckpoint(ctx context.Context) error {
	if _, err := n.Conn.Output(ctx, shell.Exec("rm", "-f", path.Join(n.memberDir(), checkpointName)), nil); err != nil {
		return fmt.Errorf("deleting the checkpoint of a recovery: %w", err)
	}
	return nil
}
