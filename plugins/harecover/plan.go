package harecover

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/kubectl-ha/kubectl-ha/pkg/config"
	"github.com/kubectl-ha/kubectl-ha/pkg/etcd"
	"github.com/kubectl-ha/kubectl-ha/pkg/health"
	"github.com/kubectl-ha/kubectl-ha/pkg/host"
	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/cli"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/controlplane"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/operation"
)

// recovery is a control plane without a quorum, and how to repair it.
type recovery struct {
	survivor  *controlplane.Controller
	others    []*controlplane.Controller // reachable ones, which join again
	leftAlone []*controlplane.Controller // reachable ones whose data may be newer than the survivor's
	members   []etcd.Member              // before the recovery
	lost      []etcd.Member              // unreachable voters
	silent    []*controlplane.Controller // unreachable hosts in the file
	moves     []controlplane.Move        // reachable ones with a new address
	findings  []string                   // a line for each controller
	began     time.Time                  // of the first run, which names the copy of the survivor's data

	// checkpoints are what the controllers get when k0s stops there. recheck sets them.
	checkpoints map[*controlplane.Controller]k0s.Checkpoint
	// formed is set once the survivor is the only member. After that, nothing can be undone.
	formed bool
	// resumed is set if an interrupted run has stopped k0s. Starting it again could start two control planes.
	resumed bool
}

// situation is what a snapshot says about the controllers' data.
type situation struct {
	state      etcd.State
	candidates []candidate // in the order of the controllers
}

func situationOf(s *health.Snapshot, controllers []*controlplane.Controller) situation {
	var ids []uint64
	var candidates []candidate
	for _, m := range controllers {
		ids, candidates = append(ids, m.Seen.MemberID), append(candidates, candidateOf(m, s.Etcd))
	}
	return situation{s.Etcd.SeenBy(ids...), candidates}
}

func candidateOf(m *controlplane.Controller, state etcd.State) candidate {
	c := candidate{name: m.Name(), log: m.LogCommand()}
	if m.Checkpoint != nil && m.Checkpoint.Backup == nil {
		c.checkpoint = *m.Checkpoint
	}
	view, responds := state.Views[m.Seen.MemberID]
	switch {
	case responds && !view.Status.Learner:
		c.data, c.view = available, view
	case c.checkpoint.Unchanged && c.checkpoint.Survivor != 0:
		c = c.halt()
	case !c.checkpoint.Isolated && onlyHasFiles(m):
		c.data, c.view = stored, *m.Seen.Stored
	case m.EtcdData && m.Starts():
		c.data = broken
	case m.EtcdData:
		c.data = stopped
	}
	if move, moved := m.Moved(c.member(), c.view.Members); moved {
		c.move = &move
	}
	return c
}

// onlyHasFiles reports whether a voter's files are readable, and starting k0s can't make it respond: its host has a new
// address, or its etcd has started and waits for a quorum.
func onlyHasFiles(m *controlplane.Controller) bool {
	view := m.Seen.Stored
	if view == nil || view.Status.Learner {
		return false
	}
	_, moved := m.Moved(view.Status.ID, view.Members)
	return moved || m.Seen.AwaitsPeers
}

// describe returns a line for each controller. It asks the members that respond how old their data is.
func (d situation) describe(ctx context.Context, cp *controlplane.ControlPlane, now time.Time) []string {
	var lines []string
	clients := cp.Clients(ctx)
	for i, m := range cp.Controllers() {
		c := d.candidates[i]
		text := map[data]string{
			missing: "no etcd data",
			stopped: "k0s is stopped",
			broken:  "etcd doesn't respond, so the age of its data is unknown",
			stored:  fmt.Sprintf("etcd can't start, and its data ends at raft index %d", c.index()),
			halted:  "an interrupted recovery has stopped k0s, and its data hasn't changed since",
		}[c.data]
		if c.data == available {
			text = "etcd data " + age(ctx, clients[c.member()], now)
		}
		if c.move != nil {
			text += "; its previous address is " + c.move.From.String()
		}
		lines = append(lines, fmt.Sprintf("%s (%s): %s", m.Name(), m.Address, text))
	}
	for _, m := range cp.Unreachable() {
		lines = append(lines, fmt.Sprintf("%s: unreachable", m.Entry.Conn))
	}
	return lines
}

// members returns etcd's members before the recovery.
func (d situation) members() []etcd.Member {
	for _, c := range d.candidates {
		if c.formed() || c.data == halted && c.chosenBefore() {
			return c.checkpoint.Members
		}
	}
	if i := mostRecent(d.candidates); i >= 0 && d.candidates[i].data == stored {
		return d.candidates[i].view.Members
	}
	return d.state.Members
}

