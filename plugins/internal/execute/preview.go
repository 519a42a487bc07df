package execute

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/kubectl-ha/kubectl-ha/pkg/config"
	"github.com/kubectl-ha/kubectl-ha/pkg/host"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
	"github.com/kubectl-ha/kubectl-ha/pkg/plan"
	"github.com/kubectl-ha/kubectl-ha/pkg/step"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/drift"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/preview"
)

// Preview returns the short form of a plan whose first stage was checked last. It changes nothing.
func (e *Executor) Preview(ctx context.Context, p plan.Plan) (*preview.Preview, error) {
	v := &preview.Preview{
		APIVersion: config.APIVersionLoadBalancer, Kind: preview.Kind, Cluster: e.cp.File.Cluster.Name,
		FileSHA256: e.cp.File.SHA256, Changes: []preview.Change{}, Consequences: []preview.Consequence{},
		CA: e.cp.State.PresentCA(), Clients: p.ClientEffect(e.cp.State),
	}
	joining := p.Joining()
	for _, stage := range p {
		for _, m := range e.machines(plan.Plan{stage}.Joining()) {
			v.Append(preview.Add, m.NodeName(), e.describeNew(m)...)
		}
		if r := stage.Removal; r != nil {
			v.Append(preview.Remove, r.Name, e.describeRemoved(stage)...)
		}
		for _, a := range stage.Actions {
			e.previewHosts(v, a, joining)
			e.previewAddress(v, a)
		}
		e.updater.Preview(v, stage)
	}
	for _, c := range p.Consequences() {
		v.Consequences = append(v.Consequences, preview.Consequence{
			Risk: c.Risk.String(), Text: c.String(), Template: c.Format, Subjects: plan.Names(c.Subjects),
		})
	}
	for _, err := range p[len(p)-1].Incomplete {
		v.LeftOut = append(v.LeftOut, plan.ReasonOf(err))
	}
	parts, err := e.previewParts(ctx, p)
	if len(parts) > 0 {
		v.Append(preview.Update, "the cluster", parts...)
	}
	return v, errors.Join(err, e.previewManifests(ctx, v, p))
}

// describeNew lists what a new host gets. That includes everything that runs as root there.
func (e *Executor) describeNew(m *machine.Machine) []drift.Change {
	details := []drift.Change{{Where: "role", Text: string(m.Entry.Role)}, {Where: "host", Text: m.Entry.Conn.String()}}
	add := func(where string, texts ...string) {
		for _, text := range texts {
			details = append(details, drift.Change{Where: where, Text: m.Entry.Written(text)})
		}
	}
	switch {
	case e.found.release != nil && m.In(plan.Plan{e.stage}.Joining()):
		add("k0s", e.found.release.Source(m))
	case m.Entry.K0sBinaryPath != "":
		add("k0s", "upload "+m.Entry.K0sBinaryPath)
	case m.Entry.K0sDownloadURL != "":
		add("k0s", "download it from the host's k0sDownloadURL")
	default:
		add("k0s", "copy it from a controller, unless the host has that version")
	}
	add("files", m.PlannedFiles()...)
	return append(details, drift.Hooks(m.Entry, m.Entry.Hooks.Before, m.Entry.Hooks.After)...)
}

// describeRemoved lists the role of the host that a stage removes, and the hooks that run there.
func (e *Executor) describeRemoved(stage plan.Stage) []drift.Change {
	m := e.TargetHost(stage.Removal.Target)
	details := []drift.Change{{Where: "role", Text: string(m.Entry.Role)}}
	if _, resets := plan.Find[plan.ResetTarget](plan.Plan{stage}); resets {
		details = append(details, ResetHooks(m)...)
	}
	return details
}

// previewManifests adds the manifests that differ from their objects now.
func (e *Executor) previewManifests(ctx context.Context, v *preview.Preview, p plan.Plan) error {
	if !slices.Contains(p.Actions(), plan.Action(plan.Manifests)) {
		return nil
	}
	due, rejections, err := dueManifests(ctx, e.cp, (*kube.Applier).Differs)
	for _, rejection := range rejections {
		e.cp.Report.Warn("a dry run of a manifest failed: " + rejection.Error())
	}
	var details []drift.Change
	for _, name := range due {
		details = append(details, drift.Change{Where: "apply", Text: name})
	}
	if len(details) > 0 {
		v.Append(preview.Update, "objects in the cluster", details...)
	}
	return err
}

