package execute

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/kubectl-ha/kubectl-ha/pkg/etcd"
	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
	"github.com/kubectl-ha/kubectl-ha/pkg/plan"
	"github.com/kubectl-ha/kubectl-ha/pkg/step"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/cli"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/controlplane"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
)

// membership is what the etcd members report during a removal.
type membership struct {
	controlplane.Poll
	seed   uint64 // ID of the seed's member
	listed bool   // the member to remove is still one of them
}

// poll asks etcd. It returns an error if etcd on the seed doesn't respond.
func (l *removal) poll(ctx context.Context) (membership, error) {
	s := membership{Poll: l.cp.Poll(ctx)}
	if ctx.Err() != nil {
		return s, ctx.Err()
	}
	seed, _ := etcd.ByAddress(s.Members, l.cp.Seed.Address)
	if s.seed = seed.ID; s.Clients[s.seed] == nil {
		return s, fmt.Errorf("etcd on %s doesn't respond: %w", l.cp.Seed.Conn.Name(), s.Unreachable[s.seed])
	}
	for id, view := range s.Views { // the member's own list is outdated after the removal
		s.listed = s.listed || id != l.Member.ID && l.Member.In(view.Members)
	}
	return s, nil
}

// refuse returns a cli.RefusedError if there are problems, or if a k0s upgrade has begun.
func (l *removal) refuse(ctx context.Context, problems []error) error {
	k, err := l.cp.API(ctx)
	if err == nil {
		err = k.CheckUpgrade(ctx)
	}
	if err = errors.Join(append(problems, l.cp.Seed.At(err))...); err == nil {
		return nil
	}
	return cli.Refuse("refused to remove %s from etcd:\n%w", l.Member, err)
}

// checkNow asks etcd, and returns a cli.RefusedError if it still has the member, and the rules find a problem.
func (l *removal) checkNow(ctx context.Context, rules func(etcd.State) []error) error {
	s, err := l.poll(ctx)
	if err != nil || !s.listed {
		return err
	}
	return l.refuse(ctx, rules(s.State))
}

// takeSnapshot copies the snapshot from the most up-to-date voter, which can be the member to remove.
func (l *removal) takeSnapshot() step.Step {
	path := l.Inputs.Removal.Snapshot
	return step.Step{
		Detail: func(context.Context) ([]string, error) { return []string{path + ", readable only by you"}, nil },
		Run: func(ctx context.Context) error {
			s, err := l.poll(ctx)
			if err != nil {
				return err
			}
			source, err := etcd.SnapshotSource(s.State)
			if err != nil {
				return fmt.Errorf("taking a snapshot of etcd: %w", err)
			}
			line := l.cp.Report.Host("etcd")
			line.Update("copying from " + source.String())
			taken, err := etcd.SaveSnapshot(ctx, s.Clients[source.ID], path)
			if err != nil {
				return fmt.Errorf("%s: %w", source, err)
			}
			l.SnapshotSaved = true
			line.Done(fmt.Sprintf("%s: %d bytes from %s, checksum verified", path, taken.Size, source))
			return nil
		},
	}
}

// successor returns the member that takes over as the leader, and a client for the present leader.
func (l *removal) successor(ctx context.Context) (to etcd.Member, leader controlplane.Etcd, err error) {
	s, err := l.poll(ctx)
	if err != nil {
		return to, nil, err
	}
	to, found := etcd.Successor(s.State, l.Member.ID)
	if leader = s.Clients[s.Leader()]; !found || leader == nil {
		return to, nil, errors.New("no other voter is healthy")
	}
	return to, leader, nil
}

func (l *removal) moveLeader() step.Step {
	return step.Step{
		Skip: func(ctx context.Context) (string, error) {
			s, err := l.poll(ctx)
			switch {
			case err != nil:
				return "", err
			case s.Leader() != l.Member.ID:
				return l.Name + " isn't the leader", nil
			case s.Clients[l.Member.ID] == nil:
				return "its etcd is unreachable: the others elect a new leader", nil
			}
			return "", nil
		},
		Detail: func(ctx context.Context) ([]string, error) {
			to, _, err := l.successor(ctx)
			return []string{fmt.Sprintf("from %s to %s", l.Member, to)}, err
		},
		Run: func(ctx context.Context) error {
			to, leader, err := l.successor(ctx)
			if err != nil {
				return err
			}
			return leader.MoveLeader(ctx, to)
		},
	}
}

