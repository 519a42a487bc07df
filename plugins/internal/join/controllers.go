// Package join starts the first controller of a cluster, and adds controllers and workers to it.
package join

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/kubectl-ha/kubectl-ha/pkg/etcd"
	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
	"github.com/kubectl-ha/kubectl-ha/pkg/step"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/controlplane"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/k0sconfig"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
)

// Controllers makes ready members of these controllers. It starts those that already are members. If a join fails, it
// only resets the host if that's in mayReset.
func Controllers(cp *controlplane.Scope, hosts, mayReset []*controlplane.Controller) step.Step {
	return step.Step{
		Skip: func(ctx context.Context) (string, error) {
			if len(joining(ctx, cp, hosts)) == 0 {
				return fmt.Sprintf("all %d controllers have joined", len(cp.Controllers())), nil
			}
			return "", nil
		},
		Detail: func(ctx context.Context) ([]string, error) { return detailJoin(ctx, cp, hosts) },
		Run:    func(ctx context.Context) error { return joinControllers(ctx, cp, joining(ctx, cp, hosts), mayReset) },
	}
}

// joining returns the controllers that aren't ready members yet.
func joining(ctx context.Context, cp *controlplane.Scope, hosts []*controlplane.Controller) []*controlplane.Controller {
	var ready sync.Map
	_ = machine.Each(ctx, hosts, cp.Parallel, func(ctx context.Context, m *controlplane.Controller) error {
		if m != cp.Seed && cp.IsVoter(m) && m.Running() && m.Ready(ctx) == nil {
			ready.Store(m, true)
		}
		return nil
	})
	return slices.DeleteFunc(slices.Clone(hosts), func(m *controlplane.Controller) bool {
		_, isReady := ready.Load(m)
		return isReady || m == cp.Seed
	})
}

func detailJoin(ctx context.Context, cp *controlplane.Scope, hosts []*controlplane.Controller) ([]string, error) {
	var lines []string
	for _, m := range joining(ctx, cp, hosts) {
		if cp.IsMember(m) {
			lines = append(lines, m.Name()+": start k0s")
			continue
		}
		detail, err := m.DetailConfig(ctx, k0sconfig.ForNew(cp, m),
			"write k0s.yaml, install and start k0s, wait until it's an etcd "+
				"voter and its API server is ready")
		if err != nil {
			return nil, err
		}
		lines = slices.Concat(lines, detailManifests(cp, m), detail)
	}
	return lines, nil
}

// joinControllers adds the controllers one after another, because etcd allows only one learner at a time. To save time,
// it starts a host as soon as the previous one is a voter, before that one's API server is ready.
func joinControllers(ctx context.Context, cp *controlplane.Scope, hosts, mayReset []*controlplane.Controller) error {
	if members, err := cp.EtcdMembers(ctx); err == nil && len(members) == 1 && cp.Existed() &&
		k0s.JoinsAsVoter(cp.Version()) {
		cp.Report.Warn("with this version of k0s, the API pauses for a few seconds while the second controller joins")
	}
	newcomers, err := stopNewcomers(ctx, cp, hosts)
	if err != nil {
		return err
	}
	token, err := prepareJoin(ctx, cp, newcomers, len(hosts))
	if err != nil {
		return errors.Join(err, withdrawToken(ctx, cp, controlplane.Machines(hosts), token))
	}
	ready := make(chan error, len(hosts))
	started := 0
	var failed error
	for _, m := range hosts {
		if failed = enter(ctx, cp, m, newcomers); failed != nil {
			// Invalidate the token first, so that k0s on the host can't join again.
			failed = errors.Join(failed, withdrawToken(ctx, cp, controlplane.Machines(hosts), token),
				undoJoin(ctx, cp, m, slices.Contains(mayReset, m)))
			token = nil
			break
		}
		started++
		go func() { ready <- awaitReady(ctx, cp, m) }()
	}
	errs := []error{failed}
	for range started {
		errs = append(errs, <-ready)
	}
	return errors.Join(append(errs, withdrawToken(ctx, cp, controlplane.Machines(hosts), token))...)
}

