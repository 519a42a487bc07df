package controlplane

import (
	"cmp"
	"context"
	"errors"
	"io"
	"net"
	"sync"
	"time"

	"github.com/kubectl-ha/kubectl-ha/pkg/etcd"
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
			client, err := etcd.Connect(ctx, m.Conn, m.Entry.DataDirOrDefault(), host.ErrDisconnected)
			if err != nil {
				return nil, err // a nil *etcd.Client wouldn't be a nil Etcd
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

// Etcd talks to one etcd member: an *etcd.Client, or a fake in tests.
type Etcd interface {
	Members(ctx context.Context) ([]etcd.Member, error)
	Alarms(ctx context.Context) ([]string, error)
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

// api connects to the seed's API server and etcd member, both through the seed's host.
type api struct {
	kube *kube.Cluster
	etcd Etcd
	via  *route
}

// route connects to the API server on a host, which can change. The admin kubeconfig of one controller works for all of them: the
// cluster has one CA, and each API server's certificate is valid for localhost.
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

// ErrNotRunning means that there's no running control plane, as in a dry run for new hosts.
var ErrNotRunning = errors.New("the control plane isn't running")

// API returns a connection to the seed's API server. If k0s isn't running on the seed, it returns ErrNotRunning.
func (cp *ControlPlane) API(ctx context.Context) (*kube.Cluster, error) {
	if err := cp.open(ctx); err != nil {
		return nil, err
	}
	return cp.api.kube, nil
}

// EtcdMembers returns the seed's list of etcd members. If k0s isn't running on the seed, it returns ErrNotRunning.
func (cp *ControlPlane) EtcdMembers(ctx context.Context) ([]etcd.Member, error) {
	if err := cp.open(ctx); err != nil {
		return nil, err
	}
	return cp.api.etcd.Members(ctx)
}

// open connects to the seed's API server and etcd member, unless it has already done that.
func (cp *ControlPlane) open(ctx context.Context) error {
	cp.opening.Lock()
	defer cp.opening.Unlock()
	switch {
	case cp.api != nil:
		return nil
	case cp.Seed == nil || !cp.Seed.Running():
		return ErrNotRunning
	}
	via := &route{host: cp.Seed.Conn}
	var k *kube.Cluster
	var apiErr error
	var connecting sync.WaitGroup
	connecting.Go(func() { k, apiErr = cp.connect.API(ctx, cp.Seed, via.dial) })
	e, err := cp.connect.Etcd(ctx, cp.Seed)
	connecting.Wait()
	if err != nil {
		return cmp.Or(apiErr, err)
	}
	if apiErr != nil {
		_ = e.Close() // it wasn't used
		return apiErr
	}
	cp.api = &api{kube: k, etcd: e, via: via}
	return nil
}

// Preconnect connects to the seed's API server and etcd member, which takes several round trips. It doesn't matter
// whether that works: the next request tries again.
func (cp *ControlPlane) Preconnect(ctx context.Context) {
	ctx, cancel := cp.WithPatience(ctx)
	defer cancel()
	if cp.open(ctx) == nil {
		_ = askAll(ctx, cp.api.kube.Ready, func(ctx context.Context) error {
			_, err := cp.api.etcd.View(ctx)
			return err
		})
	}
}

// UseSeed makes another controller the seed. It keeps the API client, because the renewal of the Lease uses it.
func (cp *ControlPlane) UseSeed(ctx context.Context, seed *Controller) error {
	if cp.api == nil {
		cp.SetSeed(seed)
		return seed.At(cp.open(ctx))
	}
	if cp.Seed == seed {
		return nil
	}
	e, err := cp.connect.Etcd(ctx, seed)
	if err != nil {
		return seed.At(err)
	}
	kept := *cp.api
	cp.SetSeed(seed)
	cp.api, kept.etcd = &kept, e
	cp.api.via.redirect(seed.Conn)
	cp.api.kube.Close() // only closes idle connections
	return nil
}

// etcdTimeout limits how long a member may take to respond before it counts as unreachable.
const etcdTimeout = 5 * time.Second

// ask asks the etcd on a host for its view.
func (cp *ControlPlane) ask(ctx context.Context, m *Controller) (etcd.View, error) {
	return etcd.Ask(ctx, cp.Patience, &m.etcd, func(ctx context.Context) (Etcd, error) { return cp.connect.Etcd(ctx, m) })
}

func (m *Controller) closeEtcd() error {
	if m.etcd == nil {
		return nil
	}
	err := m.etcd.Close()
	m.etcd = nil
	return err
}
