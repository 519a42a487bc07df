package haupdate

import (
	"context"
	"fmt"
	"net/http"
	"slices"

	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
	"github.com/kubectl-ha/kubectl-ha/pkg/shell"
	"github.com/kubectl-ha/kubectl-ha/pkg/step"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/cli"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/controlplane"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/drift"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
)

// upgraded returns the hosts that get another k0s binary.
func upgraded(hosts []*drift.Update) []*drift.Update {
	return slices.DeleteFunc(slices.Clone(hosts), func(u *drift.Update) bool { return u.Upgrade == "" })
}

// stageK0s copies the new k0s binary to the hosts, and checks the new settings with it. k0s still runs with the old ones.
func stageK0s(title string, cp *controlplane.ControlPlane, d *drift.Drift) step.Step {
	hosts := upgraded(d.Hosts())
	return step.Step{
		ID:    "stage-k0s",
		Title: title,
		Skip:  step.SkipIfNone(func() []*drift.Update { return hosts }, "the version stays the same"),
		Run:   func(ctx context.Context) error { return stage(ctx, cp, d) },
		Undo: func(ctx context.Context) error {
			return machine.Each(ctx, hosts, cp.Parallel, func(ctx context.Context, u *drift.Update) error {
				_, _ = u.Conn.Output(ctx, shell.Exec("rm", "-f", u.NewBinary()), nil) // the file only wastes space
				return nil
			})
		},
	}
}

func stage(ctx context.Context, cp *controlplane.ControlPlane, d *drift.Drift) error {
	release, err := machine.UpgradeTo(http.DefaultClient, machines(d.Hosts()), cp.File.Cluster.K0s.Version)
	if err != nil {
		return err
	}
	versions := make([]k0s.Version, len(d.Controllers))
	err = each(ctx, cp.Settings, d.Controllers, func(ctx context.Context, u *drift.Update) (err error) {
		versions[slices.Index(d.Controllers, u)], err = stageOn(ctx, cp.Settings, release, u)
		return err
	})
	if err != nil {
		return err
	}
	if versions = slices.Compact(versions); len(versions) > 1 {
		return cli.Refuse("the controllers would run k0s %s and %s: use the same version for all of them", versions[0], versions[1])
	}
	return each(ctx, cp.Settings, upgraded(d.Workers), func(ctx context.Context, u *drift.Update) error {
		version, err := stageOn(ctx, cp.Settings, release, u)
		if err == nil && versions[0].Before(version) {
			err = fmt.Errorf("k0s %s is newer than the controllers' %s: upgrade them, too", version, versions[0])
		}
		return err
	})
}

// stageOn returns the version that the host runs after the update.
func stageOn(ctx context.Context, s *machine.Settings, release *machine.Release, u *drift.Update) (k0s.Version, error) {
	if u.Upgrade == "" {
		return k0s.ParseVersion(u.Service.Version)
	}
	version, err := release.Stage(ctx, s, u.Machine)
	if err == nil {
		err = checkUpgrade(u, version)
	}
	if err == nil && u.Controller != nil {
		err = checkConfig(ctx, u, u.NewBinary(), nil) // it only unpacks its components when it starts
	}
	return version, err
}
