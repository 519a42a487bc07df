package haupdate

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"path"
	"slices"
	"strings"

	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
	"github.com/kubectl-ha/kubectl-ha/pkg/step"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/cli"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/controlplane"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/drift"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/operation"
)

// upgraded returns the hosts that get another k0s binary.
func upgraded(hosts []*drift.Update) []*drift.Update {
	return slices.DeleteFunc(slices.Clone(hosts), func(u *drift.Update) bool { return u.Upgrade == "" })
}

// chooseRelease chooses where the hosts get their new k0s binary. It adds that to the changes that the user sees, and also the
// hooks, because both run as root.
func chooseRelease(ctx context.Context, op *operation.Operation, d *drift.Drift) (*machine.Release, error) {
	release, problems := machine.UpgradeTo(http.DefaultClient, machines(upgraded(d.Hosts())), machines(d.Controllers),
		op.ControlPlane.File.Cluster.K0s)
	for _, u := range drift.Changed(d.Hosts()) {
		if u.Upgrade != "" {
			u.Changes = append(u.Changes, drift.Change{Where: "source", Text: release.Source(u.Machine)})
		}
		for _, hook := range u.Entry.Hooks.BeforeUpgrade {
			u.Changes = append(u.Changes, drift.Change{Where: "run before", Text: u.Entry.Written(hook)})
		}
		for _, hook := range u.Entry.Hooks.AfterUpgrade {
			u.Changes = append(u.Changes, drift.Change{Where: "run after", Text: u.Entry.Written(hook)})
		}
	}
	return release, op.Preflight(ctx, problems)
}

// stageK0s copies the new k0s binary to the hosts, and checks the new settings with it. k0s still runs with the old
// ones.
func stageK0s(title string, op *operation.Operation, d *drift.Drift, release *machine.Release) step.Step {
	cp, hosts := op.ControlPlane, upgraded(d.Hosts())
	return step.Step{
		ID:    "stage-k0s",
		Title: title,
		Skip:  step.SkipIfNone(func() []*drift.Update { return hosts }, "the version stays the same"),
		Run:   func(ctx context.Context) error { return stage(ctx, op, d, release) },
		Undo: func(ctx context.Context) error {
			return machine.Each(ctx, hosts, cp.Parallel, func(ctx context.Context, u *drift.Update) error {
				u.DropNewBinary(ctx)
				return nil
			})
		},
	}
}

func stage(ctx context.Context, op *operation.Operation, d *drift.Drift, release *machine.Release) error {
	cp := op.ControlPlane
	versions := make([]k0s.Version, len(d.Controllers))
	err := each(ctx, cp.Settings, d.Controllers, func(ctx context.Context, u *drift.Update) (err error) {
		versions[slices.Index(d.Controllers, u)], err = stageOn(ctx, cp.Settings, release, u)
		return err
	})
	if err != nil {
		return err
	}
	if versions = slices.Compact(versions); len(versions) > 1 {
		return cli.Refuse("the controllers would run k0s %s and %s: use the same version for all of them", versions[0],
			versions[1])
	}
	err = each(ctx, cp.Settings, upgraded(d.Workers), func(ctx context.Context, u *drift.Update) error {
		version, err := stageOn(ctx, cp.Settings, release, u)
		if err == nil && versions[0].Before(version) {
			err = fmt.Errorf("k0s %s is newer than the controllers' %s: upgrade them, too", version, versions[0])
		}
		return err
	})
	if err != nil {
		return err
	}
	staged := machine.Filter(upgraded(d.Hosts()), func(u *drift.Update) bool { return u.Works() })
	err = errors.Join(checkNodeVersions(op, d, versions[0]), machine.Each(ctx, staged, cp.Parallel, checkSystem))
	if err != nil {
		return cli.Refuse("%w", err)
	}
	return nil
}

