package plan

import (
	"fmt"
	"slices"
	"strings"

	"github.com/kubectl-ha/kubectl-ha/pkg/etcd"
	"github.com/kubectl-ha/kubectl-ha/pkg/health"
	"github.com/kubectl-ha/kubectl-ha/pkg/ipaddr"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
)

// This file is about a new address for the control plane, and about what ha apply removes afterwards: the previous
// virtual address, and load balancers.

// Checks of a new address, and of the removal of a load balancer.
const (
	NewAddressIsOurs  Check = "all hosts can resolve the new address, and it serves no other control plane"
	AddressIsUnneeded Check = "the control plane's address isn't a name for the one to release"
	BalancerCanLeave  Check = "the control plane's address doesn't depend on the load balancer"
)

// previousAddresses returns the externalAddresses of the controllers that have another one than the cluster file.
func previousAddresses(s *health.Snapshot, controllers []controller) []string {
	var previous []string
	for _, c := range controllers {
		address := ipaddr.Canonical(c.ExternalAddress)
		if c.Bypasses && address != "" && !ipaddr.Same(address, s.Address.Host) && !slices.Contains(previous, address) {
			previous = append(previous, address)
		}
	}
	return previous
}

// allowNewAddress returns a state in which the voters are ours, although they have another address than the cluster
// file. They could be a restored copy or its original. That's unlikely if the user has listed all of them, and wants to
// keep one. Otherwise, the state stays as it is.
func allowNewAddress(s *health.Snapshot) *health.Snapshot {
	voters := filter(reachable(s), func(c controller) bool { return hasData(c) && isVoter(c, s.Etcd.Members) })
	stays := func(c controller) bool { return !c.Leaving }
	if !s.Etcd.HasQuorum() || len(voters) < etcd.Voters(s.Etcd.Members) || !slices.ContainsFunc(voters, stays) {
		return s
	}
	allowed := *s
	allowed.Address.Replaced = previousAddresses(s, voters)
	return &allowed
}

// checkOwnBalancing refuses to replace the virtual address of k0s's own load balancing in one edit. keepalived ignores a
// controller whose VRRP instance has other addresses, so the new address needs an instance of its own.
func checkOwnBalancing(s *health.Snapshot) error {
	for _, c := range ownBalancers(s) {
		if address := s.Address.Virtual[0]; !slices.Contains(c.VirtualAddresses, address) {
			return fmt.Errorf("can't change the virtual address from %s to %s in one edit: keep the previous item in "+
				"vrrpInstances, and add a second one with %[2]s and its own virtualRouterID. Apply that, and delete the "+
				"first item once clients have moved", c.VirtualAddresses[0], address)
		}
	}
	return nil
}

// ownBalancers returns the controllers that run k0s's own load balancing and stay, if the cluster file has it.
func ownBalancers(s *health.Snapshot) []controller {
	return filter(reachable(s), func(c controller) bool {
		return len(s.Address.Virtual) > 0 && len(c.VirtualAddresses) > 0 && c.Balances && hasData(c) && !c.Leaving
	})
}

// deletedVirtual returns the addresses of k0s's own load balancing that the user has deleted from the cluster file.
func deletedVirtual(s *health.Snapshot) []string {
	var deleted []string
	for _, c := range ownBalancers(s) {
		for _, address := range c.VirtualAddresses {
			if !slices.Contains(s.Address.Virtual, address) && !slices.Contains(deleted, address) {
				deleted = append(deleted, address)
			}
		}
	}
	return deleted
}

