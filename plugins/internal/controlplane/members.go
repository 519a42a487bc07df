package controlplane

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/kubectl-ha/kubectl-ha/pkg/config"
	"github.com/kubectl-ha/kubectl-ha/pkg/etcd"
	"github.com/kubectl-ha/kubectl-ha/pkg/haproxy"
	"github.com/kubectl-ha/kubectl-ha/pkg/health"
	"github.com/kubectl-ha/kubectl-ha/pkg/ipaddr"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
)

// This file says which controllers are etcd members, and so should receive traffic.

// membership is etcd's member list during a stage. It begins as the planned one, and follows the stage's own changes.
type membership struct {
	list []etcd.Member // nil while the control plane is down
	// others are the voters that the stage doesn't work on. They keep receiving traffic, unless they're out of
	// service, or down and already drained.
	others []haproxy.BackendServer
}

func (cp *Scope) setMembers(list []etcd.Member) error {
	cp.members = membership{list: list}
	var errs []error
	for _, member := range list {
		if cp.ControllerOf(member) != nil || member.Idle() {
			continue
		}
		address, err := PeerAddress(member)
		if err != nil {
			errs = append(errs, err)
			continue
		}
		cp.members.others = append(cp.members.others, haproxy.BackendServer{
			Name: strings.ToLower(member.Name), Address: address, Active: !cp.State.StaysDrained(member),
		})
	}
	return errors.Join(errs...)
}

// ReadMembers asks the seed for the members, after the stage has started etcd or moved a member. It returns an error for
// each controller that doesn't match its member.
func (cp *Scope) ReadMembers(ctx context.Context) error {
	list, err := cp.EtcdMembers(ctx)
	if err != nil {
		return err
	}
	var observed []health.Controller
	for _, m := range cp.Controllers() {
		observed = append(observed, cp.Observed(m))
	}
	if problems := health.Misplaced(cp.State, observed, list); len(problems) > 0 {
		return errors.Join(problems...)
	}
	return cp.setMembers(list)
}

// AddVoter adds the member of a controller that the stage has joined.
func (cp *Scope) AddVoter(member etcd.Member) {
	member.Learner = false
	cp.members.list = append([]etcd.Member{member}, cp.members.list...) // before an older one with the same address
}

// PeerAddress returns the IP address in a member's peer URLs. If they only contain hostnames, it returns an error.
func PeerAddress(member etcd.Member) (netip.Addr, error) {
	for _, peer := range member.PeerURLs {
		host, _ := kube.ServerHost(peer)
		if address, err := ipaddr.Parse(host); err == nil {
			return address.Unmap(), nil
		}
	}
	return netip.Addr{}, fmt.Errorf("etcd member %s isn't in the cluster file, and its peer URL contains a hostname "+
		"(%s): add its host to the cluster file", member, strings.Join(member.PeerURLs, ", "))
}

// ControllerOf returns the one of Controllers that has a member's address, or nil.
func (cp *Scope) ControllerOf(member etcd.Member) *Controller {
	for _, m := range cp.Controllers() {
		if member.HasAddress(m.Address) {
			return m
		}
	}
	return nil
}

// IsVoter reports whether a controller is known to be a voting member of etcd.
func (cp *Scope) IsVoter(m *Controller) bool {
	member, found := etcd.ByAddress(cp.members.list, m.Address)
	return found && !member.Idle()
}

// IsMember reports whether a controller is a member of the control plane. While the control plane is down, every
// controller with etcd data counts as a member. In a new cluster, the seed is the first member.
func (cp *Scope) IsMember(m *Controller) bool {
	c := cp.Observed(m)
	return m == cp.Seed || cp.IsVoter(m) || cp.membersUnknown() && c.CA != "" && c.EtcdData
}

func (cp *Scope) membersUnknown() bool { return cp.Existed() && cp.members.list == nil }

// OtherVoters returns the backend servers of the voters that aren't among Controllers: those that aren't in the cluster
// file, and tolerated unreachable ones.
func (cp *Scope) OtherVoters() []haproxy.BackendServer { return cp.members.others }

// ControllerAddresses returns all addresses of the controllers, including those that other hosts don't use.
func (cp *Scope) ControllerAddresses() []netip.Addr {
	var all []netip.Addr
	for _, c := range cp.State.Controllers {
		forSSH, _ := netip.ParseAddr(c.Target) // a hostname becomes the zero value
		all = append(append(all, c.Address, c.FileAddress, forSSH.Unmap()), c.Addresses...)
	}
	for _, s := range cp.OtherVoters() {
		all = append(all, s.Address)
	}
	return slices.DeleteFunc(all, func(a netip.Addr) bool { return !a.IsValid() })
}

// Voters returns how many voting members the control plane has once all of Controllers have joined.
func (cp *Scope) Voters() int { return len(cp.Controllers()) + len(cp.members.others) }

// Donors returns the controllers from which other hosts may copy k0s.
func (cp *Scope) Donors() []machine.Donor {
	var donors []machine.Donor
	for _, m := range cp.Controllers() {
		if c := cp.Observed(m); cp.IsVoter(m) && c.Running && cp.State.Identity().HasCA(c.CA) {
			donors = append(donors, machine.Donor{Machine: m.Machine, Version: c.RunningVersion})
		}
	}
	return donors
}

// MemberServers returns the backend servers for the members of the control plane. If complete is false, there may be
// members that aren't in the list.
func (cp *Scope) MemberServers() (servers []haproxy.BackendServer, complete bool) {
	all, complete := cp.ReservedServers()
	return slices.DeleteFunc(all, func(s haproxy.BackendServer) bool { return !s.Active }), complete
}

// ReservedServers returns the same as MemberServers, and a disabled server for each other one of Controllers.
func (cp *Scope) ReservedServers() (servers []haproxy.BackendServer, complete bool) {
	return cp.servers(cp.IsMember)
}

// AllServers returns the backend servers as if all of Controllers had joined.
func (cp *Scope) AllServers() (servers []haproxy.BackendServer, complete bool) {
	return cp.servers(func(*Controller) bool { return true })
}

func (cp *Scope) servers(active func(*Controller) bool) ([]haproxy.BackendServer, bool) {
	var servers []haproxy.BackendServer
	for _, m := range cp.Controllers() {
		servers = append(servers, haproxy.BackendServer{Name: m.Name(), Address: m.Address, Active: active(m)})
	}
	return append(servers, cp.members.others...), !cp.membersUnknown()
}

// APIServerAt returns the address and port of a controller's API server.
func APIServerAt(address netip.Addr, lb *config.LoadBalancer) string {
	return netip.AddrPortFrom(address, uint16(lb.Ports.KubeAPI)).String()
}
