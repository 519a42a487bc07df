// Package loop runs a plan. It's the same for all goals, and for real and simulated clusters:
//
//	observe ─► plan ─► check ─► the user confirms ─► lock ─► observe ─► plan ─► check ─► execute one stage
//	                                                            ▲                                │
//	                                                            └────────────────────────────────┘
//
// An interrupted command continues because the next run plans from what it finds.
package loop

import (
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/kubectl-ha/kubectl-ha/pkg/health"
	"github.com/kubectl-ha/kubectl-ha/pkg/plan"
)

// Cluster is everything that the loop does to hosts.
type Cluster interface {
	// Observe returns the present state. The command's own locks aren't in it.
	Observe(ctx context.Context) (*health.Snapshot, error)
	// Check runs the stage's checks, shows its warnings, and returns an error with all its problems, if it has any.
	Check(ctx context.Context, stage plan.Stage) error
	// Lock takes those locks for the stage that the command doesn't hold yet. The returned context ends if one is lost.
	Lock(ctx context.Context, stage plan.Stage) (context.Context, error)
	// Unlock releases all locks.
	Unlock()
	// Execute runs the actions of the plan's first stage.
	Execute(ctx context.Context, p plan.Plan) error
}

// Plan observes the cluster, and returns a plan whose first stage has passed its checks. It changes nothing.
// The first stage is checked last, because the cluster keeps what those checks find for the actions.
func Plan(ctx context.Context, cluster Cluster, goal plan.Goal) (plan.Plan, error) {
	state, err := cluster.Observe(ctx)
	if err != nil {
		return nil, err
	}
	p := plan.Make(state, goal)
	if len(p) == 0 {
		return nil, nil
	}
	for _, stage := range p.Ahead() {
		if err := cluster.Check(ctx, stage); err != nil {
			return p, err
		}
	}
	return p, cluster.Check(ctx, p[0])
}

// Apply reaches the goal of a plan that the user has confirmed. It holds the locks until its end. After it has locked,
// and after each stage, it plans and checks again. If the new plan has a consequence that the user hasn't seen, Apply
// returns a *ChangedError.
func Apply(ctx context.Context, cluster Cluster, goal plan.Goal, confirmed plan.Plan) error {
	defer cluster.Unlock()
	ctx, err := cluster.Lock(ctx, confirmed[0])
	if err != nil {
		return err
	}
	var done plan.Plan
	for {
		state, err := cluster.Observe(ctx)
		if err != nil {
			return err
		}
		p := plan.Make(state, goal, done...)
		if len(p) == 0 {
			return nil
		}
		if err := cluster.Check(ctx, p[0]); err != nil {
			return err
		}
		unseen := p.Unseen(confirmed)
		if len(done) == 0 { // a repair can reveal more differences, such as those in objects
			unseen = append(unseen, p[0].UnseenDiffs(confirmed[0])...)
		}
		if len(unseen) > 0 {
			return &ChangedError{Unseen: unseen}
		}
		if !p[0].Last && slices.ContainsFunc(done, func(stage plan.Stage) bool { return sameActions(stage, p[0]) }) {
			return ErrNoProgress
		}
		if ctx, err = cluster.Lock(ctx, p[0]); err != nil {
			return err
		}
		if err := cluster.Execute(ctx, p); err != nil || p[0].Last {
			return err
		}
		done = append(done, p[0])
	}
}

// sameActions reports whether two stages do the same things to the same hosts.
func sameActions(a, b plan.Stage) bool {
	if a.Removal != nil && b.Removal != nil && a.Removal.HostID != b.Removal.HostID { // they may be unreachable
		return false
	}
	return slices.EqualFunc(a.Actions, b.Actions, func(a, b plan.Action) bool {
		x, y := a.Describe(), b.Describe()
		return x.ID == y.ID && slices.Equal(x.Hosts, y.Hosts)
	})
}

// ErrNoProgress means that the same stage would have to run a second time.
var ErrNoProgress = errors.New("something has undone this command's changes: see `kubectl ha status -f FILE`")

// ChangedError means that the cluster has changed since the user confirmed the plan, and that the new plan has other
// consequences.
type ChangedError struct{ Unseen []plan.Consequence }

func (e *ChangedError) Error() string {
	var text strings.Builder
	text.WriteString("the cluster has changed since you saw the plan, so the command has stopped before this:\n")
	for _, c := range e.Unseen {
		text.WriteString("  " + c.String() + "\n")
	}
	return text.String() + "To see the new plan, run the same command again"
}

// MayPass implements health.TemporaryError.
func (*ChangedError) MayPass() bool { return true }
