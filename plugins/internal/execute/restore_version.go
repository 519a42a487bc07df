package execute

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"slices"

	"github.com/kubectl-ha/kubectl-ha/pkg/config"
	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
	"github.com/kubectl-ha/kubectl-ha/pkg/plan"
	"github.com/kubectl-ha/kubectl-ha/pkg/step"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/backup"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/controlplane"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
)

// binaries is the k0s version of a restored cluster, and how the hosts get it.
type binaries struct {
	wanted config.K0s // its version is empty if the binaries on the hosts or in k0sBinaryPath decide

	fresh    *machine.Release   // for a first controller that's new
	changing []*machine.Machine // hosts of the cluster that have another version
	release  *machine.Release   // for those
}

// chooseVersion returns the version of the restored cluster. running is that of the first controller, or empty.
func chooseVersion(ofBackup string, wants config.K0s, running string, keep bool) (string, error) {
	other := cmp.Or(wants.Version, running)
	switch {
	case ofBackup == "", keep && other == "":
		return other, nil
	case keep:
		from, _ := k0s.ParseVersion(ofBackup) // ReadBackup has checked it
		to, err := k0s.ParseVersion(other)
		if err == nil && k0s.CheckUpgrade(from, to) != nil {
			err = fmt.Errorf("k0s %s can't run a backup from %s: rerun without --keep-version", to, from)
		}
		return to.String(), err
	case wants.SHA256 != nil && !k0s.SameVersion(ofBackup, wants.Version):
		return "", fmt.Errorf("the backup is from k0s %s, but the %s document is for %s: write the backup's version and "+
			"its checksums in the cluster file", ofBackup, config.KindK0sChecksums, wants.Version)
	}
	return ofBackup, nil
}

// planBinaries chooses the version, and finds out where the hosts get it from.
func planBinaries(ctx context.Context, cp *controlplane.Scope, file *backup.File, keep bool) (*binaries, []error) {
	b := &binaries{wanted: cp.File.Cluster.K0s}
	var err error
	if b.wanted.Version, err = chooseVersion(file.K0s, b.wanted, cp.Version(), keep); err != nil {
		return b, []error{err}
	}
	restored := plan.Backup{CA: file.Fingerprint, Keys: file.Keys.For(file.Fingerprint)}.Identity(cp.State)
	b.changing = machine.Filter(cp.Hosts(), func(m *machine.Machine) bool {
		if m.New || !restored.HasCA(caOf(cp, m)) || b.wanted.Version == "" {
			return false
		}
		return b.tooNew(m.Facts.K0sVersion) || m.Entry.IsController() && !k0s.SameVersion(m.Facts.K0sVersion, b.wanted.Version)
	})
	var forNew, forOthers []error
	b.fresh, forNew = machine.ChooseRelease(ctx, http.DefaultClient, []*machine.Machine{cp.Seed.Machine}, nil, b.wanted, "")
	var wrong []*machine.Machine
	if len(b.changing) > 0 { // these hosts can copy a controller's binary. The copy is verified, so ignore errors
		wrong, _ = machine.WrongBinaries(ctx, controlplane.Machines(cp.Controllers()), b.wanted)
	}
	b.release, forOthers = machine.UpgradeTo(http.DefaultClient, b.changing, wrong, cp.Donors(), b.wanted)
	return b, append(forNew, forOthers...)
}

// caOf returns the fingerprint of the CA of a controller's or worker's cluster.
func caOf(cp *controlplane.Scope, m *machine.Machine) string {
	if m.Entry.IsController() {
		return cp.Observed(cp.Find(m.ID())).CA
	}
	return cp.ObservedWorker(m).CA
}

// tooNew reports whether a worker with this k0s would be newer than the API servers.
func (b *binaries) tooNew(version string) bool { return k0s.Older(b.wanted.Version, version) }

// describe returns a line for each of these hosts, whose version changes.
func (b *binaries) describe(hosts []*machine.Machine) []string {
	var lines []string
	for _, m := range hosts {
		lines = append(lines, fmt.Sprintf("%s: change k0s from %s to %s: %s", m.Name(), m.Facts.K0sVersion, b.wanted.Version,
			b.release.Source(m)))
	}
	return lines
}

// pathOn returns where a host has the binary of the restored cluster, before use.
func (b *binaries) pathOn(m *machine.Machine) string {
	if slices.Contains(b.changing, m) {
		return m.NewBinary()
	}
	return m.K0s.Binary
}

// use replaces the host's binary, if its version changes.
func (b *binaries) use(ctx context.Context, m *machine.Machine) error {
	if !slices.Contains(b.changing, m) {
		return nil
	}
	if err := m.K0s.DropPrevious(ctx); err != nil {
		return err
	}
	return m.UseNewBinary(ctx)
}

// among returns those of the hosts whose version changes.
func (b *binaries) among(hosts []plan.Host) []*machine.Machine {
	return machine.Filter(b.changing, func(m *machine.Machine) bool { return m.In(hosts) })
}

// stage copies the binary to those of the hosts whose version changes. They don't use it yet.
func (b *binaries) stage(s *machine.Settings, on []plan.Host) step.Step {
	hosts := b.among(on)
	return step.Step{
		Skip:   step.SkipIfNone(func() []*machine.Machine { return hosts }, "the version stays the same"),
		Detail: func(context.Context) ([]string, error) { return b.describe(hosts), nil },
		Run: func(ctx context.Context) error {
			err := s.EachHost(ctx, hosts, func(ctx context.Context, m *machine.Machine) error {
				_, err := b.release.Stage(ctx, s, m)
				return err
			})
			if err != nil {
				return fmt.Errorf("%w\nThe restore needs k0s %s. Set k0sBinaryPath to that binary, or rerun with "+
					"--keep-version", err, b.wanted.Version)
			}
			return nil
		},
		Undo: func(ctx context.Context) error {
			for _, m := range hosts {
				m.DropNewBinary(ctx)
			}
			return step.ErrIrreversible // a controller may already use it
		},
	}
}

// change switches the hosts to the staged binary. It runs after plan.MoveDataAside, because an older etcd may be unable
// to read the previous data.
func (b *binaries) change(s *machine.Settings, on []plan.Host) step.Step {
	hosts := b.among(on)
	return step.Step{
		Skip: step.SkipIfNone(func() []*machine.Machine { return hosts }, "it stays the same"),
		Run:  func(ctx context.Context) error { return machine.Each(ctx, hosts, s.Parallel, b.use) },
	}
}
