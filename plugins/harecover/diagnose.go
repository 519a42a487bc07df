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

	// notes are what the controllers get when k0s stops there. recheck sets them.
	notes map[*controlplane.Controller]k0s.Note
	// formed is set once the survivor is the only member. After that, nothing can be undone.
	formed bool
	// resumed is set if an interrupted run has stopped k0s. Starting it again could start two control planes.
	resumed bool
}

// diagnosis is what the controllers report.
type diagnosis struct {
	state      etcd.State
	candidates []candidate // in the order of the controllers
	findings   []string
}

// diagnose asks the controllers about their etcd data. It changes nothing.
func diagnose(ctx context.Context, cp *controlplane.ControlPlane, controllers []*controlplane.Controller, now time.Time) (diagnosis, error) {
	var d diagnosis
	var clients map[uint64]controlplane.Etcd
	d.state, clients, _ = cp.Ask(ctx, controllers) // those that don't respond are in the findings
	d.candidates, d.findings = make([]candidate, len(controllers)), make([]string, len(controllers))
	err := machine.Each(ctx, controllers, cp.Parallel, func(ctx context.Context, m *controlplane.Controller) error {
		c := candidate{name: m.Name()}
		if m.Note != nil && m.Note.Backup == nil {
			c.note = *m.Note
		}
		finding := "no etcd data"
		view, responds := d.state.Views[m.MemberID()]
		switch {
		case responds && !view.Status.Learner:
			c.data, c.view = available, view
			finding = "etcd data " + age(ctx, clients[m.MemberID()], now)
		case c.note.Unchanged && c.note.Survivor != 0:
			c, finding = c.halt(), "an interrupted recovery has stopped k0s, and its data hasn't changed since"
		case m.EtcdData && !c.note.Isolated && c.readFiles(ctx, m):
			finding = fmt.Sprintf("etcd can't start, and its data ends at raft index %d", c.index())
		case m.EtcdData && m.Starts():
			c.data, finding = broken, "etcd doesn't respond, so the age of its data is unknown"
		case m.EtcdData:
			c.data, finding = stopped, "k0s is stopped"
		}
		if move, moved := m.Moved(c.member(), c.view.Members); moved {
			c.move = &move
			finding += "; its former address is " + move.From.String()
		}
		i := slices.Index(controllers, m)
		d.candidates[i], d.findings[i] = c, fmt.Sprintf("%s (%s): %s", m.Name(), m.Address, finding)
		return nil
	})
	for _, m := range cp.Unreachable {
		d.findings = append(d.findings, fmt.Sprintf("%s: unreachable", m.Entry.Conn))
	}
	return d, err
}

// readFiles takes the view from the member's files, if starting k0s can't make it respond: its host has a new address,
// or its etcd has started and waits for a quorum. It reports whether it did that.
func (c *candidate) readFiles(ctx context.Context, m *controlplane.Controller) bool {
	view, err := m.StoredView(ctx)
	if err != nil || view.Status.Learner {
		return false
	}
	_, moved := m.Moved(view.Status.ID, view.Members)
	if !moved && !machine.CompletesHandshake(ctx, m.Conn, etcd.PeerAt(m.Address)) {
		return false
	}
	c.data, c.view = stored, view
	return true
}

// members returns etcd's members before the recovery.
func (d diagnosis) members() []etcd.Member {
	for _, c := range d.candidates {
		if c.formed() || c.data == halted && c.chosenBefore() {
			return c.note.Members
		}
	}
	if i := mostRecent(d.candidates); i >= 0 && d.candidates[i].data == stored {
		return d.candidates[i].view.Members
	}
	return d.state.Members
}

// settleTimeout is how long awaitDiagnosis waits. k0s restarts etcd within this time.
const settleTimeout = 15 * time.Second

// awaitDiagnosis diagnoses the control plane. If etcd may soon have its quorum back without a recovery, it waits.
func awaitDiagnosis(ctx context.Context, cp *controlplane.ControlPlane, now time.Time) (d diagnosis, err error) {
	start := time.Now()
	for waiting := false; ; waiting = true {
		d, err = diagnose(ctx, cp, cp.Controllers, now)
		if err != nil || time.Since(start) >= min(d.patience(), cp.Timeout) {
			return d, err
		}
		if !waiting {
			cp.Report.Info("waiting for controllers that may still be starting")
		}
		select {
		case <-ctx.Done():
			return d, ctx.Err()
		case <-time.After(machine.PollInterval):
		}
	}
}

