package rollout

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
	"github.com/kubectl-ha/kubectl-ha/pkg/node"
	"github.com/kubectl-ha/kubectl-ha/pkg/step"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/controlplane"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
)

// DrainNode cordons and drains a Node. If pods prevent that, Detail already returns an error.
func DrainNode(cp *controlplane.Scope, name string, options node.Options) step.Step {
	drainer := func(ctx context.Context) (*node.Drainer, error) {
		k, err := cp.API(ctx)
		if err != nil {
			return nil, err
		}
		return &node.Drainer{Client: k.Client, Name: name, Options: options, Observe: cp.Report.Host(name).Update}, nil
	}
	return step.Step{
		Title: "draining its Node",
		Detail: func(ctx context.Context) ([]string, error) {
			d, err := drainer(ctx)
			if err != nil {
				return nil, err
			}
			pods, budgets, err := d.Pods(ctx)
			if err != nil {
				return nil, err
			}
			for _, budget := range budgets { // an operator may lift its own once the Node is cordoned, as Longhorn does
				cp.Report.Warn("the PodDisruptionBudget " + budget + " allows no eviction now: unless that changes, the " +
					"drain times out. To be safe, start more replicas first")
			}
			lines := []string{"cordon " + name}
			if options.Taint != "" {
				lines = append(lines, "taint it with "+options.Taint)
			}
			for _, pod := range pods {
				lines = append(lines, "evict "+pod)
			}
			return lines, nil
		},
		Run: func(ctx context.Context) error {
			d, err := drainer(ctx)
			if err != nil {
				return err
			}
			if err := d.Cordon(ctx); err != nil {
				return err
			}
			if err := d.Drain(ctx, cp.Timeout); err != nil {
				return err
			}
			cp.Report.Host(d.Name).Done("drained")
			return nil
		},
		Undo: func(ctx context.Context) error {
			d, err := drainer(ctx)
			if err != nil {
				return err
			}
			if err := d.Uncordon(ctx); err != nil {
				return fmt.Errorf("%w: fix that, and run `%s`", err, cp.Selection.Suggest("kubectl ha maintenance end "+name))
			}
			return nil
		},
	}
}

// RecoveryTime is the longest time that EndDrain waits.
const RecoveryTime = time.Minute

// EndDrain is for commands that are done with a Node. It lets the evicted workloads recover, so that a later failure
// doesn't look like the drain's. If they don't, it only warns. The Gate then keeps other hosts from following.
func EndDrain(ctx context.Context, cp *controlplane.Scope, name string, timeout time.Duration) {
	if name == "" {
		return
	}
	k, err := cp.API(ctx)
	if err == nil {
		options := node.Options{WorkloadTimeout: min(timeout, RecoveryTime)}
		d := node.Drainer{Client: k.Client, Name: name, Options: options, Observe: cp.Report.Host(name).Update}
		err = d.AwaitEvicted(ctx)
	}
	if err != nil && ctx.Err() == nil {
		cp.Report.Warn(fmt.Sprintf("waiting for the evicted workloads: %v", err))
	}
}

// statusDelay is how long after its first heartbeat a kubelet has updated its Node. Until then, the Node has the status
// from before the restart.
const statusDelay = 2 * time.Second

// AwaitNode waits until a host's kubelet has reported since its last start, and until its Node works.
func AwaitNode(ctx context.Context, cp *controlplane.Scope, m *machine.Machine, name string,
	works func(kube.Node) bool) error {
	k, err := cp.API(ctx)
	if err != nil {
		return err
	}
	reported, lastMissing := newerThan(m.Restarted), time.Now()
	return cp.AwaitK0s(ctx, m, "the Node of "+m.Name()+" is ready", func(ctx context.Context) error {
		heartbeat, err := k.Heartbeat(ctx, name)
		if err != nil || !reported(heartbeat) {
			lastMissing = time.Now()
			return cmp.Or(err, errors.New("its kubelet hasn't reported yet"))
		}
		if time.Since(lastMissing) < statusDelay {
			return errors.New("its kubelet has just started")
		}
		n, err := k.Node(ctx, name)
		switch {
		case err != nil:
			return err
		case n.BootID != "" && n.BootID != m.Facts.BootID:
			return errors.New("its kubelet hasn't reported since the host has booted")
		case !works(n):
			return errors.New(n.Problem)
		}
		return nil
	})
}

// AwaitOwnNode makes the restart of a controller wait for its Node, too, if it has one.
func (r *Rollout) AwaitOwnNode(cp *controlplane.Scope, m *controlplane.Controller) {
	before := m.OwnNode(cp.State.Objects.Nodes)
	if before == nil {
		return
	}
	r.Host.Await = append(r.Host.Await, step.Step{Title: "waiting for its Node", Run: func(ctx context.Context) error {
		return AwaitNode(ctx, cp, m.Machine, before.Name, func(n kube.Node) bool { return n.Ready || !before.Ready })
	}})
}

// newerThan returns a function that reports whether a heartbeat was sent after a restart. The host's clock may have
// been set back since the inspection, so a heartbeat is also new if it differs from the first one that the function has
// seen.
func newerThan(restart time.Time) func(heartbeat time.Time) bool {
	var first time.Time
	return func(heartbeat time.Time) bool {
		first = cmp.Or(first, heartbeat)
		return heartbeat.After(restart) || !heartbeat.Equal(first)
	}
}

// DrainNodeIf returns a Host.Drain. Even if no drain is needed, an interrupted run may have cordoned the Node.
func DrainNodeIf(needed bool, cp *controlplane.Scope, name string, options node.Options) step.Step {
	drain := DrainNode(cp, name, options)
	if !needed {
		return step.Step{Run: func(context.Context) error { return nil }, Undo: drain.Undo}
	}
	return drain
}
