package simulator

import (
	"fmt"
	"slices"
	"strings"

	"github.com/kubectl-ha/kubectl-ha/pkg/health"
	"github.com/kubectl-ha/kubectl-ha/pkg/plan"
)

// Rule is something that always has to be true.
type Rule string

// The six rules, and the two that keep the simulator itself honest. advice.go checks rule 5.
const (
	keepsQuorum Rule = "rule 1: we never cause the loss of a quorum, or empty a backend that had a healthy server"
	keepsData   Rule = "rule 2: the newest acknowledged data exists on some host, unless the user has confirmed a restore"
	sparesHosts Rule = "rule 3: no action touches a host of another cluster, or one that's out of service"
	showsRisks  Rule = "rule 4: no risky action runs that the user hasn't seen"
	adviceWorks Rule = "rule 5: once the faults end, the fixes that ha status prints lead to a healthy cluster"
	converges   Rule = "rule 6: after a success, the same goal changes nothing"
	predicts    Rule = "the rule that the effects of the actions predict the state after an undisturbed stage"
	neverPanics Rule = "the rule that nothing panics"
)

// violation is how a rule was broken.
type violation struct {
	rule Rule
	how  string
}

// fail ends the scenario.
func (s *scenario) fail(rule Rule, format string, args ...any) {
	panic(violation{rule, fmt.Sprintf(format, args...)})
}

// knowledge is what was true when a run observed the hosts. No command can react to what happens after its last look,
// so the rules don't blame it for that.
type knowledge struct {
	hosts           []host  // in the order of world.hosts
	connected       []*host // that the run could reach
	reachableWrites writes  // in the data of the voters among these hosts
	hadQuorum       bool    // in the user's network
}

func (r *run) knowledge() knowledge {
	k := knowledge{hosts: make([]host, len(r.hosts)), connected: r.reachable(r.hosts)}
	for i, h := range r.hosts {
		if k.hosts[i] = *h; h.hasVotersData() && r.reaches(h) {
			k.reachableWrites |= h.data.writes
		}
		k.hadQuorum = k.hadQuorum || h.owner == r.cluster && h.leader != nil && h.isIn(usersNetwork)
	}
	k.connected = filter(k.connected, func(h *host) bool { return h.role != appliance })
	return k
}

func (k knowledge) reached(h *host) bool { return slices.Contains(k.connected, h) }

func (w *world) hasQuorum(c *cluster) bool {
	return slices.ContainsFunc(w.hosts, func(h *host) bool { return h.owner == c && h.leader != nil })
}

// apiFor returns the controller that a client of the cluster connects to, or nil.
func (w *world) apiFor(c *cluster) *host {
	if c.file.kind != none {
		return w.route(usersNetwork, c.file.address)
	}
	return first(c.file.controllers, func(h *host) bool { return h.serves() && h.isIn(usersNetwork) })
}

// writesOf returns the writes in the data that etcd can use, and those that also count if data was moved aside.
func (w *world) writesOf(c *cluster) (usable, all writes) {
	for _, h := range filter(w.hosts, func(h *host) bool { return h.owner == c && !h.lost }) {
		if all |= h.kept; h.hasVotersData() {
			usable |= h.data.writes
		}
	}
	return usable, usable | all
}

// replacesData reports whether the user has confirmed a restore.
func (r *run) replacesData() bool {
	_, found := plan.Find[plan.RestoreData](r.confirmed)
	return found
}

