package haeject

import (
	"context"
	"slices"

	"github.com/kubectl-ha/kubectl-ha/pkg/step"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/controlplane"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/operation"
)

// steps returns the steps in the order in which they run. Clients and pods move to other controllers before anything
// stops on the host.
//
// The host's Kubernetes objects are deleted last, when nothing runs on it anymore. So pods never run twice when they're
// recreated on other hosts. And if the run is interrupted, the next one still finds a dead host's name, which only
// these objects contain.
func steps(op *operation.Operation, l *removal) []step.Step {
	cp, lb, s := op.ControlPlane, op.LoadBalancer, op.Settings
	return l.untilRemoved([]step.Step{
		checkQuorum("Check that removal is safe", cp, l),
		snapshot("Take an etcd snapshot", cp, l),
		saveAddress("Save the host's address", cp, l),
		annotate("Mark the controller for removal", cp, l),
		lb.Drain("Stop sending traffic to the controller", l.target()),
		moveLeader("Transfer etcd leadership", cp, l),
		drainNode("Drain the Node", cp, l),
		awaitQuiet("Wait for new connections to stop", lb, l),
		removeMember("Stop k0s and remove its etcd member", cp, lb, l),
		disconnect("Close the remaining connections", lb, l),
		removeBackups("Remove scheduled backups from the host", l),
		keepData("Keep its etcd data", s, l),
		reset("Reset k0s on the host", s, l.removalOptions, l.hosts()),
		controlplane.UpdatePeers("Update the unicast peers", cp),
		removeFromLoadBalancer("Remove it from the load balancer", lb, cp, l),
		controlplane.SaveHosts("Update the kubectl-ha ConfigMap", cp, l.member),
		removeEntry("Remove it from the cluster file", op.Options, l.removalOptions, l.entry),
		deleteObjects("Delete its Node, ControlNode and EtcdMember", cp, l),
		operation.Verify("verify-removal", "Verify the removal", s, l.verifications(op)...),
	})
}

// workerSteps returns the steps for a worker. Its Node is deleted last, for the same reasons as a controller's objects.
func workerSteps(op *operation.Operation, w *worker) []step.Step {
	cp, s := op.ControlPlane, op.Settings
	return []step.Step{
		w.drain("Drain the Node", cp),
		w.stop("Stop k0s"),
		reset("Reset k0s on the host", s, w.removalOptions, w.hosts()),
		removeEntry("Remove it from the cluster file", op.Options, w.removalOptions, w.entry),
		w.deleteNode("Delete its Node", cp),
	}
}

// withJoin combines the steps of a removal with those of ha-join, for --replace-with. A healthy controller leaves after
// the new one has joined, so the control plane never has fewer controllers than before.
//
// A dead controller leaves first, because it counts toward the quorum, and etcd refuses a new member then. But its
// objects stay until the new one has joined, because the next run needs them after an interruption.
func (l *removal) withJoin(op *operation.Operation, remove []step.Step) []step.Step {
	join := slices.DeleteFunc(op.JoinSteps(l.join, l.ReplacedBy.Entries, l.stillServing()...), func(s step.Step) bool {
		return step.Index(remove, s.ID) >= 0 // once is enough
	})
	left, joined := 0, step.Index(join, "verify")
	if l.first {
		left = step.Index(remove, "reset") + 1
	}
	return slices.Concat(remove[:left], join[:joined], remove[left:], join[joined:])
}

// untilRemoved disables Undo once the member is removed from etcd, because that can't be undone.
func (l *removal) untilRemoved(steps []step.Step) []step.Step {
	for i, s := range steps {
		if s.Undo == nil {
			continue
		}
		steps[i].Undo = func(ctx context.Context) error {
			if l.removed {
				return step.ErrIrreversible
			}
			return s.Undo(ctx)
		}
	}
	return steps
}
