package controlplane

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"slices"
	"strings"

	"github.com/kubectl-ha/kubectl-ha/pkg/config"
	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/cli"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
)

// This file decides which cluster a controller belongs to, for all commands.

// reference returns a controller of the cluster that most controllers belong to, or nil if none belongs to any.
func (cp *ControlPlane) reference() *Controller {
	var best *Controller
	count := map[string]int{}
	for _, m := range cp.Controllers() {
		if count[m.CA]++; m.BelongsToCluster() && (best == nil || count[m.CA] > count[best.CA]) {
			best = m
		}
	}
	return best
}

// MainCA returns the fingerprint of the CA that most controllers have. It's empty if none belongs to a cluster.
func (cp *ControlPlane) MainCA() string {
	if reference := cp.reference(); reference != nil {
		return reference.CA
	}
	return ""
}

// isForeign reports whether a host belongs to another cluster than most controllers.
func (cp *ControlPlane) isForeign(m *Controller) bool {
	return m.BelongsToCluster() && m.CA != cmp.Or(cp.MainCA(), m.CA)
}

func (cp *ControlPlane) foreign() []*Controller {
	return machine.Filter(cp.Controllers(), cp.isForeign)
}

// CheckCluster returns a cli.RefusedError if the controllers belong to different clusters. It doesn't say which host is
// the wrong one, because most of the right ones may be unreachable.
func (cp *ControlPlane) CheckCluster() error {
	var problems []error
	for _, m := range cp.foreign() {
		problems = append(problems, fmt.Errorf("%s: it belongs to a different cluster than %s: correct the cluster file",
			m.Conn.Name(), cp.reference().Conn.Name()))
	}
	return cli.Preflight(problems)
}

// CheckHosts returns an error for each controller that runs another k0s than the cluster file describes. It finds a
// foreign cluster even if no other controller is reachable, because that cluster has another address than lb.
func (cp *ControlPlane) CheckHosts(lb *config.LoadBalancer) []error {
	problems := cp.CheckRoles()
	if cp.Existed() {
		problems = append(problems, machine.Problems(cp.Seed.At(cp.checkAddress(cp.Seed, lb)))...)
	}
	return problems
}

// CheckEveryHost is like CheckHosts, for a command that deletes data. It checks the address on every controller, because
// a cluster that was restored from a backup of this one has the same CA.
func (cp *ControlPlane) CheckEveryHost(lb *config.LoadBalancer) []error {
	problems := cp.CheckHosts(lb)
	for _, m := range machine.Filter(cp.Controllers(), (*Controller).BelongsToCluster) {
		var err error
		switch virtual := cp.File.Cluster.K0s.Config.VirtualAddress(); {
		case lb.CPLB && m.Config != nil && m.Config.VirtualAddress() != virtual:
			err = fmt.Errorf("%s doesn't have the virtual address %s, so it may belong to another cluster: correct the "+
				"cluster file", k0s.ConfigPath, virtual)
		case m != cp.Seed:
			err = cp.checkAddress(m, lb)
		}
		problems = append(problems, machine.Problems(m.At(err))...)
	}
	return problems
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

// checkAddress returns an error if the controller's cluster has another address than the load balancer.
func (cp *ControlPlane) checkAddress(m *Controller, lb *config.LoadBalancer) error {
	external := m.Config.ExternalAddress()
	switch {
	case lb.Address == "" || lb.Internal(): // with k0s's own load balancing, externalAddress can be a DNS name
		return nil
	case external == "" && len(cp.Controllers()) == 1 && len(cp.Unreachable()) > 0 && m.Config != nil:
		return fmt.Errorf("it doesn't use the load balancer %s, and no other controller is reachable, so it may belong to "+
			"another cluster: correct its entry, or use a cluster file with only this host", lb.Address)
	case external == "" || cp.IsAt(external, lb):
		return nil
	}
	return fmt.Errorf("%s: externalAddress is %s, but the load balancer's address is %s, so it may belong to another "+
		"cluster: correct one of them. To change the address, list the load balancer with the old one as a host",
		k0s.ConfigPath, external, lb.Address)
}

// CheckServerOf returns an error if a worker with this cluster's CA uses another running control plane. A restored copy
// and its original have the same CA and Nodes, so only the certificate of the worker's API server tells them apart: k0s
// puts its controller's address there.
func (cp *ControlPlane) CheckServerOf(ctx context.Context, worker *machine.Machine) error {
	host, port := kube.ServerHost(worker.APIServer)
	if worker.New || !cp.Existed() || cp.IsAt(host, cp.File.LoadBalancer) {
		return nil
	}
	certificate, err := machine.ServingCertificate(ctx, worker.Conn, net.JoinHostPort(host, port))
	if err != nil || slices.ContainsFunc(cp.all(), func(m *Controller) bool {
		return m.Address.IsValid() && certificate.VerifyHostname(m.Address.String()) == nil
	}) {
		return nil //nolint:nilerr // the worker may still have an address from before a restore
	}
	ca, err := cp.Seed.Conn.ReadFile(ctx, cp.Seed.K0s.PKI("ca.crt"))
	if err != nil || !machine.SignedBy(certificate, ca) {
		return cp.Seed.At(err)
	}
	return fmt.Errorf("it's a worker of another control plane with the same CA, at %s: remove it from the cluster "+
		"file. If this cluster is a restored copy, delete the worker's Node with `kubectl delete node`", worker.APIServer)
}

// IsAt reports whether an address belongs to the load balancer, to one of its hosts, or to a controller.
func (cp *ControlPlane) IsAt(address string, lb *config.LoadBalancer) bool {
	return config.SameAddress(address, lb.Address) || lb.HasHost(address) || cp.HasAddress(address)
}
