package haupdate

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"time"

	"github.com/kubectl-ha/kubectl-ha/pkg/config"
	"github.com/kubectl-ha/kubectl-ha/pkg/etcd"
	"github.com/kubectl-ha/kubectl-ha/pkg/haproxy"
	"github.com/kubectl-ha/kubectl-ha/pkg/health"
	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
	"github.com/kubectl-ha/kubectl-ha/pkg/step"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/cli"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/controlplane"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/loadbalancer"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/operation"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/syncerinstall"
)

// relocation moves controllers to the new addresses of their hosts. There's no going back, because the old addresses
// are gone. A checkpoint on each host lets the next run continue.
type relocation struct {
	cp    *controlplane.ControlPlane
	moves []controlplane.Move
}

// findMoves compares each host with the etcd member that it has the data of.
func findMoves(cp *controlplane.ControlPlane, state etcd.State) *relocation {
	r := &relocation{cp: cp}
	var current etcd.View // the lists of members without a quorum can be outdated
	for _, view := range state.Views {
		if view.HasQuorum() {
			current = view
		}
	}
	for _, m := range cp.Controllers() {
		view := state.Views[m.Seen.MemberID]
		if m.Seen.Stored != nil {
			view = *m.Seen.Stored
		}
		list := view
		if current.HasQuorum() {
			list = current
		}
		move, moved := m.Moved(view.Status.ID, list.Members)
		if moved && view.Status.Cluster == list.Status.Cluster {
			r.moves = append(r.moves, move)
		}
	}
	return r
}

// plan returns the repair that moves the controllers. Other controllers can be down, as long as etcd has its quorum.
func (r *relocation) plan(ctx context.Context, op *operation.Operation, s *health.Snapshot) (*repair, error) {
	if problems := r.check(ctx, op); len(problems) > 0 {
		if !s.Etcd.HasQuorum() || len(health.Diagnose(s).Findings.With(health.AddressWrong)) > 0 {
			return nil, cmp.Or(op.Admit(ctx), op.Preflight(ctx, problems)) // in the words of ha-status
		}
		return nil, op.Preflight(ctx, problems)
	}
	var names []string
	for _, v := range r.moves {
		names = append(names, v.Name())
	}
	plan := fmt.Sprintf("This moves %s. k0s restarts there, and keeps its data.\n", r)
	return &repair{plan: plan, steps: r.steps(op), renews: names}, nil
}

func (r *relocation) String() string {
	var texts []string
	for _, v := range r.moves {
		texts = append(texts, v.String())
	}
	return health.List(texts)
}

// check returns the reasons against the moves.
func (r *relocation) check(ctx context.Context, op *operation.Operation) []error {
	cp, lb := r.cp, op.LoadBalancer
	if problems := cp.CheckMoves(ctx, r.moves); len(problems) > 0 {
		return problems
	}
	r.chooseSeed(op.Snapshot.Etcd)
	if !op.Snapshot.Etcd.HasQuorum() {
		return []error{fmt.Errorf("can't move %s, because etcd has no quorum: run `%s`", r,
			op.Options.WithClusterFlags("kubectl ha-recover"))}
	}
	members, problems := cp.Members(op.Snapshot)
	if len(problems) > 0 {
		return problems
	}
	var wanted []*config.HostEntry
	for _, v := range r.moves {
		wanted = append(wanted, v.Entry)
		problems = append(problems, machine.Problems(v.At(r.checkAddress(ctx, v, members)))...)
	}
	cp.LeaveOut(members, wanted)
	lb.TolerateFailed(ctx)
	problems = slices.Concat(problems, cp.CheckHosts(lb.Config), lb.Problems(), lb.CheckConfigured())
	return append(problems, lb.Check(ctx, nil, nil)...)
}

// chooseSeed prefers a controller that hasn't moved, if its etcd member has a quorum.
func (r *relocation) chooseSeed(state etcd.State) {
	for _, m := range r.cp.Controllers() {
		moved := slices.ContainsFunc(r.moves, func(v controlplane.Move) bool { return v.Controller == m })
		if !moved && state.Views[m.Seen.MemberID].HasQuorum() {
			r.cp.SetSeed(m)
			return
		}
	}
}

// checkAddress returns an error if etcd can't use the host's new address.
func (r *relocation) checkAddress(ctx context.Context, v controlplane.Move, members []etcd.Member) error {
	holder, taken := etcd.ByAddress(members, v.Address)
	leaves := func(other controlplane.Move) bool { return other.Member.ID == holder.ID }
	if taken && !slices.ContainsFunc(r.moves, leaves) {
		return fmt.Errorf("its new address %s belongs to the etcd member %s: use another one", v.Address, holder)
	}
	return operation.CheckRoute(ctx, r.cp.Seed.Conn, etcd.PeerAt(v.Address))
}

