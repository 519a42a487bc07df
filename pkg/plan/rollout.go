package plan

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/kubectl-ha/kubectl-ha/pkg/etcd"
	"github.com/kubectl-ha/kubectl-ha/pkg/health"
)

// This file has what the goals share that change running hosts. Package rollout shows what happens to each host.

// Checks of stages that change running hosts.
const (
	BalancersAreConfigured Check = "the load balancers are configured for this cluster, or no longer serve clients"
	HostsRunOurK0s         Check = "k0s on the hosts belongs to this cluster, and has the role in the cluster file"
	HostsCanLeave          Check = "the hosts' pods can be evicted, and their services would start again"
)

// memberStage returns a stage without actions that needs etcd's quorum and the API. It also returns the reachable
// voters. The stage ignores the other reachable controllers, and the workers that are out of service.
func memberStage(s *health.Snapshot) (stage Stage, voters []controller) {
	controllers := reachable(s)
	if len(controllers) == 0 {
		return refuse(sshProblems(unreachable(s))...), nil
	}
	seed := chooseSeed(s, inServiceFirst(s))
	stage = Stage{Last: true, Scope: Scope{Seed: HostOf(seed.Host)}}
	members, problems := membersOf(s, seed)
	if len(problems) > 0 {
		stage.refuse(problems...)
		return stage, filter(controllers, controller.HasJoined)
	}
	stage.refuse(s.Objects.CheckIdle())
	others := filter(controllers, func(c controller) bool { return !isVoter(c, members) })
	stage.Scope.Members, stage.Scope.Ignored = members, on(others, filter(s.Workers, s.WorkerOutOfService)...).Hosts
	return stage, filter(controllers, func(c controller) bool { return isVoter(c, members) })
}

// rolloutStage is like memberStage, for a stage that interrupts hosts. All voters have to be in the cluster file, and
// reachable. If there are obstacles, the stage only reports those, because they cause other problems.
func rolloutStage(s *health.Snapshot, obstacles []error) (stage Stage, voters []controller) {
	stage, voters = memberStage(s)
	if len(obstacles) > 0 {
		stage.Problems = obstacles
		return stage, voters
	}
	stage.refuse(sshProblems(unreachable(s))...)
	if stage.Scope.Members == nil {
		return stage, voters
	}
	stage.refuse(health.Misplaced(s, reachable(s), stage.Scope.Members)...)
	join := s.Selection.Suggest("kubectl ha join")
	if len(stage.Problems) == 0 { // unreachable and misplaced controllers would look like members that aren't in the file
		for _, m := range otherVoters(voters, stage.Scope.Members) {
			stage.refuse(fmt.Errorf("controller %s isn't in the cluster file, but all controllers need the same "+
				"settings: add it with `%s %s`", m.Argument(), join, m.PeerHost()))
		}
	}
	for _, c := range reachable(s) {
		switch {
		case c.Isolated():
			stage.refuse(isolatedError(s, c))
		case !isVoter(c, stage.Scope.Members):
			stage.warn(c.Name + " isn't a member yet, and stays unchanged")
		default:
			stage.refuse(checkExternalAddress(s, c))
		}
	}
	stage.Checks = []Check{BalancersAreConfigured, HostsRunOurK0s}
	return stage, voters
}

// batchSize returns how many of the workers may be interrupted at the same time.
func batchSize(s *health.Snapshot, workers int) int {
	return cmp.Or(s.Options.BatchSize, max(1, min(workers*workerPercent(s)/100, cmp.Or(s.Options.MaxWorkers, workers))))
}

// batchLimit describes batchSize in a way that doesn't depend on the number of workers, such as "10%".
func batchLimit(s *health.Snapshot) string {
	if s.Options.BatchSize > 0 {
		return fmt.Sprint(s.Options.BatchSize)
	}
	return fmt.Sprint(workerPercent(s), "%")
}

func workerPercent(s *health.Snapshot) int { return cmp.Or(s.Options.WorkerPercent, 10) }

// Taint is what a Node has from its drain until it's back in service, as KEY=VALUE:EFFECT. It's empty for none.
type Taint string

// taintFor returns the taint for the Node of a controller or worker.
func taintFor(s *health.Snapshot, isController bool) Taint {
	if isController && !s.Options.TaintsControllers {
		return ""
	}
	return Taint(s.Options.Taint)
}

// evictions returns the consequence for the drained hosts. It only applies if the taint evicts pods.
func (t Taint) evictions(drained ...Host) []Consequence {
	if !strings.HasSuffix(string(t), ":NoExecute") {
		return nil
	}
	return []Consequence{{EvictsPods, "The taint " + string(t) + " evicts pods from %s, regardless of PodDisruptionBudgets.",
		drained}}
}

// controllerOutage says what clients notice while one controller is down. The text is empty if clients just use the
// other controllers. The function counts hosts instead of members, so that the text is the same before and after a
// repair of etcd.
func controllerOutage(s *health.Snapshot) string {
	voters := filter(s.Controllers, func(c controller) bool {
		return c.EtcdData && !c.HasOtherHistory(s.Etcd) || c.SSH != nil
	})
	if etcd.Tolerates(len(voters)) == 0 {
		return "With fewer than three controllers, the API is down until the controller is back."
	}
	return s.Endpoint.RestartEffect
}

// PeersRefusal says why k0s can't restart on a controller for its new unicast peers. One of the voters has to be absent.
func PeersRefusal(name string, members []etcd.Member, isAbsent func(etcd.Member) bool) error {
	absent := filter(members, func(m etcd.Member) bool { return !m.Learner && isAbsent(m) })[0].Argument()
	return fmt.Errorf("refused to restart k0s on %s for its new unicast peers, because etcd could lose its quorum: "+
		"bring %s back. If it's lost for good, remove it with `kubectl ha eject %[2]s -f FILE`", name, absent)
}

// ClientEffect says what clients notice of a plan for this state. It's empty if no controller stops.
func (p Plan) ClientEffect(s *health.Snapshot) string {
	effect := ""
	for _, stage := range p {
		for _, a := range stage.Actions {
			d, outage := a.Describe(), controllerOutage(s)
			if _, leaves := a.(StopTarget); leaves { // the quorum doesn't depend on it by then
				outage = s.Endpoint.RestartEffect
			}
			_, isRemoval := a.(RemovalAction)
			stops := d.Risk() == Restarts || !isRemoval && d.Risk() > Restarts
			switch a.(type) {
			case UpdateNodes, DeleteNodes, RestartKubelets, SwitchKubelets, DropMember: // they stop no API server that has clients
				stops = false
			}
			switch {
			case !stops || !slices.ContainsFunc(on(s.Controllers).Hosts, func(h Host) bool { return h.In(d.Hosts) }):
			case outage != "":
				return outage
			default:
				effect = "Clients keep working. Their watches and exec sessions on a controller end when it stops."
			}
			s = After(s, a)
		}
	}
	return effect
}

// LeftOut returns the error with which a command ends if it has continued without a host.
func LeftOut(reason error) error { return leftOutError(reason.Error()) }

// leftOutError doesn't wrap its reason, because that must not decide the exit code.
type leftOutError string

func (e leftOutError) Error() string {
	return "the command continued without a host: " + string(e) + "\nFix that, and run the same command again"
}

// ReasonOf returns the text of an error in Stage.Incomplete for a plan that hasn't run yet.
func ReasonOf(err error) string {
	if reason, found := errors.AsType[leftOutError](err); found {
		return string(reason)
	}
	return err.Error()
}
