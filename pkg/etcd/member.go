// Package etcd describes the etcd cluster of a k0s control plane, decides which changes are safe, and reads etcd's
// files. Package etcdclient connects to the members.
package etcd

import (
	"cmp"
	"errors"
	"fmt"
	"net/netip"
	"net/url"
	"regexp"
	"slices"
	"strings"
)

// Member is one entry of etcd's member list.
type Member struct {
	ID         uint64
	Name       string // empty until the member has started
	PeerURLs   []string
	ClientURLs []string // empty until the member has started
	Learner    bool
}

// String returns the member's name and ID, or only its ID if it has no name yet.
func (m Member) String() string {
	if m.Name == "" {
		return fmt.Sprintf("unstarted member %x", m.ID)
	}
	return fmt.Sprintf("%s (%x)", m.Name, m.ID)
}

// plainHost matches hostnames and IP addresses without a zone. A controller can give its member any other name and URL,
// and users paste these into their shell as part of a suggested command.
var plainHost = regexp.MustCompile(`^[\w:][-\w.:]*$`)

// Argument returns what users call the member on the command line: its name, or its ID if it has no plain name.
func (m Member) Argument() string {
	if !plainHost.MatchString(m.Name) {
		return fmt.Sprintf("%x", m.ID)
	}
	return m.Name
}

// Idle reports whether the member doesn't vote because it's a learner or has never started.
func (m Member) Idle() bool { return m.Learner || m.Name == "" }

// In reports whether a list has a member with this ID.
func (m Member) In(members []Member) bool {
	return slices.ContainsFunc(members, func(other Member) bool { return other.ID == m.ID })
}

// HasAddress reports whether one of the member's peer URLs has this address.
func (m Member) HasAddress(address netip.Addr) bool {
	return slices.ContainsFunc(m.PeerURLs, func(peer string) bool {
		u, err := url.Parse(peer)
		if err != nil {
			return false
		}
		host, err := netip.ParseAddr(u.Hostname())
		return err == nil && host.Unmap() == address.Unmap()
	})
}

// PeerHost returns the host in the member's first peer URL, without brackets. Without a valid one, it's empty.
func (m Member) PeerHost() string {
	for _, peer := range m.PeerURLs {
		if u, err := url.Parse(peer); err == nil && plainHost.MatchString(u.Hostname()) {
			return u.Hostname()
		}
	}
	return ""
}

// PeerAt returns the address and port at which k0s's etcd on a host listens for other members.
func PeerAt(address netip.Addr) string { return netip.AddrPortFrom(address, 2380).String() }

// ByAddress finds the member that has a peer URL with this address.
func ByAddress(members []Member, address netip.Addr) (Member, bool) {
	i := slices.IndexFunc(members, func(m Member) bool { return m.HasAddress(address) })
	if i < 0 {
		return Member{}, false
	}
	return members[i], true
}

// Voters counts the voting members.
func Voters(members []Member) int {
	n := 0
	for _, m := range members {
		if !m.Learner {
			n++
		}
	}
	return n
}

// Quorum returns how many of n voters must be healthy.
func Quorum(n int) int { return n/2 + 1 }

// Tolerates returns how many of n voters can fail before the quorum is lost.
func Tolerates(n int) int { return max(0, n-Quorum(n)) }

// CanAdd returns an error if no member can be added now. etcd allows only one learner at a time. A member that was
// added but never started counts towards the quorum (https://etcd.io/docs/v3.6/op-guide/runtime-configuration/).
func CanAdd(members []Member, alarms []string) error {
	var problems []error
	for _, m := range members {
		switch {
		case m.Learner:
			problems = append(problems, fmt.Errorf("%s is still a learner (peer %s): wait until it's a voter, or, if its join "+
				"failed, run `kubectl ha etcd-members remove %x -f FILE`", m, strings.Join(m.PeerURLs, ","), m.ID))
		case m.Name == "":
			problems = append(problems, fmt.Errorf("member %x never started (peer %s): start k0s there, or run "+
				"`kubectl ha etcd-members remove %x -f FILE`", m.ID, strings.Join(m.PeerURLs, ","), m.ID))
		}
	}
	for _, a := range alarms {
		problems = append(problems, alarmError(a))
	}
	return errors.Join(problems...)
}

// SortMembers sorts members by name and ID.
func SortMembers(members []Member) {
	slices.SortFunc(members, func(a, b Member) int {
		return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.ID, b.ID))
	})
}
