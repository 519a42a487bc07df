package haeject

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/kubectl-ha/kubectl-ha/pkg/etcd"
	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
	"github.com/kubectl-ha/kubectl-ha/pkg/step"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/cli"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/controlplane"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/loadbalancer"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
)

const alreadyRemoved = "its etcd member is already removed"

// state is what the etcd members report. listed is true if the member to remove is still one of them.
type state struct {
	etcd.State
	clients map[uint64]controlplane.Etcd // by member ID
	seed    uint64                       // ID of the seed's member
	listed  bool
}

// state polls etcd. It returns an error if etcd on the seed doesn't respond.
func (l *removal) state(ctx context.Context, cp *controlplane.ControlPlane) (state, error) {
	var s state
	s.State, s.clients = cp.Poll(ctx)
	if ctx.Err() != nil {
		return s, ctx.Err()
	}
	seed, _ := etcd.ByAddress(s.Members, cp.Seed.Address)
	if s.seed = seed.ID; s.clients[s.seed] == nil {
		return s, fmt.Errorf("etcd on %s doesn't respond: %w", cp.Seed.Conn.Name(), s.Silent[s.seed])
	}
	// The member's own list doesn't count, because it's outdated after the removal. But while the controller is still
	// the seed, there may be no other list.
	for id, view := range s.Views {
		if id == l.member.ID && cp.Seed != l.host {
			continue
		}
		for _, m := range view.Members {
			s.listed = s.listed || m.ID == l.member.ID && m.ID != 0
		}
	}
	return s, nil
}

// skipIfRemoved returns a reason to skip a step if the member is no longer in etcd.
func (l *removal) skipIfRemoved(ctx context.Context, cp *controlplane.ControlPlane) (string, error) {
	s, err := l.state(ctx, cp)
	if err != nil || s.listed {
		return "", err
	}
	return alreadyRemoved, nil
}

// refuse returns a cli.RefusedError if it isn't safe to remove the member now.
func (l *removal) refuse(ctx context.Context, cp *controlplane.ControlPlane, s state) error {
	k, err := cp.API(ctx)
	if err == nil {
		err = k.CheckUpgrade(ctx)
	}
	problems := l.judge(s.State, cp.Seed.At(err))
	if len(problems) == 0 {
		return nil
	}
	return cli.Refuse("refused to remove %s from etcd:\n%w", l.member, errors.Join(problems...))
}

// checkQuorum checks that the removal is still safe, now that no other command can change the control plane. If the
// controller to remove is the seed, it first chooses another seed.
func checkQuorum(title string, cp *controlplane.ControlPlane, l *removal) step.Step {
	return step.Step{ID: "check-removal", Title: title, ReadOnly: true, Run: func(ctx context.Context) error {
		if l.host != nil && cp.Seed == l.host {
			s, _ := cp.Poll(ctx)
			seed := l.survivor(cp, s)
			if seed == nil {
				return errNoSurvivor()
			}
			cp.SetSeed(seed)
		}
		s, err := l.state(ctx, cp)
		if err != nil {
			return err
		}
		if l.removed = !s.listed; l.removed { // by an earlier run
			return nil
		}
		return l.refuse(ctx, cp, s)
	}}
}

// snapshot saves an etcd snapshot on this machine. It comes from the most up-to-date voter, which can be the member to
// remove.
func snapshot(title string, cp *controlplane.ControlPlane, l *removal) step.Step {
	return step.Step{
		ID:    "snapshot",
		Title: title,
		Skip: func(ctx context.Context) (string, error) {
			if l.Snapshot == "" {
				return "disabled by --skip-snapshot", nil
			}
			return l.skipIfRemoved(ctx, cp)
		},
		Detail: func(context.Context) ([]string, error) { return []string{l.Snapshot + ", readable only by you"}, nil },
		Run: func(ctx context.Context) error {
			s, err := l.state(ctx, cp)
			if err != nil {
				return err
			}
			source, err := etcd.SnapshotSource(s.State)
			if err != nil {
				return fmt.Errorf("taking a snapshot of etcd: %w", err)
			}
			line := cp.Report.Host("etcd")
			line.Update("copying from " + source.String())
			taken, err := etcd.SaveSnapshot(ctx, s.clients[source.ID], l.Snapshot)
			if err != nil {
				return fmt.Errorf("%s: %w", source, err)
			}
			l.saved = true
			line.Done(fmt.Sprintf("%s: %d bytes from %s, checksum verified", l.Snapshot, taken.Size, source))
			return nil
		},
	}
}

