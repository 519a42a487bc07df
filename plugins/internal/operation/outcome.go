package operation

import (
	"fmt"
	"strings"

	"github.com/kubectl-ha/kubectl-ha/pkg/etcd"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/cli"
)

// Outcome describes how many controllers the control plane has, and how many failures it tolerates. The members in down
// are among the voters. If it tolerates none, the text ends with the command that adds a controller.
func (op *Operation) Outcome(voters int, down ...etcd.Member) string {
	text := fmt.Sprintf("The control plane at %s has %s", op.LoadBalancer.Config.Address, DescribeStrength(voters, down))
	switch {
	case len(down) > 0:
	case etcd.Tolerates(voters) == 0:
		return text + ".\nTo add a controller, run: " + op.Options.WithClusterFlags("kubectl ha-join") + " HOST"
	case voters%2 == 0:
		text += fmt.Sprintf(", the same as with %d", voters-1)
	}
	return text + "."
}

// DescribeStrength describes the number of voters and how many failures they tolerate. The members in down are among
// the voters.
func DescribeStrength(voters int, down []etcd.Member) string {
	text := cli.Count(voters, "controller")
	if n := (etcd.Strength{Voters: voters, Healthy: voters - len(down)}).MayFail(); n > 0 {
		if len(down) > 0 {
			return fmt.Sprintf("%s, of which %d more can fail", text, n)
		}
		return fmt.Sprintf("%s, of which %d can fail", text, n)
	}
	text += " and can't tolerate a failure"
	if len(down) == 0 {
		return text
	}
	names := make([]string, len(down))
	for i, m := range down {
		names[i] = m.String()
	}
	return text + " while " + strings.Join(names, ", ") + " is down"
}
