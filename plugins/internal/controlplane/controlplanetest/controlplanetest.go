// Package controlplanetest connects a control plane to hosts, etcd and an API in memory.
package controlplanetest

import (
	"context"
	"errors"

	"github.com/kubectl-ha/kubectl-ha/pkg/etcd/etcdtest"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube/kubetest"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/controlplane"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine/machinetest"
)

// Connectors returns connectors to the given hosts, etcd and API.
func Connectors(w *machinetest.World, e *etcdtest.Cluster, api *kube.Cluster) controlplane.Connectors {
	return controlplane.Connectors{
		Host: w.Connect,
		Etcd: func(_ context.Context, m *controlplane.Controller) (controlplane.Etcd, error) {
			if e == nil {
				return nil, errors.New("connection refused")
			}
			return e.At(m.Address), nil
		},
		API: func(context.Context, *controlplane.Controller, kube.DialFunc) (*kube.Cluster, error) {
			if api == nil {
				return nil, errors.New("connection refused")
			}
			ready := *api
			ready.Client = kubetest.Ready(api.Client)
			if ready.Dynamic == nil {
				_, ready.Dynamic = kubetest.New()
			}
			return &ready, nil
		},
	}
}