var errNoSuccessor = errors.New("no other voter is healthy")

// moveLeader transfers the leadership to another member. Without that, etcd would need a second or more to elect a new
// leader.
func moveLeader(title string, cp *controlplane.ControlPlane, l *removal) step.Step {
	return step.Step{
		ID:    "move-leader",
		Title: title,
		Skip: func(ctx context.Context) (string, error) {
			s, err := l.state(ctx, cp)
			switch {
			case err != nil:
				return "", err
			case !s.listed:
				return alreadyRemoved, nil
			case s.Leader() != l.member.ID:
				return l.name() + " isn't the leader", nil
			case s.clients[l.member.ID] == nil:
				return "its etcd is unreachable: the others elect a new leader", nil
			}
			return "", nil
		},
		Detail: func(ctx context.Context) ([]string, error) {
			s, err := l.state(ctx, cp)
			if err != nil {
				return nil, err
			}
			to, found := etcd.Successor(s.State, l.member.ID)
			switch {
			case !found && l.joinsBeforeRemoval() > 0:
				return []string{fmt.Sprintf("from %s to the new member", l.member)}, nil
			case !found:
				return nil, errNoSuccessor
			}
			return []string{fmt.Sprintf("from %s to %s", l.member, to)}, nil
		},
		Run: func(ctx context.Context) error {
			s, err := l.state(ctx, cp)
			if err != nil {
				return err
			}
			to, found := etcd.Successor(s.State, l.member.ID)
			leader := s.clients[s.Leader()]
			if !found || leader == nil {
				return errNoSuccessor
			}
			return leader.MoveLeader(ctx, to)
		},
	}
}

// removeMember stops k0s on the host and removes its member from etcd.
func removeMember(title string, cp *controlplane.ControlPlane, lb *loadbalancer.LoadBalancer, l *removal) step.Step {
	return step.Step{
		ID:    "remove-member",
		Title: title,
		Skip: func(ctx context.Context) (string, error) {
			reason, err := l.skipIfRemoved(ctx, cp)
			switch {
			case err != nil || reason == "":
				return "", err
			case l.host == nil:
				return reason, nil
			case !l.host.Installed():
				return reason + ", and k0s isn't installed on its host", nil
			}
			return "", nil
		},
		Detail: func(ctx context.Context) ([]string, error) { return l.detailRemoveMember(ctx, cp) },
		// k0s is disabled last. Otherwise, a member that's still in etcd might not come back after a reboot if the run
		// is interrupted.
		Run: func(ctx context.Context) error {
			if err := l.stopAndRemove(ctx, cp, lb); err != nil || !l.hasService() {
				return err
			}
			return l.host.At(l.host.Conn.Service(k0s.ControllerService).Disable(ctx))
		},
		Undo: l.restart,
	}
}

// stopsFirst reports whether k0s stops before its member is removed from etcd. That's better for clients, because the
// API server can still close its connections gracefully.
//
// With three or more voters, the remaining ones have a quorum even while the stopped member still counts. With two
// voters, they don't, so the member is removed while both are running. A learner doesn't count towards the quorum.
func (l *removal) stopsFirst(s etcd.State) bool {
	return etcd.Voters(s.Members)+l.joinsBeforeRemoval() >= 3 || l.member.Learner
}

func (l *removal) detailRemoveMember(ctx context.Context, cp *controlplane.ControlPlane) ([]string, error) {
	s, err := l.state(ctx, cp)
	if err != nil {
		return nil, err
	}
	var stop, remove []string
	if l.host != nil {
		stop = []string{l.host.Conn.Name() + ": stop and disable k0s"}
	}
	if s.listed {
		remove = []string{fmt.Sprintf("remove %s from etcd", l.member)}
	}
	if l.stopsFirst(s.State) {
		return append(stop, remove...), nil
	}
	return append(remove, stop...), nil
}

