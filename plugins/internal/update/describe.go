package update

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/kubectl-ha/kubectl-ha/pkg/health"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
	"github.com/kubectl-ha/kubectl-ha/pkg/plan"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/drift"
)

// Describe lists what a plan repairs, and what it changes on the hosts and on this machine.
func (r *Updater) Describe(p plan.Plan) string {
	if r.release == nil { // a repair comes first. The update's own checks report the problems afterwards
		r.CheckRelease(p)
	}
	var repairs, local string
	var changes drift.Drift
	for _, action := range p.Actions() {
		switch a := action.(type) {
		case plan.RenewCertificates:
			_, lines := r.withNewLifetimes(a)
			repairs += list("Certificates have expired. To renew them:", lines) +
				"If the API still works, it can be interrupted.\n"
		case plan.RestartMoved:
			repairs += fmt.Sprintf("This moves %s. k0s keeps its data.\n", a.Moves)
		case plan.DisarmAlarm:
			raise, _ := plan.Find[plan.RaiseQuota](p)
			_, lines := r.withNewQuota(raise)
			repairs += list("etcd is full. To make it accept writes again:", append(lines, "disarm the alarm")) +
				"Some reads can fail.\n"
		case plan.RestartFailed:
			repairs += "k0s doesn't work on " + health.List(plan.Names(a.Hosts)) + ". To repair that:\n" +
				strings.Join(describeRepairs(r.repairs(a.Hosts)), "\n") + "\n"
		case plan.ReviveAPI:
			repairs += list("The API is down after an interrupted update. To make it work again:", describeRevival(a))
		case plan.UpdateNodes:
			changes.Nodes = r.nodes(a)
		case plan.UpdateClusterConfig:
			changes.Dynamic = r.drift.Dynamic
		case plan.UpdateControllers:
			changes.Controllers = r.shown(a.Hosts, false)
		case plan.UpdateWorkers:
			changes.Workers = r.shown(a.Hosts, a.NewConfig)
		case plan.RenewKubeconfigs:
			local = list("Changes on this machine:", DescribeRenewals(a.Admins))
		}
	}
	switch text := changes.String(); {
	case text == "":
		return repairs + local
	case repairs == "":
		return text + "\n" + local
	default:
		return repairs + "Afterwards, the command makes those of these changes that are left.\n" + text + "\n" + local
	}
}

func list(heading string, lines []string) string {
	return heading + "\n  " + strings.Join(lines, "\n  ") + "\n"
}

// shown returns copies of the hosts' updates with everything that the user has to see. That includes the source of the
// new k0s and the hooks, because both run as root.
func (r *Updater) shown(hosts []plan.Host, newConfig bool) []*drift.Update {
	var all []*drift.Update
	for _, original := range r.updates(hosts) {
		u := *original
		u.Changes = slices.Clone(u.Changes)
		add := func(where, text string) { u.Changes = append(u.Changes, drift.Change{Where: where, Text: text}) }
		if newConfig {
			add("k0s", "restart with the new configuration")
		}
		if len(u.Changes) == 0 {
			add("k0s", "restart")
		}
		if u.Upgrade != "" {
			add("source", r.release.Source(u.Machine))
		}
		for _, hook := range u.Entry.Hooks.BeforeUpgrade {
			add("run before", u.Entry.Written(hook))
		}
		for _, hook := range u.Entry.Hooks.AfterUpgrade {
			add("run after", u.Entry.Written(hook))
		}
		all = append(all, &u)
	}
	return all
}

// fixed returns a Detail function.
func fixed(lines []string) func(context.Context) ([]string, error) {
	return func(context.Context) ([]string, error) { return lines, nil }
}

// detail shows the changes for each group of hosts, and the diffs of the files on its first host.
func detail(ctx context.Context, updates []*drift.Update) ([]string, error) {
	var lines []string
	for _, group := range drift.Groups(updates) {
		u := group[0]
		lines = append(lines, drift.Table(drift.Names(group)+":", u.Changes))
		if len(u.Fields) > 0 {
			diff, err := u.Controller.DiffConfig(ctx, u.Config)
			if err != nil {
				return nil, err
			}
			lines = append(lines, diff...)
		}
		for _, f := range u.Files {
			diff, err := u.Diff(ctx, f)
			if err != nil {
				return nil, u.At(err)
			}
			lines = append(lines, diff)
		}
	}
	return lines, nil
}

// DescribeRenewals returns a line for each certificate that plan.RenewKubeconfigs replaces.
func DescribeRenewals(admins []kube.Admin) []string {
	lines := make([]string, len(admins))
	for i, a := range admins {
		lines[i] = fmt.Sprintf("%s: replace the client certificate of %s", a.File, a.User)
	}
	return lines
}