// prepareJoin writes the user's manifests, the token and k0s.yaml to the hosts that aren't members yet, and installs
// the k0s service. The token is valid long enough for this many controllers to start.
func prepareJoin(ctx context.Context, cp *controlplane.Scope, newcomers []*controlplane.Controller,
	starts int) (*k0s.Token, error) {
	if len(newcomers) == 0 {
		return nil, nil
	}
	token, err := createToken(ctx, cp, "controller", starts)
	if err != nil {
		return nil, err
	}
	return token, machine.Each(ctx, newcomers, cp.Parallel, func(ctx context.Context, m *controlplane.Controller) error {
		cp.Report.Host(m.Name()).Update("installing")
		if cp.Observed(m).Token { // k0s can't join with old data
			if err := m.Stop(ctx); err != nil {
				return err
			}
			if err := moveJoinData(ctx, cp, m); err != nil {
				return err
			}
		}
		if err := copyManifests(ctx, cp, m, newcomers); err != nil {
			return err
		}
		if err := m.K0s.WriteToken(ctx, *token); err != nil {
			return err
		}
		return install(ctx, cp, m, k0s.TokenPath, k0sconfig.KeptFlags(cp))
	})
}

// moveJoinData moves aside the etcd data that an unfinished join has left on a host, if there is any. The member may
// have become a voter without its files showing that, so the data stays on the disk. k0s must be stopped.
func moveJoinData(ctx context.Context, cp *controlplane.Scope, m *controlplane.Controller) error {
	if found, err := m.K0s.HasEtcdData(ctx); err != nil || !found {
		return err
	}
	kept := k0s.KeptDataPath(time.Now())
	if err := m.K0s.MoveEtcdData(ctx, kept); err != nil {
		return err
	}
	cp.Report.Warn(fmt.Sprintf("%s has etcd data from an unfinished join, which is now in %s: delete it if you "+
		"don't need it", m.Name(), kept))
	return nil
}

// stopNewcomers returns the hosts that join as new members, and so need a token. It stops k0s on them, and removes
// their old etcd members that have no data.
func stopNewcomers(ctx context.Context, cp *controlplane.Scope,
	hosts []*controlplane.Controller) ([]*controlplane.Controller, error) {
	var newcomers []*controlplane.Controller
	for _, m := range hosts {
		joined, err := stopUnlessJoined(ctx, cp, m)
		if err != nil {
			return nil, err
		}
		if !joined {
			newcomers = append(newcomers, m)
		}
	}
	return newcomers, nil
}

// stopUnlessJoined reports whether the host is a member, or can continue an interrupted join. A host without etcd data
// joins as a new member. stopUnlessJoined stops k0s on it first, because k0s could still join with an old token.
func stopUnlessJoined(ctx context.Context, cp *controlplane.Scope, m *controlplane.Controller) (bool, error) {
	data, err := m.K0s.HasEtcdData(ctx)
	if err != nil {
		return false, m.At(err)
	}
	member, err := memberOf(ctx, cp, m) // after HasEtcdData, because etcd adds a member before it has data
	known := err == nil
	if err != nil && !errors.Is(err, errNoMember) {
		return false, err
	}
	if data || known && !member.Idle() {
		return known, nil
	}
	if err := m.Stop(ctx); err != nil {
		return false, m.At(err)
	}
	// k0s may have joined before it stopped.
	if data, err = m.K0s.HasEtcdData(ctx); err != nil || data {
		return data, m.At(err)
	}
	return false, removeIdle(ctx, cp, m)
}

// removeIdle removes the etcd member of a host that has never started and has no data. That happens if k0s is stopped
// right after it has asked to join. etcd allows only one learner, so this one would block all others. If k0s has added
// it as a voter, its address couldn't be added again.
func removeIdle(ctx context.Context, cp *controlplane.Scope, m *controlplane.Controller) error {
	member, err := memberOf(ctx, cp, m)
	if errors.Is(err, errNoMember) {
		return nil
	}
	if err != nil {
		return err
	}
	return changeMember(ctx, cp, controlplane.Etcd.RemoveIdle, member)
}

// changeMember sends a request about a member to the seed's etcd.
func changeMember(ctx context.Context, cp *controlplane.Scope,
	request func(controlplane.Etcd, context.Context, etcd.Member) error,
	member etcd.Member) error {
	client, err := cp.Etcd(ctx)
	if err != nil {
		return err
	}
	return request(client, ctx, member)
}

