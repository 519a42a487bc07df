package habackup

import (
	"io"
	"strings"
	"testing"
	"time"

	"github.com/kubectl-ha/kubectl-ha/pkg/config"
	"github.com/kubectl-ha/kubectl-ha/pkg/etcd/etcdtest"
	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube/kubetest"
	"github.com/kubectl-ha/kubectl-ha/pkg/plan"
	"github.com/kubectl-ha/kubectl-ha/pkg/step"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/cli"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/execute"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine/machinetest"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/operation/operationtest"
)

// The command doesn't connect to the load balancer, but still compares its address.
func TestScheduleWithoutTheLoadBalancer(t *testing.T) {
	for address, want := range map[string]int{"10.10.4.10": cli.ExitDone, "10.10.9.9": cli.ExitRefused} {
		w := machinetest.New(t, machinetest.ClusterFile)
		w.ControlPlane("10.10.0.2")
		w.File.LoadBalancer, w.File.Cluster.Hosts = new(config.LoadBalancer), w.File.Cluster.Hosts[:1]
		client, dynamic := kubetest.New()
		op := operationtest.New(t, w, etcdtest.New(etcdtest.Member(1, "cp1", "10.10.0.2")),
			&kube.Cluster{Client: client, Dynamic: dynamic})
		op.Options.ControllersOnly, op.Options.Ignored = true, &config.LoadBalancer{Address: address}
		err := execute.New(op, execute.Inputs{}).Run(t.Context(), execute.Command{
			Goal:    plan.Schedule{Wanted: k0s.BackupSchedule{Every: time.Hour, Keep: 1}},
			Summary: func(io.Writer, plan.Plan, step.Result) {},
		})
		did := w.Hosts["10.10.0.2"].Did()
		if cli.ExitCode(err) != want || strings.Contains(did, k0s.BackupService) != (want == cli.ExitDone) {
			t.Errorf("%s: got %v, after %s", address, err, did)
		}
	}
}
