package plan

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"github.com/kubectl-ha/kubectl-ha/pkg/etcd"
	"github.com/kubectl-ha/kubectl-ha/pkg/ipaddr"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
)

// identity is what one source knows about a host. Sources are the cluster file, etcd's member list and EtcdMember
// objects.
type identity struct {
	names     []string
	addresses []netip.Addr // that other hosts use
	others    []netip.Addr // its other addresses; several hosts can have the same one, such as a container bridge's
	member    uint64       // etcd member ID; 0 if the source doesn't have it

	// The source itself, in one of these three fields. Nodes and ControlNodes aren't sources, because workers can write
	// them.
	host       *controller
	voter      *etcd.Member // voter or learner in etcd's member list
	etcdMember string       // name of the EtcdMember object
	node       string       // name of the controller's Node, according to the EtcdMember; empty if it's unknown
}

func (i identity) is(argument string) bool {
	return slices.ContainsFunc(i.names, func(name string) bool { return name != "" && strings.EqualFold(name, argument) })
}

// isReachable reports whether the source is a host whose state is known.
func (i identity) isReachable() bool { return i.host != nil && i.host.SSH == nil }

func (i identity) at(address netip.Addr) bool { return slices.Contains(i.addresses, address.Unmap()) }

// related reports whether two sources certainly describe the same host, because they share an address or a member ID.
// Names aren't that certain: a reinstalled host has the same name as the orphaned member that it left in etcd.
func (i identity) related(other identity) bool {
	return i.member != 0 && i.member == other.member || slices.ContainsFunc(i.addresses, other.at)
}

// identify returns everything that's known about a single host. The argument is its name, an address or its etcd member
// ID. If no source knows the host, identify returns nil. If several hosts match, it returns an error.
func identify(argument string, known []identity) ([]identity, error) {
	groups := grouped(known)
	var found [][]identity
	for _, matches := range matchers(argument) {
		for _, group := range groups {
			if slices.ContainsFunc(group, matches) {
				found = append(found, group)
			}
		}
		if len(found) > 0 {
			break
		}
	}
	if len(found) == 0 {
		return nil, nil
	}
	all := slices.Concat(found...)
	if !oneHost(all) {
		return nil, fmt.Errorf("%q %w (%s): give the address of the one that is meant, or its member's ID",
			argument, ErrAmbiguous, strings.Join(describeAll(all), ", "))
	}
	// Sources with the same name belong to the host, too, unless that would make it two hosts. This finds objects whose
	// host and member no longer exist.
	for _, name := range namesOf(all) {
		var namesakes []identity
		for _, group := range groups {
			if slices.ContainsFunc(group, func(i identity) bool { return i.is(name) }) && !sharesWith(all, group) {
				namesakes = append(namesakes, group...)
			}
		}
		if together := slices.Concat(all, namesakes); oneHost(together) {
			all = together
		}
	}
	return all, nil
}

// matchers returns the ways in which an argument can match a host, most reliable first.
func matchers(argument string) []func(identity) bool {
	ways := []func(identity) bool{func(i identity) bool { return i.is(argument) }}
	if address, err := netip.ParseAddr(argument); err == nil {
		ways = append(ways, func(i identity) bool { return i.at(address) },
			func(i identity) bool { return slices.Contains(i.others, address.Unmap()) })
	}
	if id, err := strconv.ParseUint(strings.TrimPrefix(argument, "0x"), 16, 64); err == nil && id != 0 {
		ways = append(ways, func(i identity) bool { return i.member == id })
	}
	return ways
}

// grouped combines the sources that certainly describe the same host.
func grouped(known []identity) [][]identity {
	var groups [][]identity
	for _, i := range known {
		group := []identity{i}
		var others [][]identity
		for _, g := range groups {
			if slices.ContainsFunc(g, i.related) {
				group = append(group, g...)
			} else {
				others = append(others, g)
			}
		}
		others = append(others, group)
		groups = others
	}
	return groups
}