// stopAndRemove stops k0s and removes its member, in the order that stopsFirst chooses.
func (l *removal) stopAndRemove(ctx context.Context, cp *controlplane.ControlPlane,
	lb *loadbalancer.LoadBalancer) error {
	s, err := l.state(ctx, cp)
	switch {
	case err != nil:
		return err
	case !s.listed:
		return l.stop(ctx, cp.Settings)
	}
	if err := l.refuse(ctx, cp, s); err != nil {
		return err
	}
	if l.stopsFirst(s.State) {
		if err := l.stop(ctx, cp.Settings); err != nil {
			return err
		}
		return l.remove(ctx, cp)
	}
	if l.host != nil {
		cp.Report.Host(l.name()).Update("ending its API server's connections")
		if err := l.endConnections(ctx, lb); err != nil {
			return l.host.At(err)
		}
	}
	if err := l.remove(ctx, cp); err != nil {
		return err
	}
	return l.stop(ctx, cp.Settings)
}

// endTimeout is how long endConnections waits until the API server has closed its connections. Connections to
// konnectivity stay open, so waiting longer wouldn't help.
const endTimeout = 3 * time.Second

// endConnections makes the host's API server close its connections gracefully while its etcd member still works.
// Clients reconnect to other controllers, because HAProxy is draining this one. k0s then restarts the API server, but
// it receives no traffic.
func (l *removal) endConnections(ctx context.Context, lb *loadbalancer.LoadBalancer) error {
	if err := l.host.K0s.EndAPIConnections(ctx); err != nil {
		return err
	}
	return lb.AwaitDrained(ctx, l.target(), endTimeout)
}

// hasService reports whether the host is reachable and has a k0s service.
func (l *removal) hasService() bool { return l.host != nil && l.host.Installed() }

// stop stops k0s. If the host is unreachable or k0s isn't installed, it does nothing.
func (l *removal) stop(ctx context.Context, s *machine.Settings) error {
	if !l.hasService() {
		return nil
	}
	line := s.Report.Host(l.host.Name())
	line.Update("stopping k0s")
	l.stopped = true
	if err := l.host.Stop(ctx); err != nil {
		return l.host.At(err)
	}
	line.Done("stopped k0s")
	return nil
}

// restart starts k0s again. A stopped member counts towards the quorum, so a single further failure could stop etcd.
func (l *removal) restart(ctx context.Context) error {
	if !l.stopped {
		return nil
	}
	if err := l.host.Conn.Service(k0s.ControllerService).Start(ctx); err != nil {
		return fmt.Errorf("%w: k0s may still be stopped there, but its member %s counts towards etcd's quorum: rerun the "+
			"command, or run `k0s start` on the host", l.host.At(err), l.member)
	}
	l.stopped = false
	return nil
}

// removeTimeout limits how long remove tries. etcd refuses to remove a member until its members have been connected for
// a few seconds.
const removeTimeout = 15 * time.Second

// remove removes the member through a remaining one, and waits until no remaining member lists it. Before each attempt,
// it checks that the removal is still safe.
func (l *removal) remove(ctx context.Context, cp *controlplane.ControlPlane) error {
	line := cp.Report.Host("etcd")
	line.Update("removing " + l.member.String())
	ctx, cancel := context.WithTimeoutCause(ctx, removeTimeout, fmt.Errorf("timed out after %s", removeTimeout))
	defer cancel()
	var refused error
	err := kube.Wait(ctx, machine.PollInterval, func(ctx context.Context) error {
		s, err := l.state(ctx, cp)
		if err != nil || !s.listed {
			return err
		}
		if refused = l.refuse(ctx, cp, s); refused != nil {
			return nil // trying again wouldn't help
		}
		l.removed = true
		err = l.remover(s).Remove(ctx, l.member)
		if errors.Is(err, etcd.ErrUnsafe) {
			l.removed = false // its members haven't been connected for long enough
		}
		return err
	})
	if err = errors.Join(refused, err); err != nil {
		return err
	}
	err = kube.Wait(ctx, 100*time.Millisecond, func(ctx context.Context) error {
		s, err := l.state(ctx, cp)
		if err == nil && s.listed {
			err = fmt.Errorf("etcd still lists %s", l.member)
		}
		return err
	})
	if err != nil {
		return fmt.Errorf("confirming that %s is removed: %w", l.member, err)
	}
	line.Done("removed " + l.member.String())
	return nil
}

// remover returns the member to send the removal to: the leader, or else the seed's member if the leader is unreachable
// or is the one to remove.
func (l *removal) remover(s state) controlplane.Etcd {
	if leader := s.Leader(); leader != l.member.ID && s.clients[leader] != nil {
		return s.clients[leader]
	}
	return s.clients[s.seed]
}
