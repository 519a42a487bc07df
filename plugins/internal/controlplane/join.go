package controlplane

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/kubectl-ha/kubectl-ha/pkg/etcd"
	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
	"github.com/kubectl-ha/kubectl-ha/pkg/step"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
)

// Join makes ready members of these controllers. It starts those that already are members. If a join fails, Join only
// resets the host if it's in mayReset.
func Join(cp *ControlPlane, hosts, mayReset []*Controller) step.Step {
	return step.Step{
		Skip: func(ctx context.Context) (string, error) {
			if len(cp.joining(ctx, hosts)) == 0 {
				return fmt.Sprintf("all %d controllers have joined", len(cp.Controllers())), nil
			}
			return "", nil
		},
		Detail: func(ctx context.Context) ([]string, error) { return cp.detailJoin(ctx, hosts) },
		Run:    func(ctx context.Context) error { return cp.join(ctx, cp.joining(ctx, hosts), mayReset) },
	}
}

// joining returns the controllers that aren't ready members yet.
func (cp *ControlPlane) joining(ctx context.Context, hosts []*Controller) []*Controller {
	var ready sync.Map
	_ = machine.Each(ctx, hosts, cp.Parallel, func(ctx context.Context, m *Controller) error {
		if m != cp.Seed && m.Voter && m.Running() && m.Ready(ctx) == nil {
			ready.Store(m, true)
		}
		return nil
	})
	return slices.DeleteFunc(slices.Clone(hosts), func(m *Controller) bool {
		_, isReady := ready.Load(m)
		return isReady || m == cp.Seed
	})
}

func (cp *ControlPlane) detailJoin(ctx context.Context, hosts []*Controller) ([]string, error) {
	var lines []string
	for _, m := range cp.joining(ctx, hosts) {
		if cp.isMember(m) {
			lines = append(lines, m.Name()+": start k0s")
			continue
		}
		detail, err := m.DetailConfig(ctx, cp.newConfig(m), "write k0s.yaml, install and start k0s, wait until it's an etcd "+
			"voter and its API server is ready")
		if err != nil {
			return nil, err
		}
		lines = slices.Concat(lines, cp.detailManifests(m), detail)
	}
	return lines, nil
}

// join adds the controllers one after another, because etcd allows only one learner at a time. To save time, it starts
// a host as soon as the previous one is a voter, before that one's API server is ready.
func (cp *ControlPlane) join(ctx context.Context, hosts, mayReset []*Controller) error {
	if members, err := cp.EtcdMembers(ctx); err == nil && len(members) == 1 && cp.Existed() &&
		k0s.JoinsAsVoter(cp.Version()) {
		cp.Report.Warn("with this version of k0s, the API pauses for a few seconds while the second controller joins")
	}
	token, err := cp.prepareJoin(ctx, hosts)
	if err != nil {
		return errors.Join(err, cp.withdrawToken(ctx, Machines(hosts), token))
	}
	ready := make(chan error, len(hosts))
	started := 0
	var failed error
	for _, m := range hosts {
		if failed = cp.enter(ctx, m); failed != nil {
			// Invalidate the token first, so that k0s on the host can't join again.
			failed = errors.Join(failed, cp.withdrawToken(ctx, Machines(hosts), token),
				cp.undoJoin(ctx, m, slices.Contains(mayReset, m)))
			token = nil
			break
		}
		started++
		go func() { ready <- cp.awaitReady(ctx, m) }()
	}
	errs := []error{failed}
	for range started {
		errs = append(errs, <-ready)
	}
	return errors.Join(append(errs, cp.withdrawToken(ctx, Machines(hosts), token))...)
}

