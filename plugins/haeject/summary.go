package haeject

import (
	"context"
	"fmt"
	"io"
	"net/netip"
	"os"
	"slices"
	"strings"

	"github.com/kubectl-ha/kubectl-ha/pkg/config"
	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
	"github.com/kubectl-ha/kubectl-ha/pkg/step"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/cli"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/controlplane"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/operation"
)

// confirm prints what the command changes and the resulting strength of the control plane, and asks for confirmation.
func (l *removal) confirm(ctx context.Context, cp *controlplane.ControlPlane, confirmer *cli.Confirmer) error {
	lines, question := l.consequences(cp), "Remove "+l.name()+"?"
	if l.ReplacedBy != nil {
		lines, question = l.exchange(cp), fmt.Sprintf("Replace %s with %s?", l.name(), l.replacement(cp).Name())
	}
	return cp.Report.Prompt(func() error {
		for _, line := range lines {
			fmt.Fprintln(confirmer.Out, line)
		}
		fmt.Fprintf(confirmer.Out, "Afterwards, the control plane has %s.\n",
			operation.DescribeStrength(remainingVoters(cp)+l.pendingJoins(), l.down))
		return confirmer.Confirm(ctx, question, "rerun with --yes")
	})
}

// remainingVoters returns the number of voters without the one to remove.
func remainingVoters(cp *controlplane.ControlPlane) int {
	members, _ := cp.MemberServers()
	return len(members)
}

// consequences describes what the removal changes, for the confirmation prompt.
func (l *removal) consequences(cp *controlplane.ControlPlane) []string {
	who := l.name()
	if len(l.addresses) > 0 {
		who += " (" + l.addresses[0].String() + ")"
	}
	lines := []string{"Remove " + who + " from the control plane at " + cp.File.LoadBalancer.Address + ":"}
	if cp.File.LoadBalancer.None {
		clients := "kubeconfigs"
		if !cp.Seed.Config.NodeLocalLB() {
			clients = "kubeconfigs and workers"
		}
		lines = append(lines, "  "+clients+" that connect to it: stop working, because there's no load balancer")
	}
	if l.member.ID != 0 {
		lines = append(lines, fmt.Sprintf("  etcd: remove %s", l.member))
	}
	lines = append(lines, l.effects(l.node, l.skipDrain(), l.hosts())...)
	if len(l.backups) > 0 && !l.KeepData {
		lines = append(lines, fmt.Sprintf("  %s: delete its %s in %s", l.host.Conn.Name(),
			cli.Count(len(l.backups), "backup"), k0s.BackupDir))
	}
	if _, err := os.Stat(l.Snapshot); l.Snapshot != "" && err == nil {
		lines = append(lines, "  "+l.Snapshot+": overwrite with a new etcd snapshot")
	}
	return lines
}

// exchange describes what the replacement changes, in the order of the steps, for the confirmation prompt.
func (l *removal) exchange(cp *controlplane.ControlPlane) []string {
	m := l.replacement(cp)
	who := fmt.Sprintf("%s (%s)", m.Name(), m.Address)
	joins := "Add " + who + " to the control plane at " + cp.File.LoadBalancer.Address + "."
	if l.pendingJoins() == 0 {
		joins = who + " has already joined the control plane at " + cp.File.LoadBalancer.Address + "."
	}
	if l.gone() {
		return []string{joins, l.name() + " is already removed."}
	}
	leaves := l.consequences(cp)
	if l.first && l.pendingJoins() > 0 {
		return append(leaves, joins)
	}
	return append([]string{joins}, leaves...)
}

// summary prints the outcome: which controller was removed or replaced, how many remain, what's left on the host, and
// what to do next.
func (l *removal) summary(out io.Writer, op *operation.Operation, result step.Result) {
	fmt.Fprintf(out, "%s.\n", result)
	if m := l.replacement(op.ControlPlane); m != nil {
		fmt.Fprintf(out, "Replaced %s with %s.\n", l.name(), m.Name())
	} else {
		fmt.Fprintf(out, "Removed %s.\n", l.name())
	}
	fmt.Fprintln(out, op.Outcome(remainingVoters(op.ControlPlane), l.down...))
	if command := l.redirectKubeconfig(op); command != "" {
		fmt.Fprintf(out, "Your kubeconfig connects to %s. To use another controller, run:\n  %s\n", l.name(), command)
	}
	if l.saved {
		fmt.Fprintf(out, "The etcd snapshot is in %s. It contains every Secret of the cluster, so store it safely.\n",
			l.Snapshot)
	}
	if !l.gone() {
		l.printLeftovers(out, l.entry, l.hosts())
	}
	fmt.Fprintf(out, "To check the remaining members, run: %s\n", op.Options.WithClusterFlags("kubectl etcd-members"))
}

// redirectKubeconfig returns the command that makes the user's kubeconfig use a remaining controller. It's empty if
// that isn't necessary.
func (l *removal) redirectKubeconfig(op *operation.Operation) string {
	lb := op.LoadBalancer.Config
	if !lb.None || op.Options.KubeFlags == nil {
		return ""
	}
	return op.Options.KubeFlags.Redirect(op.ControlPlane.CA(), func(host string) bool {
		return l.entry != nil && config.SameAddress(l.entry.Conn.Address(), host) ||
			slices.ContainsFunc(l.addresses, func(address netip.Addr) bool { return config.SameAddress(address.String(), host) })
	}, lb.APIServer())
}

// effects describes what happens to the Node and the host. skipDrain is the reason why the Node isn't drained, or
// empty.
func (l removalOptions) effects(node *kube.Node, skipDrain string, hosts []*machine.Machine) []string {
	var lines []string
	switch {
	case skipDrain == "":
		lines = append(lines, "  Node "+node.Name+": drain and delete")
	case node != nil:
		lines = append(lines, "  Node "+node.Name+": delete without draining ("+skipDrain+")")
	}
	switch {
	case len(hosts) == 0:
		lines = append(lines, "  host: unreachable, so k0s stays on it")
	case l.KeepData:
		lines = append(lines, "  "+hosts[0].Conn.Name()+": stop and disable k0s, but keep its data")
	default:
		folders := append([]string{hosts[0].Entry.DataDirOrDefault()}, hosts[0].CNIDirs()...)
		lines = append(lines, fmt.Sprintf("  %s: stop k0s and delete all its data (%s)", hosts[0].Conn.Name(),
			strings.Join(folders, ", ")))
	}
	return lines
}

// printLeftovers says how to clean a host that wasn't reset.
func (l removalOptions) printLeftovers(out io.Writer, entry *config.HostEntry, hosts []*machine.Machine) {
	switch {
	case len(hosts) == 0:
		fmt.Fprintf(out, "Its host is unreachable. If it comes back, clean it with: %s\n", machine.CleanCommand(entry))
	case l.KeepData:
		fmt.Fprintf(out, "k0s's data is still on %s. Before the host joins a cluster again, clean it with: %s\n",
			hosts[0].Conn.Name(), machine.CleanCommand(hosts[0].Entry))
	}
}
