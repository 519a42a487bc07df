package haupdate

import (
	"context"

	"github.com/kubectl-ha/kubectl-ha/pkg/health"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
	"github.com/kubectl-ha/kubectl-ha/pkg/step"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/controlplane"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/drift"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/operation"
)

// steps returns the steps in the order in which they run. k0s doesn't restart on any host until the new settings are
// checked. Workers come last, because a kubelet can't be newer than the API servers.
func (o *Options) steps(op *operation.Operation, d *drift.Drift, release *machine.Release,
	admins []kube.Admin) []step.Step {
	cp, s := op.ControlPlane, op.Settings
	return []step.Step{
		stageK0s("Upload and check the new k0s", op, d, release),
		backUp("Take a backup", op, d.Controllers),
		copyBundles("Copy the image bundles", s, d.Hosts()),
		updateNodes("Update labels and taints", cp, d.Nodes),
		markWorkers("Mark the workers for a restart", s, d),
		updateClusterConfig("Update the ClusterConfig object", cp, d.Dynamic),
		updateControllers("Update the controllers", op, drift.Changed(d.Controllers), o.Restart),
		operation.RenewKubeconfigs("Renew your kubeconfig", cp, admins),
		updateWorkers("Update the workers", cp, d.Workers, o.DrainFlags),
		controlplane.SaveHosts("Update the kubectl-ha ConfigMap", cp),
		operation.Verify("verify", "Verify the cluster", s, op.Health()...),
	}
}

// steps returns the steps of --reboot. Each one connects to all hosts again after every reboot.
func (r *reboot) steps() []step.Step {
	return []step.Step{
		r.step("reboot-controllers", "Reboot the controllers", controllerServers, oneAtATime),
		r.step("reboot-load-balancers", "Reboot the load balancers", balancerServers, oneAtATime),
		r.step("reboot-workers", "Reboot the workers", workerServers, batchSize),
		{ID: "verify", Title: "Verify the cluster", ReadOnly: true, Run: func(ctx context.Context) error {
			return operation.Verify("", "", r.op.Settings, r.op.Health()...).Run(ctx)
		}},
	}
}

// startMaintenanceSteps returns the steps of --start-maintenance. If one fails, the host is put back.
func startMaintenanceSteps(cp *controlplane.ControlPlane, s *server) []step.Step {
	takeOut := func(ctx context.Context) error { return s.takeOut(ctx, cp, health.MaintenanceMark) }
	putBack := func(ctx context.Context) error { return s.putBack(ctx, cp) }
	stop := func(ctx context.Context) error {
		return s.run(ctx, cp, []step.Step{{Run: s.canStart}, {Run: s.check}, {Run: s.release}, {Run: s.stop}})
	}
	return []step.Step{
		{ID: "check-others", Title: "Check the other hosts", Run: s.check, ReadOnly: true},
		{ID: "take-out", Title: "Move its clients and pods", Run: takeOut, Undo: putBack},
		{ID: "stop", Title: "Stop its services", Run: stop},
	}
}

// endMaintenanceSteps returns the steps of --end-maintenance.
func endMaintenanceSteps(cp *controlplane.ControlPlane, s *server) []step.Step {
	return []step.Step{
		{ID: "put-back", Title: "Put it back in service", Run: func(ctx context.Context) error { return s.putBack(ctx, cp) }},
	}
}