// previewHosts adds what an action of a setup does to hosts that aren't new.
func (e *Executor) previewHosts(v *preview.Preview, action plan.Action, joining []plan.Host) {
	for _, h := range action.Describe().Hosts {
		if h.In(joining) {
			continue
		}
		switch a := action.(type) {
		case plan.StartControllers, plan.JoinControllers, plan.JoinWorkers:
			v.Append(preview.Repair, h.Name, drift.Change{Where: "k0s", Text: "start it, or finish its join"})
		case plan.RenewKubelets:
			v.Append(preview.Repair, h.Name, drift.Change{
				Where: "kubelet", Text: "renew its certificate for the Node " + a.Nodes[h.ID],
			})
		case plan.RestartKubelets:
			if h.In(a.Unregistered) {
				v.Append(preview.Repair, h.Name, drift.Change{Where: "kubelet", Text: "restart it, because it has no Node"})
			}
		case plan.AddExternalAddress, plan.RepointWorkers:
			v.Append(preview.Update, h.Name, drift.Change{Where: "address", Text: "use " + e.cp.File.LoadBalancer.Address})
		case plan.RunHooks:
			entry := e.machines([]plan.Host{h})[0].Entry
			for _, hook := range entry.Hooks.After {
				v.Append(preview.Repair, h.Name, drift.Change{Where: "run " + a.When, Text: entry.Written(hook)})
			}
		}
	}
}

// previewParts lists the parts of plan.Configure that differ from the cluster file. Only the steps know that, and they
// can only be asked in the first stage.
func (e *Executor) previewParts(ctx context.Context, p plan.Plan) ([]drift.Change, error) {
	if !slices.Contains(p[0].Actions, plan.Action(plan.ReservedServers)) {
		if !slices.Contains(p.Actions(), plan.Action(plan.ReservedServers)) {
			return nil, nil
		}
		return []drift.Change{{Where: "later", Text: "Correct the load balancer and the syncer, if they differ"}}, nil
	}
	var steps []step.Step
	for _, a := range p[0].Actions {
		switch a := a.(type) {
		case plan.InstallPackages:
			steps = append(steps, named(e.step(plan.BalancerPackages), plan.BalancerPackages))
		case plan.ClearTokens:
			steps = append(steps, named(e.step(a), a))
		case plan.Configure:
			switch {
			case a == plan.ReservedServers: // several steps configure HAProxy, and this shows the result of all
				steps = append(steps, named(e.lb.Add(e.cp.AllServers, nil), a))
			case a == plan.AllServers, a == plan.HealthCheckCertificate && !e.lb.NeedsCertificate():
			case a != plan.Manifests: // see previewManifests
				steps = append(steps, named(e.step(a), a))
			}
		}
	}
	// If hosts join or leave, the diffs only have their servers.
	withDiffs := len(p.Joining()) == 0 && !slices.ContainsFunc(p, func(stage plan.Stage) bool { return stage.Removal != nil })
	due, errs := make([][]drift.Change, len(steps)), make([]error, len(steps))
	_ = host.Each(ctx, steps, 0, func(ctx context.Context, s step.Step) error { // errs has the errors
		i := slices.IndexFunc(steps, func(other step.Step) bool { return other.ID == s.ID })
		if !withDiffs {
			s.Detail = nil
		}
		var planned []step.Planned
		if planned, errs[i] = step.Plan(ctx, []step.Step{s}); errs[i] == nil && planned[0].Reason == "" {
			lines := append([]string{s.Title}, changedLines(planned[0].Detail)...)
			due[i] = []drift.Change{{Where: "step", Text: strings.Join(lines, "\n")}}
		}
		return nil
	})
	return slices.Concat(due...), errors.Join(append(errs, ctx.Err())...)
}

// changedLines returns the first lines that the diffs among a step's details add or remove, each only once.
func changedLines(details []string) []string {
	const most = 6
	var changed []string
	for line := range strings.Lines(strings.Join(details, "\n")) {
		sign, text := line[:1], strings.TrimSpace(line[1:])
		isHeader := strings.HasPrefix(line, "+++ ") || strings.HasPrefix(line, "--- ")
		line = "  " + sign + " " + text
		if (sign == "+" || sign == "-") && text != "" && !isHeader && !slices.Contains(changed, line) {
			changed = append(changed, line)
		}
	}
	if len(changed) > most {
		return append(changed[:most], fmt.Sprintf("  and %d more lines", len(changed)-most))
	}
	return changed
}
