// Package observetest observes hosts in memory.
package observetest

import (
	"testing"

	"k8s.io/cli-runtime/pkg/genericiooptions"

	"github.com/kubectl-ha/kubectl-ha/pkg/etcd"
	"github.com/kubectl-ha/kubectl-ha/pkg/etcd/etcdtest"
	"github.com/kubectl-ha/kubectl-ha/pkg/health"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
	"github.com/kubectl-ha/kubectl-ha/pkg/plan"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/controlplane"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/controlplane/controlplanetest"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine/machinetest"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/observe"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/options"
)

// Options returns the flags of a command that doesn't wait for k0s.
func Options(w *machinetest.World) *options.Options {
	o := options.NewOptions(genericiooptions.NewTestIOStreamsDiscard())
	o.Cluster, o.NotAwaited = w.File, func(health.Controller) bool { return true }
	return &o
}

// New returns an observer that has observed the hosts. Its connections to etcd and the API go to the given ones.
func New(t *testing.T, w *machinetest.World, e *etcdtest.Cluster, api *kube.Cluster) *observe.Observer {
	t.Helper()
	return Connect(t, Options(w), w, controlplanetest.Connectors(w, e, api))
}

// Connect is like New, with a command's options and other connectors.
func Connect(t *testing.T, o *options.Options, w *machinetest.World, connect controlplane.Connectors) *observe.Observer {
	t.Helper()
	hosts := observe.New(o, w.Settings, connect)
	if err := hosts.Reconnect(t.Context(), t.Context()); err != nil {
		t.Fatal(err)
	}
	for _, h := range w.Hosts {
		h.Forget()
	}
	return hosts
}

// Stage returns the scope of a stage in which etcd has these members. The leaving controllers are given by their
// position in the cluster file.
func Stage(t *testing.T, hosts *observe.Observer, members []etcd.Member, leaving ...int) *controlplane.Scope {
	t.Helper()
	planned := plan.Scope{Members: members}
	for _, i := range leaving {
		planned.Leaving = append(planned.Leaving, plan.HostOf(hosts.State().Controllers[i].Host))
	}
	cp, err := hosts.ScopeOf(planned)
	if err != nil {
		t.Fatal(err)
	}
	return cp
}