// endTimeout is how long endConnections waits until the API server has closed its connections. Connections to
// konnectivity stay open, so waiting longer wouldn't help.
const endTimeout = 3 * time.Second

func (l *removal) endConnections() step.Step {
	return step.Step{Run: func(ctx context.Context) error {
		if err := l.checkNow(ctx, l.CheckEtcd); err != nil {
			return err
		}
		l.cp.Report.Host(l.Name).Update("ending its API server's connections")
		if err := l.machine.K0s.EndAPIConnections(ctx); err != nil {
			return l.machine.At(err)
		}
		return l.machine.At(l.lb.AwaitDrained(ctx, l.servers(), endTimeout))
	}}
}

// stop has a rollback, because a stopped member counts toward the quorum: a single further failure could stop etcd.
func (l *removal) stop(a plan.StopTarget) step.Step {
	m := l.controller
	return step.Step{
		Run: func(ctx context.Context) error {
			if !l.leftEtcd { // otherwise, k0s has to stop at once
				if err := l.checkNow(ctx, a.CheckEtcd); err != nil {
					return err
				}
			}
			line := l.cp.Report.Host(l.Name)
			line.Update("stopping k0s")
			l.stopped = true
			if err := m.Stop(ctx); err != nil {
				return m.At(err)
			}
			line.Done("stopped k0s")
			return nil
		},
		Undo: func(ctx context.Context) error {
			if !l.stopped {
				return nil
			}
			if err := m.Conn.Service(k0s.ControllerService).Start(ctx); err != nil {
				return fmt.Errorf("%w: k0s may still be stopped there, but its member %s counts towards etcd's quorum: "+
					"rerun the command, or run `k0s start` on the host", m.At(err), l.Member)
			}
			return nil
		},
	}
}

// removeTimeout limits how long removeMember tries. etcd refuses to remove a member until its members have been
// connected for a few seconds.
const removeTimeout = 15 * time.Second

// removeMember waits until no remaining member lists the removed one.
func (l *removal) removeMember() step.Step {
	return step.Step{Run: func(ctx context.Context) error {
		line := l.cp.Report.Host("etcd")
		line.Update("removing " + l.Member.String())
		ctx, cancel := context.WithTimeoutCause(ctx, removeTimeout, fmt.Errorf("timed out after %s", removeTimeout))
		defer cancel()
		if err := l.requestRemoval(ctx); err != nil {
			return err
		}
		err := kube.Wait(ctx, 100*time.Millisecond, func(ctx context.Context) error {
			s, err := l.poll(ctx)
			if err == nil && s.listed {
				err = fmt.Errorf("etcd still lists %s", l.Member)
			}
			return err
		})
		if err != nil {
			return fmt.Errorf("confirming that %s is removed: %w", l.Member, err)
		}
		line.Done("removed " + l.Member.String())
		return nil
	}}
}

// requestRemoval tries until etcd accepts the removal. Before each attempt, it checks that the removal is still safe.
func (l *removal) requestRemoval(ctx context.Context) error {
	var refused error
	err := kube.Wait(ctx, machine.PollInterval, func(ctx context.Context) error {
		s, err := l.poll(ctx)
		if err != nil {
			return err
		}
		if !s.listed {
			l.leftEtcd = true
			return nil
		}
		if refused = l.refuse(ctx, l.CheckEtcd(s.State)); refused != nil {
			return nil // trying again wouldn't help
		}
		err = l.remover(s).Remove(ctx, l.Member)
		l.leftEtcd = !errors.Is(err, etcd.ErrUnsafe) // after any other error, the request may have had its effect
		return err
	})
	return errors.Join(refused, err)
}

// remover returns the member to send the removal to: the leader, or else the seed's member if the leader is unreachable
// or is the one to remove.
func (l *removal) remover(s membership) controlplane.Etcd {
	if leader := s.Leader(); leader != l.Member.ID && s.Clients[leader] != nil {
		return s.Clients[leader]
	}
	return s.Clients[s.seed]
}