// patience returns how long waiting could change the diagnosis: while etcd starts on a controller, or while the members
// that respond can elect a leader.
func (d diagnosis) patience() time.Duration {
	count := map[data]int{}
	for _, c := range d.candidates {
		if c.note.Isolated && c.data == broken { // an interrupted run has just started k0s
			return time.Minute
		}
		if c.move == nil {
			count[c.data]++
		}
	}
	starting := count[broken] + count[stored]
	if d.state.HasQuorum() || starting == 0 && count[available] < etcd.Quorum(etcd.Voters(d.state.Members)) {
		return 0
	}
	return settleTimeout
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
func (d diagnosis) working() bool {
	return d.state.HasQuorum() && !slices.ContainsFunc(d.candidates, func(c candidate) bool { return c.formed() || c.isolated() })
}

// awaited returns the reachable controllers that an earlier recovery was adding when it ended.
func (d diagnosis) awaited(controllers []*controlplane.Controller) []*controlplane.Controller {
	return slices.DeleteFunc(slices.Clone(controllers), func(m *controlplane.Controller) bool {
		return !slices.ContainsFunc(d.candidates, func(c candidate) bool {
			return c.data == available && slices.Contains(c.note.Joining, m.Entry.Conn.Address())
		})
	})
}

// survivor returns the index of the candidate that the recovery continues with. flags select the cluster in commands.
func (d diagnosis) survivor(flags string) (int, error) {
	if !d.state.HasQuorum() {
		return choose(d.candidates, etcd.Voters(d.members()))
	}
	i := slices.IndexFunc(d.candidates, func(c candidate) bool { return c.formed() || c.isolated() })
	rivals := names(d.candidates, func(c candidate) bool { return c.data == available && c.view.ReadErr == nil && !c.formed() })
	if len(rivals) == 0 && i >= 0 && d.candidates[i].formed() {
		return i, nil
	}
	name := d.candidates[i].name
	if d.candidates[i].formed() {
		return 0, fmt.Errorf("an interrupted recovery has made %s the only etcd member, but the former members have a quorum "+
			"of their own on %s: power off the hosts whose data you don't want, and try again", name, health.List(rivals))
	}
	return 0, fmt.Errorf("an interrupted recovery has made %s the only member of its etcd, but the other controllers have "+
		"their quorum back. Don't start k0s there, or you have two control planes. To remove it, run: kubectl ha-eject %s%s",
		name, name, flags)
}

// plan decides how to recover the control plane. Afterwards, cp only consists of the remaining members.
func (d diagnosis) plan(ctx context.Context, op *operation.Operation, now time.Time) (*recovery, error) {
	cp := op.ControlPlane
	i, err := d.survivor(op.Options.WithClusterFlags(""))
	if err != nil {
		return nil, op.Preflight(ctx, []error{err})
	}
	chosen := d.candidates[i]
	r := &recovery{
		survivor: cp.Controllers[i], members: d.members(), findings: d.findings, silent: slices.Clone(cp.Unreachable),
		began: now, formed: chosen.formed(),
		resumed: slices.ContainsFunc(d.candidates, func(c candidate) bool { return c.data == halted }),
	}
	if chosen.data == halted || r.formed {
		r.began = chosen.note.Began
	}
	for i, m := range cp.Controllers {
		// Once the survivor works, a host with other data may have returned. Only the user knows what that data is worth.
		c := d.candidates[i]
		if c.move != nil {
			r.moves = append(r.moves, *c.move)
		}
		replaceable := !r.formed || c.data == missing || c.note.Unchanged && c.note.Survivor == chosen.member()
		switch {
		case m == r.survivor:
		case replaceable:
			r.others = append(r.others, m)
		default:
			r.leftAlone = append(r.leftAlone, m)
		}
	}
	for _, member := range r.members {
		if !member.Learner && !r.reaches(member, cp.Controllers) {
			r.lost = append(r.lost, member)
		}
	}
	if !r.formed {
		if err := r.check(ctx, op); err != nil {
			return nil, err
		}
		r.survivor.MarkStopped() // so that no step uses its API before it works again
	}
	for _, m := range slices.Concat(cp.Controllers, cp.Unreachable) {
		if m != r.survivor {
			cp.Exclude(m.Entry)
		}
	}
	cp.SetSeed(r.survivor)
	return r, nil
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

// check returns an error with the reasons why the survivor can't become the only member.
func (r *recovery) check(ctx context.Context, op *operation.Operation) error {
	lb := op.LoadBalancer
	problems := op.ControlPlane.CheckMoves(ctx, r.moves)
	for _, m := range r.silent {
		var unreachable *host.UnreachableError
		if !errors.As(m.Problem, &unreachable) {
			problems = append(problems, fmt.Errorf("%w: this host responds, so it isn't lost: solve this problem, or power it off", m.Problem))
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
	problems = append(problems, lb.CheckConfigured()...)
	problems = append(problems, lb.Check(ctx, r.survivor.CA, nil, nil)...)
	if ctx.Err() != nil {
		return ctx.Err()
	}
	return op.Preflight(ctx, problems)
}

// checkLost tries again to connect to unreachable hosts, which may have booted while the user read the questions. If one responds, it returns
// an error, because etcd may get its quorum back.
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

// checkElsewhere returns an error if the API works through the load balancer. In that case, the unreachable controllers have the quorum.
func (r *recovery) checkElsewhere(ctx context.Context, op *operation.Operation) error {
	ctx, cancel := context.WithTimeout(ctx, apiTimeout)
	defer cancel()
	k, err := r.survivor.ConnectAPI(ctx)
	if err != nil {
		return r.survivor.At(err)
	}
	defer k.Close()
	if _, err := op.LoadBalancer.Reach(ctx, k, r.survivor.Conn); err != nil {
		return nil //nolint:nilerr // that's the normal case
	}
	return errors.New("the API still works at " + op.LoadBalancer.Config.APIServer() + ", so the unreachable controllers have the quorum: check the " +
		"network between them and " + r.survivor.Name())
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

// stale returns the other controllers that have data of the former control plane.
func (r *recovery) stale() []*controlplane.Controller {
	return slices.DeleteFunc(slices.Clone(r.others), func(m *controlplane.Controller) bool {
		return !m.BelongsToCluster() && !m.EtcdData && !m.Installed()
	})
}
