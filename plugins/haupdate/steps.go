package haupdate

import (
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
