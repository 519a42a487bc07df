package machine

import (
	"context"
	"fmt"
	"io/fs"
	"path"
	"slices"
	"strconv"

	"github.com/kubectl-ha/kubectl-ha/pkg/config"
	"github.com/kubectl-ha/kubectl-ha/pkg/shell"
	"github.com/kubectl-ha/kubectl-ha/pkg/step"
)

// Prepare copies the files of new hosts. It also sets the hostname of new controllers, if others have the same one.
func Prepare(title string, s *Settings, hosts []*Machine) step.Step {
	changing := func() []*Machine {
		return slices.DeleteFunc(FilterNew(hosts), func(m *Machine) bool { return !m.rename() && len(m.Entry.Files) == 0 })
	}
	return step.Step{
		ID:     "prepare",
		Title:  title,
		Skip:   step.SkipIfNone(changing, "no new host needs it"),
		Detail: func(context.Context) ([]string, error) { return detailPrepare(changing()) },
		Run: func(ctx context.Context) error {
			return s.EachHost(ctx, changing(), func(ctx context.Context, m *Machine) error { return m.prepare(ctx, s) })
		},
	}
}

// rename reports whether the host gets a new hostname. Usually, the field hostname only names the Node, like in k0sctl.
func (m *Machine) rename() bool {
	return m.New && m.namesake && m.Entry.Hostname != "" && m.Entry.Hostname != m.Facts.Hostname
}

func detailPrepare(hosts []*Machine) ([]string, error) {
	var lines []string
	for _, m := range hosts {
		if m.rename() {
			lines = append(lines, fmt.Sprintf("%s: hostname %s", m.Conn.Name(), m.Entry.Hostname))
		}
		for _, f := range m.Entry.Files {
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
		for _, f := range m.Entry.Files {
			if _, err := destinations(f); err != nil {
				problems = append(problems, m.At(err))
			}
		}
	}
	return problems
}

func (m *Machine) prepare(ctx context.Context, s *Settings) error {
	if m.rename() {
		// hostnamectl needs systemd. Without it, set the name in the file and in the kernel.
		command := shell.Format("hostnamectl set-hostname %[1]s 2>/dev/null || "+
			"{ echo %[1]s >/etc/hostname && hostname %[1]s; }", m.Entry.Hostname)
		if _, err := m.Conn.Output(ctx, command, nil); err != nil {
			return fmt.Errorf("setting the hostname: %w", err)
		}
		m.Facts.Hostname = m.Entry.Hostname
	}
	for _, f := range m.Entry.Files {
		s.Report.Host(m.Name()).Update("copying files")
		if err := m.PutFile(ctx, s, f); err != nil {
			return err
		}
	}
	return nil
}

// PutFile copies the files of one entry to the host. They come from inline data, a URL, or this machine.
func (m *Machine) PutFile(ctx context.Context, s *Settings, f *config.UploadFile) error {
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
		return m.own(ctx, f, to, mode)
	case f.IsURL():
		to := downloaded(f)
		if err := m.makeDir(ctx, f, to); err != nil {
			return err
		}
		if err := m.Conn.Script(ctx, downloadCommand(download{url: f.Source}, to, octal(mode))); err != nil {
			return fmt.Errorf("downloading file %s: %w", withoutSecrets(f.Source), err)
		}
		return m.own(ctx, f, to, mode)
	}
	list, err := placements(f)
	if err != nil {
		return err
	}
	for _, p := range list {
		if err := m.putLocal(ctx, s, f, p); err != nil {
			return err
		}
	}
	return nil
}

// putLocal copies a file from this machine.
func (m *Machine) putLocal(ctx context.Context, s *Settings, f *config.UploadFile, p placement) error {
	local, err := Measure(p.from)
	if err != nil {
		return fmt.Errorf("copying file %s: %w", p.to, err)
	}
	if err := m.makeDir(ctx, f, p.to); err != nil {
		return err
	}
	if _, err := s.Upload(ctx, m.Conn, m.Name(), local, p.to, modeOf(f, p.mode)); err != nil {
		return fmt.Errorf("copying file %s: %w", p.to, err)
	}
	return m.own(ctx, f, p.to, p.mode)
}

// modeOf returns the mode for creating a file, so that other users can't read it before own has set its final mode. Special bits
// such as setuid are only set at the end.
func modeOf(f *config.UploadFile, otherwise fs.FileMode) fs.FileMode {
	perm, err := strconv.ParseUint(f.Perm, 8, 32)
	if err != nil {
		return otherwise // perm isn't set; pkg/config rejects invalid values
	}
	return fs.FileMode(perm) & fs.ModePerm
}

func octal(mode fs.FileMode) string { return "0" + strconv.FormatUint(uint64(mode), 8) }

// makeDir creates the file's directory. An existing directory keeps its mode.
func (m *Machine) makeDir(ctx context.Context, f *config.UploadFile, file string) error {
	mode := f.DirPerm
	if mode == "" {
		mode = "0755"
	}
	command := shell.Format("[ -d %[1]s ] || mkdir -p -m %[2]s %[1]s", path.Dir(file), mode)
	if _, err := m.Conn.Output(ctx, command, nil); err != nil {
		return fmt.Errorf("copying file %s: %w", file, err)
	}
	return nil
}

// own sets the file's mode and owner from the cluster file.
func (m *Machine) own(ctx context.Context, f *config.UploadFile, to string, mode fs.FileMode) error {
	perm := f.Perm
	if perm == "" {
		perm = octal(mode)
	}
	command := shell.Exec("chmod", perm, to)
	if f.User != "" || f.Group != "" {
		command = shell.And(command, shell.Exec("chown", f.User+":"+f.Group, to))
	}
	if _, err := m.Conn.Output(ctx, command, nil); err != nil {
		return fmt.Errorf("copying file %s: %w", to, err)
	}
	return nil
}
