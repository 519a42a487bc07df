package update

import (
	"context"
	"fmt"
	"slices"

	"github.com/kubectl-ha/kubectl-ha/pkg/config"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
	"github.com/kubectl-ha/kubectl-ha/pkg/plan"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/drift"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/preview"
)

// Preview adds what a stage repairs, and what it changes on the hosts and on this machine.
func (r *Updater) Preview(v *preview.Preview, stage plan.Stage) {
	if _, upgrades := plan.Find[plan.StageK0s](plan.Plan{stage}); upgrades && r.release == nil {
		r.CheckRelease(plan.Plan{stage}) // the stage's own checks report the problems
	}
	repair := func(hosts []plan.Host, where, text string, paths ...string) {
		for _, m := range r.cp.FindAll(hosts) {
			details := []drift.Change{{Where: where, Text: text}}
			_, fields := withSettings(r.cp, m, paths...)
			for _, field := range fields {
				details = append(details, drift.Change{Where: "k0s.yaml", Text: field.String()})
			}
			v.Append(preview.Repair, m.Name(), details...)
		}
	}
	change := func(action preview.Action, updates []*drift.Update) {
		for _, u := range updates {
			v.Append(action, u.Name(), u.Changes...)
		}
	}
	for _, action := range stage.Actions {
		switch a := action.(type) {
		case plan.RenewCertificates:
			repair(a.Hosts, "certificates", "renew them, because they've expired. That can interrupt the API",
				config.CertificateLifetimes()...)
		case plan.RestartMoved:
			for _, move := range a.Moves {
				repair([]plan.Host{move.Host}, "address", fmt.Sprintf("%s → %s. k0s keeps its data", move.From, move.To))
			}
		case plan.RaiseQuota:
			repair(a.Hosts, "etcd", "raise the quota, because it's full. Some reads can fail", quotaFields()...)
		case plan.DisarmAlarm:
			v.Append(preview.Repair, "etcd", drift.Change{Where: "alarm", Text: "disarm it"})
		case plan.RestartFailed, plan.RestartDown:
			repair(a.Describe().Hosts, "k0s", "restart it, because it doesn't work")
			if _, changes := a.(plan.RestartFailed); changes {
				change(preview.Repair, drift.Changed(r.repairs(a.Describe().Hosts)))
			}
		case plan.DropMember:
			repair(a.Hosts, "etcd", "replace its member, because its data is damaged or missing. Its pods keep running")
		case plan.ReviveAPI:
			repair(a.Hosts, "k0s", "restore the settings from before the interrupted update, because the API is down")
		case plan.UpdateNodes:
			for _, n := range r.nodes(a) {
				v.Append(preview.Update, "the Node "+n.Name, n.Changes...)
			}
		case plan.DeleteNodes:
			for _, name := range r.FormerNodes(plan.Plan{stage}) {
				v.Append(preview.Remove, "the Node "+name, drift.Change{Where: "role", Text: "its host is only a controller"})
			}
		case plan.RemoveSyncer:
			v.Append(preview.Remove, "the syncer", drift.Change{Where: "file", Text: "spec.syncer.enabled isn't true"})
		case plan.UpdateClusterConfig:
			v.Append(preview.Update, "the ClusterConfig object", r.drift.Dynamic.Changes...)
		case plan.UpdateControllers:
			change(preview.Update, r.shown(a.Hosts, nil))
		case plan.RestartControllers:
			for _, m := range r.cp.FindAll(a.Hosts) {
				if slices.Contains(a.Marked, r.cp.Observed(m).Node) {
					v.Append(preview.Update, m.Name(), drift.NewWorkerConfig())
				}
			}
		case plan.UpdateWorkers:
			change(preview.Update, r.shown(a.Hosts, a.Marked))
		case plan.RenewKubeconfigs:
			for _, line := range DescribeRenewals(a.Admins) {
				v.Append(preview.Update, "your kubeconfig", drift.Change{Where: "file", Text: line})
			}
		}
	}
}

// withJoining is like updates, but includes the controllers that an earlier stage adds.
func (r *Updater) withJoining(hosts []plan.Host) []*drift.Update {
	all := r.updates(hosts)
	seed := r.updates([]plan.Host{{ID: r.cp.Seed.ID()}})
	for _, m := range r.cp.FindAll(hosts) {
		if m.New && len(seed) > 0 {
			u := &drift.Update{Machine: m.Machine, Changes: seed[0].Inherited()}
			u.Upgrade = seed[0].Upgrade
			all = append(all, u)
		}
	}
	return all
}

// shown returns copies of the hosts' updates with everything that the user has to see. That includes the source of the
// new k0s and the hooks, because both run as root.
func (r *Updater) shown(hosts []plan.Host, marked []string) []*drift.Update {
	var all []*drift.Update
	for _, original := range r.withJoining(hosts) {
		u := *original
		u.Changes = slices.Clone(u.Changes)
		add := func(where, text string) { u.Changes = append(u.Changes, drift.Change{Where: where, Text: text}) }
		if n := u.OwnNode(r.cp.State.Objects.Nodes); n != nil && slices.Contains(marked, n.Name) {
			u.Changes = append(u.Changes, drift.NewWorkerConfig())
		}
		if u.Upgrade != "" {
			add("source", r.release.Source(u.Machine))
		}
		u.Changes = append(u.Changes, drift.Hooks(u.Entry, u.Entry.Hooks.BeforeUpgrade, u.Entry.Hooks.AfterUpgrade)...)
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
