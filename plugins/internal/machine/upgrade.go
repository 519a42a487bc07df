package machine

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"time"

	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
	"github.com/kubectl-ha/kubectl-ha/pkg/shell"
)

// UpgradeTo returns a release for running hosts. If the version is empty, only the binaries in k0sBinaryPath count.
func UpgradeTo(web *http.Client, hosts []*Machine, version string) (*Release, error) {
	r := &Release{hosts: hosts, web: web, version: version, files: map[string]File{}}
	for _, m := range hosts {
		if err := r.measure(m); err != nil {
			return nil, err
		}
	}
	return r, nil
}

// Upgrade returns the version or the local binary that the host should run instead of the running version. It's empty if k0s can stay as it
// is. wanted is the version in the cluster file, which can be empty.
func (m *Machine) Upgrade(ctx context.Context, local *Samples, running, wanted string) (string, error) {
	if file := m.Entry.K0sBinaryPath; originOf(m, wanted, false) == originFile {
		sum, err := local.of(file)
		if err != nil {
			return "", fmt.Errorf("reading k0sBinaryPath: %w", err)
		}
		if have, err := m.fileStates(ctx, m.K0s.Binary); err != nil || have[0].fingerprint != sum {
			return file, err
		}
	}
	for _, version := range []string{wanted, m.Facts.K0sVersion} {
		if version != "" && !k0s.SameVersion(running, version) {
			return cmp.Or(wanted, version), nil
		}
	}
	return "", nil
}

// NewBinary returns the path of a k0s binary that the host doesn't use yet.
func (m *Machine) NewBinary() string { return m.K0s.Binary + ".new" }

// Stage copies the new k0s binary to a running host, next to the old one. It returns the version of the new binary.
func (r *Release) Stage(ctx context.Context, s *Settings, m *Machine) (k0s.Version, error) {
	if r.originOf(m) == originHost { // someone has already replaced it
		if _, err := m.Conn.Output(ctx, shell.Exec("cp", "-p", m.K0s.Binary, m.NewBinary()), nil); err != nil {
			return k0s.Version{}, err
		}
	} else if err := r.fetch(ctx, s, m, m.NewBinary()); err != nil {
		return k0s.Version{}, err
	}
	staged := k0s.Instance{Conn: m.Conn, Binary: m.NewBinary()}
	text, err := staged.Version(ctx)
	if err != nil {
		return k0s.Version{}, fmt.Errorf("the new k0s binary doesn't start: %w", err)
	}
	if r.version != "" && !k0s.SameVersion(text, r.version) {
		return k0s.Version{}, fmt.Errorf("its k0s binary is %s, but spec.k0s.version is %s: correct one of them", text, r.version)
	}
	return k0s.ParseVersion(text)
}

// UseNewBinary replaces the host's k0s binary. k0s uses it after its next start.
func (m *Machine) UseNewBinary(ctx context.Context) error {
	if _, err := m.Conn.Output(ctx, shell.Exec("mv", "-f", m.NewBinary(), m.K0s.Binary), nil); err != nil {
		return fmt.Errorf("replacing the k0s binary: %w", err)
	}
	return nil
}

// AwaitK0s waits for a condition after k0s was started. It ends early if k0s or one of its components keeps crashing. Its error contains the
// cause from k0s's log.
func (s *Settings) AwaitK0s(ctx context.Context, m *Machine, what string, condition func(context.Context) error) error {
	const interval = 2 * time.Second // reading the log is expensive
	var crashing []string
	checked := time.Now()
	err := s.Await(ctx, what, func(ctx context.Context) error {
		problem := condition(ctx)
		if problem == nil || time.Since(checked) < interval {
			return problem
		}
		var err error
		if crashing, err = m.K0s.Crashing(ctx, m.ServiceName()); err != nil || len(crashing) > 0 {
			return err
		}
		checked = time.Now()
		return problem
	})
	if len(crashing) > 0 {
		err = fmt.Errorf("%s doesn't start on %s", crashing[0], m.Name())
	}
	if err == nil {
		return nil
	}
	if last := m.K0s.StartError(ctx, m.ServiceName()); last != "" {
		return fmt.Errorf("%w: %s", err, last)
	}
	return err
}