// createToken creates a join token for this many hosts. Its expiry only matters if the program is killed before it can
// invalidate the token. Without a load balancer in front of the controllers, hosts join through the seed, because the
// address in k0s's token may not respond: it can belong to a controller that's down, or be a virtual one that no
// controller has yet.
func (cp *ControlPlane) createToken(ctx context.Context, role string, hosts int) (*k0s.Token, error) {
	expiry := time.Duration(hosts+1) * max(cp.Timeout, 5*time.Minute)
	token, err := cp.Seed.K0s.CreateToken(ctx, role, expiry)
	if err != nil {
		return nil, cp.Seed.At(err)
	}
	lb := cp.File.LoadBalancer
	port := lb.Ports.ControllerJoin
	if role == "worker" {
		port = lb.Ports.KubeAPI
	}
	if !lb.Internal() && (role == "worker" || !lb.OnControllers) { // workers keep using the token's address
		return &token, nil
	}
	token, err = token.For("https://" + netip.AddrPortFrom(cp.Seed.Address, uint16(port)).String())
	return &token, cp.Seed.At(err)
}

// WithToken creates a join token for the role "worker" or "controller", and calls a function that gives it to the
// hosts. Then it invalidates the token and overwrites its copies on the hosts.
func (cp *ControlPlane) WithToken(ctx context.Context, role string, hosts []*machine.Machine,
	use func(k0s.Token) error) error {
	token, err := cp.createToken(ctx, role, len(hosts))
	if err != nil {
		return err
	}
	return errors.Join(use(*token), cp.withdrawToken(ctx, hosts, token))
}

// withdrawToken invalidates the token and overwrites its copies on the hosts. If the run was interrupted, it leaves
// that to the next run, which may continue a join that needs it.
func (cp *ControlPlane) withdrawToken(ctx context.Context, hosts []*machine.Machine, token *k0s.Token) error {
	if token == nil || ctx.Err() != nil {
		return nil
	}
	err := cp.Seed.At(cp.Seed.K0s.InvalidateTokens(ctx))
	return errors.Join(err, cp.EachHost(ctx, hosts, func(ctx context.Context, m *machine.Machine) error {
		return m.K0s.ClearToken(ctx)
	}))
}

// prepareJoin writes the user's manifests, the token and k0s.yaml to all hosts that aren't members yet, and installs
// the k0s service.
func (cp *ControlPlane) prepareJoin(ctx context.Context, hosts []*Controller) (*k0s.Token, error) {
	newcomers, err := cp.stopNewcomers(ctx, hosts)
	if err != nil || len(newcomers) == 0 {
		return nil, err
	}
	token, err := cp.createToken(ctx, "controller", len(hosts))
	if err != nil {
		return nil, err
	}
	return token, machine.Each(ctx, newcomers, cp.Parallel, func(ctx context.Context, m *Controller) error {
		cp.Report.Host(m.Name()).Update("installing")
		if m.leftover { // k0s can't join with old data
			if err := m.Stop(ctx); err != nil {
				return err
			}
			if err := cp.moveJoinData(ctx, m); err != nil {
				return err
			}
		}
		if err := cp.copyManifests(ctx, m); err != nil {
			return err
		}
		if err := m.K0s.WriteToken(ctx, *token); err != nil {
			return err
		}
		return cp.install(ctx, m, k0s.TokenPath, cp.KeptFlags())
	})
}

