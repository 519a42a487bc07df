package hareset

import (
	"fmt"
	"io"

	"github.com/kubectl-ha/kubectl-ha/pkg/health"
	"github.com/kubectl-ha/kubectl-ha/pkg/plan"
	"github.com/kubectl-ha/kubectl-ha/pkg/shell"
	"github.com/kubectl-ha/kubectl-ha/pkg/step"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/backup"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/cli"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/controlplane"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/loadbalancer"
)

// announce says what the user is about to confirm.
func announce(out io.Writer, cp *controlplane.Scope, lb *loadbalancer.LoadBalancer, p plan.Plan) {
	fmt.Fprintf(out, "This deletes the cluster %s at %s:\n", cp.File.Cluster.Name, lb.Config.Address)
	controllers, _ := plan.Find[plan.WipeControllers](p)
	workers, _ := plan.Find[plan.WipeWorkers](p)
	for _, m := range cp.Hosts() {
		what := "what's left of k0s, and its backups"
		if h := plan.HostOf(m.Observed()); h.In(controllers.Hosts) || h.In(workers.Hosts) {
			what = health.List(append([]string{"k0s with its data and backups"}, m.CNIDirs()...))
		}
		fmt.Fprintf(out, "  %s (%s): remove %s\n", m.Name(), m.Where(), what)
	}
	for _, h := range lb.Hosts {
		fmt.Fprintf(out, "  %s (%s): remove the cluster from HAProxy\n", h.Facts.Hostname, h.Where())
	}
	switch last, _ := plan.Find[plan.TakeLastBackup](p); {
	case last.Skipped == "":
		fmt.Fprintf(out, "A last backup goes to %s. It doesn't contain the data in volumes.\n", last.Path)
	case last.Path != "":
		fmt.Fprintf(out, "An earlier run has written a backup to %s.\n", last.Path)
	default:
		fmt.Fprintf(out, "There will be no backup: %s.\n", last.Skipped)
	}
}

// summary prints the outcome, and where the backup is.
func (o *Options) summary(out io.Writer, p plan.Plan, result step.Result) {
	fmt.Fprintf(out, "%s.\n", result)
	if all, _ := plan.Find[plan.UninstallK0s](p); result.Changed > 0 {
		fmt.Fprintf(out, "Removed the cluster %s from %s. A reboot clears the pod network's interfaces and rules.\n",
			o.Cluster.Cluster.Name, cli.Count(len(all.Hosts), "host"))
	}
	if last, _ := plan.Find[plan.TakeLastBackup](p); last.Path != "" {
		restore := o.WithClusterFlags("kubectl ha recover --from-backup " + shell.Word(last.Path))
		fmt.Fprintf(out, "The last backup is %s.\n%s\nTo restore it, run: %s\n", last.Path, backup.Warning, restore)
	}
}
