package simulator

import (
	"cmp"
	"math/bits"
	"net/netip"
	"slices"

	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
)

// writes is a set of writes that clients have made, with a bit for each.
type writes uint64

// numbers lists the writes, counting from 1.
func (set writes) numbers() []int {
	var list []int
	for ; set != 0; set &= set - 1 {
		list = append(list, bits.TrailingZeros64(uint64(set))+1)
	}
	return list
}

// data is etcd's folder on a controller.
type data struct {
	id uint64 // of its member
	state
	checkpoint *k0s.Checkpoint
	stamp      uint64 // the index at which the checkpoint was written
}

// state is what etcd replicates.
type state struct {
	cluster uint64
	// history is new after a restore, and after --force-new-cluster, which keeps the cluster ID.
	history  uint64
	index    uint64
	members  []member
	removed  []uint64 // IDs of previous members
	writes   writes
	restored uint64 // ID of the backup that the data comes from
	objects
}

type member struct {
	id      uint64
	name    string // empty until it has started
	address netip.Addr
	learner bool
}

func isVoter(m member) bool { return m.id != 0 && !m.learner }

func (s *state) member(id uint64) member {
	return first(s.members, func(m member) bool { return m.id == id })
}

func (s *state) memberAt(address netip.Addr) member {
	return first(s.members, func(m member) bool { return m.address == address })
}

func (s *state) removeMember(m member) {
	s.members, s.removed = without(s.members, m), with(s.removed, m.id)
}

// newData returns data in which a host is the only member of a new etcd cluster.
func (w *world) newData(h *host, content state) *data {
	d := &data{id: w.newMemberID(), state: content}
	d.cluster, d.history, d.index, d.removed = w.newID(), w.newID(), 1, nil
	d.members = []member{{id: d.id, name: h.name, address: h.address}}
	return d
}

// writeCheckpoint does nothing without etcd data.
func (h *host) writeCheckpoint(checkpoint k0s.Checkpoint) {
	if h.data != nil {
		h.data.checkpoint, h.data.stamp = &checkpoint, h.data.index
	}
}

func (h *host) deleteCheckpoint() {
	if h.data != nil {
		h.data.checkpoint = nil
	}
}

// copyData copies etcd's data to a folder that a reset leaves alone.
func (h *host) copyData() {
	if h.data != nil {
		h.kept, h.hasKept = h.kept|h.data.writes, true
	}
}

func (h *host) moveDataAside() {
	h.copyData()
	h.data = nil
}

// startsEtcd reports whether k0s starts etcd, and etcd can listen at the address in k0s.yaml.
func (h *host) startsEtcd() bool {
	return h.running && h.data != nil && h.loaded.address == h.address && !h.loadedKeys.partial
}

// peers reports whether the etcd members on two hosts can connect to each other.
func (h *host) peers(other *host) bool {
	return h == other || h.reaches(other) && !h.firewalled && !other.firewalled
}

// trustsPeer reports whether two members accept each other's certificates.
func (h *host) trustsPeer(other *host) bool {
	return h.accepts(other.loadedKeys.signs) && other.accepts(h.loadedKeys.signs)
}

// serves reports whether the host's API server is ready.
func (h *host) serves() bool { return h.leader != nil && h.hasVotersData() }

// hasVotersData is false for a learner, which only has a copy that etcd can't continue with.
func (h *host) hasVotersData() bool { return h.data != nil && isVoter(h.data.member(h.data.id)) }

// elect finds out which members have a quorum, and gives them the leader's log. The log grows whenever there's a
// quorum, because k0s renews its Leases all the time.
func (w *world) elect() {
	var running []*host
	for _, h := range w.hosts {
		if h.leader, h.etcdRuns = nil, h.startsEtcd(); h.etcdRuns {
			running = append(running, h)
		}
	}
	for _, h := range running {
		if slices.ContainsFunc(running, h.learnsOfRemovalFrom) {
			h.etcdRuns, h.etcdResponds = false, false
		}
	}
	slices.SortStableFunc(running, func(a, b *host) int { return cmp.Compare(b.data.index, a.data.index) })
	for _, candidate := range running {
		if !candidate.etcdRuns || candidate.leader != nil || !candidate.hasVotersData() {
			continue
		}
		log := &candidate.data.state
		followers := filter(running, func(h *host) bool {
			return h.etcdRuns && h.leader == nil && h.peers(candidate) && h.trustsPeer(candidate) && h.data.history == log.history &&
				h.data.index <= log.index && log.member(h.data.id).address == h.address
		})
		votes := filter(followers, func(h *host) bool { return isVoter(log.member(h.data.id)) })
		if 2*len(votes) <= len(filter(log.members, isVoter)) {
			continue
		}
		log.index++
		for _, h := range followers {
			h.leader, h.data.state, h.etcdResponds = candidate, *log, true
			h.ready = h.ready || h.serves()
		}
	}
}

// learnsOfRemovalFrom reports whether a peer tells the host's member that it was removed. etcd then stops.
func (h *host) learnsOfRemovalFrom(peer *host) bool {
	return slices.Contains(peer.data.removed, h.data.id) && peer.data.cluster == h.data.cluster && h.peers(peer) &&
		h.trustsPeer(peer) &&
		h.data.memberAt(peer.address).id != 0
}

// commit changes the state through a host whose member has a leader.
func (w *world) commit(through *host, change func(*state)) {
	leader := through.leader
	change(&leader.data.state)
	for _, h := range w.hosts {
		if h.leader == leader {
			h.data.state = leader.data.state
		}
	}
	w.elect()
}

// allVotersFollow reports whether a leader is connected to all voters. Otherwise, etcd refuses to add a member.
func (w *world) allVotersFollow(leader *host) bool {
	following := filter(w.hosts, func(h *host) bool { return h.leader == leader && h.serves() })
	return len(following) == len(filter(leader.data.members, isVoter))
}