// oneHost reports whether the sources can describe a single host, which has at most one etcd member and one entry in
// the file.
func oneHost(all []identity) bool {
	members, hosts := map[uint64]bool{}, map[*controller]bool{}
	for _, i := range all {
		if i.voter != nil {
			members[i.voter.ID] = true
		}
		if i.host != nil {
			hosts[i.host] = true
		}
	}
	return len(members) <= 1 && len(hosts) <= 1
}

func sharesWith(all, group []identity) bool {
	return slices.ContainsFunc(group, func(i identity) bool {
		return slices.ContainsFunc(all, func(other identity) bool {
			return i.host == other.host && i.voter == other.voter && i.etcdMember == other.etcdMember
		})
	})
}

// k0sName returns the name that k0s uses for the ControlNode of the host that was found. That's the name of its
// EtcdMember. If there is none, it's the name of the etcd member, or else the hostname. If another controller has the
// same name, k0sName returns an empty string.
func k0sName(found, known []identity) string {
	var name string
	for _, i := range found {
		switch {
		case i.etcdMember != "":
			return i.etcdMember
		case i.voter != nil:
			name = strings.ToLower(i.voter.Name)
		case name == "" && i.isReachable():
			name = i.host.Name
		}
	}
	if slices.ContainsFunc(known, func(i identity) bool { return i.is(name) && !sharesWith(found, []identity{i}) }) {
		return ""
	}
	return name
}

// nodeName returns the name of the found host's Node, if it has one. That's usually the k0sName, but
// --hostname-override can change it.
func nodeName(found []identity, k0sName string) string {
	for _, i := range found {
		if i.node != "" {
			return i.node
		}
	}
	for _, i := range found { // older versions of k0s don't write it into the EtcdMember
		if i.isReachable() {
			return cmp.Or(i.host.NodeOverride, k0sName)
		}
	}
	return k0sName
}

func namesOf(all []identity) []string {
	var names []string
	for _, i := range all {
		for _, name := range i.names {
			if name = strings.ToLower(name); name != "" && !slices.Contains(names, name) {
				names = append(names, name)
			}
		}
	}
	return names
}

// describeAll describes the hosts and etcd members among the sources, for messages.
func describeAll(all []identity) []string {
	var texts []string
	for _, i := range all {
		switch {
		case i.voter != nil:
			texts = append(texts, "etcd member "+i.voter.String())
		case i.host != nil:
			texts = append(texts, i.host.ID)
		}
	}
	slices.Sort(texts)
	return texts
}

// identityOf returns what the cluster file and the host itself know.
func identityOf(c controller) identity {
	i := identity{host: &c, member: c.OwnID(), names: append([]string{c.ID, c.Target, c.Name, c.Node}, c.Aliases...)}
	i.addresses = filter([]netip.Addr{c.FileAddress, c.Address}, netip.Addr.IsValid)
	if address, err := netip.ParseAddr(c.Target); err == nil {
		i.others = append(i.others, address.Unmap())
	}
	i.others = append(i.others, c.Addresses...)
	return i
}

func identityOfMember(member etcd.Member) identity {
	i := identity{voter: &member, member: member.ID, names: []string{member.Name}}
	if address, err := ipaddr.Parse(member.PeerHost()); err == nil {
		i.addresses = append(i.addresses, address.Unmap())
	}
	return i
}

func identityOfEtcdMember(object kube.EtcdMember) identity {
	i := identity{etcdMember: object.Name, names: []string{object.Name, object.Node()}}
	if object.Lease != "" {
		i.node = object.Node()
	}
	i.member, _ = strconv.ParseUint(object.MemberID, 16, 64) // 0 until k0s writes it
	if object.PeerAddress.IsValid() {
		i.addresses = append(i.addresses, object.PeerAddress.Unmap())
	}
	return i
}
