package simulator

import (
	"slices"
	"strings"

	"github.com/kubectl-ha/kubectl-ha/pkg/health"
	"github.com/kubectl-ha/kubectl-ha/pkg/plan"
)

// This file has the known bugs that keep scenarios out of the fixed set. Delete a case when you fix its bug.

// knownBug ends a scenario without a verdict.
type knownBug string

// recognizeOpenBug is deferred. It turns a violation into a knownBug if that's the cause. The argument is the host
// before the change that has broken the rule.
func (r *run) recognizeOpenBug(h host) {
	cause := recover()
	if v, isViolation := cause.(violation); isViolation {
		if bug := r.openBugBehind(v, &h); bug != "" {
			cause = knownBug(bug)
		}
	}
	if cause != nil {
		panic(cause)
	}
}

func (r *run) openBugBehind(v violation, h *host) string {
	_, updatesPeers := r.action.(plan.UpdatePeers)
	_, beginsMove := r.action.(plan.BeginMove)
	putBack, _ := r.action.(plan.PutBack)
	_, removesEntry := r.action.(plan.RemoveFromFile)
	switch ejects := r.line[0] == "ha-eject"; {
	case ejects && v.rule == sparesHosts && updatesPeers && h.outOfService:
		return "ha-eject updates the unicast peers on a controller that's out of service"
	case ejects && v.rule == converges && removesEntry:
		return "a second ha-eject fails for a worker that had no Node"
	case v.rule == converges && slices.Contains(r.line, "--start-maintenance") && !r.hasQuorum(r.cluster):
		return "a second --start-maintenance fails if the first one has stopped the API, as announced"
	case v.rule == sparesHosts && h.outOfService && beginsMove:
		return "ha-update moves a controller that's out of service, and --end-maintenance asks for that"
	case ejects && v.rule == predicts && r.file.kind == unicast && slices.ContainsFunc(r.controllers, hasToken):
		return "ha-eject starts k0s on a host whose join was interrupted, to update its unicast peers"
	case ejects && v.rule == sparesHosts && h.outOfService && h.name == r.seed.name:
		return "ha-eject uses the API of a controller that's out of service, but was started by hand"
	case v.rule == showsRisks && putBack.Server.Repoint:
		return "--end-maintenance restarts a running worker for a new load balancer, but doesn't announce that"
	}
	return ""
}

func hasToken(h *host) bool { return h.token != nil }

// otherOpenBug is like openBug.
func (s *scenario) otherOpenBug(c *cluster) string {
	api := first(c.file.controllers, (*host).serves)
	switch {
	case api == nil:
	case slices.ContainsFunc(api.data.etcdMembers, func(o object) bool {
		return health.OutOfService(o.mark) && o.host.data == nil
	}):
		return "ha-status only advises --end-maintenance for a controller that has lost its data while out of service"
	case slices.ContainsFunc(api.data.etcdMembers, func(o object) bool { return health.OutOfService(o.mark) }) &&
		slices.ContainsFunc(c.file.controllers, func(h *host) bool {
			return h.data != nil && api.data.member(h.data.id).id == 0
		}):
		return "ha-eject of a removed member refuses during maintenance, and --end-maintenance asks for ha-eject first"
	case api.data.lease != nil && api.data.lease.line[0] == "ha-eject" && s.isUnknownWorker(api, api.data.lease.line[1]):
		return "a second ha-eject fails for a worker that has no Node, and leaves the Lease"
	case api.data.maintenance.Reboot.Unfinished(s.now) && slices.ContainsFunc(s.hosts, func(h *host) bool {
		return slices.Contains(strings.Fields(api.data.maintenance.Reboot.Request), h.name) &&
			!slices.Contains(c.file.hosts(), h)
	}):
		return "for 12 hours, ha-status asks to finish the reboot of a host that's no longer in the file"
	case slices.ContainsFunc(c.file.balancers, func(lb *host) bool {
		enabled := filter(lb.proxy.servers, isEnabled)
		if len(enabled) != 1 {
			return false
		}
		h := s.at(enabled[0].address)
		return h != nil && (h.data == nil || h.lost || h.data.history != api.data.history)
	}):
		return "ha-eject refuses to drain HAProxy's only server, although that controller no longer works as a member"
	case len(api.data.syncer) > 0 && !c.file.canRunSyncer():
		return "no command removes the syncer after ha-eject has removed the last host that can run it"
	case slices.ContainsFunc(s.hosts, func(h *host) bool {
		wasRemoved := h.data != nil && h.data.cluster == api.data.cluster && api.data.member(h.data.id).id == 0
		return h.owner == c && h.running && wasRemoved && !slices.Contains(c.file.controllers, h)
	}):
		return "ha-status doesn't say to clean a controller that has returned after ha-eject couldn't reach it"
	}
	return ""
}

func (w *world) isUnknownWorker(api *host, argument string) bool {
	h := w.find(argument)
	return h != nil && h.role == worker && objectOf(api.data.nodes, h).host == nil
}
