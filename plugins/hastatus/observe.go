package hastatus

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/kubectl-ha/kubectl-ha/pkg/health"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
	"github.com/kubectl-ha/kubectl-ha/pkg/report"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/controlplane"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/drift"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/operation"
)

// observe connects to all hosts, and returns a snapshot. If the hosts can't be found through the API, it only has what
// the API knows.
func (o *Options) observe(ctx context.Context) (*health.Snapshot, error) {
	o.Timeout, o.ConnectTimeout = o.RequestTimeout, o.RequestTimeout // the command only waits for responses
	if o.File != "" {
		if err := cmp.Or(o.SelectFile(), o.Complete()); err != nil {
			return nil, err
		}
	}
	reporter := o.Reporter(report.ModePlain)
	defer func() { _ = reporter.Close() }() // it only shows warnings
	connect := machine.ConnectBy(o.Connector(reporter)).WithTimeout(o.Timeout)
	if o.File == "" {
		began := time.Now()
		var err error
		if connect, err = o.Discover(ctx, connect); err != nil {
			return o.observeAPI(ctx, began, err)
		}
	}
	op := operation.New(&o.Options, commandName, o.NewSettings(reporter), controlplane.ConnectThrough(connect))
	defer op.Close()
	op.Inspect(ctx)
	op.LoadBalancer.Locate(ctx, op.ControlPlane)
	var d *drift.Drift
	var unknown error
	var comparing sync.WaitGroup
	if o.File != "" {
		comparing.Go(func() { d, unknown = drift.Compare(ctx, op.ControlPlane, op.Workers, o.Parallel) })
	}
	s := op.Observe(ctx)
	comparing.Wait()
	if d != nil {
		d.CompareNodes(s.Objects.Nodes)
		s.Settings = settingsOf(d, unknown)
		s.Settings.Syncer = op.LoadBalancer.Config.Syncer.Enabled
	}
	return s, ctx.Err()
}

// observeAPI returns what the API knows, after the search for the hosts has failed. The API only gets the time that's
// left since the search began.
func (o *Options) observeAPI(ctx context.Context, began time.Time, failure error) (*health.Snapshot, error) {
	if o.UserAPI() == nil {
		return nil, failure
	}
	s := &health.Snapshot{Taken: time.Now(), Selection: o.Selection(), Objects: &health.Objects{}}
	if expired, found := errors.AsType[*operation.ExpiredAdminError](failure); found {
		s.Admins = []kube.Admin{expired.Admin}
	} else {
		ctx, cancel := context.WithDeadline(ctx, began.Add(o.Timeout))
		defer cancel()
		s.Objects = operation.ObserveObjects(ctx, o.UserAPI())
	}
	s.Objects.Unknown = machine.CauseOf(failure)
	return s, nil
}

// settingsOf converts the result of comparing the hosts with the cluster file.
func settingsOf(d *drift.Drift, err error) *health.Settings {
	settings := &health.Settings{Changes: d.String(), Newer: d.Newer()}
	for _, err := range machine.Problems(err) {
		settings.Unknown = append(settings.Unknown, err.Error())
	}
	for _, u := range d.Hosts() {
		settings.Versions = append(settings.Versions, u.Service.Version)
	}
	for _, u := range drift.Changed(d.Hosts()) {
		settings.Hosts = append(settings.Hosts, u.Observed().Name)
	}
	for _, n := range d.Nodes {
		if name := n.Host.Observed().Name; !slices.Contains(settings.Hosts, name) {
			settings.Hosts = append(settings.Hosts, name)
		}
	}
	return settings
}
