package etcdmembers

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/kubectl-ha/kubectl-ha/pkg/config"
	"github.com/kubectl-ha/kubectl-ha/pkg/health"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
	"github.com/kubectl-ha/kubectl-ha/pkg/report"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/controlplane"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
)

// connection is the connections to the controllers and the API.
type connection struct {
	cp      *controlplane.ControlPlane // without controllers if the user doesn't want SSH
	api     *kube.Cluster              // nil until an API server has responded
	timeout time.Duration              // for each API server
	flags   string                     // that select the cluster, for suggested commands
}

// clusterState is the result of one poll.
type clusterState struct {
	health.Members
	clients    map[uint64]controlplane.Etcd // of the members that responded, by ID
	failure    error                        // why no member responded
	notMembers []string                     // notes about hosts that aren't etcd members
}

// complete reports whether all members and the API responded.
func (c clusterState) complete() bool {
	return len(c.State.Members) > 0 && len(c.State.Views) == len(c.State.Members) && c.ObjectsErr == nil
}

// connector returns the function that connects to the control plane. It remembers the user's answers to prompts, so call
// connector only once.
func (o *Options) connector() func(context.Context) (*connection, error) {
	reporter := o.Reporter(report.ModePlain)
	connector := o.Connector(reporter)
	connector.Timeout = o.Timeout
	settings := &machine.Settings{Parallel: o.Parallel, Timeout: o.Timeout, Report: reporter}
	connect := machine.ConnectBy(connector)
	return func(ctx context.Context) (*connection, error) {
		conn := &connection{timeout: o.Timeout, flags: o.WithClusterFlags("")}
		if !o.SSH {
			conn.cp = controlplane.New(settings, &config.File{Cluster: &config.Cluster{}}, controlplane.ConnectThrough(connect))
			var err error
			conn.api, err = o.Discovery.API()
			return conn, err
		}
		if err := o.findControllers(ctx); err != nil {
			return nil, err
		}
		conn.api = o.UserAPI()
		prefetching := controlplane.Prefetch(connect, o.Cluster, o.Timeout)
		conn.cp = o.NewControlPlane(settings, controlplane.ConnectThrough(prefetching))
		conn.cp.EtcdTimeout = o.Timeout
		conn.cp.Connect(ctx)
		if err := conn.cp.CheckCluster(); err != nil {
			conn.close()
			return nil, err
		}
		return conn, nil
	}
}

// findControllers finds the controllers through the API if there's no cluster file.
func (o *Options) findControllers(ctx context.Context) error {
	ctx, cancel := withTimeout(ctx, o.Timeout)
	defer cancel()
	if err := o.Discover(ctx); err != nil || o.File != "" {
		return err
	}
	return o.Options.Complete()
}

func withTimeout(ctx context.Context, timeout time.Duration) (context.Context, context.CancelFunc) {
	return context.WithTimeoutCause(ctx, timeout, fmt.Errorf("no response within %s", timeout))
}

// poll asks all members for their state, and lists their EtcdMember objects.
func (conn *connection) poll(ctx context.Context) clusterState {
	c := clusterState{Members: health.Members{Flags: conn.flags}}
	var listing sync.WaitGroup
	listing.Go(func() { c.Objects, c.ObjectsErr = conn.listObjects(ctx) })
	c.State, c.clients = conn.cp.Poll(ctx)
	listing.Wait()
	if len(c.State.Members) == 0 {
		c.failure = conn.failure(ctx)
		return c
	}
	for _, m := range slices.Concat(conn.cp.Controllers, conn.cp.Unreachable) {
		if slices.ContainsFunc(c.State.Members, m.Runs) {
			continue
		}
		reason := ""
		if m.Problem != nil {
			reason = ": " + m.Problem.Error()
		}
		c.notMembers = append(c.notMembers, fmt.Sprintf("%s isn't an etcd member%s\nIf it's a new controller, run:\n  kubectl ha-join%s",
			m.Entry.Conn, reason, conn.flags))
	}
	return c
}

// failure says why no member responds. It has to ask again, because Poll only returns the errors of hosts that are members.
func (conn *connection) failure(ctx context.Context) error {
	_, _, err := conn.cp.Ask(ctx, conn.cp.Controllers)
	failures := append(conn.cp.Problems(), err)
	for _, m := range conn.cp.Controllers {
		if !m.BelongsToCluster() {
			failures = append(failures, m.At(errors.New("it isn't a controller yet")))
		}
	}
	return errors.Join(failures...)
}

// listObjects lists the EtcdMember objects. If the user hasn't chosen a kubeconfig, it uses the first API server that responds.
func (conn *connection) listObjects(ctx context.Context) ([]kube.EtcdMember, error) {
	if conn.api != nil {
		ctx, cancel := withTimeout(ctx, conn.timeout)
		defer cancel()
		return conn.api.EtcdMembers(ctx)
	}
	failure := errors.New("can't connect to any controller")
	for _, m := range conn.cp.Controllers {
		objects, err := conn.listThrough(ctx, m)
		if err == nil {
			return objects, nil
		}
		failure = m.At(err)
	}
	return nil, failure
}

// listThrough lists the objects through a controller, and keeps using its API server if that works.
func (conn *connection) listThrough(ctx context.Context, m *controlplane.Controller) ([]kube.EtcdMember, error) {
	ctx, cancel := withTimeout(ctx, conn.timeout)
	defer cancel()
	api, err := m.ConnectAPI(ctx)
	if err != nil {
		return nil, err
	}
	objects, err := api.EtcdMembers(ctx)
	if err == nil {
		conn.api = api
	}
	return objects, err
}

// list returns the members. If none of them responds, it returns the EtcdMember objects instead.
func (conn *connection) list(ctx context.Context) (l memberList, complete bool, err error) {
	c := conn.poll(ctx)
	if len(c.State.Members) > 0 {
		return listOf(c), c.complete(), nil
	}
	if c.ObjectsErr != nil {
		return memberList{}, false, c.noMemberError()
	}
	l = listOfObjects(c.Objects)
	l.Warning = "showing EtcdMember objects, which don't include health"
	if c.failure != nil {
		l.Warning += ", because SSH to all members failed:\n  " + indented(c.failure.Error())
	}
	return l, c.failure == nil, nil
}

// noMemberError says why no member responded.
func (c clusterState) noMemberError() error {
	if c.failure == nil {
		return fmt.Errorf("listing the EtcdMember objects: %w", c.ObjectsErr)
	}
	return fmt.Errorf("can't reach any etcd member:\n%w", c.failure)
}

func (conn *connection) close() { conn.cp.Close() }
