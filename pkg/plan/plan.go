// Package plan decides what a command does. Make takes the state of a cluster and a goal, and returns a plan, which is
// plain data. The package can't do I/O, and .golangci.yml enforces that.
//
// Each goal has a file that reads like a runbook, such as recover.go. The actions are in the files action_*.go.
// Package loop runs a plan, and plugins/internal/execute has the code that talks to the hosts.
package plan

import (
	"slices"

	"github.com/kubectl-ha/kubectl-ha/pkg/etcd"
	"github.com/kubectl-ha/kubectl-ha/pkg/health"
)

// Goal says what should be true after a command.
type Goal interface {
	// next returns the stage that comes next in this state. If the goal is reached, the stage is empty.
	next(s *health.Snapshot) Stage
}

// resumable is a goal that also depends on what the command has done so far.
type resumable interface {
	after(done Plan) Goal
}

// Plan is the stages that lead to a goal. Only the first one is planned from an observed state. The others are a
// prediction, and are planned again before they run.
type Plan []Stage

// Stage is a list of actions that can run without another look at the cluster.
type Stage struct {
	// Problems are the reasons why the stage must not run. Checks can find more.
	Problems []error
	Warnings []string
	Checks   []Check
	Scope    Scope
	Removal  *Removal // what the checks of a removal are about
	Actions  []Action
	Diffs    []Diff // that the user sees together with the plan of an update
	// Incomplete are the parts of the goal that the stage leaves out. The command fails with them at its end.
	Incomplete []error
	// NeedsRest is set if the stage must not run unless the later ones can. See Plan.Ahead.
	NeedsRest bool
	// Last is set if the goal is reached after this stage.
	Last bool
}

// Scope says which hosts a stage treats specially. All other hosts take part, and have to work.
type Scope struct {
	// Seed is the controller whose etcd member and API server the actions use. It's zero if none is reachable.
	Seed Host
	// Ignored are left alone.
	Ignored []Host
	// Leaving is the controller that the stage removes. Actions for all controllers leave it out.
	Leaving []Host
	// Tolerated are hosts that were already down before the stage. The stage doesn't depend on them.
	Tolerated []Host
	// Members are etcd's members, or nil if they aren't known yet.
	Members []etcd.Member
	// WithoutAPI is set if the API doesn't work, or stops during the stage. The stage can't hold the Lease then.
	WithoutAPI bool
}

// maxStages limits a prediction. No goal needs that many stages, besides one for each host.
const maxStages = 20

// Make returns the plan that leads from the state to the goal. It doesn't change the state. If the goal is already
// reached, the plan is either empty, or has one stage with only checks. If the first stage has problems, the plan ends
// there. done has the stages that the command has already run.
func Make(state *health.Snapshot, goal Goal, done ...Stage) Plan {
	if problems := state.Identity().CheckOneCluster(); len(problems) > 0 {
		return Plan{refuse(problems...)}
	}
	var p Plan
	for range maxStages + len(state.Controllers) + len(state.Workers) {
		if g, resumes := goal.(resumable); resumes {
			goal = g.after(slices.Concat(done, p))
		}
		stage := goal.next(state)
		if len(stage.Problems) > 0 && len(p) > 0 && p[0].NeedsRest {
			return append(p, stage)
		}
		if len(stage.Actions) == 0 && (len(p) > 0 || len(stage.Problems)+len(stage.Checks) == 0) {
			break
		}
		// A problem of a later stage doesn't prevent the first one: a control plane needs its quorum back, even if
		// the other controllers can't join afterwards.
		if p = append(p, stage); stage.Last || len(p[0].Problems) > 0 {
			break
		}
		state = After(state, stage.Actions...)
	}
	return p
}

// Ahead returns the problems of the later stages, and those of their checks that can run before the first one. It's
// empty unless the first stage needs the rest. The results have the scope of the first stage, and the hosts that join
// later.
func (p Plan) Ahead() []Stage {
	if len(p) == 0 || !p[0].NeedsRest {
		return nil
	}
	var ahead []Stage
	for _, stage := range p[1:] {
		early := []Check{
			ControllerCanBeReset, WorkerCanBeReset, TargetIsDown, NodeCanBeDrained, SnapshotCanBeSaved, SettingsAreValid,
			SecretsStayUsable, UpgradeHasSource, WorkersCanDrain,
		}
		joining := Plan{stage}.Joining()
		if stage.setsUp() && len(joining) > 0 {
			early = append(early, HostsCanFormCluster, RoutesAreOpen, WorkersUseOurServers)
		}
		stage.Checks = filter(stage.Checks, func(c Check) bool { return slices.Contains(early, c) })
		stage.Warnings, stage.Scope = nil, p[0].Scope
		stage.Scope.Ignored = filter(stage.Scope.Ignored, func(h Host) bool { return !h.In(joining) })
		if len(stage.Problems)+len(stage.Checks) > 0 {
			ahead = append(ahead, stage)
		}
	}
	return ahead
}

