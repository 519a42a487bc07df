package plan

import (
	"reflect"
	"slices"
	"testing"

	"github.com/kubectl-ha/kubectl-ha/pkg/health"
)

// eachGoalCase calls a function with the states of the tests of recover, restore, init and join.
func eachGoalCase(t *testing.T, test func(*testing.T, Goal, func() *health.Snapshot)) {
	for _, table := range []struct {
		goal  Goal
		cases goalCases
	}{
		{recoverGoal, survivorCases()}, {recoverGoal, recoverCases()}, {restoreGoal, restoreCases()},
		{Init{}, initCases()}, {Join{}, joinCases()},
	} {
		for name, c := range table.cases {
			t.Run(reflect.TypeOf(table.goal).Name()+"/"+name, func(t *testing.T) { test(t, table.goal, c.state) })
		}
	}
}

func TestMakeAndAfterDontChangeTheirInput(t *testing.T) {
	eachGoalCase(t, func(t *testing.T, goal Goal, newState func() *health.Snapshot) {
		state, copied := newState(), newState()
		actions := Make(state, goal).Actions()
		if !reflect.DeepEqual(state, copied) {
			t.Fatal("Make has changed the state")
		}
		for _, a := range actions {
			next := After(state, a)
			if !reflect.DeepEqual(state, copied) {
				t.Fatalf("the effect of %T has changed the state", a)
			}
			state, copied = next, After(copied, a)
		}
	})
}

func TestGoalsAreReachedAfterTheirPlans(t *testing.T) {
	eachGoalCase(t, func(t *testing.T, goal Goal, newState func() *health.Snapshot) {
		p := Make(newState(), goal)
		if len(p) == 0 || len(p[0].Problems) > 0 {
			return
		}
		after := After(newState(), p.Actions()...)
		if _, restores := goal.(Restore); restores {
			// The same goal would restore the backup again. Its Nodes, and so the plan for workers, are unknown.
			goal, after.Workers = Init{}, nil
		}
		again := Make(after, goal)
		if !p[len(p)-1].Last || len(again) > 0 && !again[0].ChangesNothing(after) {
			t.Errorf("after this plan:\n%s\nthe next one is:\n%s", outlinePlan(p), outlinePlan(again))
		}
	})
}

// JSON progress names the steps by their IDs.
func TestActionsOfAStageHaveDifferentIDs(t *testing.T) {
	eachGoalCase(t, func(t *testing.T, goal Goal, newState func() *health.Snapshot) {
		for _, stage := range Make(newState(), goal) {
			ids := []string{""}
			for _, a := range stage.Actions {
				if slices.Contains(ids, a.Describe().ID) {
					t.Errorf("the ID of %T isn't unique", a)
				}
				ids = append(ids, a.Describe().ID)
			}
		}
	})
}

func TestUnseenConsequences(t *testing.T) {
	a, b := Host{ID: "a", Name: "a"}, Host{ID: "b", Name: "b"}
	planOf := func(actions ...Action) Plan { return Plan{{Actions: actions}} }
	seen := Plan{{}, {Actions: []Action{ResetControllers{On{[]Host{a}}}}}}
	for name, c := range map[string]struct {
		plan Plan
		want []Host
	}{
		"the same, in another stage": {planOf(ResetControllers{On{[]Host{a}}}), nil},
		"an action without a risk":   {planOf(JoinControllers{On: On{[]Host{b}}}), nil},
		"another host":               {planOf(ResetControllers{On{[]Host{a, b}}}), []Host{b}},
		"another consequence":        {planOf(StopControllers{On: On{[]Host{a}}}), []Host{a}},
	} {
		var got []Host
		for _, consequence := range c.plan.Unseen(seen) {
			got = append(got, consequence.Subjects...)
		}
		if !slices.Equal(got, c.want) {
			t.Errorf("%s: got %v", name, got)
		}
	}
}
