package options

import (
	"context"
	"errors"
	"net/netip"
	"slices"

	"github.com/kubectl-ha/kubectl-ha/pkg/config"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/controlplane"
)

// describe generates a cluster file from what the API knows. The EtcdMember objects say which controllers there are.
// The ConfigMap kubectl-ha says how to reach them, and where HAProxy is, unless the user has passed --lb. server is the
// URL in the kubeconfig.
func (o *Options) describe(ctx context.Context, api *kube.Cluster, server string) ([]byte, error) {
	text, err := api.SavedFile(ctx)
	if err != nil {
		return nil, err
	}
	k := knowledge{server: server}
	if text != "" {
		if k.saved, err = config.ParseConfigMap(controlplane.ConfigMap, []byte(text)); err != nil {
			return nil, err
		}
	}
	if k.members, err = api.EtcdMembers(ctx); err != nil {
		return nil, err
	}
	cluster, lb := o.combine(k)
	if len(cluster.Hosts) == 0 {
		return nil, errors.New("the cluster has no EtcdMember objects, which k0s creates since v1.31")
	}
	if len(o.LoadBalancers) > 0 && lb != nil {
		lb.Hosts = nil
	}
	return config.Write(cluster, lb)
}

// knowledge is everything that the API knows about the cluster.
type knowledge struct {
	saved   *config.File // from the ConfigMap kubectl-ha; nil if there's none
	members []kube.EtcdMember
	server  string // URL in the kubeconfig
}

// combine combines the sources. EtcdMember objects decide which hosts are controllers. The ConfigMap only says how to
// reach them.
func (o *Options) combine(k knowledge) (*config.Cluster, *config.LoadBalancer) {
	cluster, lb := &config.Cluster{}, (*config.LoadBalancer)(nil)
	var saved []*config.HostEntry
	if k.saved != nil {
		cluster.Name, cluster.K0s.Config = k.saved.Cluster.Name, k.saved.Cluster.K0s.Config
		saved, lb = k.saved.Cluster.Controllers(), k.saved.LoadBalancer
	}
	addresses := k.controllers(saved)
	for _, h := range saved {
		address, err := netip.ParseAddr(h.Address())
		if i := slices.Index(addresses, address); err == nil && i >= 0 {
			addresses = slices.Delete(addresses, i, i+1)
			cluster.Hosts = append(cluster.Hosts, o.controllerEntry(h.Conn, h.PrivateAddress))
		}
	}
	for _, address := range addresses {
		cluster.Hosts = append(cluster.Hosts, o.controllerEntry(o.Connection(address.String()), ""))
	}
	switch {
	case k.saved == nil:
		return cluster, k.loadBalancer(addresses)
	case lb == nil: // there's none, or only k0s's own
		return cluster, nil
	}
	for _, h := range lb.Hosts {
		h.Conn = o.Override(h.Conn)
	}
	return cluster, lb
}

// controllers returns the addresses of the controllers, sorted by name. It includes a controller that has left etcd if
// the ConfigMap still lists it. In this case, ha eject was interrupted, and has to run again.
func (k knowledge) controllers(saved []*config.HostEntry) []netip.Addr {
	var addresses []netip.Addr
	add := func(address netip.Addr) {
		if address = address.Unmap(); !slices.Contains(addresses, address) {
			addresses = append(addresses, address)
		}
	}
	for _, m := range k.members {
		isSaved := func(h *config.HostEntry) bool { return h.Address() == m.PeerAddress.Unmap().String() }
		if m.PeerAddress.IsValid() && (m.Joined || slices.ContainsFunc(saved, isSaved)) {
			add(m.PeerAddress)
		}
	}
	return addresses
}

// controllerEntry describes a controller. Its role and other settings are only known once it's inspected.
func (o *Options) controllerEntry(conn config.Connection, privateAddress string) *config.HostEntry {
	h := &config.HostEntry{Conn: o.Override(conn), PrivateAddress: privateAddress, Role: config.RoleController}
	if o.DataDir != config.DefaultDataDir {
		h.DataDir = o.DataDir
	}
	return h
}

// loadBalancer assumes that the kubeconfig's server is the load balancer. It returns nil if the server is a controller
// or this machine.
func (k knowledge) loadBalancer(controllers []netip.Addr) *config.LoadBalancer {
	host, _ := kube.ServerHost(k.server)
	address, err := netip.ParseAddr(host)
	if host == "" || host == "localhost" || err == nil &&
		(address.IsLoopback() || slices.Contains(controllers, address.Unmap())) {
		return nil
	}
	return config.NewLoadBalancer(host)
}
