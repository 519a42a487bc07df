package plan

import (
	"fmt"
	"slices"
	"time"

	"github.com/kubectl-ha/kubectl-ha/pkg/etcd"
	"github.com/kubectl-ha/kubectl-ha/pkg/health"
	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
)

// Recover is the goal of ha recover: etcd has a quorum again, with the most recent data of all reachable controllers.
type Recover struct {
	Began time.Time // when the command began
}

// next has two stages. First, the survivor becomes the only member. Then the other controllers join it.
func (g Recover) next(s *health.Snapshot) Stage {
	if len(reachable(s)) == 0 {
		return refuse(sshProblems(unreachable(s))...)
	}
	d, refused := situationOf(s), health.Elsewhere
	if !d.working() { // the first stage resets controllers
		refused = health.Unproven
	}
	if problems := s.Identity().CheckControllers(refused, reachable(s)...); len(problems) > 0 {
		return refuse(problems...)
	}
	if !d.working() {
		stage := g.takeOver(s, d)
		stage.Checks = append(stage.Checks, RolesMatch)
		return stage
	}
	if slices.ContainsFunc(s.Controllers, d.awaits) {
		return grow(s, d.awaits)
	}
	return Stage{}
}

// takeOver makes the survivor the only member. The other reachable controllers stop first, because they could form a
// second quorum with the unreachable controllers. For the same reason, HAProxy only sends requests to the survivor.
func (g Recover) takeOver(s *health.Snapshot, d situation) Stage {
	r, err := d.choose(s.Selection, g.Began)
	if err != nil {
		return refuse(err)
	}
	if c := r.survivor.Unfinished.Checkpoint; c.NeedsBackup() && c.Backup != nil { // a recovery would skip its steps
		return refuse(fmt.Errorf("a restore hasn't finished on %s: to finish it with the same backup, run `%s`",
			r.survivor.Name, s.Selection.Suggest("kubectl ha recover --from-backup BACKUP")))
	}
	survivor, stale := one(r.survivor.Controller), r.stale()
	stage := Stage{Scope: Scope{
		Seed:       survivor.Hosts[0],
		Ignored:    on(except(append(reachable(s), unreachable(s)...), r.survivor.Controller)).Hosts,
		WithoutAPI: !r.survivor.formed(),
	}}
	stage.warnOfWorkloads(s)

	moved := r.survivor.MovedFrom.IsValid()
	if !r.survivor.formed() {
		stage.refuse(checkLost(s)...)
		stage.Checks = []Check{SurvivorCanTakeOver}
		stage.add(r.stop())
		stage.addIf(moved, AllowSyncer{})
		stage.add(RouteToSeed{}, CopyData{On: survivor, Began: r.began}, r.forceNewCluster())
	}
	stage.addIf(moved, WriteAddress{survivor})
	stage.addIf(!r.survivor.formed() || !r.survivor.Running, StartControllers{survivor})
	stage.add(AwaitAPI{})
	stage.addIf(moved || r.survivorHadOtherAddress(), AddSeed{})
	stage.add(
		DeleteStaleObjects{},
		ConfigMap,
		MoveDataAside{
			On:          on(filter(stale, func(c controller) bool { return c.EtcdData || hasCA(c) })),
			Checkpoints: r.checkpoints(),
			WithData:    on(filter(stale, hasData)).Hosts,
		},
		ResetControllers{on(stale)},
		VerifyAPI{Joining: on(stale).Hosts},
	)
	for _, c := range r.abandoned {
		stage.Incomplete = append(stage.Incomplete, abandonedError(c, s.Selection))
	}
	stage.Last = len(r.others) == 0
	stage.addIf(stage.Last, DeleteCheckpoints{survivor})
	stage.addIf(!stage.Last, WriteCheckpoint{On: survivor, Checkpoint: r.joiningCheckpoint()})
	return stage
}

