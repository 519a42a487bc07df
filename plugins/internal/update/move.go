package update

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"time"

	"github.com/kubectl-ha/kubectl-ha/pkg/etcd"
	"github.com/kubectl-ha/kubectl-ha/pkg/haproxy"
	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
	"github.com/kubectl-ha/kubectl-ha/pkg/plan"
	"github.com/kubectl-ha/kubectl-ha/pkg/step"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/cli"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/controlplane"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/k0sconfig"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/loadbalancer"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/preflight"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/rollout"
)

// moves returns the connections to moved controllers.
func (r *Updater) moves(planned plan.Moves) []controlplane.Move {
	moves := make([]controlplane.Move, len(planned))
	for i, v := range planned {
		moves[i] = controlplane.Move{Controller: r.cp.Find(v.ID), Member: v.Member, From: v.From}
	}
	return moves
}

// CheckMoves returns the reasons to doubt that the hosts have moved, and why their new addresses wouldn't work.
func (r *Updater) CheckMoves(ctx context.Context, p plan.Plan) []error {
	a, _ := plan.Find[plan.MoveMembers](p)
	cp, lb, moves := r.cp, r.lb, r.moves(a.Moves)
	problems := preflight.Moves(ctx, cp, moves)
	if len(problems) > 0 {
		return problems
	}
	for _, v := range moves {
		err := preflight.Route(ctx, cp.Seed.Conn, etcd.PeerAt(v.Address))
		problems = append(problems, machine.Problems(v.At(err))...)
	}
	lb.WarnOfDown()
	return slices.Concat(problems, preflight.Controllers(cp), lb.Problems(), lb.CheckConfigured(), lb.Check(ctx, nil, nil))
}

// eachMoved returns a step that works on one moved host after the other.
func (r *Updater) eachMoved(moves plan.Moves, run func(context.Context, controlplane.Move) error) step.Step {
	return step.Step{Run: func(ctx context.Context) error {
		for _, v := range r.moves(moves) {
			if err := run(ctx, v); err != nil {
				return v.At(err)
			}
		}
		return nil
	}}
}

// BeginMove carries out plan.BeginMove.
func (r *Updater) BeginMove(a plan.BeginMove) step.Step {
	return r.eachMoved(a.Moves, func(ctx context.Context, v controlplane.Move) error {
		return v.K0s.WriteCheckpoint(ctx, r.checkpointOf(v))
	})
}

func (r *Updater) checkpointOf(v controlplane.Move) k0s.Checkpoint {
	return k0s.Checkpoint{Cluster: r.cp.Observed(v.Controller).CA, Began: time.Now(), MovedFrom: v.From.String()}
}

// MoveMembers carries out plan.MoveMembers.
func (r *Updater) MoveMembers(a plan.MoveMembers) step.Step {
	moves := r.moves(a.Moves)
	return step.Step{
		Detail: func(context.Context) ([]string, error) {
			var lines []string
			for _, v := range moves {
				lines = append(lines, fmt.Sprintf("%s: https://%s", v.Member, etcd.PeerAt(v.Address)))
			}
			return lines, nil
		},
		Run: func(ctx context.Context) error {
			client, err := r.cp.Seed.Etcd(ctx)
			if err != nil {
				return err
			}
			ctx, cancel := r.cp.WithTimeout(ctx)
			defer cancel()
			for _, change := range peerChanges(moves) {
				if err := client.SetPeer(ctx, change.member, change.peer); err != nil {
					return err
				}
			}
			return r.cp.ReadMembers(ctx)
		},
	}
}

type peerChange struct {
	member etcd.Member
	peer   string
}

// peerChanges returns the changes in an order that etcd accepts. Two members can't have the same URL, but hosts can
// swap their addresses. So a member whose URL is needed first gets a temporary port.
func peerChanges(moves []controlplane.Move) []peerChange {
	const temporaryPort = 1
	var first, last []peerChange
	for _, v := range moves {
		needs := func(other controlplane.Move) bool {
			return other.Member.ID != v.Member.ID && v.Member.HasAddress(other.Address)
		}
		if slices.ContainsFunc(moves, needs) {
			first = append(first, peerChange{v.Member, netip.AddrPortFrom(v.Address, temporaryPort).String()})
		}
		last = append(last, peerChange{v.Member, etcd.PeerAt(v.Address)})
	}
	return append(first, last...)
}

// RestartMoved carries out plan.RestartMoved.
func (r *Updater) RestartMoved(a plan.RestartMoved) step.Step {
	s := r.eachMoved(a.Moves, r.restartMoved)
	s.Detail = func(ctx context.Context) ([]string, error) {
		var lines []string
		for _, m := range r.cp.FindAll(a.Hosts) {
			detail, err := k0sconfig.DetailAddress(ctx, r.cp, m)
			if err != nil {
				return nil, err
			}
			lines = append(lines, detail...)
		}
		return lines, nil
	}
	return s
}

// restartMoved restarts k0s with the new address, unless an interrupted run has done that.
func (r *Updater) restartMoved(ctx context.Context, v controlplane.Move) error {
	cp, line := r.cp, r.cp.Report.Host(v.Name())
	certified, _ := v.CertifiedAddress(ctx) // a restart renews the certificate
	if certified == v.Address && v.Running() && v.Ready(ctx) == nil {
		line.Done("already uses " + v.Address.String())
		return nil
	}
	write := step.Step{Title: "changing its settings", Run: func(ctx context.Context) error {
		return k0sconfig.WriteAddress(ctx, cp, v.Controller)
	}}
	restart := rollout.RestartBroken(cp, v.Controller, write)
	restart.Host.Check = func(ctx context.Context) error {
		return checkStop(cp.Poll(ctx).State, v.Member)
	}
	restart.Change.Offline = step.Step{Title: "stopping k0s", Run: func(ctx context.Context) error {
		return v.Halt(ctx, r.checkpointOf(v)) // its API server would wait half a minute for etcd
	}}
	if err := restart.Run(ctx, cp.Report); err != nil {
		return err
	}
	line.Done("uses " + v.Address.String())
	return nil
}

// checkStop refuses to stop a member that the quorum depends on. That's rare for a member with a new address, because
// the other members usually ignore it.
func checkStop(s etcd.State, member etcd.Member) error {
	strength := s.Strength()
	if s.Healthy(member) && etcd.Tolerates(strength.Voters) > 0 && strength.MayFail() < 1 {
		return cli.Refuse("refused to restart k0s, because etcd would lose its quorum: bring the others back first")
	}
	return nil
}

// RemovePreviousAddresses carries out plan.RemovePreviousAddresses.
func (r *Updater) RemovePreviousAddresses(a plan.RemovePreviousAddresses) step.Step {
	var previous loadbalancer.Target
	var lines []string
	for _, v := range a.Moves {
		previous.Servers = append(previous.Servers, haproxy.BackendServer{Name: v.Name, Address: v.From})
		lines = append(lines, fmt.Sprintf("remove %s (%s)", v.Name, v.From))
	}
	s := r.lb.Remove(previous, r.cp.AllServers)
	s.Detail = fixed(lines) // the next step shows the result
	return s.SkipIf(func() string {
		if r.cp.State.Route.OnControllers {
			return "the controllers have the virtual address"
		}
		return ""
	})
}
