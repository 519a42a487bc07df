package plan

import (
	"cmp"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/kubectl-ha/kubectl-ha/pkg/etcd"
	"github.com/kubectl-ha/kubectl-ha/pkg/health"
	"github.com/kubectl-ha/kubectl-ha/pkg/ipaddr"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
)

// Target is the controller or worker that ha eject removes, as it was when the command began. So the goal still means
// the same host after its member and its objects are gone. After an interrupted run, some of its parts are missing.
type Target struct {
	Argument string // a name, an address or an etcd member ID
	Name     string // for messages
	Worker   bool
	HostID   string // see health.Host; empty if no host is known. The host may be unreachable.
	Listed   bool   // the host is in the cluster file
	Node     string // name of its Node and a controller's Lease, which needn't exist

	// The other fields are for controllers.
	Names       []string     // in lower case
	Addresses   []netip.Addr // that the load balancer may have; messages show the first one
	Member      etcd.Member  // its ID is 0 if etcd doesn't have the member
	Identified  bool         // the ID of the host's present or previous etcd member is known
	EtcdMember  string       // name of that object; empty if there's none
	ControlNode string       // name of that object, which needn't exist
	Doubt       string       // why a host that isn't in the cluster file can't be used
}

// Gone reports whether an interrupted replacement has left nothing of the controller.
func (t Target) Gone() bool { return !t.Worker && len(t.Names) == 0 && t.Member.ID == 0 }

// Errors of FindTarget.
var (
	ErrNoController = errors.New("isn't a controller or worker") // the command then looks for a worker
	ErrAmbiguous    = errors.New("names more than one controller")
)

// FindTarget returns the controller that an argument names. saved is the address that SaveAddress has saved for that
// argument, or an invalid one. Before you call it, observe the host at UnlistedAddress.
//
// If the replacement is already a voter, the controller needn't exist: an interrupted run may have left nothing of it.
func FindTarget(s *health.Snapshot, argument string, saved netip.Addr, replacement string) (Target, error) {
	known, doubt := hostsAndMembers(s), ""
	found, err := identify(argument, known)
	if err != nil {
		return Target{}, err
	}
	if address := UnlistedAddress(s, argument, saved); address.IsValid() {
		c, err := verifyUnlisted(s, address, combine(found).Member)
		if err != nil {
			doubt = err.Error()
		} else {
			known = append(known, identityOf(c))
			found, _ = identify(argument, known) // the next call returns the same error
		}
	}
	confirmed := combine(found).HostID
	for _, o := range s.Objects.EtcdMembers {
		known = append(known, identityOfEtcdMember(o))
	}
	if found, err = identify(argument, known); err != nil {
		return Target{}, err
	}
	isReplaced := slices.ContainsFunc(reachable(s), func(c controller) bool {
		return c.ID == replacement && isVoter(c, s.Etcd.Members)
	})
	if len(found) == 0 && !isReplaced {
		return Target{}, fmt.Errorf("%q %w", argument, ErrNoController)
	}
	t := combine(found)
	if t.HostID != confirmed && slices.ContainsFunc(found, identity.isReachable) {
		return Target{}, fmt.Errorf("only an EtcdMember object says that %q is the controller %s, which isn't enough "+
			"to reset it: if you mean this controller, use the name %[2]s", argument, t.Name)
	}
	t.Argument, t.Name, t.Doubt = argument, cmp.Or(t.Name, argument), doubt
	t.ControlNode = k0sName(found, known)
	t.Node = nodeName(found, t.ControlNode)
	return t, nil
}

// hostsAndMembers returns what the cluster file and etcd know about the controllers.
func hostsAndMembers(s *health.Snapshot) []identity {
	var known []identity
	for _, c := range slices.Concat(reachable(s), unreachable(s)) {
		known = append(known, identityOf(c))
	}
	for _, member := range s.Etcd.Members {
		known = append(known, identityOfMember(member))
	}
	return known
}