// age says how recent a member's data is, such as "from 2026-01-02 15:04:05, 12s ago".
func age(ctx context.Context, client controlplane.Etcd, now time.Time) string {
	leases, err := client.Values(ctx, kube.LeasePrefix)
	last := kube.LastRenewal(leases)
	if err != nil || last.IsZero() {
		return "of unknown age"
	}
	return fmt.Sprintf("from %s, %s ago", last.Local().Format(time.DateTime), now.Sub(last).Round(time.Second))
}

// working reports whether etcd has its quorum, and no recovery has anything to do with it.
func (d situation) working() bool {
	return d.state.HasQuorum() && !slices.ContainsFunc(d.candidates, func(c candidate) bool {
		return c.formed() || c.isolated()
	})
}

// awaited returns the reachable controllers that an earlier recovery was adding when it ended.
func (d situation) awaited(controllers []*controlplane.Controller) []*controlplane.Controller {
	return slices.DeleteFunc(slices.Clone(controllers), func(m *controlplane.Controller) bool {
		return !slices.ContainsFunc(d.candidates, func(c candidate) bool {
			return c.data == available && slices.Contains(c.checkpoint.Joining, m.Entry.Conn.Address())
		})
	})
}

// survivor returns the index of the candidate that the recovery continues with.
func (d situation) survivor(selection health.Selection) (int, error) {
	if !d.state.HasQuorum() {
		return choose(d.candidates, etcd.Voters(d.members()))
	}
	i := slices.IndexFunc(d.candidates, func(c candidate) bool { return c.formed() || c.isolated() })
	rivals := names(d.candidates, func(c candidate) bool {
		return c.data == available && c.view.ReadErr == nil && !c.formed()
	})
	if len(rivals) == 0 && i >= 0 && d.candidates[i].formed() {
		return i, nil
	}
	name := d.candidates[i].name
	if d.candidates[i].formed() {
		return 0, fmt.Errorf("an interrupted recovery has made %s the only etcd member, but the previous members have "+
			"a quorum of their own on %s: power off the hosts whose data you don't want, and try again", name,
			health.List(rivals))
	}
	return 0, fmt.Errorf("an interrupted recovery has made %s the only member of its etcd, but the other controllers "+
		"have their quorum back. Don't start k0s there, or you have two control planes. To remove it, run: %s",
		name, selection.Suggest("kubectl ha-eject "+name))
}

// plan decides how to recover the control plane.
func (d situation) plan(cp *controlplane.ControlPlane, now time.Time) (*recovery, error) {
	i, err := d.survivor(cp.Selection)
	if err != nil {
		return nil, err
	}
	chosen := d.candidates[i]
	r := &recovery{
		survivor: cp.Controllers()[i], members: d.members(), silent: cp.Unreachable(),
		began: now, formed: chosen.formed(),
		resumed: slices.ContainsFunc(d.candidates, func(c candidate) bool { return c.data == halted }),
	}
	if chosen.data == halted || r.formed {
		r.began = chosen.checkpoint.Began
	}
	for i, m := range cp.Controllers() {
		// Once the survivor works, a host with other data may have returned. Only the user knows what that data is worth.
		c := d.candidates[i]
		if c.move != nil {
			r.moves = append(r.moves, *c.move)
		}
		replaceable := !r.formed || c.data == missing || c.checkpoint.Unchanged && c.checkpoint.Survivor == chosen.member()
		switch {
		case m == r.survivor:
		case replaceable:
			r.others = append(r.others, m)
		default:
			r.leftAlone = append(r.leftAlone, m)
		}
	}
	for _, member := range r.members {
		if !member.Learner && !r.reaches(member, cp.Controllers()) {
			r.lost = append(r.lost, member)
		}
	}
	return r, nil
}

// assignParts makes the survivor the only controller that the usual steps work on.
func (r *recovery) assignParts(cp *controlplane.ControlPlane) {
	for _, m := range slices.Concat(r.leftAlone, r.silent) {
		m.Part = machine.Ignored
	}
	for _, m := range r.others {
		m.Part = machine.Leaving
	}
	cp.SetSeed(r.survivor)
	if !r.formed {
		r.survivor.MarkStopped() // so that no step uses its API before it works again
	}
}

