package machine

import (
	"cmp"
	"context"
	"crypto/sha256"
	"fmt"
	"io/fs"
	"path"
	"strconv"

	"github.com/kubectl-ha/kubectl-ha/pkg/config"
	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
	"github.com/kubectl-ha/kubectl-ha/pkg/shell"
	"github.com/kubectl-ha/kubectl-ha/pkg/step"
)

// Prepare copies the files of new hosts. It also sets the hostname of new controllers, if others have the same one.
// k0sVersion is the one that the hosts join with, if the cluster exists: they need the images of that version.
func Prepare(s *Settings, hosts []*Machine, k0sVersion string) step.Step {
	changing := func() []*Machine {
		return Filter(Working(hosts), func(m *Machine) bool { return m.needsHostname() || len(m.Entry.Files) > 0 })
	}
	return step.Step{
		Skip:   step.SkipIfNone(changing, "no new host needs it"),
		Detail: func(context.Context) ([]string, error) { return detailPrepare(changing(), k0sVersion) },
		Run: func(ctx context.Context) error {
			return s.EachHost(ctx, changing(), func(ctx context.Context, m *Machine) error {
				return m.prepare(ctx, s, k0sVersion)
			})
		},
	}
}

// needsHostname reports whether Prepare sets the hostname. Usually, that field only names the Node, like in k0sctl.
func (m *Machine) needsHostname() bool {
	return m.namesake && m.Entry.Hostname != "" && m.Entry.Hostname != m.Facts.Hostname
}

func detailPrepare(hosts []*Machine, k0sVersion string) ([]string, error) {
	var lines []string
	for _, m := range hosts {
		if m.needsHostname() {
			lines = append(lines, fmt.Sprintf("%s: hostname %s", m.Conn.Name(), m.Entry.Hostname))
		}
		for _, f := range m.filesFor(k0sVersion) {
			names, err := destinations(f)
			if err != nil {
				return nil, err
			}
			for _, name := range names {
				lines = append(lines, fmt.Sprintf("%s: file %s", m.Name(), name))
			}
		}
	}
	return lines, nil
}

// CheckFiles checks that the local files for new hosts exist.
func CheckFiles(hosts []*Machine) []error {
	var problems []error
	for _, m := range FilterNew(hosts) {
		for _, f := range m.files() {
			if _, err := destinations(f); err != nil {
				problems = append(problems, m.At(err))
			}
		}
	}
	return problems
}

func (m *Machine) prepare(ctx context.Context, s *Settings, k0sVersion string) error {
	if m.needsHostname() {
		// hostnamectl needs systemd. Without it, set the name in the file and in the kernel.
		command := shell.Format("hostnamectl set-hostname %[1]s 2>/dev/null || "+
			"{ echo %[1]s >/etc/hostname && hostname %[1]s; }", m.Entry.Hostname)
		if _, err := m.Conn.Output(ctx, command, nil); err != nil {
			return fmt.Errorf("setting the hostname: %w", err)
		}
	}
	for _, f := range m.filesFor(k0sVersion) {
		s.Report.Host(m.Name()).Update("copying files")
		if err := m.PutFile(ctx, s, f); err != nil {
			return err
		}
	}
	return nil
}

// PutFile copies the files of one entry to the host. They come from inline data, a URL, or this machine.
func (m *Machine) PutFile(ctx context.Context, s *Settings, f *config.UploadFile) error {
	if err := m.createOwner(ctx, f); err != nil {
		return err
	}
	mode := modeOf(f, 0o644)
	switch {
	case f.Data != "":
		to := destination(f, f.Name)
		if err := m.makeDir(ctx, f, to); err != nil {
			return err
		}
		if err := m.Conn.WriteFile(ctx, to, []byte(f.Data), mode); err != nil {
			return fmt.Errorf("copying file %s: %w", to, err)
		}
		return m.own(ctx, f, to, fmt.Sprintf("%x", sha256.Sum256([]byte(f.Data))), mode)
	case f.IsURL():
		to := downloaded(f)
		if err := m.makeDir(ctx, f, to); err != nil {
			return err
		}
		if err := m.Conn.Script(ctx, downloadFileCommand(f, to, mode)); err != nil {
			return fmt.Errorf("downloading file %s: %w", withoutSecrets(f.Source), err)
		}
		return m.writeReceipt(ctx, f)
	}
	list, err := placements(f)
	if err != nil {
		return err
	}
	for _, p := range list {
		local, err := Measure(p.from)
		if err != nil {
			return fmt.Errorf("copying file %s: %w", p.to, err)
		}
		if err := m.put(ctx, s, f, local, p.to, p.mode); err != nil {
			return err
		}
	}
	return nil
}

