package simulator

import (
	"slices"
	"time"

	"github.com/kubectl-ha/kubectl-ha/pkg/health"
)

// event is something that can happen to a cluster. The weight says how often, compared with the others.
type event struct {
	weight int
	happen func(*scenario, *cluster)
}

// anyTime returns the events that can also happen while a command runs.
func anyTime() []event {
	return []event{
		{8, (*scenario).clientWrite},
		{4, (*scenario).failPower},
		{4, (*scenario).loseQuorum},
		{3, (*scenario).reboot},
		{3, (*scenario).partition},
		{3, (*scenario).blockPort},
		{5, (*scenario).endFaults},
		{2, (*scenario).stopByHand},
		{6, (*scenario).randomCommand},
		{1, (*scenario).editFile},
	}
}

// betweenCommands returns all events. A user doesn't start or reset k0s by hand while a command is working on it.
func betweenCommands() []event {
	return append(anyTime(), []event{
		{12, (*scenario).randomCommand},
		{14, (*scenario).followAdvice},
		{5, (*scenario).rerun},
		{4, (*scenario).startByHand},
		{2, (*scenario).resetByHand},
		{2, (*scenario).deleteData},
		{1, (*scenario).deleteNode},
		{4, (*scenario).editFile},
		{2, (*scenario).markForReset},
		{2, (*scenario).loseHost},
		{1, (*scenario).loseControllers},
		{1, (*scenario).changeAddress},
		{2, (*scenario).takeBackup},
		{1, (*scenario).wait},
		{15, (*scenario).useWrongFile},
	}...)
}

func (s *scenario) happen(c *cluster, events []event) {
	total := 0
	for _, e := range events {
		total += e.weight
	}
	left := s.rand.IntN(total)
	for _, e := range events {
		if left -= e.weight; left < 0 {
			e.happen(s, c)
			break
		}
	}
	s.elect()
}

// How rarely something happens while the user reads the plan, and before each of a command's round trips.
const (
	questionOdds = 5
	stepOdds     = 20
)

// pause is a moment at which the run can be killed, or anything else can happen.
func (r *run) pause(odds int) {
	if r.calm || r.stopped != nil || r.nesting > 1 || !r.oneIn(odds) {
		return
	}
	r.event(func() {
		r.disturbances++
		r.predicted = nil
		switch r.rand.IntN(8) {
		case 0, 1:
			r.stopped = errKilled
		case 2:
			r.stopped = errInterrupted
		default:
			r.nesting++
			r.tell("Meanwhile:")
			unindent := r.indent()
			r.happen(r.cluster, anyTime())
			unindent()
			r.nesting--
		}
	})
}

// anyHost returns a host of the cluster, most often a controller.
func (s *scenario) anyHost(c *cluster) *host {
	if s.oneIn(3) {
		return pick(s, c.file.hosts())
	}
	return pick(s, c.file.controllers)
}

func (s *scenario) clientWrite(c *cluster) {
	const most = 64
	api := s.apiFor(c)
	if api == nil || !api.serves() || s.writes == most {
		return
	}
	s.commit(api, func(state *state) { state.writes |= 1 << s.writes })
	api.owner.owed, api.owner.ca = api.data.writes, api.ca
	s.writes++
	s.tell("%s acknowledges the write %d.", api, s.writes)
}

func (s *scenario) takeBackup(c *cluster) {
	s.clientWrite(c)
	if api := s.apiFor(c); api != nil && api.serves() && api.owner == c && !api.data.checkpoint.NeedsBackup() {
		b := &backup{id: s.newID(), ca: api.ca, keys: api.keys, config: api.config, state: api.data.state}
		c.backups = with(c.backups, b)
		s.tell("The user takes %s on %s.", b.name(), api)
	}
}

func (s *scenario) wait(*cluster) {
	s.tell("Two hours pass.")
	s.now = s.now.Add(2 * time.Hour)
}

func (s *scenario) failPower(c *cluster) { s.powerOff(s.anyHost(c)) }

func (s *scenario) powerOff(h *host) {
	s.tell("%s loses power.", h)
	h.powerOff()
	s.elect()
}

