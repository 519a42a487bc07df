package execute

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/kubectl-ha/kubectl-ha/pkg/config"
	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
	"github.com/kubectl-ha/kubectl-ha/pkg/loop"
	"github.com/kubectl-ha/kubectl-ha/pkg/plan"
)

// updatableSite returns a site with three controllers that lack a setting in the cluster file.
func updatableSite(t *testing.T) fakeSite {
	t.Helper()
	site := newFakeSite(t, 3)
	site.File.Cluster.Hosts = site.File.Cluster.Controllers()
	site.File.Cluster.K0s.Config, _ = config.ParseObject([]byte(`spec: {storage: {etcd: {rawArgs: [--log-level=info]}}}`))
	for _, h := range site.Hosts {
		answerOn(h, "MainPID", "no\n\n\n---\nend\n")
	}
	return site
}

// shortPlan returns the text that comes before the question.
func shortPlan(t *testing.T, e *Executor, p plan.Plan) string {
	t.Helper()
	v, err := e.Preview(t.Context(), p)
	if err != nil {
		t.Fatal(err)
	}
	return v.Tables() + v.Effects()
}

func TestUpdateShowsHooksAndChangesNothingBeforeTheQuestion(t *testing.T) {
	site := updatableSite(t)
	site.File.Cluster.Hosts[1].Hooks.BeforeUpgrade = []string{"echo the hook"}
	e, goal := site.executor(), plan.Apply{}
	var question string
	dryRun := dryRunOf(t, e, Command{Goal: goal, DryRun: func(ctx context.Context, p plan.Plan) error {
		p = p[1:] // the first stage sets up the cluster, which needs more than the fake API has
		question = shortPlan(t, e, p[:1])
		return e.PrintSteps(ctx, p[:1])
	}})
	for _, text := range []string{dryRun, question} {
		if !strings.Contains(text, "echo the hook") {
			t.Errorf("the hook runs as root, but isn't in the plan:\n%s", text)
		}
	}
	site.expectOnlyReads()
}

func TestUpdateStopsIfAHostHasChangedSinceTheQuestion(t *testing.T) {
	site := updatableSite(t)
	e, goal := site.executor(), plan.Apply{}
	e.goal, e.cp.Timeout = goal, time.Minute
	confirmed := mustPlan(t, e, goal)
	site.Hosts[cp2IP].Files[k0s.ConfigPath] = "spec: {api: {externalAddress: " + balancerIP + ", extraArgs: {v: '9'}}}"
	err := loop.Apply(t.Context(), e, goal, confirmed)
	if _, stopped := errors.AsType[*loop.ChangedError](err); !stopped {
		t.Errorf("got %v", err)
	}
	site.expectOnlyReads()
}

func TestUpdateRepairsAnInvalidConfigurationFirst(t *testing.T) {
	site := updatableSite(t)
	site.Hosts[cp2IP].Files[k0s.ConfigPath] = "\t{"
	e, goal := site.executor(), plan.Apply{}
	e.goal = goal
	p := mustPlan(t, e, goal)
	if repair, _ := plan.Find[plan.RestartFailed](p[:1]); !slices.Equal(plan.Names(repair.Hosts), []string{"cp2"}) {
		t.Errorf("got this plan:\n%s", shortPlan(t, e, p))
	}
	if text := shortPlan(t, e, p); !strings.Contains(text, "rawArgs") {
		t.Errorf("the question must show the changes:\n%s", text)
	}
}
