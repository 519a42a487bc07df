package habackup

import (
	"cmp"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/kubectl-ha/kubectl-ha/pkg/etcd/etcdtest"
	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
	"github.com/kubectl-ha/kubectl-ha/pkg/plan"
	"github.com/kubectl-ha/kubectl-ha/pkg/step"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/cli"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/controlplane/controlplanetest"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/execute"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine/machinetest"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/observe/observetest"
)

// The command doesn't connect to the load balancer, but still compares its address.
func TestScheduleWithoutTheLoadBalancer(t *testing.T) {
	for address, want := range map[string]int{"10.10.4.10": cli.ExitDone, "10.10.9.9": cli.ExitRefused} {
		w := machinetest.New(t, machinetest.ClusterFile)
		w.ControlPlane("10.10.0.2")
		o := observetest.Options(w)
		o.ControllersOnly, o.Files = true, []string{filepath.Join(t.TempDir(), "cluster.yaml")}
		file := []byte(strings.Replace(machinetest.ClusterFile, "10.10.4.10", address, 1) + "  address: " + address + "\n")
		if err := cmp.Or(os.WriteFile(o.Files[0], file, 0o600), o.Complete()); err != nil {
			t.Fatal(err)
		}
		o.Cluster.Cluster.Hosts = o.Cluster.Cluster.Hosts[:1]
		e := etcdtest.New(etcdtest.Member(1, "cp1", "10.10.0.2"))
		hosts := observetest.Connect(t, o, w, controlplanetest.Connectors(w, e, controlplanetest.API()))
		err := execute.New(commandName, hosts, execute.Inputs{}).Run(t.Context(), execute.Command{
			Goal:    plan.Schedule{Wanted: k0s.BackupSchedule{Every: time.Hour, Keep: 1}},
			Summary: func(io.Writer, plan.Plan, step.Result) {},
		})
		did := w.Hosts["10.10.0.2"].Did()
		if cli.ExitCode(err) != want || strings.Contains(did, k0s.BackupService) != (want == cli.ExitDone) {
			t.Errorf("%s: got %v, after %s", address, err, did)
		}
	}
}
