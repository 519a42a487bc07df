package controlplane

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/kubectl-ha/kubectl-ha/pkg/config"
	"github.com/kubectl-ha/kubectl-ha/pkg/etcd"
	"github.com/kubectl-ha/kubectl-ha/pkg/health"
	"github.com/kubectl-ha/kubectl-ha/pkg/host"
	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
	"github.com/kubectl-ha/kubectl-ha/pkg/shell"
	"github.com/kubectl-ha/kubectl-ha/pkg/step"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/cli"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
)

// With k0s's own load balancing, keepalived on the controllers assigns the virtual address to one of them. If it uses
// unicast, the k0s.yaml of each controller lists all others. A controller whose packets don't reach another one would
// lose the address to it, and both would have it.

// othersThan returns the addresses of the other controllers, as if every controller in the file had joined.
func (cp *ControlPlane) othersThan(m *Controller) []string {
	servers, _ := cp.AllServers()
	var others []string
	for _, s := range servers {
		if s.Address != m.Address {
			others = append(others, s.Address.String())
		}
	}
	return others
}

// isPeer reports whether keepalived on all other controllers knows the controller.
func (cp *ControlPlane) isPeer(m *Controller) bool {
	return !slices.ContainsFunc(cp.Controllers(), func(other *Controller) bool {
		return other != m && other.Config != nil && !other.Config.HasPeer(m.Address.String())
	})
}

// checkCPLB returns the reasons why the running control plane's own load balancing isn't the one in the cluster file,
// or can't be updated.
func (cp *ControlPlane) checkCPLB() []error {
	lb := cp.File.LoadBalancer
	on := slices.ContainsFunc(cp.Controllers(), func(m *Controller) bool { return m.Config.CPLB() }) // after an interrupted join, it's off on some
	var problems []error
	for _, m := range cp.Controllers() {
		if m.New || m.Config == nil {
			continue
		}
		switch source := m.Config.UnicastSource(); {
		case !on || !config.SameAddress(m.Config.VirtualAddress(), lb.Address):
			problems = append(problems, fmt.Errorf("%s: %s: k0s's own load balancing is off, or doesn't have the "+
				"address %s: correct controlPlaneLoadBalancing there or in the cluster file", m.Conn.Name(),
				k0s.ConfigPath, lb.Address))
		case source != "" && source != m.Address.String():
			problems = append(problems, fmt.Errorf("%s: %s: unicastSourceIP is %s, but the other controllers use the "+
				"address %s: correct one of them", m.Conn.Name(), k0s.ConfigPath, source, m.Address))
		}
	}
	return problems
}

// UpdatePeers updates the unicast peers in the k0s.yaml of every controller, and turns on k0s's own load balancing on
// controllers that have just joined. It restarts k0s on one controller after the other.
func UpdatePeers(title string, cp *ControlPlane) step.Step {
	return step.Step{
		ID:    "update-peers",
		Title: title,
		Skip:  step.SkipIfNone(cp.withOldPeers, "none have changed"),
		Detail: func(ctx context.Context) ([]string, error) {
			var lines []string
			for _, m := range cp.withOldPeers() {
				object, _ := cp.WithAddresses(m.Config, m)
				detail, err := m.DetailConfig(ctx, object, "change k0s.yaml and restart k0s")
				if err != nil {
					return nil, err
				}
				lines = append(lines, detail...)
			}
			return lines, nil
		},
		Run: cp.updatePeers,
	}
}

// withOldPeers returns the controllers whose k0s.yaml doesn't list all others, or whose k0s hasn't restarted since.
func (cp *ControlPlane) withOldPeers() []*Controller {
	if !cp.File.LoadBalancer.CPLB {
		return nil
	}
	return slices.DeleteFunc(cp.Controllers(), func(m *Controller) bool {
		if m.Config == nil || !m.Config.Unicast() {
			return true
		}
		object, _ := cp.WithAddresses(m.Config, m)
		return len(object.Changes(m.Config, nil)) == 0 && !cp.lacksPeer(m)
	})
}

// lacksPeer reports whether keepalived on the controller is off, or doesn't know another controller. Otherwise, it only
// knows previous ones. They do no harm until k0s restarts.
func (cp *ControlPlane) lacksPeer(m *Controller) bool {
	return !m.Config.CPLB() || slices.ContainsFunc(cp.othersThan(m), func(address string) bool {
		return !m.Config.HasPeer(address) || m.Running() && m.Status().LacksPeer(address)
	})
}

