package controlplane

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"strings"

	"github.com/kubectl-ha/kubectl-ha/pkg/etcd"
	"github.com/kubectl-ha/kubectl-ha/pkg/haproxy"
	"github.com/kubectl-ha/kubectl-ha/pkg/health"
	"github.com/kubectl-ha/kubectl-ha/pkg/ipaddr"
	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
)

// CheckK0s is for commands without a plan. It returns the errors of CheckInstallations and CheckHosts.
func (cp *ControlPlane) CheckK0s() []error {
	return append(cp.CheckInstallations(), cp.CheckHosts(cp.File.LoadBalancer)...)
}

// CheckInstallations returns the problems with k0s installations and data that already exist on the controllers.
func (cp *ControlPlane) CheckInstallations() []error {
	var problems []error
	problem := func(m *Controller, format string, args ...any) {
		problems = append(problems, fmt.Errorf("%s: "+format, append([]any{m.Conn.Name()}, args...)...))
	}
	for _, m := range cp.Controllers() {
		switch {
		case m.Running() && m.Status().SingleNode:
			problem(m, "k0s runs with --single, so other controllers can't join: reinstall it without that flag first")
		case m.checkRole() != nil: // CheckRoles reports it
		case m.Isolated():
			problem(m, "an interrupted recovery has made it the only member of its etcd: run `%s`",
				cp.Selection.Suggest("kubectl ha-recover"))
		case m.Running() && m.Status().Vars.StartupConfigPath != "" && m.Status().Vars.StartupConfigPath != k0s.ConfigPath:
			problem(m, "k0s uses the configuration file %s: move it to %s, where k0s's commands look for it, and reinstall the "+
				"service", m.Status().Vars.StartupConfigPath, k0s.ConfigPath)
		case m.New && disables(m.Entry, Konnectivity) != cp.Disables(Konnectivity):
			problem(m, "%s is enabled here or on %s, but not on both: use the same --disable-components for all "+
				"controllers", Konnectivity, cp.Seed.Conn.Name())
		case m.CA == "" && m.EtcdData:
			problem(m, "found data of a previous etcd member in %s: reset the host with `%s`", m.Entry.DataDirOrDefault(),
				machine.ResetCommand(m.Entry))
		}
	}
	if cp.Existed() {
		problems = append(problems, cp.checkRunningConfig()...)
	}
	return problems
}

// ToValue returns the end of a message that suggests the running k0s's value, or an empty string if it's unknown.
func ToValue(value string) string {
	if value == "" {
		return ""
	}
	return " to " + value
}

// Members returns the seed's list of etcd members from a snapshot, or the reasons why it has none that's up to date.
func (cp *ControlPlane) Members(s *health.Snapshot) ([]etcd.Member, []error) {
	if cp.Seed == nil || !s.Etcd.Views[cp.Seed.Seen.MemberID].HasQuorum() {
		return nil, cp.NoQuorum(s)
	}
	if !cp.Seed.Running() { // the steps need it for the API and the Lease
		err := fmt.Errorf("`k0s status` doesn't respond: wait until k0s has started, or see `%s`", cp.Seed.LogCommand())
		return nil, []error{cp.Seed.At(err)}
	}
	return s.Etcd.Views[cp.Seed.Seen.MemberID].Members, nil
}

// NoQuorum returns why etcd has no quorum, or why that's unknown.
func (cp *ControlPlane) NoQuorum(s *health.Snapshot) []error {
	if cp.Seed == nil {
		return cp.Problems()
	}
	return health.NoQuorum(s)
}

// MarkVoters sets Controller.Voter and Machine.ControllerVersion.
func (cp *ControlPlane) MarkVoters(members []etcd.Member) {
	for _, m := range cp.Controllers() {
		member, found := etcd.ByAddress(members, m.Address)
		m.Voter = found && !member.Idle()
		if m.Voter && m.Running() && cp.HasCA(m.CA) {
			m.ControllerVersion = m.Status().Version
		}
	}
}

// CompareMembers returns an error for each controller that doesn't match its etcd member. It also calls SetMembers.
func (cp *ControlPlane) CompareMembers(members []etcd.Member) []error {
	cp.MarkVoters(members)
	var observed []health.Controller
	for _, m := range cp.Controllers() {
		observed = append(observed, m.Seen)
	}
	if problems := health.Misplaced(observed, members, cp.Selection); len(problems) > 0 || len(cp.Problems()) > 0 {
		return problems // otherwise, unreachable controllers would look like members that aren't in the file
	}
	return machine.Problems(cp.SetMembers(members))
}

// SetMembers tells the steps which controllers are voters, and which members they don't work on. It returns an error
// for each such member whose address is unknown.
func (cp *ControlPlane) SetMembers(members []etcd.Member) error {
	cp.MarkVoters(members)
	cp.known, cp.Unlisted = true, nil
	var errs []error
	for _, member := range members {
		if cp.controllerAt(member) != nil || member.Idle() {
			continue
		}
		address, err := peerAddress(member)
		if err != nil {
			errs = append(errs, err)
			continue
		}
		cp.Unlisted = append(cp.Unlisted, haproxy.BackendServer{Name: strings.ToLower(member.Name), Address: address,
			Active: true})
	}
	return errors.Join(errs...)
}

// APIServerAt returns the address and port of a controller's API server.
func (cp *ControlPlane) APIServerAt(address netip.Addr) string {
	return netip.AddrPortFrom(address, uint16(cp.File.LoadBalancer.Ports.KubeAPI)).String()
}

// peerAddress returns the IP address in a member's peer URLs. If they only contain hostnames, it returns an error.
func peerAddress(member etcd.Member) (netip.Addr, error) {
	for _, peer := range member.PeerURLs {
		host, _ := kube.ServerHost(peer)
		if address, err := ipaddr.Parse(host); err == nil {
			return address.Unmap(), nil
		}
	}
	return netip.Addr{}, fmt.Errorf("etcd member %s isn't in the cluster file, and its peer URL contains a hostname "+
		"(%s): add its host to the cluster file", member, strings.Join(member.PeerURLs, ", "))
}

func (cp *ControlPlane) controllerAt(member etcd.Member) *Controller {
	for _, m := range cp.Controllers() {
		if member.HasAddress(m.Address) {
			return m
		}
	}
	return nil
}

// memberOf returns the host's entry in etcd's member list, or errNoMember.
func (cp *ControlPlane) memberOf(ctx context.Context, m *Controller) (etcd.Member, error) {
	members, err := cp.EtcdMembers(ctx)
	if err != nil {
		return etcd.Member{}, err
	}
	member, found := etcd.ByAddress(members, m.Address)
	if !found {
		return member, errNoMember
	}
	return member, nil
}

var errNoMember = errors.New("it isn't in etcd's member list yet")