// combine returns what the sources say about one controller.
func combine(found []identity) Target {
	t, hostname := Target{Names: namesOf(found)}, ""
	for _, i := range found {
		t.Identified = t.Identified || i.member != 0
		switch {
		case i.host != nil:
			t.HostID, t.Listed = i.host.ID, i.host.Listed
			if i.isReachable() {
				hostname = i.host.Name
			}
		case i.voter != nil:
			t.Member = *i.voter
		case t.EtcdMember == "": // a renamed host can have two: use the first one
			t.EtcdMember = i.etcdMember
		}
		for _, address := range i.addresses {
			if !slices.Contains(t.Addresses, address) {
				t.Addresses = append(t.Addresses, address)
			}
		}
	}
	t.Name = cmp.Or(hostname, strings.ToLower(t.Member.Name), t.EtcdMember)
	return t
}

// UnlistedAddress returns where to look for a controller that isn't in the cluster file, or an invalid address. Such a
// host is left if a join was interrupted. It still has the CA's keys, and may run k0s.
func UnlistedAddress(s *health.Snapshot, argument string, saved netip.Addr) netip.Addr {
	found, err := identify(argument, hostsAndMembers(s))
	switch t := combine(found); {
	case err != nil || t.Listed:
		return netip.Addr{}
	case t.Member.ID != 0:
		address, _ := ipaddr.Parse(t.Member.PeerHost()) // a hostname becomes an invalid address
		return address.Unmap()
	}
	return saved.Unmap()
}

// verifyUnlisted returns the host at an address, if it's a controller of this cluster with the member's data. etcd or
// the ConfigMap only say where to look. The member's ID is 0 if it's already removed.
func verifyUnlisted(s *health.Snapshot, address netip.Addr, member etcd.Member) (controller, error) {
	i := slices.IndexFunc(s.Controllers, func(c controller) bool { return !c.Listed && c.Target == address.String() })
	if i < 0 {
		return controller{}, fmt.Errorf("it isn't in the cluster file, and can't be inspected at %s", address)
	}
	var problem string
	c, listed := s.Controllers[i], &health.Snapshot{Controllers: reachable(s)}
	switch {
	case c.SSH != nil:
		return controller{}, c.SSH.Err()
	case !listed.Identity().HasCA(c.CA):
		problem = "this host doesn't belong to the cluster"
	case member.ID == 0 && s.Identity().Controller(c).Ownership >= health.Elsewhere:
		problem = "this host may belong to a restored copy of the cluster"
	case !slices.Contains(c.Addresses, address):
		problem = fmt.Sprintf("this host is %s, which doesn't have the address %s", c.Name, address)
	case !c.EtcdData && !c.Installed():
		problem = "this host isn't a controller"
	case c.EtcdData && c.OwnID() == 0:
		problem = "its etcd doesn't respond, and its files don't say which member it is"
	case c.EtcdData && member.ID != 0 && c.OwnID() != member.ID:
		problem = "this host has the data of another etcd member than " + member.String()
	default:
		return c, nil
	}
	return controller{}, fmt.Errorf("%s: %s", c.ID, problem)
}

// NodeIn returns the target's Node.
func (t Target) NodeIn(nodes []kube.Node) (kube.Node, bool) {
	if i := slices.IndexFunc(nodes, t.owns); i >= 0 {
		return nodes[i], true
	}
	return kube.Node{}, false
}

// owns reports whether a Node is the target's. A Node with a controller's name, but without the control plane label,
// belongs to a worker.
func (t Target) owns(n kube.Node) bool { return n.Name == t.Node && (t.Worker || n.ControlPlane) }

// EtcdMemberIn returns the controller's EtcdMember.
func (t Target) EtcdMemberIn(objects []kube.EtcdMember) (kube.EtcdMember, bool) {
	if i := slices.IndexFunc(objects, func(o kube.EtcdMember) bool { return o.Name == t.EtcdMember }); i >= 0 {
		return objects[i], true
	}
	return kube.EtcdMember{}, false
}