// steps returns the steps in the order in which they run. k0s renews its certificates when it starts, and corrects its
// EtcdMember, ControlNode and Node.
func (r *relocation) steps(op *operation.Operation) []step.Step {
	cp, lb := r.cp, op.LoadBalancer
	return []step.Step{
		r.eachHost("begin-move", "Mark the controllers as moving", mark),
		r.moveMembers("Change their addresses in etcd"),
		syncerinstall.Allow("Let the syncer use the new addresses", cp, lb, nil),
		r.restartAll("Restart k0s with the new addresses"),
		controlplane.UpdatePeers("Update the unicast peers", cp),
		r.removePrevious("Remove the old addresses from the load balancer", lb),
		lb.Add("add-to-load-balancer", "Add the new addresses", cp.AllServers, nil),
		controlplane.SaveHosts("Update the kubectl-ha ConfigMap", cp),
		operation.Verify("verify-move", "Verify the API", op.Settings, operation.Check{Name: "API", Run: op.CheckAPI}),
		r.eachHost("finish-move", "Mark the controllers as moved", unmark),
	}
}

// eachHost returns a step that works on one host after the other.
func (r *relocation) eachHost(id, title string, run func(context.Context, controlplane.Move) error) step.Step {
	return step.Step{ID: id, Title: title, Run: func(ctx context.Context) error {
		for _, v := range r.moves {
			if err := run(ctx, v); err != nil {
				return v.At(err)
			}
		}
		return nil
	}}
}

func checkpointOf(v controlplane.Move) k0s.Checkpoint {
	return k0s.Checkpoint{Cluster: v.CA, Began: time.Now(), MovedFrom: v.From.String()}
}

func mark(ctx context.Context, v controlplane.Move) error {
	return v.K0s.WriteCheckpoint(ctx, checkpointOf(v))
}
func unmark(ctx context.Context, v controlplane.Move) error { return v.K0s.DeleteCheckpoint(ctx) }

// moveMembers changes the peer URLs in etcd's member list.
func (r *relocation) moveMembers(title string) step.Step {
	return step.Step{
		ID:    "move-members",
		Title: title,
		Detail: func(context.Context) ([]string, error) {
			var lines []string
			for _, v := range r.moves {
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
			for _, change := range peerChanges(r.moves) {
				if err := client.SetPeer(ctx, change.member, change.peer); err != nil {
					return err
				}
			}
			members, err := r.cp.EtcdMembers(ctx)
			if err != nil {
				return err
			}
			return errors.Join(r.cp.CompareMembers(members)...)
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

func (r *relocation) restartAll(title string) step.Step {
	s := r.eachHost("restart-moved", title, r.restart)
	s.Detail = func(ctx context.Context) ([]string, error) {
		var lines []string
		for _, v := range r.moves {
			detail, err := r.cp.DetailAddress(ctx, v.Controller)
			if err != nil {
				return nil, err
			}
			lines = append(lines, detail...)
		}
		return lines, nil
	}
	return s
}

// restart restarts k0s with the new address, unless an interrupted run has done that.
func (r *relocation) restart(ctx context.Context, v controlplane.Move) error {
	cp, line := r.cp, r.cp.Report.Host(v.Name())
	if v.Certified(ctx) && v.Running() && v.Ready(ctx) == nil {
		line.Done("already uses " + v.Address.String())
		return nil
	}
	write := step.Step{Title: "changing its settings", Run: func(ctx context.Context) error { return cp.WriteAddress(ctx, v.Controller) }}
	restart := cp.RestartBroken(v.Controller, write)
	restart.Host.Check = func(ctx context.Context) error {
		state, _, _ := cp.Ask(ctx, cp.Controllers())
		return checkStop(state, v.Member)
	}
	restart.Change.Offline = step.Step{Title: "stopping k0s", Run: func(ctx context.Context) error {
		return v.K0s.Halt(ctx, checkpointOf(v)) // its API server would wait half a minute for etcd
	}}
	if err := restart.Run(ctx, cp.Report); err != nil {
		return err
	}
	line.Done("uses " + v.Address.String())
	return nil
}

// checkStop refuses to stop a member that the quorum depends on. Usually, the others ignore one that has moved.
func checkStop(s etcd.State, member etcd.Member) error {
	strength := s.Strength()
	if s.Healthy(member) && etcd.Tolerates(strength.Voters) > 0 && strength.MayFail() < 1 {
		return cli.Refuse("refused to restart k0s, because etcd would lose its quorum: bring the others back first")
	}
	return nil
}

// removePrevious removes the old addresses from the load balancer. HAProxy gets the new ones at the same time.
func (r *relocation) removePrevious(title string, lb *loadbalancer.LoadBalancer) step.Step {
	var previous loadbalancer.Target
	var lines []string
	for _, v := range r.moves {
		previous.Servers = append(previous.Servers, haproxy.BackendServer{Name: v.Name(), Address: v.From})
		lines = append(lines, fmt.Sprintf("remove %s (%s)", v.Name(), v.From))
	}
	s := lb.Remove(title, previous, r.cp.AllServers)
	s.Detail = func(context.Context) ([]string, error) { return lines, nil } // the next step shows the result
	return s.SkipIf(func() string {
		if lb.Config.OnControllers {
			return "the controllers have the virtual address"
		}
		return ""
	})
}
