package operation

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"github.com/kubectl-ha/kubectl-ha/pkg/health"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/cli"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/controlplane"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
)

// settleInterval is the time between two observations. Each one keeps the hosts busy for a moment.
const settleInterval = time.Second

// Settle observes the inspected control plane until nothing is about to change by itself, such as a k0s that's still
// starting. It sets op.Snapshot, and chooses the seed.
func (op *Operation) Settle(ctx context.Context) error {
	cp := op.ControlPlane
	if err := cmp.Or(ctx.Err(), cli.Preflight(cp.Identity(cp.File.LoadBalancer).CheckOneCluster())); err != nil {
		return err
	}
	op.observeControlPlane(ctx)
	deadline := time.Now().Add(op.Settings.Timeout)
	began := map[string]time.Time{} // of each wait
	for {
		what, limit := health.Unsettled(op.Snapshot, op.Options.NotAwaited)
		if slices.Contains(op.expired, what) {
			break
		}
		if _, announced := began[what]; limit > 0 && !announced {
			op.Settings.Report.Info("waiting until " + what)
			began[what] = time.Now()
		}
		if time.Since(began[what]) >= limit || !time.Now().Before(deadline) {
			op.expired = append(op.expired, what)
			break
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(min(settleInterval, op.Settings.Timeout)):
			op.Refresh(ctx)
		}
	}
	if ctx.Err() != nil {
		return ctx.Err()
	}
	cp.ChooseSeed()
	if cp.Disables(controlplane.Konnectivity) {
		op.LoadBalancer.Config.Ports.Konnectivity = 0
	}
	op.LoadBalancer.Locate(ctx, cp)
	op.ignoreWorkersInMaintenance()
	return op.checkKubeconfig(ctx)
}

// ResetWaits makes Settle wait again for what it has given up on. Call it after hosts have changed.
func (op *Operation) ResetWaits() { op.expired = nil }

// ignoreWorkersInMaintenance makes the steps leave workers alone that are out of service.
func (op *Operation) ignoreWorkersInMaintenance() {
	for _, m := range op.Workers {
		if n := m.OwnNode(op.Snapshot.Objects.Nodes); n != nil && health.OutOfService(n.DrainedBy) {
			m.Part = machine.Ignored
		}
	}
}

// retryTimeout limits a second attempt to connect to a host. It only has to notice one that has booted meanwhile.
const retryTimeout = time.Second

// Reinspect inspects all hosts again, and then does the same as Settle.
func (op *Operation) Reinspect(ctx context.Context) error {
	cp := op.ControlPlane
	cp.IncludeAll()
	var inspecting sync.WaitGroup
	inspecting.Go(func() { machine.ReinspectWorkers(ctx, op.Workers, op.Settings.Parallel) })
	inspecting.Go(func() { _ = op.LoadBalancer.Reinspect(ctx) }) // the checks and steps that need a host report its error
	cp.Retry(ctx, op.retry)
	cp.Refresh(ctx)
	inspecting.Wait()
	return op.Settle(ctx)
}

// State returns op.Snapshot with everything else that plans need.
func (op *Operation) State(ctx context.Context) *health.Snapshot {
	s, lb := *op.Snapshot, op.LoadBalancer
	s.Controllers, s.Address = slices.Clone(s.Controllers), op.address()
	s.Endpoint = &health.Endpoint{URL: lb.Config.APIServer(), Balancers: lb.Health(ctx), RestartEffect: lb.RestartEffect()}
	for _, m := range op.Workers {
		s.Workers = append(s.Workers, m.ObservedWorker(s.Objects.Nodes, lb.Config))
	}
	op.ControlPlane.Complete(&s)
	return &s
}

// address returns where the cluster file says that clients reach the control plane.
func (op *Operation) address() health.Address {
	return op.ControlPlane.AddressOf(cmp.Or(op.Options.Ignored, op.LoadBalancer.Config))
}

// Refresh replaces op.Snapshot with a new one.
func (op *Operation) Refresh(ctx context.Context) {
	op.ControlPlane.Refresh(ctx)
	op.observeControlPlane(ctx)
}

// observeControlPlane sets op.Snapshot. It leaves out the workers and the load balancer, which take longer.
func (op *Operation) observeControlPlane(ctx context.Context) {
	op.ControlPlane.AskStatus()
	objects := health.UnknownObjects()
	op.Snapshot = op.ControlPlane.Observe(ctx, func(ready *kube.Cluster) { objects = ObserveObjects(ctx, ready) })
	op.Snapshot.Selection, op.Snapshot.Objects = op.Options.Selection(), objects
}