// isLost reports whether a controller hasn't responded at all, not even its API server.
func isLost(c controller) bool {
	return c.SSH != nil && c.SSH.Kind == health.Unreachable && !c.SSH.Connected && !c.Serves
}

// checkLost returns an error for each controller that the recovery can't stop, although it isn't lost.
func checkLost(s *health.Snapshot) []error {
	var problems []error
	for _, c := range s.Controllers {
		switch {
		case c.Listed && c.SSH != nil && !isLost(c):
			problems = append(problems, fmt.Errorf("%w: this host responds, so it isn't lost: solve this problem, or "+
				"power it off", c.SSH.Err()))
		case !c.Listed && c.EtcdData && s.Identity().HasCA(c.CA):
			problems = append(problems, fmt.Errorf("the member %s (%s) responds, so it isn't lost, and its data may be "+
				"the most recent: add it to the cluster file, or power it off", c.Name, c.Target))
		}
	}
	return problems
}

// recovery is the role that each controller has in a recovery.
type recovery struct {
	survivor  Candidate
	others    []Candidate   // reachable ones, which join again
	abandoned []Candidate   // survivors of earlier recoveries, which stay unchanged
	members   []etcd.Member // before the recovery
	began     time.Time     // of the first run
}

// survivorHadOtherAddress is also true if an interrupted run has already given the survivor its new address.
func (r recovery) survivorHadOtherAddress() bool {
	member, found := etcd.State{Members: r.members}.Member(r.survivor.member())
	return found && !member.HasAddress(r.survivor.Address)
}

// stale returns the other controllers that have something of the previous control plane.
func (r recovery) stale() []controller {
	var stale []controller
	for _, c := range r.others {
		if hasCA(c.Controller) || c.EtcdData || c.Installed() {
			stale = append(stale, c.Controller)
		}
	}
	return stale
}

// stop returns the action that stops all reachable controllers. If an interrupted run has stopped some, there's no
// rollback, because starting them again could start two control planes.
func (r recovery) stop() StopControllers {
	stopped := append(r.stale(), r.survivor.Controller)
	a := StopControllers{On: on(stopped), Checkpoints: r.checkpoints(), StaysEnabled: HostOf(r.survivor.Host)}
	if !slices.ContainsFunc(append(r.others, r.survivor), func(c Candidate) bool { return c.Data == Halted }) {
		a.Rollback = on(filter(stopped, hasData)).Hosts // without data, k0s would create an empty cluster
	}
	return a
}

// checkpoints say how recent each controller's data is, so that the next run knows it while k0s is stopped.
func (r recovery) checkpoints() Checkpoints {
	all := Checkpoints{}
	for _, c := range append(slices.Clone(r.others), r.survivor) {
		all[c.ID] = k0s.Checkpoint{
			Cluster: r.survivor.CA, Began: r.began, EtcdCluster: c.View.Status.Cluster,
			Member: c.member(), Index: c.index(), Members: r.members,
			Survivor: r.survivor.member(), Isolated: c.isolated(),
		}
	}
	return all
}

func (r recovery) forceNewCluster() ForceNewCluster {
	a := ForceNewCluster{On: one(r.survivor.Controller), Checkpoint: r.checkpoints()[r.survivor.ID]}
	a.Checkpoint.Isolated = true
	a.Lost = filter(r.members, func(m etcd.Member) bool {
		return !m.Learner && !slices.ContainsFunc(append(slices.Clone(r.others), r.survivor), func(c Candidate) bool {
			if c.MovedFrom.IsValid() { // its new address can be that of a lost member
				return c.member() == m.ID
			}
			return c.Runs(m)
		})
	})
	return a
}

// joiningCheckpoint makes the next run only add the other controllers.
func (r recovery) joiningCheckpoint() k0s.Checkpoint {
	checkpoint := k0s.Checkpoint{Cluster: r.survivor.CA, Began: r.began}
	for _, c := range r.others {
		checkpoint.Joining = append(checkpoint.Joining, c.Target)
	}
	return checkpoint
}