// moveJoinData moves aside the etcd data that an unfinished join has left on a host, if there is any. If a recovery has
// removed the member, that data may have changes that the others lack. k0s must be stopped.
func (cp *ControlPlane) moveJoinData(ctx context.Context, m *Controller) error {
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
func (cp *ControlPlane) stopNewcomers(ctx context.Context, hosts []*Controller) ([]*Controller, error) {
	var newcomers []*Controller
	for _, m := range hosts {
		joined, err := cp.stopUnlessJoined(ctx, m)
		if err != nil {
			return nil, err
		}
		if m.newcomer = !joined; m.newcomer {
			newcomers = append(newcomers, m)
		}
	}
	return newcomers, nil
}

// stopUnlessJoined reports whether the host is a member, or can continue an interrupted join. A host without etcd data
// joins as a new member. stopUnlessJoined stops k0s on it first, because k0s could still join with an old token.
func (cp *ControlPlane) stopUnlessJoined(ctx context.Context, m *Controller) (bool, error) {
	data, err := m.K0s.HasEtcdData(ctx)
	if err != nil {
		return false, m.At(err)
	}
	member, err := cp.memberOf(ctx, m) // after HasEtcdData, because etcd adds a member before it has data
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
	return false, cp.removeIdle(ctx, m)
}

// removeIdle removes the etcd member of a host that has never started and has no data. That happens if k0s is stopped
// right after it has asked to join. etcd allows only one learner, so this one would block all others. If k0s has added
// it as a voter, its address couldn't be added again.
func (cp *ControlPlane) removeIdle(ctx context.Context, m *Controller) error {
	member, err := cp.memberOf(ctx, m)
	if errors.Is(err, errNoMember) {
		return nil
	}
	if err != nil {
		return err
	}
	return cp.changeMember(ctx, Etcd.RemoveIdle, member)
}

// changeMember sends a request about a member to the seed's etcd.
func (cp *ControlPlane) changeMember(ctx context.Context, request func(Etcd, context.Context, etcd.Member) error,
	member etcd.Member) error {
	client, err := cp.Etcd(ctx)
	if err != nil {
		return err
	}
	return request(client, ctx, member)
}

// enter starts a controller and waits until it's an etcd voter. It promotes the learner itself, because k0s only looks
// for learners now and then.
func (cp *ControlPlane) enter(ctx context.Context, m *Controller) error {
	line := cp.Report.Host(m.Name())
	line.Update("starting")
	if m.newcomer { // etcd may have added a member for it after k0s was stopped
		if err := cp.removeIdle(ctx, m); err != nil {
			return err
		}
	}
	if err := m.K0s.Start(ctx); err != nil {
		return m.At(err)
	}
	line.Update("joining etcd")
	err := cp.AwaitStart(ctx, m.Machine, m.Name()+" is an etcd voter", func(ctx context.Context) error {
		member, err := cp.memberOf(ctx, m)
		switch {
		case err != nil:
			return err
		case member.Name == "":
			return fmt.Errorf("%s hasn't started", member)
		case member.Learner:
			return cp.changeMember(ctx, Etcd.Promote, member)
		}
		return nil
	})
	if err != nil {
		return err
	}
	m.Voter = true
	line.Update("waiting for its API server")
	return nil
}

// undoTimeout limits how long undoing a join may take. Without its etcd member, k0s takes half a minute to stop.
const undoTimeout = 2 * time.Minute

// undoJoin undoes a failed join: it removes the member, and rolls back the host. A working voter stays. Before v1.35.5,
// k0s adds voters instead of learners, and they count toward the quorum even if they never start. If the run was
// interrupted, undoJoin does nothing, because the next run continues the join.
func (cp *ControlPlane) undoJoin(ctx context.Context, m *Controller, mayReset bool) error {
	if ctx.Err() != nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, undoTimeout)
	defer cancel()
	partlyJoined := func(err error) error {
		return fmt.Errorf("%s is only partly joined: %w: rerun the command, or `kubectl ha-recover -f FILE` if etcd "+
			"has lost its quorum", m.Conn.Name(), err)
	}
	member, err := cp.memberOf(ctx, m)
	if err != nil && !errors.Is(err, errNoMember) {
		return partlyJoined(err)
	}
	if err == nil && !member.Idle() {
		return nil
	}
	// Remove the learner even if its host is unreachable, because etcd allows only one. Remove it before k0s stops: if
	// it has just become a voter, stopping it first could cost the quorum.
	if err == nil {
		if err := cp.changeMember(ctx, Etcd.RemoveIdle, member); err != nil {
			return partlyJoined(err)
		}
	}
	if err := cp.rollBackHost(ctx, m, mayReset); err != nil {
		return fmt.Errorf("%s is only partly joined: %w: rerun the command once it's reachable", m.Conn.Name(), err)
	}
	return nil
}

// rollBackHost stops k0s on a host that has failed to join. If it may not reset the host, it moves aside what the join
// has left there.
func (cp *ControlPlane) rollBackHost(ctx context.Context, m *Controller, mayReset bool) error {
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
	if err := cp.moveJoinData(ctx, m); err != nil || !m.New {
		return err
	}
	return m.K0s.MovePKI(ctx, k0s.KeptDataPath(time.Now())) // so that the next run prepares the host again
}
