package etcdmembers

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/kubectl-ha/kubectl-ha/pkg/config"
	"github.com/kubectl-ha/kubectl-ha/pkg/health"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
	"github.com/kubectl-ha/kubectl-ha/pkg/report"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/cli"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/controlplane"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/observe"
)

// connection is the connections to the controllers and the API.
type connection struct {
	controllers *observe.Controllers // none if the user doesn't want SSH
	api         *kube.Cluster        // nil until an API server has responded
	chosen      bool                 // api is from the user's kubeconfig
	timeout     time.Duration        // for each API server
	selection   health.Selection
}

// clusterState is the result of one poll.
type clusterState struct {
	*health.Snapshot
	clients  map[uint64]controlplane.Etcd // of the members that responded
	failure  error                        // why no member responded
	unlisted error                        // why the API didn't return the EtcdMember objects
}

// complete reports whether all members and the API responded.
func (c clusterState) complete() bool {
	return len(c.Etcd.Members) > 0 && len(c.Etcd.Views) == len(c.Etcd.Members) && c.Objects.Unknown == nil
}

// connector returns the function that connects to the control plane. It remembers the user's answers to prompts, so
// call connector only once.
func (o *Options) connector() func(context.Context) (*connection, error) {
	reporter := o.Reporter(report.ModePlain)
	connector := o.Connector(reporter)
	settings := o.NewSettings(reporter)
	connect := machine.ConnectBy(connector)
	return func(ctx context.Context) (*connection, error) {
		conn := &connection{timeout: o.RequestTimeout, selection: o.Selection()}
		if !o.SSH {
			none := &config.File{Cluster: &config.Cluster{}}
			conn.controllers = observe.NewControllers(settings, none, controlplane.ConnectThrough(connect), o.Override)
			var err error
			conn.chosen = true
			conn.api, err = o.KubeFlags.API()
			return conn, cmp.Or(err, o.CheckExpiry())
		}
		toHosts := connect.WithTimeout(o.RequestTimeout)
		if len(o.Files) == 0 {
			var err error
			if toHosts, err = o.Discover(ctx, toHosts); err != nil {
				return nil, err
			}
		}
		conn.api, conn.chosen = o.UserAPI(), o.UserAPI() != nil
		conn.controllers = observe.NewControllers(settings, o.Cluster, controlplane.ConnectThrough(toHosts), o.Override)
		conn.controllers.Inspect(ctx)
		id := conn.controllers.Identity()
		if err := cmp.Or(cli.Preflight(id.CheckOneCluster()), o.CheckRecordedFile(id)); err != nil {
			conn.close()
			return nil, err
		}
		return conn, nil
	}
}

func withTimeout(ctx context.Context, timeout time.Duration) (context.Context, context.CancelFunc) {
	return context.WithTimeoutCause(ctx, timeout, fmt.Errorf("no response within %s", timeout))
}

// poll observes the controllers, and lists the EtcdMember objects. If the user hasn't chosen a kubeconfig, it uses the
// first API server that's ready.
func (conn *connection) poll(ctx context.Context) clusterState {
	objects := health.UnknownObjects()
	var unlisted error
	list := func() {
		ctx, cancel := withTimeout(ctx, conn.timeout)
		defer cancel()
		members, err := conn.api.EtcdMembers(ctx)
		objects, unlisted = &health.Objects{EtcdMembers: members, Unknown: machine.CauseOf(err)}, err
	}
	var listing sync.WaitGroup
	if conn.chosen {
		listing.Go(list)
	}
	c := clusterState{Snapshot: conn.controllers.Observe(ctx, func(ready *kube.Cluster) {
		if !conn.chosen {
			conn.api = ready
			list()
		}
	})}
	listing.Wait()
	c.Objects, c.unlisted, c.Selection = objects, unlisted, conn.selection
	c.clients = conn.controllers.Clients(ctx, c.Snapshot)
	if len(c.Etcd.Members) == 0 {
		c.failure = errors.Join(health.Diagnose(c.Snapshot).Findings.Without(health.NotChecked).Errors()...)
	}
	return c
}

// list returns the members. If none of them responds, it returns the EtcdMember objects instead.
func (conn *connection) list(ctx context.Context) (l memberList, complete bool, err error) {
	c := conn.poll(ctx)
	if len(c.Etcd.Members) > 0 {
		return listOf(c), c.complete(), nil
	}
	if c.Objects.Unknown != nil {
		return memberList{}, false, c.noMemberError()
	}
	l = listOfObjects(c.Objects.EtcdMembers)
	l.Warning = "showing EtcdMember objects, which don't include health"
	if c.failure != nil {
		l.Warning += ", because SSH to all members failed:\n  " + indented(c.failure.Error())
	}
	return l, c.failure == nil, nil
}

// noMemberError says why no member responded.
func (c clusterState) noMemberError() error {
	if c.failure == nil {
		return cli.RetryIfDown(fmt.Errorf("listing the EtcdMember objects: %w", c.unlisted))
	}
	return fmt.Errorf("can't reach any etcd member:\n%w", c.failure)
}

func (conn *connection) close() { conn.controllers.Close() }