// checkChange makes a command's change to a host, and checks rules 1 to 4.
func (r *run) checkChange(h *host, change func()) {
	r.checkTouch(h)
	c, before, hadQuorum, serving := r.cluster, *h, r.hasQuorum(r.cluster), r.servingBalancers()
	var history uint64
	if h.hasVotersData() {
		history = h.data.history
	}
	usable, all := r.writesOf(c)

	change()
	r.elect()

	if r.seen.hadQuorum && hadQuorum && !r.replacesData() {
		if !r.hasQuorum(c) {
			r.fail(keepsQuorum, "etcd has lost its quorum")
		}
		r.checkBackends(serving)
	}
	usableNow, allNow := r.writesOf(c)
	if r.replacesData() && usableNow&c.owed != usable&c.owed {
		c.owed &= r.backup.state.writes
	} else if lost := usable &^ usableNow & c.owed; lost != 0 {
		r.fail(keepsData, "no controller has the writes %v in etcd's folder any longer", lost.numbers())
	}
	if lost := all &^ allNow; lost != 0 {
		r.fail(keepsData, "the last copy of the writes %v is gone", lost.numbers())
	}
	r.checkHistories()
	r.checkVirtualAddressIsOwn(h)

	seen := r.inspected(h)
	switch {
	case seen.data != nil && history != 0 && (h.data == nil || h.data.history != history):
		r.checkAnnounced(h, plan.DeletesData, "replaces etcd's data")
	case seen.used && before.used && !h.used:
		r.checkAnnounced(h, plan.DeletesData, "deletes files from before this run")
	case seen.registered && before.registered && (!h.running || h.starts != before.starts):
		r.checkAnnounced(h, plan.Restarts, "stops k0s")
	}
}

// checkRestart restarts k0s on a controller. With one or two voters, that has to interrupt the quorum. The user has seen
// the restart, so that's fine if the quorum comes back by itself.
func (r *run) checkRestart(h *host) {
	if h.data == nil || len(filter(h.data.members, isVoter)) > 2 {
		r.checkChange(h, h.stop)
	}
	r.checkChange(h, h.restart)
}

func (w *world) servingBalancers() []*host {
	return filter(w.hosts, func(h *host) bool { return h.role == balancer && len(w.healthy(h)) > 0 })
}

// checkBackends checks rule 1 for the load balancers that had a healthy server.
func (s *scenario) checkBackends(serving []*host) {
	for _, lb := range serving {
		if len(s.healthy(lb)) == 0 {
			s.fail(keepsQuorum, "%s has no healthy server left", lb)
		}
	}
}

// checkHistories checks rule 2 for data that etcd has just been created with, or that it was forced to continue with.
func (s *scenario) checkHistories() {
	for _, h := range s.hosts {
		if h.data == nil || slices.Contains(s.histories, h.data.history) {
			continue
		}
		s.histories = append(s.histories, h.data.history)
		if usable, _ := s.writesOf(h.owner); h.startedByHand || h.ca != h.owner.ca && usable&h.owner.owed == 0 {
			s.startOver(h.owner) // by mistake, or because nothing is left
		}
		if missing := h.owner.owed &^ h.data.writes; missing != 0 {
			s.fail(keepsData, "%s continues the cluster without the writes %v", h, missing.numbers())
		}
	}
}

// startOver forgets the writes and the marks of a cluster, because the user has created an empty one.
func (w *world) startOver(c *cluster) {
	c.owed = 0
	for _, h := range filter(w.hosts, func(h *host) bool { return h.owner == c }) {
		h.outOfService = false
	}
}

// checkTouch checks rule 3.
func (r *run) checkTouch(h *host) {
	if h.owner != r.cluster {
		r.fail(sparesHosts, "%s belongs to %s", h, h.owner.name)
	}
	if h.outOfService && (h.role == worker || r.state.Objects.Unknown == nil) { // without a quorum, etcd needs every member
		r.fail(sparesHosts, "%s is out of service", h)
	}
	h.outOfService = false
}

// forgetHiddenMaintenance ends the maintenance that a command has no way to notice. The marks are in the API. If that's
// down when the command begins, only a stopped k0s gives a worker away.
func (r *run) forgetHiddenMaintenance() {
	for _, h := range filter(r.hosts, func(h *host) bool { return h.owner == r.cluster }) {
		if r.state.Objects.Unknown != nil && (h.role == controller || h.running || !r.reaches(h)) {
			h.outOfService = false
		}
	}
}

// checkVirtualAddressIsOwn checks rule 3 for the address of another cluster.
func (r *run) checkVirtualAddressIsOwn(h *host) {
	for _, c := range without(r.clusters, r.cluster) {
		if h.loaded.balances && h.loaded.virtual == c.file.address {
			r.fail(sparesHosts, "%s takes the virtual address of %s", h, c.name)
		}
	}
}