// changeAddress adds the actions that give members with another externalAddress the one in the cluster file. Clients
// can use the new address as soon as it responds, so the certificates come first. A single controller only restarts
// once, because each restart interrupts the API.
func (stage *Stage) changeAddress(s *health.Snapshot, members []controller, change AddExternalAddress) {
	previous := previousAddresses(s, members)
	uncertified := filter(members, func(c controller) bool { return c.Uncertified && len(members) > 1 })
	stage.add(CertifyAddress{restartOf(s, inUpdateOrder(s, uncertified))}, VirtualAddress)
	stage.add(AwaitNewAddress{From: previous, To: s.Address.Host})
	// After the last restart, nothing would tell another run which kubeconfigs to change.
	stage.addIf(len(members) > 1, MoveKubeconfigs{From: previous})
	stage.add(change)
	stage.addIf(len(members) == 1, MoveKubeconfigs{From: previous})
}

// releasable returns the addresses that keep working although the cluster file no longer has them.
func releasable(s *health.Snapshot) []string {
	return slices.Concat(s.Address.Kept, s.Drift.UnlistedSANs)
}

// warnOfAddresses names the addresses that only --release-address removes, and those for which that flag does nothing.
func (g Apply) warnOfAddresses(stage *Stage, s *health.Snapshot) {
	if len(g.done) > 0 {
		return
	}
	if sans := filter(s.Drift.UnlistedSANs, func(san string) bool { return !slices.Contains(g.Release, san) }); len(sans) > 0 {
		stage.warn(fmt.Sprintf("keeping the SANs that aren't in the cluster file, because clients may use them: to remove "+
			"them, run `%s`", s.Selection.Suggest("kubectl ha apply --release-address "+strings.Join(sans, ","))))
	}
	for _, address := range g.Release {
		if !slices.Contains(releasable(s), address) {
			stage.warn(address + " isn't a previous address, or the cluster file still has it: nothing to release")
		}
	}
}

// releaseAddresses ends the use of previous addresses, once the cluster's own clients have moved. The update that follows
// removes them from the certificates, and from k0s's own load balancing.
func (g Apply) releaseAddresses(s *health.Snapshot) (Stage, bool) {
	released := filter(g.Release, func(address string) bool { return slices.Contains(releasable(s), address) })
	released = append(released, deletedVirtual(s)...)
	if _, done := Find[ReleasePrevious](g.done); done || len(released) == 0 {
		return Stage{}, false
	}
	if !g.hasSetUp() && slices.ContainsFunc(s.Hosts(), func(h health.Host) bool { return h.Bypasses }) {
		return setUpAll(s), true
	}
	stage := balancerStage(s)
	stage.require(AddressIsUnneeded)
	for _, c := range ownBalancers(s) {
		if address := ipaddr.Canonical(c.ExternalAddress); slices.Contains(released, address) {
			return refuse(fmt.Errorf("%s: its externalAddress is still %s, so pods use that address: put it back in "+
				"vrrpInstances, and apply another externalAddress first", c.ID, address)), true
		}
	}
	users := filter(s.Workers, func(w worker) bool { return usesAny(w, released) && !s.WorkerOutOfService(w) })
	if _, tried := Find[RepointWorkers](g.done); len(users) > 0 && !tried { // without an externalAddress, setUp leaves them
		stage.add(RepointWorkers{on(nil, users...)})
		return stage, true
	}
	stage.refuse(workersAt(s, released)...)
	stage.add(AwaitPods{From: released, Required: true}, MoveKubeconfigs{From: released})
	stage.add(ReleasePrevious{Addresses: released, Unlisted: s.UnlistedNodes()})
	return stage, true
}

// balancerStage returns a stage without actions that needs all load balancers, and the API.
func balancerStage(s *health.Snapshot) Stage {
	stage, voters := memberStage(s)
	stage.checkControllers(s, voters)
	stage.refuse(balancersDown(s)...)
	return stage
}

// workersAt returns an error for each running worker that uses one of the addresses, or may do so.
func workersAt(s *health.Snapshot, addresses []string) []error {
	var problems []error
	for _, w := range s.Workers {
		switch node, _ := s.NodeOf(w.Host); {
		case s.WorkerOutOfService(w): // it gets the new address when it's back
		case w.SSH != nil && node.Ready:
			problems = append(problems, fmt.Errorf("%w: its kubelet may still use %s: restore SSH access", w.SSH.Err(),
				health.List(addresses)))
		case usesAny(w, addresses):
			problems = append(problems, fmt.Errorf("%s: its kubelet still uses %s: run `%s`", w.ID, w.Server,
				s.Selection.Suggest("kubectl ha apply")))
		}
	}
	return problems
}

