package hareset

import (
	"fmt"
	"io"
	"strings"

	"github.com/kubectl-ha/kubectl-ha/pkg/health"
	"github.com/kubectl-ha/kubectl-ha/pkg/shell"
	"github.com/kubectl-ha/kubectl-ha/pkg/step"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/backup"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/cli"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/loadbalancer"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/operation"
)

// announce says what the user is about to confirm.
func (r *reset) announce(out io.Writer, lb *loadbalancer.LoadBalancer) {
	fmt.Fprintf(out, "This deletes the cluster %s at %s:\n", r.name, lb.Config.Address)
	for _, m := range r.hosts() {
		what := "what's left of k0s, and its backups"
		if hasK0s(m) {
			what = health.List(append([]string{"k0s with its data and backups"}, m.CNIDirs()...))
		}
		fmt.Fprintf(out, "  %s (%s): remove %s\n", m.Name(), m.Where(), what)
	}
	for _, h := range lb.Hosts {
		fmt.Fprintf(out, "  %s (%s): remove the cluster from HAProxy\n", h.Facts.Hostname, h.Where())
	}
	switch {
	case r.backup.from != nil:
		fmt.Fprintf(out, "A last backup goes to %s. It doesn't contain the data in volumes.\n", r.backup.path)
	case r.backup.path != "":
		fmt.Fprintf(out, "An earlier run has written a backup to %s.\n", r.backup.path)
	default:
		fmt.Fprintf(out, "There will be no backup: %s.\n", r.backup.reason)
	}
}

// warnings names the hosts that the run leaves alone.
func (r *reset) warnings() []string {
	var texts []string
	for _, problem := range r.unreachable {
		texts = append(texts, fmt.Sprintf("%v: continuing without this host", problem))
	}
	if len(r.unlisted) > 0 {
		texts = append(texts, fmt.Sprintf("k0s stays on the Nodes that aren't in the cluster file (%s): add them to it "+
			"first, or clean each with: %s", strings.Join(r.unlisted, ", "), machine.CleanCommand(nil)))
	}
	if len(r.unlistedBalancers) > 0 {
		texts = append(texts, fmt.Sprintf("the cluster stays in HAProxy on hosts that aren't in the cluster file (%s): "+
			"add them to it first", strings.Join(r.unlistedBalancers, ", ")))
	}
	return texts
}

// summary prints the outcome, and where the backup is.
func (r *reset) summary(out io.Writer, o *operation.Options, result step.Result) {
	fmt.Fprintf(out, "%s.\n", result)
	if result.Changed > 0 {
		fmt.Fprintf(out, "Removed the cluster %s from %s. A reboot clears the pod network's interfaces and rules.\n",
			r.name, cli.Count(len(r.hosts()), "host"))
	}
	if r.backup.path != "" {
		restore := o.WithClusterFlags("kubectl ha-recover --from-backup " + shell.Word(r.backup.path))
		fmt.Fprintf(out, "The last backup is %s.\n%s\nTo restore it, run: %s\n", r.backup.path, backup.Warning, restore)
	}
}

// unfinished returns an error that names the unreachable hosts, or nil if there are none.
func (r *reset) unfinished() error {
	if len(r.unreachable) == 0 {
		return nil
	}
	var lines strings.Builder
	for _, problem := range r.unreachable {
		fmt.Fprintf(&lines, "  - %v\n", problem)
	}
	return &cli.UncheckedError{Err: fmt.Errorf("couldn't reset %s:\n%sOnce that's fixed, run the same command again in "+
		"this directory", cli.Count(len(r.unreachable), "host"), &lines)}
}