// loseQuorum fails one controller after the other, so that the remaining ones have different data.
func (s *scenario) loseQuorum(c *cluster) {
	for _, i := range s.rand.Perm(len(c.file.controllers)) {
		if !s.hasQuorum(c) {
			return
		}
		s.powerOff(c.file.controllers[i])
		s.clientWrite(c)
	}
}

func (s *scenario) reboot(c *cluster) {
	h := s.anyHost(c)
	s.tell("%s boots.", h)
	h.powerOff()
	s.elect()
	h.powerOn()
}

func (s *scenario) partition(c *cluster) {
	for range 1 + s.rand.IntN(2) {
		h := s.anyHost(c)
		s.tell("%s is disconnected from the user's network.", h)
		h.network = usersNetwork + 1
	}
}

func (s *scenario) blockPort(c *cluster) {
	if h := s.anyHost(c); h.role == controller && !s.oneIn(3) {
		s.tell("A firewall blocks etcd's port on %s.", h)
		h.firewalled = true
	} else {
		s.tell("A firewall blocks SSH on %s.", h)
		h.noSSH = true
	}
}

// endFaults brings back all hosts, or one.
func (s *scenario) endFaults(c *cluster) {
	hosts := filter(s.hosts, func(h *host) bool {
		return h.owner == c && !h.lost && (!h.acceptsSSH() || h.firewalled)
	})
	if len(hosts) > 0 && s.oneIn(2) {
		hosts = []*host{pick(s, hosts)}
	}
	for _, h := range hosts {
		s.tell("%s has power and a working network again.", h)
		h.repairNetwork()
		h.powerOn()
	}
}

func (s *scenario) loseHost(c *cluster) {
	if h := s.anyHost(c); h.role != balancer {
		s.lose(h)
	}
}

func (s *scenario) lose(h *host) {
	s.tell("%s is lost for good.", h)
	s.destroy(h, func() { h.powerOff(); h.lost = true })
}

// destroy makes a change to a host that's neither our fault nor protected by rule 2.
func (s *scenario) destroy(h *host, change func()) {
	before, _ := s.writesOf(h.owner)
	change()
	after, _ := s.writesOf(h.owner)
	h.owner.owed &^= before &^ after
}

func (s *scenario) loseControllers(c *cluster) {
	for _, h := range filter(s.hosts, func(h *host) bool { return h.owner == c && h.role == controller }) {
		s.lose(h)
	}
}

// changeAddress includes the edit of the cluster file.
func (s *scenario) changeAddress(c *cluster) {
	if h := pick(s, c.file.controllers); !h.off {
		h.powerOff()
		s.elect()
		h.address = s.newAddress()
		s.tell("%s boots with the new address %s.", h, h.address)
		h.powerOn()
	}
}

func (s *scenario) stopByHand(c *cluster) {
	h := s.anyHost(c)
	s.tell("The user stops the service on %s.", h)
	h.stop()
	h.proxy.running = false
}

// startByHand starts k0s on all controllers, or on one.
func (s *scenario) startByHand(c *cluster) {
	hosts := filter(c.file.controllers, func(h *host) bool { return h.installed && !h.running && !h.off })
	if len(hosts) > 0 && s.oneIn(2) {
		hosts = []*host{pick(s, hosts)}
	}
	for _, h := range hosts {
		s.tell("The user starts k0s on %s.", h)
		h.start()
		h.startedByHand = true
	}
}

func (s *scenario) resetByHand(c *cluster) {
	if h := s.anyHost(c); h.role != balancer && !h.off && !h.outOfService {
		s.reset(h)
	}
}

// deleteData stands for damaged data, too: ha apply repairs both in the same way. The user doesn't start k0s without it.
func (s *scenario) deleteData(c *cluster) {
	if h := pick(s, c.file.controllers); h.serves() && !h.outOfService && h.needsToken {
		s.tell("etcd's data on %s is deleted.", h)
		s.destroy(h, func() { h.stop(); h.data = nil })
	}
}

func (s *scenario) deleteNode(c *cluster) {
	if h := pick(s, c.file.workers); h != nil && !h.outOfService {
		s.kubectl(c, []string{"delete", "node", h.name})
	}
}

func (s *scenario) reset(h *host) {
	s.tell("The user resets %s.", h)
	s.destroy(h, h.wipe)
	h.outOfService = false
}

