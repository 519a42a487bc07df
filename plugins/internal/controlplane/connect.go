package controlplane

import (
	"context"
	"io"
	"net"
	"sync"

	"github.com/kubectl-ha/kubectl-ha/pkg/etcd"
	"github.com/kubectl-ha/kubectl-ha/pkg/etcdclient"
	"github.com/kubectl-ha/kubectl-ha/pkg/host"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
)

// Connectors open the connections to a control plane. Tests replace them.
type Connectors struct {
	Host machine.ConnectFunc
	Etcd func(ctx context.Context, m *Controller) (Etcd, error)
	API  func(ctx context.Context, m *Controller, dial kube.DialFunc) (*kube.Cluster, error)
}

// ConnectThrough returns connectors that reach etcd and the API through the controllers' hosts.
func ConnectThrough(connect machine.ConnectFunc) Connectors {
	return Connectors{
		Host: connect,
		Etcd: func(ctx context.Context, m *Controller) (Etcd, error) {
			client, err := etcdclient.Connect(ctx, m.Conn, m.Entry.DataDirOrDefault(), host.ErrDisconnected)
			if err != nil {
				return nil, err // a nil *etcdclient.Client wouldn't be a nil Etcd
			}
			return client, nil
		},
		API: func(ctx context.Context, m *Controller, dial kube.DialFunc) (*kube.Cluster, error) {
			kubeconfig, err := m.K0s.AdminKubeconfig(ctx)
			if err != nil {
				return nil, err
			}
			return kube.Connect(kubeconfig, dial)
		},
	}
}

// Etcd talks to one etcd member: an *etcdclient.Client, or a fake in tests.
type Etcd interface {
	Members(ctx context.Context) ([]etcd.Member, error)
	View(ctx context.Context) (etcd.View, error)
	Promote(ctx context.Context, member etcd.Member) error
	Remove(ctx context.Context, member etcd.Member) error
	RemoveIdle(ctx context.Context, member etcd.Member) error
	SetPeer(ctx context.Context, member etcd.Member, peer string) error
	MoveLeader(ctx context.Context, to etcd.Member) error
	Compact(ctx context.Context) error
	Defragment(ctx context.Context) error
	Disarm(ctx context.Context, alarm etcd.Alarm) error
	Snapshot(ctx context.Context, out io.Writer) (etcd.Snapshot, error)
	Values(ctx context.Context, prefix string) ([][]byte, error)
	Close() error
}

// apiClient is a client for the API server on a host, which can change.
type apiClient struct {
	*kube.Cluster
	via *route
}

// route connects to the API server on a host, which can change. The admin kubeconfig of one controller works for all of
// them: the cluster has one CA, and each API server's certificate is valid for localhost.
type route struct {
	mu   sync.Mutex
	host machine.Conn
}

func (r *route) dial(ctx context.Context, network, address string) (net.Conn, error) {
	r.mu.Lock()
	host := r.host
	r.mu.Unlock()
	return host.DialContext(ctx, network, address)
}

// redirect makes new connections go to another host.
func (r *route) redirect(to machine.Conn) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.host = to
}

// lazy is a client that connects when it's first needed. Checks that run at the same time share it.
type lazy[C comparable] struct {
	mu     sync.Mutex
	client C
}

func (l *lazy[C]) get(connect func() (C, error)) (client C, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.client == client {
		l.client, err = connect()
	}
	return l.client, err
}

// take returns the client if there is one. The next call of get connects again.
func (l *lazy[C]) take() (client C, found bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	client, l.client = l.client, client
	return client, client != l.client
}

func (m *Controller) apiClient(ctx context.Context) (*apiClient, error) {
	return m.api.get(func() (*apiClient, error) {
		via := &route{host: m.Conn}
		k, err := m.connect.API(ctx, m, via.dial)
		if err != nil {
			return nil, err
		}
		return &apiClient{k, via}, nil
	})
}

// API returns a client for the API server on the host.
func (m *Controller) API(ctx context.Context) (*kube.Cluster, error) {
	client, err := m.apiClient(ctx)
	if err != nil {
		return nil, err
	}
	return client.Cluster, nil
}

// Ready returns an error if the host's API server isn't ready.
func (m *Controller) Ready(ctx context.Context) error {
	k, err := m.API(ctx)
	if err != nil {
		return err
	}
	if err = k.Ready(ctx); err != nil {
		m.closeAPI() // k0s may write other credentials when it starts
	}
	return err
}

func (m *Controller) closeAPI() {
	if client, found := m.api.take(); found {
		client.Close()
	}
}

// Etcd returns a client for the etcd member on the host.
func (m *Controller) Etcd(ctx context.Context) (Etcd, error) {
	return m.etcd.get(func() (Etcd, error) { return m.connect.Etcd(ctx, m) })
}

func (m *Controller) closeEtcd() {
	if client, found := m.etcd.take(); found {
		_ = client.Close() // closing a lost connection returns an error
	}
}
