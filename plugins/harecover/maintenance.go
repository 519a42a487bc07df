package harecover

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/kubectl-ha/kubectl-ha/pkg/health"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
	"github.com/kubectl-ha/kubectl-ha/pkg/node"
	"github.com/kubectl-ha/kubectl-ha/pkg/step"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/controlplane"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/operation"
)

// The marks of hosts that are out of service are objects in the cluster, but they describe the hosts. So they must not go
// back with the backup.

// planMaintenance finds the workers that are out of service, and makes the steps leave them alone. It returns an error
// for each controller or load balancer that's out of service, because the restore would start it.
func (r *restoration) planMaintenance(op *operation.Operation) []error {
	if r.hasReplacedMarks(op) {
		return nil
	}
	controllers := op.ControlPlane.Controllers()
	interrupted := slices.IndexFunc(controllers, func(m *controlplane.Controller) bool { return m.Checkpoint.NeedsBackup() })
	if interrupted < 0 {
		for _, m := range machine.Filter(op.Workers, isMarked) {
			r.outOfService = append(r.outOfService, m.Entry.Conn.Address())
		}
		return append(health.InMaintenance(op.Snapshot), op.BalancersInMaintenance()...).Errors()
	}
	r.outOfService = controllers[interrupted].Checkpoint.OutOfService // the marks in the cluster may be the backup's
	for _, m := range op.Workers {
		if m.Part = machine.Included; slices.Contains(r.outOfService, m.Entry.Conn.Address()) {
			m.Part = machine.Ignored
		}
	}
	return nil
}

// hasReplacedMarks reports whether an interrupted run has already corrected the marks. A worker that's stopped since then
// isn't out of service: the steps of ha-init may have stopped it.
func (r *restoration) hasReplacedMarks(op *operation.Operation) bool {
	return r.restored && !op.ControlPlane.Seed.Checkpoint.NeedsBackup()
}

func isMarked(worker *machine.Machine) bool { return worker.Part == machine.Ignored }

// staysOutOfService reports whether a worker is out of service after the restore. If the API is down, a stopped k0s is
// the only sign of that.
func staysOutOfService(worker *machine.Machine) bool {
	return isMarked(worker) || worker.Inspected && !worker.New && !worker.Starts()
}

// describeMaintenance returns a line for each worker that stays out of service.
func (r *restoration) describeMaintenance(op *operation.Operation) []string {
	if r.hasReplacedMarks(op) {
		return nil
	}
	var lines []string
	for _, m := range machine.Filter(op.Workers, staysOutOfService) {
		lines = append(lines, m.Entry.Conn.String()+": keep this worker out of service")
	}
	return lines
}

// replaceMarks removes the marks and cordons that our commands had set when the backup was taken. It marks the workers
// that are out of service now.
func replaceMarks(title string, op *operation.Operation, r *restoration) step.Step {
	done := r.hasReplacedMarks(op)
	return step.Step{
		ID:     "replace-marks",
		Title:  title,
		Detail: func(context.Context) ([]string, error) { return r.describeMaintenance(op), nil },
		Run: func(ctx context.Context) error {
			k, err := op.ControlPlane.API(ctx)
			if err != nil {
				return err
			}
			return errors.Join(k.ForgetMaintenance(ctx), unmarkControllers(ctx, k), markWorkers(ctx, op, k))
		},
	}.SkipIf(func() string {
		if done {
			return "already done"
		}
		return ""
	})
}

// unmarkControllers leaves the marks that users have set themselves.
func unmarkControllers(ctx context.Context, k *kube.Cluster) error {
	members, err := k.EtcdMembers(ctx)
	for _, m := range members {
		if health.OutOfService(m.DrainedBy) || m.DrainedBy == health.EjectMark {
			err = errors.Join(err, k.MarkEtcdMember(ctx, m.Name, ""))
		}
	}
	return err
}

// markWorkers takes the Nodes of workers out of service if they stay so, and puts all other Nodes back.
func markWorkers(ctx context.Context, op *operation.Operation, k *kube.Cluster) error {
	nodes, err := k.Nodes(ctx)
	if err != nil {
		return err
	}
	var marked []string
	for _, m := range machine.Filter(op.Workers, staysOutOfService) {
		if n := m.OwnNode(nodes); n != nil {
			marked = append(marked, n.Name)
			continue
		}
		op.Settings.Report.Warn(fmt.Sprintf("%s is out of service, but the backup has no Node to mark: `%s` would start "+
			"k0s there", m.Entry.Conn, op.Options.WithClusterFlags("kubectl ha-init")))
		leaveOut(op, m)
	}
	for _, n := range nodes {
		drainer := &node.Drainer{Client: k.Client, Name: n.Name}
		if slices.Contains(marked, n.Name) {
			err = errors.Join(err, k.MarkNode(ctx, n.Name, health.MaintenanceMark), drainer.Cordon(ctx))
			continue
		}
		if health.OutOfService(n.DrainedBy) {
			err = errors.Join(err, k.MarkNode(ctx, n.Name, ""))
		}
		if n.Cordoned {
			err = errors.Join(err, drainer.Uncordon(ctx))
		}
	}
	return err
}