// takeOutOfService leaves a host as it is during maintenance.
func (s *scenario) takeOutOfService(c *cluster) {
	hosts := c.file.workers
	if len(c.file.controllers) > 2 {
		hosts = with(hosts, pick(s, c.file.controllers))
	}
	h := pick(s, hosts)
	if h == nil {
		return
	}
	s.commit(s.apiFor(c), func(state *state) {
		mark := func(o *object) { o.mark = health.MaintenanceMark }
		if h.role == controller {
			state.etcdMembers = changed(state.etcdMembers, h, mark)
		} else {
			state.nodes = changed(state.nodes, h, mark)
		}
	})
	h.outOfService = true
	h.stop()
	s.elect()
}

func (s *scenario) editFile(c *cluster) {
	const mostControllers, mostWorkers = 5, 3
	switch f, choice := &c.file, s.rand.IntN(6); {
	case choice < 2 && len(f.controllers) < mostControllers:
		f.add(s.newHost(c, controller))
	case choice == 2 && len(f.workers) < mostWorkers:
		f.add(s.newHost(c, worker))
	case choice == 3 && len(f.controllers) > 1:
		// Without its last member, the file would be for a new cluster, and no command could tell.
		if h := pick(s, slices.Concat(f.controllers, f.workers)); slices.ContainsFunc(without(f.controllers, h), hasCA) ||
			!hasCA(h) {
			s.removeFromFile(c, h)
		}
	case choice == 4 && f.kind == none:
		s.setBalancer(c, pick(s, []kind{oneHAProxy, twoHAProxies, external}))
	default:
		f.controllers = with(f.controllers[1:], f.controllers[0])
	}
	s.tell("The user edits %s.", c)
}

func (s *scenario) randomCommand(c *cluster) {
	line := pick(s, filter(s.areas, func(a area) bool { return a.random != nil })).random(s, c)
	if c != s.clusters[0] && c.restoring == nil {
		line = restoreCommand(c.backups[0])
	}
	if line != nil {
		_ = s.command(c, line, false) // any command may fail
	}
}

func (s *scenario) rerun(c *cluster) {
	if c.interrupted != nil {
		_ = s.command(c, c.interrupted, false) // any command may fail
	}
}

// followAdvice tries any of the fixes that ha status prints.
func (s *scenario) followAdvice(c *cluster) {
	if fixes := fixesOf(s.status(c)); len(fixes) > 0 {
		s.follow(c, pick(s, fixes), false)
	}
}

// useWrongFile runs a command for the copy with a file that still names a part of the original.
//
// A file whose only working controllers are the original's is a file for the original. No command can tell that the user
// has meant something else. So such a file is only tried with a new restore, and only if it lacks one of the members.
func (s *scenario) useWrongFile(c *cluster) {
	original := s.clusters[0]
	if c == original || s.apiFor(original) == nil {
		return
	}
	right, from := c.file, original.file
	defer func() { c.file = right }()
	line := restoreCommand(c.backups[0])
	if api := s.apiFor(c); api != nil && api.serves() && api.acceptsSSH() && s.oneIn(2) {
		line = pick(s, [][]string{{"init"}, {"join"}, {"recover"}, {"apply"}})
	}
	switch h := s.apiFor(original); s.rand.IntN(3) {
	case 0:
		isUsers := from.kind.isExternal() && line[0] != "apply" || from.kind == kubeVIP
		if from.kind == none || isUsers && slices.ContainsFunc(right.controllers, hasCA) {
			return
		}
		c.file.kind, c.file.address, c.file.balancers, c.file.syncer = from.kind, from.address, from.balancers, from.syncer
	case 1:
		c.file.workers = slices.Concat(c.file.workers, filter(from.workers, func(h *host) bool {
			return h.acceptsSSH() && s.route(h.network, h.server) != nil
		}))
	default:
		if h.data == nil || h.data.checkpoint != nil || len(filter(h.data.members, isVoter)) < 2 {
			return
		}
		c.file.controllers = slices.Insert(slices.Clone(c.file.controllers), s.rand.IntN(len(right.controllers)+1), h)
	}
	s.tell("By mistake, the user has this %s.", c)
	_ = s.command(c, line, true) // it should fail
	c.interrupted = nil
}
