package harecover

import (
	"context"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/kubectl-ha/kubectl-ha/pkg/etcd"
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
	survivor *controlplane.Controller
	copy     string                     // path of the copy of the survivor's etcd data
	others   []*controlplane.Controller // reachable ones, which join again
	lost     []etcd.Member              // unreachable voters
	voters   int                        // before the recovery
	silent   []*controlplane.Controller // unreachable hosts in the file
	findings []string                   // a line for each controller

	// formed is set once the survivor is the only member. After that, nothing can be undone.
	formed bool
	// resumed is set if an earlier run was interrupted. It may have made the survivor the only member, which doesn't show while k0s is stopped.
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
	var mu sync.Mutex
	err := machine.Each(ctx, controllers, cp.Parallel, func(ctx context.Context, m *controlplane.Controller) error {
		role, err := m.K0s.RecoveryRole(ctx)
		if err != nil {
			return err
		}
		c := candidate{name: m.Name(), role: role}
		if addresses, found := strings.CutPrefix(role, roleAwaiting); found {
			c.role, c.awaits = "", strings.Fields(addresses) // if the quorum is lost again, this host is like any other
		}
		finding := "no etcd data"
		view, responds := d.state.Views[m.MemberID()]
		switch {
		case responds && m.MemberID() != 0 && !view.Status.Learner:
			c.data, c.index = available, view.Status.Index
			finding = "etcd data " + age(ctx, clients[m.MemberID()], now)
		case m.EtcdData && m.Starts():
			c.data, finding = broken, "etcd doesn't respond"
		case m.EtcdData:
			c.data, finding = stopped, "k0s is stopped"
		}
		mu.Lock()
		defer mu.Unlock()
		i := slices.Index(controllers, m)
		d.candidates[i], d.findings[i] = c, fmt.Sprintf("%s (%s): %s", m.Name(), m.Address, finding)
		return nil
	})
	for _, m := range cp.Unreachable {
		d.findings = append(d.findings, fmt.Sprintf("%s: unreachable", m.Entry.Conn))
	}
	return d, err
}

// settleTimeout is how long awaitDiagnosis waits. k0s restarts etcd within this time.
const settleTimeout = 15 * time.Second

// awaitDiagnosis diagnoses the control plane. If etcd may soon have its quorum back without a recovery, it waits.
func awaitDiagnosis(ctx context.Context, cp *controlplane.ControlPlane, now time.Time) (d diagnosis, err error) {
	deadline := time.Now().Add(min(settleTimeout, cp.Timeout))
	for waiting := false; ; waiting = true {
		if d, err = diagnose(ctx, cp, cp.Controllers, now); err != nil || d.settled() || time.Now().After(deadline) {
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

// settled reports whether waiting won't change the diagnosis. Otherwise, etcd is restarting on a controller, or the members that respond can elect
// a leader.
func (d diagnosis) settled() bool {
	count := map[data]int{}
	for _, c := range d.candidates {
		count[c.data]++
	}
	return d.state.HasQuorum() || d.interrupted() ||
		count[broken] == 0 && count[available] < etcd.Quorum(etcd.Voters(d.state.Members))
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

// interrupted reports whether an earlier recovery ended before the other controllers could begin to join.
func (d diagnosis) interrupted() bool {
	return slices.ContainsFunc(d.candidates, func(c candidate) bool { return c.role != "" })
}

// working reports whether there's nothing to recover.
func (d diagnosis) working() bool { return d.state.HasQuorum() && !d.interrupted() }

// awaited returns the reachable controllers that an earlier recovery was adding when it ended.
func (d diagnosis) awaited(controllers []*controlplane.Controller) []*controlplane.Controller {
	return slices.DeleteFunc(slices.Clone(controllers), func(m *controlplane.Controller) bool {
		return !slices.ContainsFunc(d.candidates, func(c candidate) bool { return slices.Contains(c.awaits, m.Entry.Conn.Address()) })
	})
}

// plan decides how to recover the control plane. Afterwards, cp only consists of the remaining members.
func (d diagnosis) plan(ctx context.Context, op *operation.Operation, now time.Time) (*recovery, error) {
	cp := op.ControlPlane
	r := &recovery{
		findings: d.findings, voters: etcd.Voters(d.state.Members), survivor: cp.Seed, formed: d.state.HasQuorum(),
		silent: slices.Clone(cp.Unreachable), resumed: d.interrupted(),
	}
	if !r.formed {
		i, err := choose(d.candidates, r.voters)
		if err != nil {
			return nil, op.Preflight(ctx, []error{err})
		}
		r.survivor = cp.Controllers[i]
		if _, r.copy, _ = strings.Cut(d.candidates[i].role, " "); r.copy == "" {
			r.copy = path.Join(r.survivor.Entry.DataDirOrDefault(), "etcd-"+now.UTC().Format("20060102T150405Z"))
		}
	}
	for i, m := range cp.Controllers {
		if m != r.survivor && (!r.formed || d.candidates[i].role == roleExcluded || d.candidates[i].data == missing) {
			r.others = append(r.others, m)
		}
	}
	for _, member := range d.state.Members {
		if !member.Learner && !r.formed && !slices.ContainsFunc(cp.Controllers, func(m *controlplane.Controller) bool { return m.Runs(member) }) {
			r.lost = append(r.lost, member)
		}
	}
	if !r.formed {
		if err := r.check(ctx, op); err != nil {
			return nil, err
		}
		r.survivor.MarkStopped() // so that no step uses its API before it works again
	}
	for _, m := range slices.Concat(r.others, cp.Unreachable) {
		cp.Exclude(m.Entry)
	}
	cp.SetSeed(r.survivor)
	return r, nil
}

// check returns an error with the reasons why the survivor can't become the only member.
func (r *recovery) check(ctx context.Context, op *operation.Operation) error {
	lb := op.LoadBalancer
	var problems []error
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

// mayHaveQuorum reports whether the unreachable members could still have a quorum, if they're running.
func (r *recovery) mayHaveQuorum() bool {
	return len(r.lost) > 0 && len(r.lost) >= etcd.Quorum(r.voters)
}

// stale returns the other controllers that have data of the former control plane.
func (r *recovery) stale() []*controlplane.Controller {
	return slices.DeleteFunc(slices.Clone(r.others), func(m *controlplane.Controller) bool {
		return !m.BelongsToCluster() && !m.EtcdData && m.Facts.Services[k0s.ControllerService] == ""
	})
}
