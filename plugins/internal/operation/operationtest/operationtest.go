// Package operationtest runs operations on hosts in memory.
package operationtest

import (
	"testing"

	"k8s.io/cli-runtime/pkg/genericiooptions"

	"github.com/kubectl-ha/kubectl-ha/pkg/etcd/etcdtest"
	"github.com/kubectl-ha/kubectl-ha/pkg/health"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/controlplane/controlplanetest"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine/machinetest"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/operation"
)

// New returns an operation that has observed the hosts. Its connections to etcd and the API go to the given ones.
func New(t *testing.T, w *machinetest.World, e *etcdtest.Cluster, api *kube.Cluster) *operation.Operation {
	t.Helper()
	o := operation.NewOptions(genericiooptions.NewTestIOStreamsDiscard())
	o.Cluster, o.NotAwaited = w.File, func(health.Controller) bool { return true }
	op := operation.New(&o, "kubectl test", w.Settings, controlplanetest.Connectors(w, e, api))
	op.Inspect(t.Context())
	if err := op.Settle(t.Context()); err != nil {
		t.Fatal(err)
	}
	for _, h := range w.Hosts {
		h.Forget()
	}
	return op
}