// reaches reports whether one of the controllers runs the member. A new address can be that of a lost member.
func (r *recovery) reaches(member etcd.Member, controllers []*controlplane.Controller) bool {
	return slices.ContainsFunc(controllers, func(m *controlplane.Controller) bool {
		if move, moved := r.moveOf(m); moved {
			return move.Member.ID == member.ID
		}
		return m.Runs(member)
	})
}

func (r *recovery) moveOf(m *controlplane.Controller) (controlplane.Move, bool) {
	i := slices.IndexFunc(r.moves, func(move controlplane.Move) bool { return move.Controller == m })
	if i < 0 {
		return controlplane.Move{}, false
	}
	return r.moves[i], true
}

// check returns the reasons why the survivor can't become the only member.
func (r *recovery) check(ctx context.Context, op *operation.Operation) []error {
	if r.formed {
		return nil
	}
	lb := op.LoadBalancer
	problems := op.ControlPlane.CheckMoves(ctx, r.moves)
	for _, m := range r.silent {
		var unreachable *host.UnreachableError
		if !errors.As(m.Problem, &unreachable) {
			problems = append(problems, fmt.Errorf("%w: this host responds, so it isn't lost: solve this problem, or "+
				"power it off", m.Problem))
		}
	}
	for _, c := range op.Snapshot.Controllers {
		if !c.Listed && c.EtcdData && c.CA == r.survivor.CA {
			problems = append(problems, fmt.Errorf("the member %s (%s) responds, so it isn't lost, and its data may be "+
				"the most recent: add it to the cluster file, or power it off", c.Name, c.Target))
		}
	}
	if err := r.checkElsewhere(ctx, op); err != nil {
		problems = append(problems, err)
	}
	if err := r.survivor.K0s.CheckCopy(ctx); err != nil {
		problems = append(problems, r.survivor.At(err))
	}
	for _, problem := range lb.Problems() {
		op.Settings.Report.Warn(fmt.Sprintf("%v: it keeps its servers", problem))
	}
	return slices.Concat(problems, lb.CheckConfigured(), lb.Check(ctx, nil, nil))
}

// checkLost tries again to connect to unreachable hosts, which may have booted while the user read the questions. If
// one responds, it returns an error, because etcd may get its quorum back.
func (r *recovery) checkLost(ctx context.Context, connect machine.ConnectFunc) error {
	if r.formed {
		return nil
	}
	return machine.Each(ctx, r.silent, 0, func(ctx context.Context, m *controlplane.Controller) error {
		conn, err := connect(ctx, m.Entry.Conn)
		var unreachable *host.UnreachableError
		if errors.As(err, &unreachable) {
			return nil
		}
		if err == nil {
			_ = conn.Close() // it isn't needed
		}
		return cli.Refuse("this host responds again, so it isn't lost: rerun the command")
	})
}

// apiTimeout limits how long an API server may take to respond. Without a quorum, it never does.
const apiTimeout = 5 * time.Second

// checkElsewhere returns an error if the API works through the load balancer. In that case, the unreachable controllers
// have the quorum.
func (r *recovery) checkElsewhere(ctx context.Context, op *operation.Operation) error {
	ctx, cancel := context.WithTimeout(ctx, apiTimeout)
	defer cancel()
	k, err := r.survivor.API(ctx)
	if err != nil {
		return r.survivor.At(err)
	}
	if _, err := op.LoadBalancer.Reach(ctx, k, r.survivor.Conn); err != nil {
		return nil //nolint:nilerr // that's the normal case
	}
	return errors.New("the API still works at " + op.LoadBalancer.Config.APIServer() +
		", so the unreachable controllers have the quorum: check the network between them and " + r.survivor.Name())
}

// lostNames returns the names of the unreachable members.
func (r *recovery) lostNames() []string {
	names := make([]string, len(r.lost))
	for i, m := range r.lost {
		names[i] = m.Argument()
	}
	return names
}

// lostEntry returns the entry of an unreachable controller, or nil if none is in the cluster file.
func (r *recovery) lostEntry() *config.HostEntry {
	if len(r.silent) == 0 {
		return nil
	}
	return r.silent[0].Entry
}

// mayHaveQuorum reports whether the unreachable members could still have a quorum, if they're running.
func (r *recovery) mayHaveQuorum() bool {
	return !r.formed && len(r.lost) > 0 && len(r.lost) >= etcd.Quorum(etcd.Voters(r.members))
}

// stale returns the other controllers that have data of the previous control plane.
func (r *recovery) stale() []*controlplane.Controller {
	return slices.DeleteFunc(slices.Clone(r.others), func(m *controlplane.Controller) bool {
		return !m.BelongsToCluster() && !m.EtcdData && !m.Installed()
	})
}
