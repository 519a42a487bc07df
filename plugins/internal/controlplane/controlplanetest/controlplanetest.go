// Package controlplanetest connects a control plane to hosts, etcd and an API in memory.
package controlplanetest

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"

	"k8s.io/apimachinery/pkg/runtime"

	"github.com/kubectl-ha/kubectl-ha/pkg/etcd/etcdtest"
	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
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

// API returns an API with these objects.
func API(objects ...runtime.Object) *kube.Cluster {
	client, dynamic := kubetest.New(objects...)
	return &kube.Cluster{Client: client, Dynamic: dynamic}
}

// Names returns the names of controllers, with spaces between them.
func Names(controllers []*controlplane.Controller) string {
	var list []string
	for _, m := range controllers {
		list = append(list, m.Name())
	}
	return strings.Join(list, " ")
}

// UnicastWorld returns three controllers with k0s's own load balancing. The map has the members, with the peers in their
// k0s.yaml.
func UnicastWorld(t *testing.T, peers map[string]string) *machinetest.World {
	t.Helper()
	const balancing = "network: {controlPlaneLoadBalancing: {enabled: true, keepalived: {vrrpInstances: [" +
		"{virtualIPs: [10.10.4.100/16], authPass: a, %s}]}}}"
	w := machinetest.New(t, `apiVersion: k0sctl.k0sproject.io/v1beta1
kind: Cluster
spec:
  hosts:
    - {role: controller, ssh: {address: 10.10.0.2}}
    - {role: controller, ssh: {address: 10.10.1.2}}
    - {role: controller, ssh: {address: 10.10.2.2}}
  k0s: {config: {spec: {`+fmt.Sprintf(balancing, "unicastPeers: [10.10.0.2]")+"}}}\n")
	for address, list := range peers {
		w.ControlPlane(address)
		own := fmt.Sprintf(balancing, "unicastSourceIP: "+address+", unicastPeers: ["+list+"]")
		w.Hosts[address].Files[k0s.ConfigPath] = "spec: {api: {address: " + address + "}, " + own + "}\n"
	}
	return w
}
