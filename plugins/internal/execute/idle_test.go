package execute

import (
	"context"
	"errors"
	"testing"

	"github.com/kubectl-ha/kubectl-ha/pkg/health"
	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
	"github.com/kubectl-ha/kubectl-ha/pkg/plan"
	"github.com/kubectl-ha/kubectl-ha/pkg/step"
)

func TestAskingSteps(t *testing.T) {
	broken := errors.New("broken")
	for name, c := range map[string]struct {
		reason            string
		skipErr, checkErr error
		idle              bool
	}{
		"nothing to do":            {reason: "done", idle: true},
		"a step is due":            {},
		"a step can't tell":        {reason: "done", skipErr: broken},
		"the cluster is unhealthy": {reason: "done", checkErr: broken},
	} {
		t.Run(name, func(t *testing.T) {
			site := newFakeSite(t, 3)
			asked, checked := 0, 0
			skip := func(context.Context) (string, error) { asked++; return c.reason, c.skipErr }
			check := verification{Name: "etcd", Run: func(context.Context) (string, error) { checked++; return "healthy", c.checkErr }}
			steps := []step.Step{{Skip: skip}, {ID: plan.VerifyCluster{}.Describe().ID, ReadOnly: true}}
			skipped, idle := site.executor().askSteps(t.Context(), steps, []verification{check})
			if idle != c.idle {
				t.Fatalf("idle is %v", idle)
			}
			if !idle {
				return
			}
			result, err := step.Run(t.Context(), skipped, site.Settings.Report)
			if err != nil || result.Changed > 0 || asked != 1 || checked != 1 {
				t.Errorf("got %+v, %v after %d questions and %d checks", result, err, asked, checked)
			}
		})
	}
}

func TestAnUnfinishedRecoveryIsNeverIdle(t *testing.T) {
	site := newFakeSite(t, 3)
	e := site.executor()
	state, err := e.Observe(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	state.Controllers[0].Unfinished.Checkpoint = &k0s.Checkpoint{Joining: []string{cp2IP}}
	finish := plan.DeleteCheckpoints{On: plan.On{Hosts: []plan.Host{plan.HostOf(state.Controllers[0].Host)}}}
	if _, idle := e.survey(t.Context(), plan.Plan{{Actions: []plan.Action{finish}}}); idle {
		t.Error("an unfinished recovery counts as nothing to do")
	}
}

func TestACommandIsNotIdleWhileTheLeaseHasAHolder(t *testing.T) {
	for name, c := range map[string]struct {
		objects health.Objects
		idle    bool
	}{
		"free":        {idle: true},
		"held":        {objects: health.Objects{Held: &kube.OperationHeldError{}}},
		"interrupted": {objects: health.Objects{Interrupted: "join"}},
	} {
		e := newFakeSite(t, 3).executor()
		e.State().Objects, e.options.ControllersOnly = &c.objects, true
		if _, idle := e.survey(t.Context(), plan.Plan{{Actions: []plan.Action{plan.FileEntries}}}); idle != c.idle {
			t.Errorf("%s: idle is %v", name, idle)
		}
	}
}
