package controlplane

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"

	"github.com/kubectl-ha/kubectl-ha/pkg/config"
	"github.com/kubectl-ha/kubectl-ha/pkg/health"
	"github.com/kubectl-ha/kubectl-ha/pkg/ipaddr"
	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
)

// This file collects the facts from which health.Identity decides whose a host is.

// Identity returns the identity of the inspected control plane behind a load balancer. It's for code that has no plan.
// Don't call it during Observe.
func (cp *ControlPlane) Identity(lb *config.LoadBalancer) health.Identity {
	s := health.Snapshot{Address: cp.AddressOf(lb)}
	for _, m := range cp.all() {
		c := m.inspected()
		c.Listed = slices.Contains(cp.hosts, m)
		s.Controllers = append(s.Controllers, c)
	}
	return s.Identity()
}

// HasCA is a short form of Identity(...).HasCA, which also works during Observe.
func (cp *ControlPlane) HasCA(ca string) bool {
	var s health.Snapshot
	for _, m := range machine.Filter(cp.hosts, isInspected) {
		s.Controllers = append(s.Controllers, health.Controller{CA: m.CA})
	}
	return s.Identity().HasCA(ca)
}

// hasOtherCA reports whether a host belongs to another cluster than most controllers in the file.
func (cp *ControlPlane) hasOtherCA(m *Controller) bool {
	return m.BelongsToCluster() && !cp.HasCA(m.CA)
}

// inspected returns what the inspection has found out about the controller.
func (m *Controller) inspected() health.Controller {
	c := health.Controller{Host: m.Observed(), Address: m.Address, Zone: m.Entry.Labels()[corev1.LabelTopologyZone]}
	if !m.Inspected {
		c.Address, _ = ipaddr.Parse(m.Entry.Address())
		c.Address = cmp.Or(m.Address, c.Address)
		return c
	}
	c.CA, c.EtcdData, c.Token, c.Config = m.CA, m.EtcdData, m.leftover, machine.CauseOf(m.configErr)
	c.PeerAddress, _ = ipaddr.Parse(m.Config.PeerAddress())
	c.Configured, c.ExternalAddress = m.Config != nil, m.Config.ExternalAddress()
	c.VirtualAddress, c.Balances = m.Config.VirtualAddress(), m.Config.CPLB()
	return c
}

// AddressOf returns where clients reach the control plane behind a load balancer.
func (cp *ControlPlane) AddressOf(lb *config.LoadBalancer) health.Address {
	a := health.Address{Host: lb.Address, Internal: lb.Internal(), BalancerName: lb.Name}
	if lb.CPLB {
		a.Virtual = cp.File.Cluster.K0s.Config.VirtualAddress()
	}
	for _, h := range lb.Hosts {
		a.Balancers = append(a.Balancers, h.Address())
	}
	return a
}

// CheckHosts is for commands without a plan. It returns the errors of CheckRoles, and one if the seed's cluster has
// another address than the load balancer.
func (cp *ControlPlane) CheckHosts(lb *config.LoadBalancer) []error {
	if cp.Seed == nil {
		return nil
	}
	return append(cp.CheckRoles(), cp.Identity(lb).CheckControllers(health.Elsewhere, cp.Seed.inspected())...)
}

// CheckRoles returns an error for each controller that runs a k0s whose cluster is unknown.
func (cp *ControlPlane) CheckRoles() []error {
	var problems []error
	for _, m := range cp.Controllers() {
		problems = append(problems, machine.Problems(m.At(m.checkRole()))...)
	}
	return problems
}

// checkRole returns an error if the host runs a k0s whose cluster is unknown, because it isn't a controller with its
// data in the expected place.
func (m *Controller) checkRole() error {
	const otherRole = "k0s runs as %s, not as a controller: correct the host's role, or reset it with `%s`"
	switch {
	case m.Running() && !strings.HasPrefix(m.Status().Role, "controller"):
		return fmt.Errorf(otherRole, m.Status().Role, machine.ResetCommand(m.Entry))
	case m.Facts.Services[k0s.WorkerService] == "active":
		return fmt.Errorf(otherRole, "a worker", machine.ResetCommand(m.Entry))
	case m.Running() && !m.BelongsToCluster():
		return fmt.Errorf("k0s is running, but its data isn't in %s: change dataDir%s", m.Entry.DataDirOrDefault(),
			ToValue(m.Status().Vars.DataDir))
	}
	return nil
}

// CheckServers returns an error for each worker that uses a running restored copy of the control plane, or its
// original. A server that doesn't respond proves nothing: the worker may still have an address from before a restore.
func (cp *ControlPlane) CheckServers(ctx context.Context, id health.Identity, workers []*machine.Machine) []error {
	return machine.Problems(machine.Each(ctx, workers, cp.Parallel, func(ctx context.Context, m *machine.Machine) error {
		if !cp.Existed() || !id.UsesOtherAddress(m.ObservedWorker(nil, cp.File.LoadBalancer)) {
			return nil
		}
		certificate, err := machine.ServingCertificate(ctx, m.Conn, net.JoinHostPort(kube.ServerHost(m.APIServer)))
		if err != nil {
			return nil //nolint:nilerr // the server doesn't respond
		}
		ca, err := cp.Seed.Conn.ReadFile(ctx, cp.Seed.K0s.PKI("ca.crt"))
		if err != nil || !machine.SignedBy(certificate, ca) {
			return cp.Seed.At(err)
		}
		var addresses []netip.Addr
		for _, ip := range certificate.IPAddresses {
			address, _ := netip.AddrFromSlice(ip) // x509 has checked the length
			addresses = append(addresses, address.Unmap())
		}
		if id.Server(cp.Seed.CA, addresses) != health.Elsewhere {
			return nil
		}
		return fmt.Errorf("it's a worker of another control plane with the same CA, at %s: if that's a removed "+
			"controller, reset it. Otherwise, remove the worker from the cluster file. If this cluster is a restored copy, "+
			"delete the worker's Node with `kubectl delete node`", m.APIServer)
	}))
}