// updatePeers restarts the controller that has the virtual address after the others, so that the address moves only
// once. Controllers that have just joined come last, because all others have to know them first.
func (cp *ControlPlane) updatePeers(ctx context.Context) error {
	members, err := cp.EtcdMembers(ctx)
	if err != nil {
		return err
	}
	hosts := cp.withOldPeers()
	holders := cp.Holders(ctx)
	order := func(m *Controller) int {
		switch {
		case !m.Config.CPLB():
			return 2
		case slices.Contains(holders, m):
			return 1
		}
		return 0
	}
	slices.SortStableFunc(hosts, func(a, b *Controller) int { return order(a) - order(b) })
	// A restart doesn't wait for the members that the run can't reach, so they may be down.
	mayRestart := etcd.CanSpareVoter(members, func(m etcd.Member) bool { return cp.controllerAt(m) == nil })
	for _, m := range hosts {
		object, _ := cp.WithAddresses(m.Config, m)
		line := cp.Report.Host(m.Name())
		if !mayRestart && !cp.lacksPeer(m) { // without this controller, etcd could lose its quorum
			if err := m.WriteConfig(ctx, object); err != nil {
				return m.At(err)
			}
			m.Config = object
			line.Done("changed k0s.yaml; k0s uses it when it restarts")
			continue
		}
		if !mayRestart && etcd.Tolerates(etcd.Voters(members)) > 0 {
			return cli.Refuse("refused to restart k0s on %s for its new unicast peers, because etcd could lose its quorum: "+
				"bring the unreachable controllers back, or remove them with `kubectl ha-eject NODE -f FILE`", m.Name())
		}
		// k0s's own load balancer can't be paused.
		if err := cp.Restart(m, step.Step{}, m.ChangeConfig(object)).Run(ctx, cp.Report); err != nil {
			return err
		}
		line.Done("knows the other controllers")
	}
	return nil
}

// ReleaseAddress lets another controller have the virtual address of k0s's own load balancing, because k0s is about to
// stop.
func (m *Controller) ReleaseAddress(ctx context.Context) error {
	if m.Config == nil || !m.Config.CPLB() {
		return nil
	}
	return m.K0s.ReleaseAddress(ctx)
}

// Stop stops k0s if it was installed when the host was inspected.
func (m *Controller) Stop(ctx context.Context) error {
	if m.Installed() {
		if err := m.ReleaseAddress(ctx); err != nil {
			return err
		}
	}
	return m.Machine.Stop(ctx)
}

// ObserveAddress returns the state of a virtual address that moves between the controllers.
func (cp *ControlPlane) ObserveAddress(ctx context.Context) *health.VirtualAddress {
	var holders, unreachable []string
	for _, m := range cp.Holders(ctx) {
		holders = append(holders, m.Name())
	}
	for _, m := range cp.Unreachable() {
		unreachable = append(unreachable, m.Entry.Conn.String())
	}
	lb := cp.File.LoadBalancer
	if _, err := netip.ParseAddr(lb.Address); err != nil && len(holders) > 1 { // a name can lead to several controllers
		holders = []string{strings.Join(holders, ", ")}
	}
	by := health.UsersKeepalived
	if lb.CPLB {
		by = health.K0sKeepalived
	}
	v := &health.VirtualAddress{Address: lb.Address, Holders: holders, Unreachable: unreachable, By: by}
	if inspected := cp.Inspected(); len(inspected) > 0 {
		v.InitSystem = inspected[0].Facts.InitSystem
	}
	return v
}

// Holders returns the controllers that have the load balancer's address now.
func (cp *ControlPlane) Holders(ctx context.Context) []*Controller {
	return cp.HoldersAmong(ctx, cp.Controllers())
}

// HoldersAmong returns those of the given controllers that have the load balancer's address now.
func (cp *ControlPlane) HoldersAmong(ctx context.Context, controllers []*Controller) []*Controller {
	has := make([]bool, len(controllers))
	_ = host.Each(ctx, controllers, cp.Parallel, func(ctx context.Context, m *Controller) error {
		addresses, err := machine.Resolve(ctx, m.Conn, cp.File.LoadBalancer.Address)
		for _, address := range addresses {
			var found string
			found, err = m.Conn.Output(ctx, shell.Format("ip -o addr show to %s", address), nil)
			if err == nil && strings.TrimSpace(found) != "" {
				has[slices.Index(controllers, m)] = true
			}
		}
		return err
	})
	var holders []*Controller
	for i, m := range controllers {
		if has[i] {
			holders = append(holders, m)
		}
	}
	return holders
}

// ReclaimAddress restarts k0s if it has kept running after ReleaseAddress. Until then, it couldn't get the address.
func (cp *ControlPlane) ReclaimAddress(m *Controller) step.Step {
	return step.Step{Run: func(ctx context.Context) error {
		if !m.Config.CPLB() {
			return nil
		}
		missing, err := m.Missing(ctx, k0s.KeepalivedConfig)
		if err != nil || len(missing) == 0 {
			return m.At(err)
		}
		return cp.Restart(m, step.Step{}, step.Step{}).Run(ctx, cp.Report)
	}}
}
