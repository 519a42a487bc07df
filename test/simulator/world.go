package simulator

import (
	"net/netip"
	"slices"
	"strconv"
	"time"
)

// world is everything that exists, whether or not a command can see it.
type world struct {
	hosts    []*host
	clusters []*cluster
	now      time.Time
	lastID   uint64
	kubeVIPs []netip.Addr // that kube-vip assigns to a controller with that externalAddress
}

// cluster is what the user thinks of as one cluster. A restored copy is another one, although it has the same CA.
type cluster struct {
	name    string
	file    file
	backups []*backup
	// owed is the newest acknowledged data, without what the user has agreed to lose or has destroyed.
	owed writes
	ca   string // of that data

	// The user remembers these.
	restoring   *backup
	beforeReset lastBackup
	interrupted []string // the latest command line that has failed after its question
}

// file is a cluster file.
type file struct {
	controllers, workers []*host
	balancers            []*host // with HAProxy
	leaving              []*host // whose entries have `reset: true`
	upgrade              bool    // the latest change of the settings includes a new version
	kind                 kind
	address              netip.Addr // for clients; invalid without a load balancer
	previous             netip.Addr // before the user's latest edit of the address
	syncer               bool
	kubelets             bool // the controllers have the role controller+worker
}

func (f file) hosts() []*host { return slices.Concat(f.controllers, f.workers, f.balancers) }

func (f file) leaves(h *host) bool { return slices.Contains(f.leaving, h) }

func (f file) staying(hosts []*host) []*host {
	return filter(hosts, func(h *host) bool { return !f.leaves(h) })
}

func (f file) canRunSyncer() bool {
	return len(f.balancers) > 0 && (len(f.staying(f.workers)) > 0 || f.kubelets)
}

// add doesn't change the lists of other copies of the file.
func (f *file) add(h *host) {
	if h.role == controller {
		f.controllers = with(f.controllers, h)
	} else {
		f.workers = with(f.workers, h)
	}
}

// backup is the result of ha backup.
type backup struct {
	id     uint64
	ca     string
	keys   keys
	config config
	state  state
}

type role int

const (
	controller role = iota
	worker
	balancer
	appliance // a load balancer without SSH, which never fails
)

// usersNetwork is the network of the user's machine and of all clients.
const usersNetwork = 0

// host is a machine.
type host struct {
	name    string
	role    role
	kubelet bool
	address netip.Addr
	owner   *cluster

	off          bool
	lost         bool // it's off for good
	boots        int
	network      int  // only hosts in the same network reach each other
	noSSH        bool // the other hosts still reach it
	firewalled   bool // etcd's peer port is blocked
	outOfService bool
	lockedBy     *run

	installation
	proxy   proxy
	starts  int    // how often k0s has started
	kept    writes // in the folders that a reset leaves alone
	hasKept bool
}

func (h *host) String() string { return h.name }

// reaches reports whether two hosts can connect to each other.
func (h *host) reaches(other *host) bool { return !h.off && other.isIn(h.network) }

func (h *host) isIn(network int) bool { return !h.off && h.network == network }

func (h *host) acceptsSSH() bool { return h.isIn(usersNetwork) && !h.noSSH }

// powerOff ends all processes and connections.
func (h *host) powerOff() {
	h.stop()
	h.off, h.lockedBy, h.proxy.running = true, nil, false
	h.boots++
}

// powerOn starts the enabled services.
func (h *host) powerOn() {
	if !h.off || h.lost {
		return
	}
	h.off, h.proxy.running = false, h.proxy.configured
	if h.enabled {
		h.start()
	}
}

func (h *host) repairNetwork() { h.network, h.noSSH, h.firewalled = usersNetwork, false, false }

func (w *world) newID() uint64 {
	w.lastID++
	return w.lastID
}

// newMemberID is far from the IDs that predictions use, like etcd's random ones.
func (w *world) newMemberID() uint64 { return 0xe000 + w.newID() }

func (w *world) newAddress() netip.Addr {
	id := w.newID()
	return netip.AddrFrom4([4]byte{10, 0, byte(id >> 8), byte(id)})
}

// newHost returns a host without k0s or HAProxy.
func (w *world) newHost(c *cluster, r role) *host {
	number := 1 + len(filter(w.hosts, func(h *host) bool { return h.role == r }))
	h := &host{
		name: [...]string{"cp", "w", "lb", "appliance"}[r] + strconv.Itoa(number),
		role: r, kubelet: r == worker || r == controller && c.file.kubelets, address: w.newAddress(), owner: c,
	}
	w.hosts = append(w.hosts, h)
	return h
}

// find returns the host with this name or address, or nil.
func (w *world) find(text string) *host {
	if address, err := netip.ParseAddr(text); err == nil {
		return w.at(address)
	}
	return first(w.hosts, func(h *host) bool { return h.name == text })
}

// at returns the host with this address, or nil.
func (w *world) at(address netip.Addr) *host {
	return first(w.hosts, func(h *host) bool { return h.address == address })
}

// The functions below never change their lists, so that copies of a state can share them.

func filter[T any](items []T, condition func(T) bool) []T {
	var kept []T
	for _, item := range items {
		if condition(item) {
			kept = append(kept, item)
		}
	}
	return kept
}

// first returns the first item that meets a condition, or the zero value.
func first[T any](items []T, condition func(T) bool) (item T) {
	if i := slices.IndexFunc(items, condition); i >= 0 {
		return items[i]
	}
	return item
}

func with[T any](items []T, item T) []T { return append(slices.Clip(items), item) }

func without[T comparable](items []T, left T) []T {
	return filter(items, func(item T) bool { return item != left })
}

// replaced returns the list with a new item, in the place of the old one if the list has that.
func replaced[T comparable](items []T, old, item T) []T {
	if i := slices.Index(items, old); i >= 0 {
		return slices.Replace(slices.Clone(items), i, i+1, item)
	}
	return with(items, item)
}