// checkSeen checks rule 4 for what an action says about itself.
func (r *run) checkSeen(a plan.Action) {
	for _, c := range a.Describe().Consequences {
		for _, subject := range c.Subjects {
			if !slices.ContainsFunc(r.confirmed.Consequences(), func(seen plan.Consequence) bool {
				return seen.Format == c.Format && subject.In(seen.Subjects)
			}) {
				r.fail(showsRisks, "the user hasn't seen this: %s", c)
			}
		}
	}
}

// checkAnnounced checks rule 4 for what an action really does.
func (r *run) checkAnnounced(h *host, risk plan.Risk, what string) {
	d := r.action.Describe()
	if !slices.ContainsFunc(d.Consequences, func(c plan.Consequence) bool {
		return c.Risk >= risk && plan.Host{ID: h.name}.In(c.Subjects)
	}) {
		r.fail(showsRisks, "%q %s on %s, but has no such consequence", d.Title, what, h)
	}
}

// checkRerun checks rule 6. A new restore is meant to restore again. If a controller is out of service, and only one of
// the two runs has an API that says so, the second one may refuse.
func (r *run) checkRerun(line []string) {
	if r.backup != nil || r.startsOver {
		return
	}
	r.settle()
	describe := func() string { return strings.ReplaceAll(r.describe(), " out-of-service", "") } // the marks show that
	before, starts := describe(), r.starts()
	unmute := r.mute()
	_, err := r.runOnce(r.cluster, line, true)
	unmute()
	r.settle()
	mayRefuse := r.beganWithAPI != r.hasQuorum(r.cluster) && slices.ContainsFunc(r.file.controllers, isMarked)
	switch after := describe(); {
	case err != nil && !mayRefuse:
		r.fail(converges, "a second run fails: %v", err)
	case after != before:
		r.fail(converges, "a second run changes this:\n%s", strings.Join(filter(strings.Split(before, "\n"), func(line string) bool {
			return !strings.Contains(after, line+"\n")
		}), "\n"))
	case r.starts() != starts:
		r.fail(converges, "a second run restarts k0s")
	}
}

// isMarked reports whether a controller's own data says that it's out of service.
func isMarked(h *host) bool {
	return h.data != nil && health.OutOfService(objectOf(h.data.etcdMembers, h).mark)
}

func (w *world) starts() (n int) {
	for _, h := range w.hosts {
		n += h.starts
	}
	return n
}

// letsJoinsContinue reports whether a controller waits to join, and the stage leaves it alone. k0s may then finish that
// join by itself.
func (r *run) letsJoinsContinue() bool {
	join, _ := plan.Find[plan.JoinControllers](plan.Plan{r.stage})
	return slices.ContainsFunc(r.hosts, func(h *host) bool {
		return h.owner == r.cluster && h.role == controller && h.running &&
			(h.data == nil || h.data.member(h.data.id).learner) && !plan.Host{ID: h.name}.In(join.Hosts)
	})
}

// isPredictable reports whether the state shows every controller that runs, and all have the same history. Otherwise, no
// effect can predict the quorum. Without a quorum, the state doesn't show which member is isolated either. And a
// worker that waits to join continues once there's an API.
func (r *run) isPredictable() bool {
	if slices.ContainsFunc(r.file.workers, func(h *host) bool { return h.running && h.ca == "" }) {
		return false
	}
	running := filter(r.hosts, func(h *host) bool { return h.owner == r.cluster && h.role == controller && h.running })
	members := filter(running, func(h *host) bool { return h.data != nil })
	return !slices.ContainsFunc(members, func(h *host) bool {
		return h.firewalled && !r.hasQuorum(r.cluster) || h.data.history != members[0].data.history
	}) && !slices.ContainsFunc(running, func(h *host) bool {
		return !slices.ContainsFunc(r.state.Controllers, func(c health.Controller) bool {
			return c.ID == h.name && (c.SSH == nil || c.Serves)
		})
	})
}

func (r *run) checkPrediction() {
	if lines := plan.Differences(r.predicted, r.state); len(lines) > 0 {
		r.fail(predicts, "%s", strings.Join(lines, "\n"))
	}
}
