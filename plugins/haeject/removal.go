package haeject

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
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/cli"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/controlplane"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/loadbalancer"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/operation"
)

// removalOptions says which host to remove, and how.
type removalOptions struct {
	operation.DrainFlags
	Name        string // its name, address or etcd member ID
	Snapshot    string // path on this machine; empty for no snapshot
	AllowSingle bool   // continue even if only one controller remains
	// AllowUnreachable allows removing a controller that's running but can't be stopped, because SSH to its host fails.
	AllowUnreachable bool
	// AllowUnhealthy allows removing an unhealthy controller while others are also unhealthy.
	AllowUnhealthy bool
	KeepData       bool         // stop k0s, but keep its data on the host
	EditFile       bool         // remove the host's entry from the cluster file
	ReplacedBy     *Replacement // the new controller; nil without a replacement
}

// Replacement is the controller that replaces the one to remove.
type Replacement struct {
	Growth  operation.Growth  // has exactly one host
	Entries operation.Entries // its new entry in the cluster file
}

// Host returns the new controller's host.
func (r *Replacement) Host() *config.HostEntry { return r.Growth.Wanted[0] }

// removal is the controller to remove. Everything except its progress is known before the first step.
type removal struct {
	removalOptions
	subject
	plan
	progress
}

// subject is what findRemoval has found. After an interrupted run, some of the controller's objects may already be
// deleted. Then the remaining ones identify it.
type subject struct {
	names      []string                 // lowercase
	addresses  []netip.Addr             // possible addresses in HAProxy; messages show the first one
	controller *controlplane.Controller // nil if no host is known
	host       *controlplane.Controller // the same, but also nil if it's unreachable
	entry      *config.HostEntry        // in the cluster file; nil if it has none
	problem    error                    // why the host is unreachable
	member     etcd.Member              // its ID is 0 if etcd doesn't have the member
	identified bool                     // it's known which member it runs, or that it runs none
	etcdMember string                   // name of its EtcdMember object; empty if there's none
	k0sName    string                   // name of its ControlNode
	nodeName   string                   // name of its Node and Lease
	node       *kube.Node               // nil if it doesn't exist
}

// plan is what the checks have found out and decided.
type plan struct {
	alive   bool           // the API server responds, although SSH to the host fails
	backups []string       // paths of those that the host has written
	down    []etcd.Member  // other unreachable members, which AllowUnhealthy tolerates
	join    operation.Join // of the replacement
	first   bool           // remove the controller before its replacement joins
}

// progress is what the steps of this run have done.
type progress struct {
	removed bool // etcd was told to remove the member, which can't be undone
	saved   bool // the snapshot was taken
	stopped bool // k0s was stopped
}

// newRemoval combines everything that was found about the host.
func newRemoval(found []identity, r removalOptions) *removal {
	l := &removal{removalOptions: r, subject: subject{names: namesOf(found)}}
	for _, i := range found {
		l.identified = l.identified || i.member != 0
		switch {
		case i.host != nil:
			l.controller, l.entry, l.problem = i.host, i.host.Entry, i.host.Problem
			if i.host.Inspected {
				l.host = i.host
			}
		case i.voter != nil:
			l.member = *i.voter
		case l.etcdMember == "": // a renamed host can have two: use the first one
			l.etcdMember = i.etcdMember
		}
		for _, address := range i.addresses {
			if !slices.Contains(l.addresses, address) {
				l.addresses = append(l.addresses, address)
			}
		}
	}
	return l
}

// name returns the controller's name for messages.
func (l *removal) name() string {
	switch {
	case l.host != nil:
		return l.host.Name()
	case l.member.Name != "":
		return strings.ToLower(l.member.Name)
	case l.etcdMember != "":
		return l.etcdMember
	}
	return l.Name
}

// target returns the servers that HAProxy may have for the controller: one for each of its addresses.
func (l *removal) target() loadbalancer.Target {
	t := loadbalancer.Target{Name: l.name()}
	for _, address := range l.addresses {
		t.Servers = append(t.Servers, haproxy.BackendServer{Name: t.Name, Address: address})
	}
	return t
}

// hosts returns the controller's host, or nothing if it's unreachable.
func (l *removal) hosts() []*machine.Machine {
	if l.host == nil {
		return nil
	}
	return []*machine.Machine{l.host.Machine}
}

// gone reports whether nothing was left of the controller when this run started.
func (l *removal) gone() bool { return len(l.names) == 0 }

// leave keeps the steps for all controllers away from this one.
func (l *removal) leave() {
	if l.controller != nil {
		l.controller.Part = machine.Leaving
	}
}

