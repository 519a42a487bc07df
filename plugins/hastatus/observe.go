package hastatus

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/kubectl-ha/kubectl-ha/pkg/health"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
	"github.com/kubectl-ha/kubectl-ha/pkg/report"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/controlplane"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/observe"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/options"
)

// observe connects to all hosts, and returns a snapshot. If the hosts can't be found through the API, it only has what
// the API knows.
func (o *Options) observe(ctx context.Context) (*health.Snapshot, error) {
	o.Timeout, o.ConnectTimeout = o.RequestTimeout, o.RequestTimeout // the command only waits for responses
	if len(o.Files) > 0 {
		if err := cmp.Or(o.SelectFile(), o.Complete()); err != nil {
			return nil, err
		}
	}
	reporter := o.Reporter(report.ModePlain)
	defer func() { _ = reporter.Close() }() // it only shows warnings
	connect := machine.ConnectBy(o.Connector(reporter)).WithTimeout(o.Timeout)
	if len(o.Files) == 0 {
		began := time.Now()
		var err error
		if connect, err = o.Discover(ctx, connect); err != nil {
			return o.observeAPI(ctx, began, err)
		}
	}
	hosts := observe.New(&o.Options, o.NewSettings(reporter), controlplane.ConnectThrough(connect))
	defer hosts.Close()
	s := hosts.Health(ctx)
	return s, ctx.Err()
}

// observeAPI returns what the API knows, after the search for the hosts has failed. The API only gets the time that's
// left since the search began.
func (o *Options) observeAPI(ctx context.Context, began time.Time, failure error) (*health.Snapshot, error) {
	if o.UserAPI() == nil {
		return nil, failure
	}
	s := &health.Snapshot{Taken: time.Now(), Selection: o.Selection(), Objects: &health.Objects{}}
	if expired, found := errors.AsType[*options.ExpiredAdminError](failure); found {
		s.Admins = []kube.Admin{expired.Admin}
	} else {
		ctx, cancel := context.WithDeadline(ctx, began.Add(o.Timeout))
		defer cancel()
		s.Objects = observe.Objects(ctx, o.UserAPI())
	}
	s.Objects.Unknown = machine.CauseOf(failure)
	return s, nil
}