// enter starts a controller and waits until it's an etcd voter. It promotes the learner itself, because k0s only looks
// for learners now and then.
func enter(ctx context.Context, cp *controlplane.Scope, m *controlplane.Controller,
	newcomers []*controlplane.Controller) error {
	line := cp.Report.Host(m.Name())
	line.Update("starting")
	if slices.Contains(newcomers, m) { // etcd may have added a member for it after k0s was stopped
		if err := removeIdle(ctx, cp, m); err != nil {
			return err
		}
	}
	if err := m.K0s.Start(ctx); err != nil {
		return m.At(err)
	}
	line.Update("joining etcd")
	var member etcd.Member
	err := cp.AwaitStart(ctx, m.Machine, m.Name()+" is an etcd voter", func(ctx context.Context) (err error) {
		switch member, err = memberOf(ctx, cp, m); {
		case err != nil:
			return err
		case member.Name == "":
			return fmt.Errorf("%s hasn't started", member)
		case member.Learner:
			return changeMember(ctx, cp, controlplane.Etcd.Promote, member)
		}
		return nil
	})
	if err != nil {
		return err
	}
	cp.AddVoter(member)
	line.Update("waiting for its API server")
	return nil
}

// undoTimeout limits how long undoing a join may take. Without its etcd member, k0s takes half a minute to stop.
const undoTimeout = 2 * time.Minute

// undoJoin undoes a failed join: it removes the member, and rolls back the host. A working voter stays. Before v1.35.5,
// k0s adds voters instead of learners, and they count toward the quorum even if they never start. If the run was
// interrupted, undoJoin does nothing, because the next run continues the join.
func undoJoin(ctx context.Context, cp *controlplane.Scope, m *controlplane.Controller, mayReset bool) error {
	if ctx.Err() != nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, undoTimeout)
	defer cancel()
	partlyJoined := func(err error) error {
		return fmt.Errorf("%s is only partly joined: %w: rerun the command, or `kubectl ha recover -f FILE` if etcd "+
			"has lost its quorum", m.Conn.Name(), err)
	}
	member, err := memberOf(ctx, cp, m)
	if err != nil && !errors.Is(err, errNoMember) {
		return partlyJoined(err)
	}
	if err == nil && !member.Idle() {
		return nil
	}
	// Remove the learner even if its host is unreachable, because etcd allows only one. Remove it before k0s stops: if
	// it has just become a voter, stopping it first could cost the quorum.
	if err == nil {
		if err := changeMember(ctx, cp, controlplane.Etcd.RemoveIdle, member); err != nil {
			return partlyJoined(err)
		}
	}
	if err := rollBackHost(ctx, cp, m, mayReset); err != nil {
		return fmt.Errorf("%s is only partly joined: %w: rerun the command once it's reachable", m.Conn.Name(), err)
	}
	return nil
}

// rollBackHost stops k0s on a host that has failed to join. If it may not reset the host, it moves aside what the join
// has left there.
func rollBackHost(ctx context.Context, cp *controlplane.Scope, m *controlplane.Controller, mayReset bool) error {
	service := m.Conn.Service(k0s.ControllerService)
	if err := service.Stop(ctx); err != nil {
		return err
	}
	if mayReset {
		return m.K0s.Reset(ctx)
	}
	if err := service.Disable(ctx); err != nil {
		return err
	}
	cp.Report.Warn(fmt.Sprintf("%s wasn't reset, because that could delete files from before this run. It may have the "+
		"cluster's private keys. If you don't join it again, clean it with: %s", m.Name(), machine.CleanCommand(m.Entry)))
	if err := moveJoinData(ctx, cp, m); err != nil || !m.New {
		return err
	}
	return m.K0s.MovePKI(ctx, k0s.KeptDataPath(time.Now())) // so that the next run prepares the host again
}

// memberOf returns the host's entry in etcd's member list, or errNoMember.
func memberOf(ctx context.Context, cp *controlplane.Scope, m *controlplane.Controller) (etcd.Member, error) {
	members, err := cp.EtcdMembers(ctx)
	if err != nil {
		return etcd.Member{}, err
	}
	member, found := etcd.ByAddress(members, m.Address)
	if !found {
		return member, errNoMember
	}
	return member, nil
}

var errNoMember = errors.New("it isn't in etcd's member list yet")