// createOwner creates k0s's users, if the entry's files belong to one of them.
func (m *Machine) createOwner(ctx context.Context, f *config.UploadFile) error {
	if m.Entry.IsController() && (k0s.IsSystemUser(f.User) || k0s.IsSystemUser(f.Group)) {
		return m.K0s.CreateUsers(ctx)
	}
	return nil
}

// put copies a file to a path on the host, with the entry's owner. The mode only counts if the entry has no perm.
func (m *Machine) put(ctx context.Context, s *Settings, f *config.UploadFile, content File, to string,
	mode fs.FileMode) error {
	if err := m.makeDir(ctx, f, to); err != nil {
		return err
	}
	if _, err := s.Upload(ctx, m.Conn, m.Name(), content, to, modeOf(f, mode)); err != nil {
		return fmt.Errorf("copying file %s: %w", to, err)
	}
	return m.own(ctx, f, to, content.SHA256, mode)
}

// modeOf returns the mode for creating a file, so that other users can't read it before own has set its final mode.
// Special bits such as setuid are only set at the end.
func modeOf(f *config.UploadFile, otherwise fs.FileMode) fs.FileMode {
	perm, err := strconv.ParseUint(f.Perm, 8, 32)
	if err != nil {
		return otherwise // perm isn't set; pkg/config rejects invalid values
	}
	return fs.FileMode(perm) & fs.ModePerm
}

func octal(mode fs.FileMode) string { return "0" + strconv.FormatUint(uint64(mode), 8) }

// makeDirCommand returns a command that creates the file's directory. An existing directory keeps its mode and owner.
// A new one belongs to root, unless the file's owner couldn't enter it then.
func makeDirCommand(f *config.UploadFile, file string) shell.Command {
	mode := cmp.Or(f.DirPerm, "0755")
	create := shell.Script(shell.FileFunctions+`locate "$1"; [ ! -d "$real/" ] || exit 0; make_dir "$@"`,
		path.Dir(file), mode)
	perm, _ := strconv.ParseUint(mode, 8, 32) // pkg/config rejects invalid values
	if othersEnter := perm&1 != 0; othersEnter || f.User == "" && f.Group == "" {
		return create
	}
	return shell.And(create, shell.Format(`chown -h %s "./${real##*/}"`, f.User+":"+f.Group))
}

func (m *Machine) makeDir(ctx context.Context, f *config.UploadFile, file string) error {
	if _, err := m.Conn.Output(ctx, makeDirCommand(f, file), nil); err != nil {
		return fmt.Errorf("copying file %s: %w", file, err)
	}
	return nil
}

// downloadFileCommand returns a command that downloads an entry's URL. The file appears with its final owner and mode.
func downloadFileCommand(f *config.UploadFile, to string, mode fs.FileMode) shell.Command {
	return downloadCommand(download{url: f.Source}, to, ownCommand(f, shell.Script(`"$part"`), mode))
}

// ownCommand returns a command that sets a file's owner and mode from the cluster file. The mode comes last, because
// chown clears the setuid bit.
func ownCommand(f *config.UploadFile, file shell.Command, mode fs.FileMode) shell.Command {
	chmod := shell.Format("chmod %s %s", cmp.Or(f.Perm, octal(mode)), file)
	if f.User == "" && f.Group == "" {
		return chmod
	}
	return shell.And(shell.Format("chown %s %s", f.User+":"+f.Group, file), chmod)
}

// openWrittenScript opens the file $1. If others could have replaced it, it must be ours, with the SHA-256 $2.
const openWrittenScript = shell.FileFunctions + `open_file "$1" && enter "${real%/*}" &&
	{ private || { [ -O "$opened" ] && [ "$(sha256sum <&3)" = "$2  -" ]; }; } ||
	fail "another process has replaced $1: try again"`

// ownWrittenCommand is like ownCommand, for a file that was just written and has this SHA-256.
func ownWrittenCommand(f *config.UploadFile, to, sum string, mode fs.FileMode) shell.Command {
	return shell.And(shell.Script(openWrittenScript, to, sum), ownCommand(f, shell.Script(`"$opened"`), mode))
}

func (m *Machine) own(ctx context.Context, f *config.UploadFile, to, sum string, mode fs.FileMode) error {
	if _, err := m.Conn.Output(ctx, ownWrittenCommand(f, to, sum, mode), nil); err != nil {
		return fmt.Errorf("copying file %s: %w", to, err)
	}
	return nil
}
