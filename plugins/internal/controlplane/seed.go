package controlplane

import (
	"context"
	"errors"
	"slices"

	"github.com/kubectl-ha/kubectl-ha/pkg/config"
	"github.com/kubectl-ha/kubectl-ha/pkg/etcd"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
)

// This file has the requests that go through the seed.

// Gateway is a command's client for the API. It outlasts a stage, because the renewal of the Lease uses it. So it
// follows the seed to another host.
type Gateway struct {
	api lazy[*apiClient]
	via *Controller
}

// Via returns the controller that requests go through. It's nil until a scope has had a seed.
func (g *Gateway) Via() *Controller { return g.via }

func (g *Gateway) redirect(to *Controller) {
	if client := g.api.client; client != nil && g.via != to {
		g.via.closeAPI() // it may be the same client
		client.via.redirect(to.Conn)
		client.Close() // only closes idle connections
	}
	g.via = to
}

// ConnectThrough sends all further requests to another controller, because the seed is about to stop.
func (cp *Scope) ConnectThrough(m *Controller) {
	cp.Seed = m
	cp.All.Gateway.redirect(m)
}

// ErrNotRunning means that there's no running control plane, as in a dry run for new hosts.
var ErrNotRunning = errors.New("the control plane isn't running")

// API returns a client for the seed's API server. If it isn't connected yet and k0s isn't running on the seed, it
// returns ErrNotRunning.
func (cp *Scope) API(ctx context.Context) (*kube.Cluster, error) {
	g := cp.All.Gateway
	client, err := g.api.get(func() (*apiClient, error) {
		if g.via == nil || !g.via.Running() {
			return nil, ErrNotRunning
		}
		return g.via.apiClient(ctx)
	})
	if err != nil {
		return nil, err
	}
	return client.Cluster, nil
}

// Etcd returns a client for the seed's etcd member. If k0s isn't running on the seed, it returns ErrNotRunning.
func (cp *Scope) Etcd(ctx context.Context) (Etcd, error) {
	if cp.Seed == nil || !cp.Seed.Running() {
		return nil, ErrNotRunning
	}
	return cp.Seed.Etcd(ctx)
}

// EtcdMembers returns the seed's list of etcd members. If k0s isn't running on the seed, it returns ErrNotRunning.
func (cp *Scope) EtcdMembers(ctx context.Context) ([]etcd.Member, error) {
	client, err := cp.Etcd(ctx)
	if err != nil {
		return nil, err
	}
	return client.Members(ctx)
}

// Nodes lists all Nodes.
func (cp *Scope) Nodes(ctx context.Context) ([]kube.Node, error) {
	k, err := cp.API(ctx)
	if err != nil {
		return nil, err
	}
	return k.Nodes(ctx)
}

// WorkerNodes lists the Nodes of workers. A controller's Node also needs an EtcdMember: any kubelet can set the label.
func (cp *Scope) WorkerNodes(ctx context.Context) ([]kube.Node, error) {
	k, err := cp.API(ctx)
	if err != nil {
		return nil, err
	}
	nodes, err := k.Nodes(ctx)
	if err != nil {
		return nil, err
	}
	members, err := k.EtcdMembers(ctx)
	return slices.DeleteFunc(nodes, func(n kube.Node) bool {
		return n.ControlPlane && slices.ContainsFunc(members, func(m kube.EtcdMember) bool { return m.Node() == n.Name })
	}), err
}

// SavedFile returns the cluster file in the ConfigMap kubectl-ha. It's nil if the control plane isn't running, or has no
// valid one. It's also nil if the API is down, and the stage is planned for that.
func (cp *Scope) SavedFile(ctx context.Context) (*config.File, error) {
	if cp.planned.WithoutAPI && cp.Seed != nil && !cp.Observed(cp.Seed).Serving() {
		return nil, nil
	}
	k, err := cp.API(ctx)
	if errors.Is(err, ErrNotRunning) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	text, err := k.SavedFile(ctx)
	saved, _ := config.ParseConfigMap(ConfigMap, []byte(text)) // an empty text is invalid
	return saved, err
}

// ConfigMap is the name of the ConfigMap kubectl-ha in messages. They show it where they'd otherwise show the name of
// the cluster file.
const ConfigMap = "kube-system/" + kube.ConfigMapName
