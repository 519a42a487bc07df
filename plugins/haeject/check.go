package haeject

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/kubectl-ha/kubectl-ha/pkg/etcd"
	"github.com/kubectl-ha/kubectl-ha/pkg/health"
	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/cli"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/controlplane"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/loadbalancer"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/operation"
)

// check finds the controller to remove, and returns all reasons against its removal in one error. It changes nothing on
// the hosts. Afterwards, the control plane only consists of the remaining controllers, and the seed is one of them.
func check(ctx context.Context, op *operation.Operation, r removalOptions) (*removal, error) {
	cp, s := op.ControlPlane, op.Snapshot.Etcd
	l, err := findRemoval(ctx, cp, op.Snapshot, r)
	if err != nil {
		return nil, err
	}
	l.leave()
	l.acceptDown(s)
	l.identified = l.identified || l.host != nil && l.host.Removed(s)
	for _, m := range cp.Controllers() {
		if m.Removed(s) { // it's the next one to remove, and not in the way
			m.Part = machine.Ignored
		}
	}
	problems := l.judge(s, op.Snapshot.Objects.CheckUpgrade())
	return l, op.Preflight(ctx, append(problems, l.checkRemoval(ctx, op)...))
}

// checkReplacement does the same as check for a controller with a replacement. It also returns the reasons why the new
// controller can't join.
func checkReplacement(ctx context.Context, op *operation.Operation, r removalOptions) (*removal, error) {
	cp, s := op.ControlPlane, op.Snapshot.Etcd
	l, err := findRemoval(ctx, cp, op.Snapshot, r)
	if err != nil {
		return nil, err
	}
	if err := l.checkPair(cp); err != nil {
		return nil, &cli.UsageError{Err: err}
	}
	member, exists := s.Member(l.member.ID)
	l.first = !exists || member.Learner || !s.Healthy(member) || l.entry == nil
	var leaving []etcd.Member
	if l.first { // otherwise, it has to be healthy while the new controller joins, like the other members
		l.leave()
		leaving = append(leaving, l.member)
	}
	var problems []error
	l.join, problems = op.CheckJoin(ctx, s.Members, l.ReplacedBy.Growth, leaving...)
	l.leave()
	if exists {
		problems = append(problems, l.judgeMember(s, member)...)
	}
	return l, op.Preflight(ctx, append(problems, l.checkRemoval(ctx, op)...))
}

// mayBeBroken reports whether a controller looks like the one to remove, or like one that AllowUnhealthy tolerates.
// If a replacement joins first, the one to remove has to work until then.
func (r removalOptions) mayBeBroken(c health.Controller) bool {
	isNamed := slices.Contains([]string{c.Name, c.Node, c.Target, c.Address.String()}, strings.ToLower(r.Name))
	if c.MemberID == 0 {
		return isNamed || r.AllowUnhealthy
	}
	return isNamed && r.ReplacedBy == nil
}

// checkPair returns an error if both controllers are the same host or have the same name. With the same name, their
// objects in the API couldn't be told apart.
func (l *removal) checkPair(cp *controlplane.ControlPlane) error {
	const remedy = "run `kubectl ha-eject` without --replace-with first, and then `kubectl ha-join`"
	if l.entry == l.ReplacedBy.Host() {
		return fmt.Errorf("%s is the controller to remove: %s", l.ReplacedBy.Host().Conn, remedy)
	}
	m := l.replacement(cp)
	if m == nil {
		return nil
	}
	for _, name := range []string{m.Name(), m.NodeName()} {
		if slices.Contains(l.names, name) {
			return fmt.Errorf("%s has the same name as the controller it replaces (%q): set a different hostname, or %s",
				m.Conn.Name(), name, remedy)
		}
	}
	return nil
}

// checkRemoval returns the reasons against the removal, except those that judge finds.
func (l *removal) checkRemoval(ctx context.Context, op *operation.Operation) []error {
	op.LoadBalancer.TolerateFailed(ctx)
	problems := append(l.checkRemaining(op.ControlPlane, op.Snapshot), l.checkHost(ctx, op)...)
	problems = slices.Concat(problems, op.LoadBalancer.CheckRemoval(ctx), l.checkWorkloads(op))
	servers := loadbalancer.With(op.ControlPlane.ReservedServers, l.stillServing()...)
	return append(problems, op.LoadBalancer.CheckRunning(ctx, servers)...)
}

// checkWorkloads returns the reasons why k0s's leader must not change. They never prevent removing a controller that
// doesn't work.
func (l *removal) checkWorkloads(op *operation.Operation) []error {
	s := op.Snapshot
	member, exists := s.Etcd.Member(l.member.ID)
	if c, _ := s.ControllerOf(member); exists && s.Etcd.Healthy(member) && c.Serving() {
		return health.Removal(s).Errors()
	}
	op.WarnOfWorkloads()
	return nil
}

// judge returns the reasons why it isn't safe to remove the member now. upgrading is the result of checking for a k0s
// upgrade.
func (l *removal) judge(s etcd.State, upgrading error) []error {
	member, exists := s.Member(l.member.ID)
	if !exists {
		return nil // already removed
	}
	return append(l.judgeMember(s, member), machine.Problems(upgrading)...)
}

// judgeMember returns the reasons why it isn't safe to remove the member from etcd. If a replacement joins first,
// etcd's rules only apply after that, so they aren't checked yet.
func (l *removal) judgeMember(s etcd.State, member etcd.Member) []error {
	var problems []error
	if l.joinsBeforeRemoval() == 0 {
		problems = machine.Problems(etcd.CanRemove(s, member.ID, l.down...))
	}
	if len(problems) > 0 && l.ReplacedBy == nil && etcd.CanRemove(s, member.ID, etcd.Down(s, member.ID)...) == nil {
		problems = append(problems, fmt.Errorf("%s isn't the only unhealthy member: bring the others back first, or use "+
			"--allow-unhealthy to remove the unhealthy members one after another", member))
	}
	if left := etcd.Voters(s.Members) + l.joinsBeforeRemoval() - 1; left == 1 && !member.Learner && !l.AllowSingle {
		problems = append(problems, errors.New("only one controller would remain, with the only copy of the "+
			"cluster's data: add another one first, or use --allow-single"))
	}
	return problems
}

