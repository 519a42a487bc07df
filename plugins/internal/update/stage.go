package update

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"path"
	"slices"
	"strings"

	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
	"github.com/kubectl-ha/kubectl-ha/pkg/plan"
	"github.com/kubectl-ha/kubectl-ha/pkg/step"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/cli"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/drift"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
)

// CheckRelease chooses where the hosts get their new k0s binary, and returns the reasons why they can't.
func (r *Updater) CheckRelease(p plan.Plan) (problems []error) {
	a, _ := plan.Find[plan.StageK0s](p)
	wrong := machine.Filter(r.drift.Hosts(), func(u *drift.Update) bool { return u.WrongBinary })
	r.release, problems = machine.UpgradeTo(http.DefaultClient, machines(r.updates(a.Hosts)), machines(wrong),
		r.cp.Donors(), r.cp.File.Cluster.K0s)
	return problems
}

// StageK0s carries out plan.StageK0s.
func (r *Updater) StageK0s(a plan.StageK0s) step.Step {
	hosts := r.updates(a.Hosts)
	return step.Step{
		Run: func(ctx context.Context) error { return r.stage(ctx, hosts) },
		Undo: func(ctx context.Context) error {
			return machine.Each(ctx, hosts, r.cp.Parallel, func(ctx context.Context, u *drift.Update) error {
				u.DropNewBinary(ctx)
				return nil
			})
		},
	}
}

func (r *Updater) stage(ctx context.Context, hosts []*drift.Update) error {
	cp, release, controllers := r.cp, r.release, r.voters()
	workers := machine.Filter(hosts, func(u *drift.Update) bool { return u.Controller == nil })
	versions := make([]k0s.Version, len(controllers))
	err := each(ctx, cp.Settings, controllers, func(ctx context.Context, u *drift.Update) (err error) {
		versions[slices.Index(controllers, u)], err = stageOn(ctx, cp.Settings, release, u)
		return err
	})
	if err != nil {
		return err
	}
	if versions = slices.Compact(versions); len(versions) > 1 {
		return cli.Refuse("the controllers would run k0s %s and %s: use the same version for all of them", versions[0],
			versions[1])
	}
	err = each(ctx, cp.Settings, workers, func(ctx context.Context, u *drift.Update) error {
		version, err := stageOn(ctx, cp.Settings, release, u)
		if err == nil && versions[0].Before(version) {
			err = fmt.Errorf("k0s %s is newer than the controllers' %s: upgrade them, too", version, versions[0])
		}
		return err
	})
	if err != nil {
		return err
	}
	staged := machine.Filter(hosts, func(u *drift.Update) bool { return u.Works() })
	err = errors.Join(plan.CheckSkew(r.cp.State, versions[0]), machine.Each(ctx, staged, cp.Parallel, checkSystem))
	if err != nil {
		return cli.Refuse("%w", err)
	}
	return nil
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
	// If the user has already replaced the binary, the running k0s can't be asked. But that k0s has passed its own checks.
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

// bundlesOf returns the image bundles among the files that a host gets.
func bundlesOf(u *drift.Update) []machine.Copy {
	images := path.Join(u.Entry.DataDirOrDefault(), "images")
	return machine.Filter(u.Files, func(c machine.Copy) bool { return path.Dir(c.Path) == images })
}

// CopyBundles carries out plan.CopyBundles.
func (r *Updater) CopyBundles(a plan.CopyBundles) step.Step {
	s := r.cp.Settings
	return step.Step{
		Run: func(ctx context.Context) error {
			due := machine.Filter(r.updates(a.Hosts), (*drift.Update).Works)
			return machine.Each(ctx, due, s.Parallel, func(ctx context.Context, u *drift.Update) error {
				for _, bundle := range bundlesOf(u) {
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
		err = checkConfig(ctx, u, u.NewBinary(), nil) // the new k0s only unpacks its components when it starts
	}
	return version, err
}
