package controlplane

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"

	"github.com/kubectl-ha/kubectl-ha/pkg/config"
	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
)

// Discovery is set if the controllers come from objects in the cluster, and not from a cluster file. These objects can
// lead to any host. So each host has to be verified, and all settings come from verified hosts.
type Discovery struct {
	CA    string              // fingerprint of the CA of the cluster in the user's kubeconfig
	Named []*config.HostEntry // hosts that the user specified, which needn't be controllers yet
	Role  config.Role         // of those hosts; empty for the role of the first controller
}

// inspectHosts inspects the hosts that the user specified last, because they get the settings of the others.
func (cp *ControlPlane) inspectHosts(ctx context.Context) {
	var named, others []*Controller
	for _, m := range cp.hosts {
		if cp.isNamed(m) {
			named = append(named, m)
		} else {
			others = append(others, m)
		}
	}
	inspect := func(ctx context.Context, m *Controller) error {
		cp.inspectHost(ctx, m, cp.connect.Host)
		return nil
	}
	_ = machine.Each(ctx, others, cp.Parallel, inspect)
	for _, m := range named {
		copySettings(m.Entry, cp.Discovery.Role, others)
	}
	_ = machine.Each(ctx, named, cp.Parallel, inspect)
}

func (cp *ControlPlane) isNamed(m *Controller) bool {
	return cp.Discovery != nil && slices.Contains(cp.Discovery.Named, m.Entry)
}

// inspectHost inspects a host. If objects in the cluster have led to the wrong one, it counts as unreachable.
func (cp *ControlPlane) inspectHost(ctx context.Context, m *Controller, connect machine.ConnectFunc) {
	m.Discovered = m.Discovered || cp.Discovery != nil
	m.inspect(ctx, connect)
	if !m.Inspected || cp.Discovery == nil {
		return
	}
	if err := cp.verify(ctx, m); err != nil {
		m.MarkStopped()
		machine.Close(m.Machine)
		err = fmt.Errorf("%w: check the kubeconfig and the ConfigMap %s, or use -f FILE", err, ConfigMap)
		*m = Controller{Machine: &machine.Machine{Entry: m.Entry, Discovered: true, Problem: m.At(err)}, connect: m.connect}
	}
}

// verify returns an error unless the host is the controller that its entry stands for, or a new one.
func (cp *ControlPlane) verify(ctx context.Context, m *Controller) error {
	address, _ := netip.ParseAddr(m.Entry.Address()) // no host has the zero value
	switch {
	case m.CA != "" && m.CA != cp.Discovery.CA:
		return errors.New("this host and the kubeconfig belong to different clusters")
	case cp.isNamed(m):
		return nil
	case m.CA == "" || m.Facts.Services[k0s.WorkerService] == "active":
		return errors.New("this host isn't a controller")
	case !slices.Contains(m.Facts.Addresses, address):
		return fmt.Errorf("this host is %s, not the controller with the address %s", m.Name(), address)
	}
	// Any host can claim all of the above, because the CA's certificate is public.
	kubeconfig, err := m.K0s.AdminKubeconfig(ctx)
	if err == nil && !kube.CertifiesAdmin(kubeconfig, cp.Discovery.CA) {
		err = errors.New("its admin.conf has no administrator's certificate from the cluster's CA")
	}
	if err != nil {
		return fmt.Errorf("this host can't prove that it's a controller: %w", err)
	}
	return nil
}

// copySettings gives a new controller the settings of the first one with the same role, or else of the first one.
func copySettings(h *config.HostEntry, role config.Role, controllers []*Controller) {
	controllers = machine.Filter(controllers, isInspected)
	if len(controllers) == 0 {
		return
	}
	i := slices.IndexFunc(controllers, func(m *Controller) bool { return m.Entry.Role == role })
	model := controllers[max(i, 0)].Entry
	h.Role, h.DataDir = cmp.Or(role, model.Role), cmp.Or(h.DataDir, model.DataDir)
	h.NoTaints = model.NoTaints && h.Role == model.Role
}

// CopyAddress takes the control plane's address and ports from the controllers. Use it without a cluster file.
func (cp *ControlPlane) CopyAddress() {
	configured := machine.Filter(cp.Controllers(), func(m *Controller) bool { return !m.New && m.Config != nil })
	if len(configured) == 0 {
		return
	}
	// After an interrupted join, k0s's own load balancing is off on some controllers.
	i := slices.IndexFunc(configured, func(m *Controller) bool { return m.Config.CPLB() })
	from, lb := configured[max(i, 0)], cp.File.LoadBalancer
	running, external := from.Config, from.Config.ExternalAddress()
	lb.Ports = config.Ports{
		KubeAPI: running.APIPort(), Konnectivity: running.KonnectivityPort(), ControllerJoin: running.K0sAPIPort(),
	}
	if len(lb.Hosts) > 0 {
		lb.Address = cmp.Or(external, lb.Hosts[0].Conn.Address())
		return
	}
	lb.CPLB = running.CPLB() && (lb.CPLB || external == "")
	lb.None = !lb.CPLB && external == ""
	switch {
	case lb.CPLB:
		lb.Address = running.VirtualAddress()
	case lb.None:
		lb.Address = cmp.Or(cp.Seed, from).clientAddress()
	default:
		lb.Address = external
	}
}