// Joining returns the new hosts that the plan sets up.
func (p Plan) Joining() []Host {
	var hosts []Host
	for _, action := range p.Actions() {
		if a, prepares := action.(PrepareHosts); prepares {
			hosts = append(hosts, filter(a.Hosts, func(h Host) bool { return !h.In(hosts) })...)
		}
	}
	return hosts
}

// refuse returns a stage that only has problems.
func refuse(problems ...error) Stage { return Stage{Problems: problems} }

// After returns the state that the actions lead to if nothing else happens. It doesn't change the given state.
func After(state *health.Snapshot, actions ...Action) *health.Snapshot {
	predicted := newPrediction(state)
	for _, a := range actions {
		a.effect(predicted)
	}
	predicted.DropRemoved()
	return predicted.Snapshot
}

// Actions returns the actions of all stages.
func (p Plan) Actions() []Action {
	var all []Action
	for _, stage := range p {
		all = append(all, stage.Actions...)
	}
	return all
}

// Find returns the first action of a type in the plan.
func Find[A Action](p Plan) (action A, found bool) {
	for _, a := range p.Actions() {
		if action, found = a.(A); found {
			break
		}
	}
	return action, found
}

// Consequences returns what the user has to know before the plan runs. Those with the same text are combined.
func (p Plan) Consequences() []Consequence {
	var all []Consequence
	for _, a := range p.Actions() {
		for _, c := range a.Describe().Consequences {
			switch i := slices.IndexFunc(all, func(known Consequence) bool { return known.Format == c.Format }); {
			case i >= 0:
				added := filter(c.Subjects, func(h Host) bool { return !h.In(all[i].Subjects) })
				all[i].Subjects = slices.Concat(all[i].Subjects, added)
			case len(c.Subjects) > 0:
				all = append(all, c)
			}
		}
	}
	return all
}

// Unseen returns the consequences of p that aren't in seen, the plan that the user has confirmed.
func (p Plan) Unseen(seen Plan) []Consequence {
	known := seen.Consequences()
	var unseen []Consequence
	for _, c := range p.Consequences() {
		c.Subjects = filter(c.Subjects, func(subject Host) bool {
			return !slices.ContainsFunc(known, func(k Consequence) bool {
				return k.Format == c.Format && subject.In(k.Subjects)
			})
		})
		if len(c.Subjects) > 0 {
			unseen = append(unseen, c)
		}
	}
	return unseen
}

// Diff is how a host or an object differs from the cluster file.
type Diff struct {
	Subject  Host
	Changes  []string
	Unstable bool // the next observation may find other changes, although nothing has happened
}

// UnseenDiffs returns a consequence if the stage has changes that the user didn't see in an earlier version of it.
func (stage Stage) UnseenDiffs(seen Stage) []Consequence {
	var subjects []Host
	for _, d := range stage.Diffs {
		isOutdated := func(known Diff) bool {
			isNew := func(change string) bool { return !slices.Contains(known.Changes, change) }
			return known.Subject.ID == d.Subject.ID && !known.Unstable && slices.ContainsFunc(d.Changes, isNew)
		}
		if slices.ContainsFunc(seen.Diffs, isOutdated) {
			subjects = append(subjects, d.Subject)
		}
	}
	if len(subjects) == 0 {
		return nil
	}
	return []Consequence{{Restarts, "Other settings would change on %s.", subjects}}
}

// ChangesNothing reports whether the stage leaves a state as it is. Its actions may still correct parts of the cluster
// that the state doesn't have. See Configure.
func (stage Stage) ChangesNothing(state *health.Snapshot) bool {
	return len(Differences(After(state, stage.Actions...), state)) == 0
}

// add appends actions to the stage. It leaves out those that are for a list of hosts, if that list is empty.
func (stage *Stage) add(actions ...Action) {
	for _, a := range actions {
		if list, isForHosts := a.(interface{ isEmpty() bool }); !isForHosts || !list.isEmpty() {
			stage.Actions = append(stage.Actions, a)
		}
	}
}

// addIf appends actions to the stage if they're needed.
func (stage *Stage) addIf(needed bool, actions ...Action) {
	if needed {
		stage.add(actions...)
	}
}

func (stage *Stage) refuse(problems ...error) {
	stage.Problems = append(stage.Problems, filter(problems, func(err error) bool { return err != nil })...)
}

func (stage *Stage) warn(text string) { stage.Warnings = append(stage.Warnings, text) }

// warnOfWorkloads warns if the controllers have different manifests or charts. It's for stages that have to run anyway.
func (stage *Stage) warnOfWorkloads(s *health.Snapshot) {
	for _, f := range health.Removal(s) {
		stage.warn(f.Error())
	}
}