// usesAny reports whether a worker's kubelet runs, and connects to one of the addresses.
func usesAny(w worker, addresses []string) bool {
	server, _ := kube.ServerHost(w.Server)
	return w.Starts() && slices.Contains(addresses, server)
}

// removeBalancer removes a load balancer with `reset: true`. In the next stage, the others and the syncer forget it.
func (g Apply) removeBalancer(s *health.Snapshot) (Stage, bool) {
	leaving := filter(s.Endpoint.Balancers, func(b health.LoadBalancer) bool { return b.Leaving && g.whyStays(s, b) == "" })
	if len(leaving) == 0 {
		return Stage{}, false
	}
	b, stage := On{[]Host{HostOf(leaving[0].Host)}}, balancerStage(s)
	if len(stage.Problems) > 0 { // it may be unreachable
		return stage, true
	}
	stage.require(BalancerCanLeave)
	if v := s.Identity().Balancer(*leaving[0].Setup); v.Ownership == health.Unproven { // see health.Route.Removed for others
		stage.refuse(fmt.Errorf("%s: %s", leaving[0].ID, v.Reason))
	}
	own := ownAddresses(s, leaving[0])
	stage.refuse(workersAt(s, own)...)
	stage.add(AwaitPods{From: own, Required: true})
	stage.addIf(len(s.Endpoint.Balancers) == 1 && s.Objects.OwnSyncer, RemoveSyncer{})
	stage.add(TakeOutBalancer{On: b}, RevokeSyncer{On: b}, ReleaseAddress{On: b}, RemoveBlock{b}, RemoveCheckCertificate{b})
	return stage, true
}

// ownAddresses returns the addresses that stop working with a load balancer.
func ownAddresses(s *health.Snapshot, b health.LoadBalancer) []string {
	own := []string{b.Target}
	for _, address := range b.Addresses {
		if text := address.String(); text != s.Address.Host && !slices.Contains(slices.Concat(s.Address.Kept, own), text) {
			own = append(own, text)
		}
	}
	return own
}

// whyStays returns why clients may still need a load balancer with `reset: true`, or "".
func (g Apply) whyStays(s *health.Snapshot, b health.LoadBalancer) string {
	own, independent := ownAddresses(s, b), slices.Concat(s.Address.Kept, g.Release)
	change, _ := Find[AwaitNewAddress](g.done)
	othersStay := slices.ContainsFunc(s.Endpoint.Balancers, func(other health.LoadBalancer) bool { return !other.Leaving })
	switch {
	case !othersStay && len(s.Address.Kept) > 0:
		return fmt.Sprintf("%s stays, because clients may still use %s: once they've moved, run `%s`", b.ID,
			s.Address.Kept[0], s.Selection.Suggest("kubectl ha apply --release-address "+s.Address.Kept[0]))
	case slices.ContainsFunc(change.From, func(from string) bool { return !slices.Contains(independent, from) }):
		return fmt.Sprintf("%s stays for now, because clients may still reach it at %s: let them move to %s", b.ID,
			health.List(change.From), change.To)
	case slices.ContainsFunc(s.Workers, func(w worker) bool { return usesAny(w, own) }):
		return b.ID + " stays, because a worker still uses its address"
	}
	return ""
}

// remainingBalancers returns why load balancers with `reset: true` are still there.
func (g Apply) remainingBalancers(s *health.Snapshot) []error {
	var reasons []error
	for _, b := range s.Endpoint.Balancers {
		if b.Leaving {
			reasons = append(reasons, leftOutError(g.whyStays(s, b)))
		}
	}
	return reasons
}