// acceptDown records the other members that are down, if AllowUnhealthy tolerates them. It runs only once, because the
// removal has to stop if another member goes down later.
func (l *removal) acceptDown(s etcd.State) {
	if l.AllowUnhealthy {
		l.down = etcd.Down(s, l.member.ID)
	}
}

// mayBeDown reports whether the host runs a member that's down and that AllowUnhealthy tolerates.
func (l *removal) mayBeDown(m *controlplane.Controller) bool {
	return slices.ContainsFunc(l.down, m.Runs)
}

// checkRemaining returns the problems of the remaining controllers.
func (l *removal) checkRemaining(cp *controlplane.ControlPlane, s *health.Snapshot) []error {
	members := machine.Filter(s.Etcd.Members, func(m etcd.Member) bool { return m.ID != l.member.ID })
	var problems []error
	for _, m := range cp.Unreachable() {
		if l.mayBeDown(m) { // HAProxy keeps the servers of members that are down
			m.Part = machine.Tolerated
			continue
		}
		// For members, judge reports it, but only if no replacement joins first.
		if l.joinsBeforeRemoval() > 0 || !slices.ContainsFunc(members, m.Runs) {
			problems = append(problems, machine.Problems(m.Problem)...)
		}
	}
	// judge reports the unhealthy members, and a learner's API server can't be ready.
	working := machine.Filter(members, func(m etcd.Member) bool { return !m.Idle() && s.Etcd.Healthy(m) })
	return slices.Concat(problems, cp.CompareMembers(members), health.NotServing(s, working...))
}

// checkHost returns the problems of the controller to remove, its Node, and the local files that the removal writes.
func (l *removal) checkHost(ctx context.Context, op *operation.Operation) []error {
	cp := op.ControlPlane
	var problems []error
	problem := func(format string, args ...any) { problems = append(problems, fmt.Errorf(format, args...)) }
	if m := l.host; m != nil {
		if err := l.checkK0s(cp.Seed); err != nil {
			problems = append(problems, err)
		}
		var err error
		if l.backups, err = m.K0s.OwnBackups(ctx); err != nil {
			problems = append(problems, m.At(err))
		}
	} else if address := l.answersAt(ctx, cp); address != "" {
		l.alive = true
		why := "it isn't in the cluster file"
		if l.problem != nil {
			why = l.problem.Error()
		}
		if !l.AllowUnreachable {
			problem("%s can't be reached over SSH (%s), but its API server at %s is running, so k0s can't be stopped: restore "+
				"SSH access, or use --allow-unreachable and run `k0s stop` on it yourself", l.name(), why, address)
		}
	}
	if l.skipDrain() == "" {
		if _, err := drainNode("", cp, l).Detail(ctx); err != nil {
			problems = append(problems, err)
		}
	}
	if dir := filepath.Dir(l.Snapshot); l.Snapshot != "" {
		if info, err := os.Stat(dir); err != nil || !info.IsDir() {
			problem("the directory %s for the etcd snapshot doesn't exist: choose another file with --snapshot", dir)
		}
	}
	if l.entry != nil && l.EditFile {
		if _, _, err := l.editedFile(cp.File.Name, l.entry); err != nil {
			problem("%w, and use --edit-file=false", err)
		}
	}
	return problems
}

// checkK0s returns the problem with k0s on the controller's host, if there is one.
func (l *removal) checkK0s(seed *controlplane.Controller) error {
	m := l.host
	dataDir := m.Entry.DataDirOrDefault()
	switch {
	case m.CA != "" && m.CA != seed.CA:
		return fmt.Errorf("%s belongs to a different cluster than %s: correct the cluster file", m.Conn.Name(),
			seed.Conn.Name())
	case m.Running() && m.Status().Vars.DataDir != "" && m.Status().Vars.DataDir != dataDir:
		return m.At(fmt.Errorf("k0s is running, but its data isn't in %s: change dataDir%s", dataDir,
			controlplane.ToValue(m.Status().Vars.DataDir)))
	case m.Facts.Services[k0s.WorkerService] == "active":
		return fmt.Errorf("%s runs k0s as a worker, not as a controller: correct the host's role in the cluster file",
			m.Conn.Name())
	case (m.Installed() || m.CA != "" || m.EtcdData) && m.Facts.K0sPath == "" && !l.KeepData:
		return fmt.Errorf("%s has k0s data, but no k0s executable to reset it: install k0s at %s", m.Conn.Name(),
			k0s.DefaultBinary)
	case !l.identified && (m.Active() || m.EtcdData):
		return fmt.Errorf("can't tell which etcd member runs on %s: no member has its name or address, and its etcd "+
			"doesn't respond. If it's still a member, run `k0s start` on it, or correct dataDir in the file. If it "+
			"isn't, reset it with `%s`", m.Conn.Name(), machine.ResetCommand(m.Entry))
	}
	return nil
}

// answersAt returns the address at which the controller's API server responds, or an empty string.
func (l *removal) answersAt(ctx context.Context, cp *controlplane.ControlPlane) string {
	for _, address := range l.addresses {
		if to := cp.APIServerAt(address); machine.CompletesHandshake(ctx, cp.Seed.Conn, to) {
			return to
		}
	}
	return ""
}
