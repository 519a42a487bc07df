package simulator

import (
	"bytes"
	"cmp"
	"fmt"
	"math/rand/v2"
	"runtime/debug"
	"slices"
	"time"
)

// Result is the outcome of a scenario.
type Result struct {
	// Broken is the rule that the scenario has broken, or empty.
	Broken Rule
	How    string
}

// Run plays the scenario with this seed.
func Run(seed uint64) Result {
	s := newScenario(seed, nil)
	s.play()
	return Result{Broken: s.broken.rule, How: s.broken.how}
}

// Story plays a scenario, and says what has happened. It leaves out the events without which the same rule breaks, too.
func Story(seed uint64) string {
	shortest := newScenario(seed, nil)
	shortest.play()
	for i := len(shortest.events) - 1; i >= 0 && shortest.broken.rule != ""; i = min(i, len(shortest.events)) - 1 {
		s := newScenario(seed, with(shortest.skipped, shortest.events[i]))
		if s.play(); s.broken.rule == shortest.broken.rule {
			shortest = s
		}
	}
	s := newScenario(seed, shortest.skipped)
	story := new(bytes.Buffer)
	s.story = story
	s.play()
	if s.broken.rule != "" {
		fmt.Fprintf(story, "\nThis breaks %s:\n%s\n", s.broken.rule, indented(s.broken.how))
	}
	fmt.Fprintf(story, "\nAt the end:\n%s\n\nTo repeat it, run: make simulate SEED=%d SCENARIOS=1\n", indented(s.describe()), seed)
	return story.String()
}

// scenario is a world, and what happens to it.
type scenario struct {
	world
	narrator
	areas     []area
	rand      *rand.Rand
	events    []uint64 // keys of those that have happened
	skipped   []uint64 // keys of those to leave out
	nesting   int      // how many commands are waiting while something else happens
	writes    int
	histories []uint64 // that rule 2 has been checked for
	broken    violation
}

func newScenario(seed uint64, skipped []uint64) *scenario {
	s := &scenario{areas: areas(), rand: rand.New(rand.NewPCG(seed, 0)), skipped: skipped}
	s.now = time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
	return s
}

func (s *scenario) play() {
	defer func() {
		switch cause := recover().(type) {
		case nil:
		case violation:
			s.broken = cause
		default:
			s.broken = violation{neverPanics, fmt.Sprintf("%v\n%s", cause, debug.Stack())}
		}
	}()
	s.setUp()
	s.tell("At the beginning:\n%s\n", indented(s.describe()))
	for range 2 + s.rand.IntN(12) {
		s.event(func() {
			c := pick(s, s.clusters)
			s.happen(c, betweenCommands())
			s.settle()
			s.correctFile(c)
		})
	}
	s.stopFaults()
	s.awaitReboots()
	for _, c := range s.clusters {
		s.correctFile(c)
		s.checkAdvice(c)
	}
}

// stopFaults repairs the network. Hosts stay off until the advice says otherwise. A controller from before a
// recovery or restore stays away if it's no longer in the file either, because ha status doesn't know of it.
func (s *scenario) stopFaults() {
	s.tell("The faults end, and the network works again.")
	for _, h := range s.hosts {
		h.repairNetwork()
		isReplaced := h.data != nil && slices.ContainsFunc(h.owner.file.controllers, func(other *host) bool {
			return other.data != nil && other.data.history > h.data.history
		})
		if isReplaced && !slices.Contains(h.owner.file.controllers, h) {
			s.lose(h)
		}
	}
	s.elect()
}

// event runs a function with its own random numbers, so that the other events stay the same if Story leaves it out.
func (s *scenario) event(happen func()) {
	key, outer := s.rand.Uint64(), s.rand
	if slices.Contains(s.skipped, key) {
		return
	}
	s.events, s.rand = append(s.events, key), rand.New(rand.NewPCG(key, 0))
	happen()
	s.rand = outer
}

func (s *scenario) oneIn(n int) bool { return s.rand.IntN(n) == 0 }

// pick returns a random item, or the zero value if there's none.
func pick[T any](s *scenario, items []T) (item T) {
	if len(items) == 0 {
		return item
	}
	return items[s.rand.IntN(len(items))]
}

