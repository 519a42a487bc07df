package hastatus

import (
	"context"
	"errors"
	"fmt"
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
	finding, cancel := context.WithTimeoutCause(ctx, o.Timeout, fmt.Errorf("no response within %s", o.Timeout))
	defer cancel()
	err := o.Discover(finding)
	if err != nil && (o.File != "" || o.UserAPI() == nil) {
		return nil, err
	}
	if expired, found := errors.AsType[*operation.ExpiredAdminError](err); found {
		objects := &health.Objects{Unknown: machine.CauseOf(err)}
		admins := []kube.Admin{expired.Admin}
		return &health.Snapshot{Taken: time.Now(), Selection: o.Selection(), Objects: objects, Admins: admins}, nil
	}
	if err != nil {
		objects := operation.ObserveObjects(finding, o.UserAPI())
		objects.Unknown = machine.CauseOf(err)
		return &health.Snapshot{Taken: time.Now(), Selection: o.Selection(), Objects: objects}, nil
	}
	if err := o.Complete(); err != nil {
		return nil, err
	}
	reporter := o.Reporter(report.ModePlain)
	connector := o.Connector(reporter)
	connect := controlplane.ConnectThrough(machine.ConnectBy(connector).WithTimeout(o.Timeout))
	op := operation.New(&o.Options, commandName, o.NewSettings(reporter), connect)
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
