package simulator

import (
	"net/netip"
	"slices"
	"strconv"
	"time"

	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
)

// installation is k0s on a host.
type installation struct {
	installed, enabled bool
	needsToken         bool // the service has --token-file, so k0s never creates a cluster
	token              *token
	config             config
	ca                 string // its cluster's first one, even after a rotation
	keys               keys
	data               *data
	used               bool       // the data directory has files, such as manifests, images and the volumes of pods
	server             netip.Addr // in a worker's kubelet.conf
	outdated           bool       // the cluster file has other settings
	previous           *settings  // while it's being updated
	process
}

// process is what ends when k0s stops.
type process struct {
	running       bool
	startedByHand bool // without any advice to do so
	loaded        config
	loadedKeys    keys
	joinsAs       uint64 // ID of the member that etcd has added for it
	registered    bool   // it has written its Node and EtcdMember
	ready         bool   // its API server has been ready, so `k0s status` responds

	etcdRuns     bool
	etcdResponds bool // to clients, which it only does once it has had a quorum
	leader       *host
}

// config is a k0s.yaml.
type config struct {
	address  netip.Addr // invalid if the file doesn't exist
	external netip.Addr
	sans     []netip.Addr

	// The other fields are for k0s's own load balancing.
	virtual  netip.Addr
	balances bool
	unicast  bool
	peers    []netip.Addr
}

func (c config) exists() bool { return c.address.IsValid() }

// token is a join token.
type token struct {
	server  netip.Addr
	ca      string
	expires time.Time
}

const tokenLifetime = 20 * time.Minute

// objects are in the API, and so in etcd's data.
type objects struct {
	nodes       []object
	etcdMembers []object
	tokens      []*token
	lease       *run
	saved       saved   // the ConfigMap kubectl-ha
	syncer      []*host // the load balancers that the syncer has a key for
	maintenance kube.Maintenance
	removals
}

// object is a Node or an EtcdMember.
type object struct {
	host          *host
	address       netip.Addr
	member        uint64
	mark          string
	cordoned      bool
	awaitsRestart bool
	runsSyncer    bool // the Node has the label for that
}

// saved is the load balancer in the ConfigMap.
type saved struct {
	address   netip.Addr
	balancers []*host
}

func objectOf(objects []object, h *host) object {
	return first(objects, func(o object) bool { return o.host == h })
}

// changed returns the objects with a change to that of a host. It adds the object if it's missing.
func changed(objects []object, h *host, change func(*object)) []object {
	old := objectOf(objects, h)
	o := old
	o.host = h
	change(&o)
	return replaced(objects, old, o)
}

func (h *host) start() {
	if h.installed && !h.running && !h.off {
		h.process, h.used = process{running: true, loaded: h.config, loadedKeys: h.keys}, true
		h.starts++
	}
}

func (h *host) stop() { h.process = process{} }

func (h *host) restart() {
	h.stop()
	h.start()
}

// install is `k0s install`.
func (h *host) install(needsToken bool) {
	h.installed, h.enabled, h.needsToken = true, true, needsToken
}

// reset is `k0s reset`, which leaves /etc/k0s.
func (h *host) reset() { h.installation = installation{config: h.config, token: h.token} }

// wipe also deletes /etc/k0s.
func (h *host) wipe() { h.installation = installation{} }

// advance lets one process take one step by itself, and reports whether any could.
func (w *world) advance() bool {
	for _, h := range w.hosts {
		if h.running && (h.role == controller && w.advanceController(h) || h.role == worker && w.advanceWorker(h)) {
			w.elect()
			return true
		}
	}
	return false
}

func (w *world) advanceController(h *host) bool {
	switch {
	case h.data == nil && h.needsToken:
		return w.advanceJoin(h)
	case h.data == nil:
		if h.data = w.newData(h, state{}); h.ca == "" {
			h.ca = "CA" + strconv.FormatUint(w.newID(), 10)
		}
	case h.leader == nil || h.registered:
		return false
	case !h.serves():
		w.commit(h, func(s *state) {
			learner := s.member(h.data.id)
			s.members = replaced(s.members, learner, member{learner.id, h.name, learner.address, learner.name == ""})
		})
	default:
		w.register(h, h)
	}
	return true
}

// advanceJoin gets the CA, then a learner, and then the data.
func (w *world) advanceJoin(h *host) bool {
	if h.joinsAs != 0 {
		source := first(w.hosts, func(peer *host) bool {
			return peer.leader != nil && h.loaded.address == h.address && h.peers(peer) && peer.data.member(h.joinsAs).id != 0
		})
		if source != nil {
			h.data = &data{id: h.joinsAs, state: source.data.state}
		}
		return source != nil
	}
	api := w.accepting(h)
	switch {
	case api == nil:
		return false
	case api.signs() != h.token.ca: // port 9443 doesn't send the chain to the other CA (k0s v1.36.3, cmd/api/api.go)
		return false
	case h.ca != api.ca || h.signs() != h.token.ca:
		h.receiveKeys(api.ca, h.token.ca)
	case api.data.memberAt(h.loaded.address).id != 0, !w.allVotersFollow(api.leader),
		slices.ContainsFunc(api.data.members, func(m member) bool { return m.learner }):
		return false
	default:
		h.joinsAs = w.newMemberID()
		learner := member{id: h.joinsAs, address: h.loaded.address, learner: true}
		w.commit(api, func(s *state) { s.members = with(s.members, learner) })
	}
	return true
}

// accepting returns the controller that accepts a host's token, or nil.
func (w *world) accepting(h *host) *host {
	if h.token == nil || w.now.After(h.token.expires) {
		return nil
	}
	if api := w.route(h.network, h.token.server); api != nil && api.serves() && slices.Contains(api.data.tokens, h.token) &&
		api.accepts(h.token.ca) {
		return api
	}
	return nil
}

func (w *world) advanceWorker(h *host) bool {
	if h.ca == "" {
		api := w.accepting(h)
		if api != nil {
			h.server = h.token.server
			h.receiveKeys(api.ca, h.token.ca)
		}
		return api != nil
	}
	api := w.apiOf(h)
	if api == nil || h.registered {
		return false
	}
	w.register(h, api)
	return true
}

// register writes a host's objects. k0s and the kubelet only do that when they start.
func (w *world) register(h, api *host) {
	h.registered = true
	w.commit(api, func(s *state) {
		if h.kubelet {
			s.nodes = changed(s.nodes, h, func(o *object) { o.address = h.address })
		}
		if h.role == controller {
			s.etcdMembers = changed(s.etcdMembers, h, func(o *object) { o.address, o.member = h.address, h.data.id })
		}
	})
}

// apiOf returns the ready API server that a host's kubelet uses, or nil.
func (w *world) apiOf(h *host) *host {
	api := h
	if h.role == worker {
		api = w.route(h.network, h.server)
	}
	if h.role == worker && h.owner.file.kind == none && (api == nil || !api.serves()) { // node-local load balancing
		api = first(w.hosts, func(other *host) bool { return other.owner == h.owner && other.serves() && h.reaches(other) })
	}
	if !h.running || api == nil || !api.serves() || api.ca != h.ca || !api.acceptsKubelet(h) {
		return nil
	}
	return api
}

// isReady reports whether a host's kubelet reports to the control plane of an API server.
func (w *world) isReady(h, api *host) bool {
	own := w.apiOf(h)
	return own != nil && own.leader == api.leader && objectOf(api.data.nodes, h).host != nil
}
