package execute

import (
	"context"
	"errors"
	"testing"
	"time"

	coordinationv1 "k8s.io/api/coordination/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes/fake"

	"github.com/kubectl-ha/kubectl-ha/pkg/etcd/etcdtest"
	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
	"github.com/kubectl-ha/kubectl-ha/pkg/step"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine/machinetest"
)

func TestSurvey(t *testing.T) {
	broken := errors.New("broken")
	for name, c := range map[string]struct {
		reason            string
		skipErr, checkErr error
		lease             coordinationv1.LeaseSpec
		note              *k0s.Checkpoint
		idle              bool
	}{
		"nothing to do":            {reason: "done", idle: true},
		"a step is due":            {},
		"a step can't tell":        {reason: "done", skipErr: broken},
		"the cluster is unhealthy": {reason: "done", checkErr: broken},
		"the Lease has a holder":   {reason: "done", lease: coordinationv1.LeaseSpec{HolderIdentity: new("anna")}},
		"a recovery is unfinished": {reason: "done", note: &k0s.Checkpoint{}},
		"another command has just ended": {
			reason: "done", lease: coordinationv1.LeaseSpec{RenewTime: new(metav1.NowMicro())},
		},
	} {
		t.Run(name, func(t *testing.T) {
			w := machinetest.New(t, machinetest.ClusterFile)
			w.ControlPlane("10.10.0.2", "10.10.1.2", "10.10.2.2")
			op := inspected(t, w, etcdtest.New(), &kube.Cluster{Client: fake.NewClientset(&coordinationv1.Lease{
				ObjectMeta: metav1.ObjectMeta{Namespace: metav1.NamespaceSystem, Name: kube.OperationLease},
				Spec:       c.lease,
			})})
			op.began, op.Workers = time.Now().Add(-time.Minute), nil
			for _, m := range op.ControlPlane.Controllers() {
				m.Voter, m.Checkpoint = true, c.note
			}
			asked, checked := 0, 0
			skip := func(context.Context) (string, error) { asked++; return c.reason, c.skipErr }
			check := Check{"etcd", func(context.Context) (string, error) { checked++; return "healthy", c.checkErr }}
			steps := []step.Step{{ID: "x", Skip: skip}, Verify(verifyID, "", op.Settings, check)}
			done, idle := op.survey(t.Context(), steps, []Check{check})
			if idle != c.idle {
				t.Fatalf("idle is %v", idle)
			}
			if !idle {
				return
			}
			result, err := step.Run(t.Context(), done, op.Settings.Report)
			if err != nil || result.Changed > 0 || asked != 1 || checked != 1 {
				t.Errorf("got %+v, %v after %d questions and %d checks", result, err, asked, checked)
			}
		})
	}
}
