package plan

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/kubectl-ha/kubectl-ha/pkg/etcd"
	"github.com/kubectl-ha/kubectl-ha/pkg/health"
	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
)

// This file has the goals of ha rotate. Each controller records which keys it signs with, and which ones it trusts:
//
//	          start               start               finish
//	old, old ───────► old, both ───────► new, both ───────► new, new
//	         ◄───────           ◄───────
//	          abort               abort
//
// No controller takes a step before all others have taken the previous one. Kubelets, load balancers and kubeconfigs
// change once, while all controllers trust both sets.

// KeysCanBeReplaced is the check before a rotation begins.
const KeysCanBeReplaced Check = "the present keys and their settings aren't the user's own, or the user has supplied new ones"

// StartRotation is the goal of ha rotate start: everything uses new keys, and the controllers also accept the old ones.
type StartRotation struct {
	Encrypts bool   // it also replaces the key for encryption at rest
	CA       string // fingerprint of the new CA, if the user has supplied it

	done Plan
}

func (g StartRotation) after(done Plan) Goal {
	g.done = done
	return g
}

func (g StartRotation) next(s *health.Snapshot) Stage {
	r := rotationOf(s, g.done)
	switch {
	case r.isDecided():
		return r.Stage
	case s.RotationFinishes():
		return refuse(tooLate(s))
	case r.keys == nil:
		r.Checks = append(r.Checks, KeysCanBeReplaced)
		r.add(HealthCheckCertificate) // without a valid one, HAProxy can't tell when a restarted controller is ready
		r.add(BackUpBeforeRotation{}, CreateKeys{On: On{[]Host{r.Scope.Seed}}, Encrypts: g.Encrypts, CA: g.CA})
		return r.Stage
	case g.Encrypts && !r.keys.Encrypts, g.CA != "" && g.CA != r.keys.New.CA:
		return refuse(fmt.Errorf("a rotation with other flags is in progress: rerun without --ca-dir and --encryption-key, "+
			"or end that one with `%s`", s.Selection.Suggest("kubectl ha rotate abort")))
	case r.trustBoth(), r.switchControllers(r.keys.New):
		return r.Stage
	}
	due := r.dueKubelets(r.keys.New)
	r.switchClients(due)
	r.Incomplete, r.Last = r.leftOut(due), true
	r.add(VerifyCluster{})
	return r.Stage
}

// FinishRotation is the goal of ha rotate finish: nothing accepts the old keys, and no trace of the rotation is left.
type FinishRotation struct {
	RestartWorkloads   bool
	DeleteEmptyDirData bool // those restarts include pods with an emptyDir
	AllowOutdated      bool // see health.Outdated

	done Plan
}

func (g FinishRotation) after(done Plan) Goal {
	g.done = done
	return g
}

func (g FinishRotation) next(s *health.Snapshot) Stage {
	r := rotationOf(s, g.done)
	switch {
	case r.isDecided():
		return r.Stage
	case r.keys == nil && s.RotationFinishes():
		return r.end(k0s.RotateFinish)
	case r.keys == nil:
		return Stage{}
	case slices.ContainsFunc(r.voters, signsOther(r.keys.New)):
		return refuse(fmt.Errorf("some controllers still sign with the old keys: run `%s` first",
			s.Selection.Suggest("kubectl ha rotate start")))
	}
	outdated, switched := s.Outdated(r.keys.New), r.dueKubelets(r.keys.New)
	accepted := g.AllowOutdated
	if s.RotationFinishes() { // all pods look outdated once the published CAs have changed again
		accepted, outdated.Pods = true, nil
	}
	restarted := filter(outdated.Pods, func(p kube.OutdatedPod) bool { return g.restarts(s, p) })
	outdated.Pods = filter(outdated.Pods, func(p kube.OutdatedPod) bool { return !g.restarts(s, p) })
	outdated.Hosts = filter(outdated.Hosts, func(h health.Host) bool { return !HostOf(h).In(switched.Hosts) })
	if outdated.String() != "" && !accepted {
		return refuse(g.outdatedError(outdated))
	}
	if r.switchClients(switched) {
		return r.Stage
	}
	r.warnOfOutdated(outdated)
	r.addIf(!accepted, VerifyBalancerKeys{})
	r.addIf(len(restarted) > 0, RestartWorkloads{Pods: restarted})
	r.dropOthers(r.keys.New, DeleteJoinTokens{})
	r.add(VerifyRevoked{Kept: r.keys.New.CA, AllowOutdated: g.AllowOutdated})
	return r.end(k0s.RotateFinish)
}

