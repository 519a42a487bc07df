// Package controlplanetest connects a control plane to hosts, etcd and an API in memory.
package controlplanetest

import (
	"errors"
	"net/http"

	"k8s.io/client-go/discovery"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/kubernetes/scheme"
	"k8s.io/client-go/rest/fake"

	"context"

	"github.com/kubectl-ha/kubectl-ha/pkg/etcd/etcdtest"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/controlplane"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine/machinetest"
)

// Connectors returns connectors to the given hosts, etcd and API.
func Connectors(w *machinetest.World, e *etcdtest.Cluster, api *kube.Cluster) controlplane.Connectors {
	return controlplane.Connectors{
		Host: w.Connect,
		Etcd: func(_ context.Context, m *controlplane.Controller) (controlplane.Etcd, error) {
			return e.At(m.Address), nil
		},
		API: func(context.Context, *controlplane.Controller, kube.DialFunc) (*kube.Cluster, error) {
			if api == nil {
				return nil, errors.New("connection refused")
			}
			ready := *api
			ready.Client = readyClient{api.Client}
			return &ready, nil
		},
	}
}

// readyClient answers requests for paths such as /readyz, which client-go's fake can't.
type readyClient struct{ kubernetes.Interface }

func (readyClient) Discovery() discovery.DiscoveryInterface {
	return discovery.NewDiscoveryClient(&fake.RESTClient{
		NegotiatedSerializer: scheme.Codecs,
		Client: fake.CreateHTTPClient(func(*http.Request) (*http.Response, error) {
			return &http.Response{StatusCode: http.StatusOK, Body: http.NoBody}, nil
		}),
	})
}
