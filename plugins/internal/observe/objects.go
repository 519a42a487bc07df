package observe

import (
	"cmp"
	"context"
	"errors"
	"strings"
	"sync"

	"golang.org/x/sync/errgroup"
	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/kubectl-ha/kubectl-ha/pkg/health"
	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/cli"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
)

// Objects reads the objects that matter for the health of the control plane.
func Objects(ctx context.Context, api *kube.Cluster) *health.Objects {
	o := &health.Objects{}
	questions := []func() error{
		func() (err error) { o.EtcdMembers, err = api.EtcdMembers(ctx); return err },
		func() (err error) { o.Nodes, err = api.Nodes(ctx); return err },
		func() (err error) { o.Maintenance, err = api.Maintenance(ctx); return err },
		func() (err error) { o.Leaders, err = api.LeaderRenewals(ctx); return err },
		func() (err error) { o.Releases, err = api.Releases(ctx); return err },
		func() (err error) { o.Syncer, err = api.SyncerStatuses(ctx); return err },
		func() (err error) { o.SyncerRenewed, err = api.SyncerRenewal(ctx); return err },
		func() (err error) {
			if o.OwnSyncer, err = api.OwnsSyncer(ctx); apierrors.IsForbidden(err) { // only ha apply needs to know
				return nil
			}
			return err
		},
		func() error {
			lease, err := api.Operation(ctx, cli.Abandoned)
			_, o.Interrupted, _ = strings.Cut(lease.Interrupted, ": kubectl ha ")
			o.Held = lease.Held
			return err
		},
		func() error {
			err := api.CheckUpgrade(ctx)
			if upgrade, planned := errors.AsType[*kube.UpgradeError](err); planned {
				o.Upgrade = &health.Upgrade{Version: upgrade.Version, State: upgrade.State}
				o.Upgrade.Controllers, err = api.ControlNodes(ctx)
			}
			return err
		},
	}
	errs := make([]error, len(questions))
	var asking sync.WaitGroup
	for i, ask := range questions {
		asking.Go(func() { errs[i] = ask() })
	}
	asking.Wait()
	o.Unknown = machine.CauseOf(cmp.Or(errs...))
	return o
}

// AddKeyUsers adds the objects that may depend on the keys of a rotation, which can be nil.
func AddKeyUsers(ctx context.Context, api *kube.Cluster, o *health.Objects, r *k0s.Rotation) {
	if r == nil || o.Unknown != nil {
		return
	}
	var asking errgroup.Group
	asking.Go(func() (err error) { o.OutdatedPods, err = api.OutdatedPods(ctx, r.New.CA); return err })
	asking.Go(func() (err error) { o.TokenSecrets, err = api.TokenSecrets(ctx); return err })
	o.Unknown = machine.CauseOf(asking.Wait())
}