// restarts reports whether the command evicts a pod. On a Node that's down, the pod would never end.
func (g FinishRotation) restarts(s *health.Snapshot, p kube.OutdatedPod) bool {
	node, _ := s.NodeOf(health.Host{Node: p.Node})
	return g.RestartWorkloads && p.Owner != "" && node.Ready && (!p.LocalData || g.DeleteEmptyDirData)
}

func (g FinishRotation) outdatedError(o health.Outdated) error {
	text := o.String()
	switch {
	case len(o.Pods) == 0:
	case !g.RestartWorkloads:
		text += "\nTo let the command restart the pods, rerun with --restart-workloads."
	case !g.DeleteEmptyDirData && slices.ContainsFunc(o.Pods, func(p kube.OutdatedPod) bool { return p.LocalData }):
		text += "\nTo also restart pods that lose the data in an emptyDir, add --delete-emptydir-data."
	default:
		text += "\nThe command only restarts the pods of Deployments, StatefulSets and DaemonSets, and only on ready Nodes."
	}
	return fmt.Errorf("refused to drop the old keys, because these would stop working:\n%s\nTo accept that, rerun with "+
		"--allow-outdated", text)
}

// AbortRotation is the goal of ha rotate abort. It's like FinishRotation, but keeps the old keys.
type AbortRotation struct {
	AllowOutdated bool // even a load balancer may miss the old keys; anything else only causes a warning

	done Plan
}

func (g AbortRotation) after(done Plan) Goal {
	g.done = done
	return g
}

func (g AbortRotation) next(s *health.Snapshot) Stage {
	r := rotationOf(s, g.done)
	switch {
	case r.isDecided():
		return r.Stage
	case s.RotationFinishes():
		return refuse(tooLate(s))
	case r.keys == nil && s.RotationAborts():
		return r.end(k0s.RotateAbort)
	case r.keys == nil:
		return Stage{}
	case slices.ContainsFunc(r.voters, signsOther(r.keys.Old)) && (r.trustBoth() || r.switchControllers(r.keys.Old)):
		return r.Stage
	}
	if r.switchClients(r.dueKubelets(r.keys.Old)) {
		return r.Stage
	}
	r.warnOfOutdated(s.Outdated(r.keys.Old))
	r.addIf(!g.AllowOutdated && !s.RotationAborts() && slices.ContainsFunc(r.voters, overlaps), VerifyBalancerKeys{})
	r.dropOthers(r.keys.Old)
	r.add(VerifyRevoked{Kept: r.keys.Old.CA, AllowOutdated: true})
	return r.end(k0s.RotateAbort)
}

func tooLate(s *health.Snapshot) error {
	return fmt.Errorf("a rotation is almost over, and can only be finished: run `%s`",
		s.Selection.Suggest("kubectl ha rotate finish"))
}

// rotation is a stage of one of these goals.
type rotation struct {
	Stage
	s      *health.Snapshot
	keys   *k0s.Rotation // nil if none is in progress
	voters []controller  // in the order of their restarts
	done   Plan
}