// setUp creates the clusters that a scenario begins with. Most already run, and have a backup.
func (s *scenario) setUp() {
	defer s.mute()()
	c := s.newCluster("prod", 1+s.rand.IntN(5), s.rand.IntN(4))
	if s.oneIn(10) {
		return
	}
	if err := s.command(c, []string{"init"}, true); err != nil {
		s.fail(adviceWorks, "ha init fails on new hosts: %v", err)
	}
	s.takeBackup(c)
	s.clientWrite(c)
	if s.oneIn(8) {
		s.takeOutOfService(c)
	}
	if s.oneIn(4) {
		s.newCluster("copy", 1+s.rand.IntN(3), s.rand.IntN(2)).backups = c.backups
	}
}

func (s *scenario) newCluster(name string, controllers, workers int) *cluster {
	c := &cluster{name: name}
	s.clusters = append(s.clusters, c)
	c.file.kubelets = s.oneIn(2)
	for range controllers {
		c.file.add(s.newHost(c, controller))
	}
	for range workers {
		c.file.add(s.newHost(c, worker))
	}
	s.setBalancer(c, s.anyKind())
	c.file.syncer = c.file.canRunSyncer() && s.oneIn(2)
	return c
}

// correctFile is what the user has to know without ha status: a file needs a controller that isn't lost, and one with
// the data of the latest recovery or restore.
func (s *scenario) correctFile(c *cluster) {
	s.takeBackAddress(c)
	var latest data
	for _, h := range filter(s.hosts, func(h *host) bool { return h.owner == c && h.data != nil && !h.lost }) {
		if cmp.Or(cmp.Compare(h.data.history, latest.history), cmp.Compare(h.data.index, latest.index)) > 0 {
			latest = *h.data
		}
	}
	hasData := func(h *host) bool { return h.data != nil && !h.lost && isVoter(latest.member(h.data.id)) }
	if h := first(s.hosts, hasData); h != nil && !slices.ContainsFunc(c.file.controllers, hasData) {
		s.addToFile(c, h)
	}
	exists := func(h *host) bool { return !h.lost }
	if slices.ContainsFunc(c.file.controllers, exists) && !slices.ContainsFunc(c.file.staying(c.file.controllers), exists) {
		s.addToFile(c, s.newHost(c, controller))
	}
	if !slices.ContainsFunc(c.file.controllers, exists) {
		c.file.controllers, c.owed = nil, 0 // at most a removed member is left
		for range 1 + s.rand.IntN(3) {
			c.file.add(s.newHost(c, controller))
		}
		s.tell("The user replaces the controllers in %s.yaml with %v.", c.name, c.file.controllers)
	}
}

func (s *scenario) addToFile(c *cluster, h *host) {
	s.tell("The user adds %s to %s.yaml.", h, c.name)
	c.file.add(h)
}

// removeFromFile replaces the last worker if the syncer needs one.
func (s *scenario) removeFromFile(c *cluster, h *host) {
	f := &c.file
	if f.controllers, f.workers = without(f.controllers, h), without(f.workers, h); f.syncer && !f.canRunSyncer() {
		f.add(s.newHost(c, worker))
	}
	if f.leaving = without(f.leaving, h); len(f.controllers) > 0 && len(f.staying(f.controllers)) == 0 {
		f.add(s.newHost(c, controller))
	}
}

// step lets k0s or a syncer take one step, and reports whether any could.
func (s *scenario) step() bool {
	if s.advance() {
		s.checkHistories()
		return true
	}
	return slices.ContainsFunc(s.clusters, func(c *cluster) bool {
		// If a cluster has two control planes, their syncers would never agree.
		leader := first(s.hosts, func(h *host) bool { return h.owner == c && h.leader == h })
		return leader != nil && s.sync(leader)
	})
}

// settle waits until nothing changes by itself.
func (s *scenario) settle() {
	for range 1000 {
		if !s.step() {
			return
		}
	}
	panic("the world doesn't settle")
}

// sync lets the syncer of a leader's control plane change one load balancer, and reports whether it has done so.
func (s *scenario) sync(leader *host) bool {
	pod := s.syncerHost(leader)
	if lease := leader.data.lease; pod == nil || lease != nil && !lease.ended {
		return false
	}
	for _, lb := range leader.data.syncer {
		servers := s.syncedServers(leader, lb)
		if !pod.reaches(lb) || !lb.proxy.running || lb.lockedBy != nil || sameServers(servers, lb.proxy.servers) {
			continue
		}
		s.tell("%s: the syncer of %s changes the servers", lb, leader.owner.name)
		if lb.owner != leader.owner {
			s.fail(sparesHosts, "%s belongs to %s", lb, lb.owner.name)
		}
		serving := s.servingBalancers()
		lb.proxy.servers = servers
		s.checkBackends(serving)
		return true
	}
	return false
}