// findRemoval finds the controller to remove in a snapshot. It also makes a healthy remaining controller the seed.
func findRemoval(ctx context.Context, cp *controlplane.ControlPlane, s *health.Snapshot,
	r removalOptions) (*removal, error) {
	if len(s.Etcd.Members) == 0 {
		return nil, cli.Preflight(cp.NoQuorum(s))
	}
	known := identities(cp, s.Etcd)
	found, err := identify(r.Name, known)
	if err != nil {
		return nil, &cli.UsageError{Err: err}
	}
	l := newRemoval(found, r)
	if err := l.chooseSeed(cp, s.Etcd); err != nil {
		return nil, err
	}
	if s.Objects.Unknown != nil {
		return nil, s.Objects.CheckUpgrade()
	}
	var unlistedProblem error
	if l.entry == nil {
		var m *controlplane.Controller
		if m, unlistedProblem = l.findUnlisted(ctx, cp); m != nil {
			known = append(known, identityOf(m))
			found, _ = identify(r.Name, known) // the next call returns the same error
			l.host = newRemoval(found, r).host
		}
	}
	for _, o := range s.Objects.EtcdMembers {
		known = append(known, identityOfEtcdMember(o))
	}
	if found, err = identify(r.Name, known); err != nil {
		return nil, &cli.UsageError{Err: err}
	}
	if len(found) == 0 && l.isReplaced(cp, s.Etcd) {
		return l, nil
	}
	if len(found) == 0 {
		return nil, l.unknown(cp, s.Etcd)
	}
	confirmed := l.host
	if l = newRemoval(found, r); l.host != nil && l.host != confirmed {
		return nil, cli.Refuse("only an EtcdMember object says that %q is the controller %s, which isn't enough to "+
			"reset it: if you mean this controller, use the name %[2]s", r.Name, l.host.Name())
	}
	if !slices.Contains(cp.File.Cluster.Hosts, l.entry) {
		l.entry, l.problem = nil, unlistedProblem
	}
	l.k0sName = k0sName(found, known)
	l.nodeName = nodeName(found, l.k0sName)
	l.node = l.findNode(s.Objects.Nodes)
	return l, nil
}

// identities returns what the cluster file and etcd know about the controllers.
func identities(cp *controlplane.ControlPlane, s etcd.State) []identity {
	var known []identity
	for _, m := range slices.Concat(cp.Controllers(), cp.Unreachable()) {
		known = append(known, identityOf(m))
	}
	for _, member := range s.Members {
		known = append(known, identityOfMember(member))
	}
	return known
}

// chooseSeed makes a healthy remaining controller the seed. If there's none because the only controller is being
// replaced, that controller is the seed until its replacement has joined.
func (l *removal) chooseSeed(cp *controlplane.ControlPlane, s etcd.State) error {
	seed := l.survivor(cp, s)
	if seed == nil && l.ReplacedBy != nil && l.host != nil && l.host.Running() {
		if member, found := s.Member(l.member.ID); found && s.Healthy(member) {
			seed = l.host
		}
	}
	switch {
	case seed != nil:
		cp.SetSeed(seed)
		return nil
	case l.member.ID != 0 && etcd.CanRemove(s, l.member.ID) != nil:
		return cli.Preflight(machine.Problems(etcd.CanRemove(s, l.member.ID)))
	}
	return errNoSurvivor()
}

func errNoSurvivor() error {
	return cli.Refuse("none of the remaining controllers is healthy: bring one back first")
}

// survivor returns a remaining controller on which k0s is running and whose etcd member is a healthy voter. If there's
// none, it returns nil.
func (l *removal) survivor(cp *controlplane.ControlPlane, s etcd.State) *controlplane.Controller {
	i := slices.IndexFunc(cp.Controllers(), func(m *controlplane.Controller) bool {
		member, found := etcd.ByAddress(s.Members, m.Address)
		return m.Entry != l.entry && found && !member.Idle() && s.Healthy(member) && m.Running()
	})
	if i < 0 {
		return nil
	}
	return cp.Controllers()[i]
}

// errUnknown means that the argument doesn't match any controller. The command only reports it if no worker matches
// either.
var errUnknown = errors.New("isn't a controller or worker")

// unknown returns the error for an argument that doesn't match any controller.
func (l *removal) unknown(cp *controlplane.ControlPlane, s etcd.State) error {
	names := make([]string, len(s.Members))
	for i, m := range s.Members {
		names[i] = m.String()
	}
	hint := ""
	if l.ReplacedBy != nil {
		join := "kubectl ha-join " + l.ReplacedBy.Host().Conn.String()
		hint = ". To add the new host, run: " + cp.Selection.Suggest(join)
	}
	return fmt.Errorf("%q %w of %s (etcd members: %s): it may have been removed already%s", l.Name, errUnknown,
		cp.File.Name, strings.Join(names, ", "), hint)
}

// replacement returns the new controller. It's nil without a replacement, or if the host is unreachable.
func (l *removal) replacement(cp *controlplane.ControlPlane) *controlplane.Controller {
	if l.ReplacedBy == nil {
		return nil
	}
	i := slices.IndexFunc(cp.Controllers(), func(m *controlplane.Controller) bool {
		return m.Entry == l.ReplacedBy.Host()
	})
	if i < 0 {
		return nil
	}
	return cp.Controllers()[i]
}

// isReplaced reports whether the replacement is already a voter. After an interrupted run, that has to be enough,
// because nothing may be left that identifies the old controller.
func (l *removal) isReplaced(cp *controlplane.ControlPlane, s etcd.State) bool {
	m := l.replacement(cp)
	if m == nil {
		return false
	}
	member, found := etcd.ByAddress(s.Members, m.Address)
	return found && !member.Idle()
}

// pendingJoins returns how many new controllers aren't voters yet.
func (l *removal) pendingJoins() int {
	n := 0
	for _, m := range l.join.Controllers {
		if !m.Voter {
			n++
		}
	}
	return n
}

// joinsBeforeRemoval returns how many new controllers will become voters before the removal.
func (l *removal) joinsBeforeRemoval() int {
	if l.first {
		return 0
	}
	return l.pendingJoins()
}

// stillServing returns the controller's server if it receives traffic while its replacement joins.
func (l *removal) stillServing() []haproxy.BackendServer {
	if l.ReplacedBy == nil || l.first || l.host == nil {
		return nil
	}
	return []haproxy.BackendServer{{Name: l.name(), Address: l.host.Address, Active: true}}
}