// rotationOf returns a stage that needs all voters to be healthy. If a controller's keys were being changed when a command
// was interrupted, the stage finishes that change.
func rotationOf(s *health.Snapshot, done Plan) *rotation {
	r := &rotation{s: s, keys: s.Rotation(), done: done}
	if stage, needed := firstRepair(s, reviveKeys); needed {
		r.Stage = stage
		return r
	}
	r.Stage, r.voters = interruptingStage(s, append(obstacles(s, "rotate"), balancersOutOfService(s)...))
	r.voters, r.Last = inUpdateOrder(s, r.voters), false
	if len(r.Problems) == 0 {
		r.refuse(health.NotServing(s, filter(r.Scope.Members, func(m etcd.Member) bool { return !m.Idle() })...)...)
		r.refuse(health.LeaderChange(s).Without(health.ChartsDiffer).Errors()...)
		r.refuse(s.Identity().CheckWorkers(s.Workers...)...)
		// Each controller issues certificates, which have to be valid on the others.
		r.refuse(health.CheckClocks((&health.Snapshot{Controllers: r.voters}).Hosts()).Errors()...)
	}
	for _, w := range filter(s.Workers, func(w worker) bool { return !r.mayChange(w) && !s.WorkerOutOfService(w) }) {
		r.Scope.Ignored = append(r.Scope.Ignored, HostOf(w.Host))
	}
	pending := filter(r.voters, isPending)
	r.add(ResumeKeys{changeKeys(s, pending, recordedUse)})
	r.addIf(slices.ContainsFunc(pending, func(c controller) bool { return c.CA != recordedUse(c).Signs }), Reconnect{})
	return r
}

// reviveKeys comes before all checks, because the quorum may depend on these controllers.
func reviveKeys(s *health.Snapshot, stage *Stage) {
	due := filter(reachable(s), withFinding(s, health.Rotation))
	stage.Scope.Members = s.Etcd.Members
	stage.add(ReviveKeys{changeKeys(s, due, recordedUse)}, AwaitRepaired{On: on(due)})
}

func isPending(c controller) bool         { return c.Keys.Rotation != nil && c.Keys.Rotation.Pending }
func overlaps(c controller) bool          { return c.Keys.Overlaps() }
func recordedUse(c controller) k0s.KeyUse { return c.Keys.Rotation.KeyUse }

func signsOther(set k0s.KeySet) func(controller) bool {
	return func(c controller) bool { return c.CA != set.CA }
}

// isDecided reports whether the stage is the same for all goals.
func (r *rotation) isDecided() bool { return len(r.Problems)+len(r.Actions) > 0 }

// trustBoth reports whether a controller has yet to trust both sets, and plans that.
func (r *rotation) trustBoth() bool {
	due := filter(r.voters, func(c controller) bool { return !overlaps(c) })
	r.addIf(len(due) > 0, ReservedServers) // a load balancer that was down may still drain a controller
	r.add(
		CopyKeys{on(filter(due, func(c controller) bool { return c.Keys.Rotation == nil }))},
		TrustKeys{changeKeys(r.s, due, func(c controller) k0s.KeyUse { return k0s.KeyUse{Signs: c.CA, Trust: k0s.TrustsBoth} })},
	)
	r.addIf(len(due) > 0, VerifyCluster{}, VerifyKubelets{})
	return len(due) > 0
}

// switchControllers reports whether a controller has yet to sign with a set, and plans that. All kubelets have to restart
// afterwards, even if they already have that CA, because that renews the tokens of their pods.
func (r *rotation) switchControllers(to k0s.KeySet) bool {
	due := filter(r.voters, signsOther(to))
	r.addIf(len(due) > 0,
		ReservedServers,
		PublishCAs{CAs: []string{r.keys.Old.CA, r.keys.New.CA}},
		RestartEarlyPods{},
		MarkKubelets{nodesOf(r.s, on(r.voters, filter(r.s.Workers, r.mayChange)...), func(health.Host) bool { return true })},
		SwitchKeys{changeKeys(r.s, due, func(controller) k0s.KeyUse { return k0s.KeyUse{Signs: to.CA, Trust: k0s.TrustsBoth} })},
		VerifyCluster{},
		VerifyKubelets{},
		Reconnect{},
	)
	return len(due) > 0
}

