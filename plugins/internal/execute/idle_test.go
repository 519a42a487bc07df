package execute

import (
	"context"
	"errors"
	"testing"
	"time"

	coordinationv1 "k8s.io/api/coordination/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube/kubetest"
	"github.com/kubectl-ha/kubectl-ha/pkg/plan"
	"github.com/kubectl-ha/kubectl-ha/pkg/step"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/operation"
)

func TestAskingSteps(t *testing.T) {
	broken := errors.New("broken")
	for name, c := range map[string]struct {
		reason            string
		skipErr, checkErr error
		lease             coordinationv1.LeaseSpec
		idle              bool
	}{
		"nothing to do":            {reason: "done", idle: true},
		"a step is due":            {},
		"a step can't tell":        {reason: "done", skipErr: broken},
		"the cluster is unhealthy": {reason: "done", checkErr: broken},
		"the Lease has a holder":   {reason: "done", lease: coordinationv1.LeaseSpec{HolderIdentity: new("anna")}},
		"another command has just ended": {
			reason: "done", lease: coordinationv1.LeaseSpec{RenewTime: new(metav1.NewMicroTime(time.Now().Add(time.Minute)))},
		},
	} {
		t.Run(name, func(t *testing.T) {
			site := newFakeSite(t, 3)
			site.api.Client, _ = kubetest.New(&coordinationv1.Lease{
				ObjectMeta: metav1.ObjectMeta{Namespace: metav1.NamespaceSystem, Name: kube.OperationLease},
				Spec:       c.lease,
			})
			asked, checked := 0, 0
			skip := func(context.Context) (string, error) { asked++; return c.reason, c.skipErr }
			check := operation.Check{Name: "etcd", Run: func(context.Context) (string, error) { checked++; return "healthy", c.checkErr }}
			steps := []step.Step{{Skip: skip}, {ID: plan.VerifyCluster{}.Describe().ID}}
			skipped, idle := site.executor().askSteps(t.Context(), steps, []operation.Check{check})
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
	state.Controllers[0].Checkpoint = &k0s.Checkpoint{Joining: []string{cp2IP}}
	finish := plan.DeleteCheckpoints{On: plan.On{Hosts: []plan.Host{plan.HostOf(state.Controllers[0].Host)}}}
	if _, idle := e.survey(t.Context(), plan.Plan{{Actions: []plan.Action{finish}}}); idle {
		t.Error("an unfinished recovery counts as nothing to do")
	}
}