// backUp takes the backup that undoes an upgrade. Once a controller has the new version, it's too late for that.
func backUp(title string, op *operation.Operation, controllers []*drift.Update) step.Step {
	cp := op.ControlPlane
	return controlplane.SaveBackup(title, cp, cp.Seed, controlplane.BeforeUpgrade).SkipIf(func() string {
		interrupted := slices.ContainsFunc(controllers, func(u *drift.Update) bool {
			return u.Service.Interrupted && !k0s.SameVersion(u.Service.PreviousVersion, u.Service.Version)
		})
		switch due := len(upgraded(controllers)); {
		case due == 0:
			return "the version stays the same"
		case due < len(controllers) || interrupted:
			return "the upgrade has already begun"
		}
		return ""
	})
}

// checkSystem returns an error if the new k0s rejects something on the host that the running one accepts. Files that
// this update replaces don't count.
func checkSystem(ctx context.Context, u *drift.Update) error {
	staged := *u.K0s
	staged.Binary = u.NewBinary()
	rejections, err := staged.Rejections(ctx, u.Entry.IsController(), u.Entry.RunsKubelet())
	if err != nil || len(rejections) == 0 {
		return err
	}
	var known []k0s.Rejection
	// If the user has already replaced the binary, the running one can't be asked. It has passed its checks, though.
	if k0s.SameVersion(u.Service.Version, u.Facts.K0sVersion) || slices.ContainsFunc(u.Service.Args, ignoresChecks) {
		known, err = u.K0s.Rejections(ctx, u.Entry.IsController(), u.Entry.RunsKubelet())
	}
	for _, r := range rejections {
		isKnown := slices.ContainsFunc(known, func(old k0s.Rejection) bool { return old.Name == r.Name })
		if !isKnown && !slices.Contains(machine.Paths(u.Files), r.Subject) {
			err = errors.Join(err, fmt.Errorf("the new k0s rejects this host: %w: correct that. To replace a file during "+
				"the upgrade, add it to the host's files in the cluster file", r))
		}
	}
	return err
}

func ignoresChecks(flag string) bool {
	return strings.TrimSuffix(flag, "=true") == "--ignore-pre-flight-checks"
}

// copyBundles copies image bundles to all hosts, and imports them. The first controller with a new version already
// starts new pods everywhere. So the run stops if a copy fails, even on a worker.
func copyBundles(title string, s *machine.Settings, hosts []*drift.Update) step.Step {
	bundles := func(u *drift.Update) []machine.Copy {
		images := path.Join(u.Entry.DataDirOrDefault(), "images")
		return machine.Filter(u.Files, func(c machine.Copy) bool { return path.Dir(c.Path) == images })
	}
	due := func() []*drift.Update {
		return machine.Filter(hosts, func(u *drift.Update) bool { return u.Works() && len(bundles(u)) > 0 })
	}
	return step.Step{
		ID:    "copy-bundles",
		Title: title,
		Skip:  step.SkipIfNone(due, "there are no new ones"),
		Run: func(ctx context.Context) error {
			return machine.Each(ctx, due(), s.Parallel, func(ctx context.Context, u *drift.Update) error {
				for _, bundle := range bundles(u) {
					if err := u.PutFile(ctx, s, bundle.Entry); err != nil {
						return err
					}
					if u.Entry.RunsKubelet() && u.Active() {
						s.Report.Host(u.Name()).Update("importing images")
						if err := u.K0s.ImportImages(ctx, bundle.Path); err != nil { // k0s tries that, too
							s.Report.Warn(u.At(err).Error())
						}
					}
					u.Files = slices.DeleteFunc(u.Files, func(c machine.Copy) bool { return c.Path == bundle.Path })
				}
				return nil
			})
		},
	}
}

// stageOn returns the version that the host runs after the update.
func stageOn(ctx context.Context, s *machine.Settings, release *machine.Release, u *drift.Update) (k0s.Version, error) {
	if u.Upgrade == "" {
		return k0s.ParseVersion(u.Service.Version)
	}
	version, err := release.Stage(ctx, s, u.Machine)
	if err == nil {
		err = u.CheckUpgrade(version)
	}
	if err == nil && u.Controller != nil {
		err = checkConfig(ctx, u, u.NewBinary(), nil) // it only unpacks its components when it starts
	}
	return version, err
}