// mayChange reports whether the rotation includes a worker. ha apply repairs those that can't authenticate.
func (r *rotation) mayChange(w worker) bool {
	return r.s.WorkerIsAvailable(w) && nodeIn(w.Host) != "" && r.s.Accepts(w.CA) && !r.s.KubeletExpired(w.Host)
}

// dueKubelets doesn't return the hosts that an earlier stage has continued without.
func (r *rotation) dueKubelets(to k0s.KeySet) On {
	tried, _ := Find[SwitchKubelets](r.done)
	isDue := func(h health.Host, ca string) bool {
		return r.s.KubeletNeeds(h, ca, to.CA) && !HostOf(h).In(tried.Hosts)
	}
	return on(filter(r.voters, func(c controller) bool { return isDue(c.Host, c.KubeletCA) }),
		filter(r.s.Workers, func(w worker) bool { return r.mayChange(w) && isDue(w.Host, w.CA) })...)
}

// switchClients gives the load balancers, kubeconfigs and these kubelets the CA that all controllers sign with. It reports
// whether there are any such kubelets.
func (r *rotation) switchClients(due On) bool {
	r.add(
		HealthCheckCertificate,
		KubeconfigKeys,
		SwitchKubelets{RenewKubelets: renewKubelets(r.s, due), BatchSize: batchSize(r.s, len(r.s.Workers))},
	)
	return len(due.Hosts) > 0
}

// leftOut returns an error for each host that lacks the new keys, and isn't due to get them.
func (r *rotation) leftOut(due On) (reasons []error) {
	for _, h := range filter(r.s.Outdated(r.keys.New).Hosts, func(h health.Host) bool { return !HostOf(h).In(due.Hosts) }) {
		reason := cmp.Or(h.SSH, &health.Cause{Text: fmt.Sprintf("%s can't get the new keys now: see `%s`", h.ID,
			r.s.Selection.Suggest("kubectl ha status"))})
		reasons = append(reasons, LeftOut(reason.Err()))
	}
	return reasons
}

func (r *rotation) warnOfOutdated(o health.Outdated) {
	if o.String() != "" {
		r.warn("these may stop working:\n" + o.String())
	}
	isOutdated := func(w worker) bool {
		return slices.ContainsFunc(o.Hosts, func(h health.Host) bool { return h.ID == w.ID })
	}
	if len(o.Unlisted) > 0 || slices.ContainsFunc(r.s.Workers, isOutdated) {
		r.warn(fmt.Sprintf("kubelets on those hosts may accept the retired keys until `%s` has updated them",
			r.s.Selection.Suggest("kubectl ha apply")))
	}
}

// dropOthers makes the cluster refuse the other set. Some more actions can run once it does.
func (r *rotation) dropOthers(kept k0s.KeySet, more ...Action) {
	due := filter(r.voters, overlaps)
	r.addIf(r.keys.Encrypts && len(due) > 0, EncryptAgain{})
	r.addIf(len(due) > 0 && len(r.s.Objects.Nodes) > 0 && !r.s.RotationFinishes() && !r.s.RotationAborts(), AwaitTokens{})
	r.add(
		DropKeys{changeKeys(r.s, due, func(controller) k0s.KeyUse { return k0s.KeyUse{Signs: kept.CA, Trust: k0s.TrustEnded} })},
		PublishCAs{CAs: []string{kept.CA}},
		PruneExtensionCAs{},
	)
	r.add(more...)
	r.add(VerifyCluster{}, VerifyKubelets{})
}

// end is the last part of the subcommand finish or abort.
func (r *rotation) end(command string) Stage {
	r.add(DeleteKeys{on(r.voters), command}, BackUpAfterRotation{on(r.voters)})
	r.Last = true
	return r.Stage
}
