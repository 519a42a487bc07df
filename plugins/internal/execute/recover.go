package execute

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"time"

	"github.com/kubectl-ha/kubectl-ha/pkg/etcd"
	"github.com/kubectl-ha/kubectl-ha/pkg/haproxy"
	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
	"github.com/kubectl-ha/kubectl-ha/pkg/plan"
	"github.com/kubectl-ha/kubectl-ha/pkg/step"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/controlplane"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/loadbalancer"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/operation"
)

// apiTimeout limits how long an API server may take to respond. Without a quorum, it never does.
const apiTimeout = 5 * time.Second

// checkSurvivor returns the reasons why the survivor can't become the only member.
func (e *Executor) checkSurvivor(ctx context.Context, survivor *controlplane.Controller) []error {
	cp, lb := e.op.ControlPlane, e.op.LoadBalancer
	var moves []controlplane.Move
	for _, c := range plan.Candidates(e.state) {
		if member, _ := (etcd.State{Members: c.View.Members}).Member(c.View.Status.ID); c.MovedFrom.IsValid() {
			moves = append(moves, controlplane.Move{Controller: cp.Find(c.ID), Member: member, From: c.MovedFrom})
		}
	}
	for _, problem := range lb.Problems() {
		cp.Report.Warn(fmt.Sprintf("%v: it keeps its servers", problem))
	}
	err := errors.Join(checkNoQuorumElsewhere(ctx, lb, survivor), survivor.At(survivor.K0s.CheckCopy(ctx)))
	return slices.Concat(cp.CheckMoves(ctx, moves), machine.Problems(err), lb.CheckConfigured(), lb.Check(ctx, nil, nil))
}

// checkNoQuorumElsewhere returns an error if the API works through the load balancer. In that case, the unreachable
// controllers have the quorum.
func checkNoQuorumElsewhere(ctx context.Context, lb *loadbalancer.LoadBalancer, survivor *controlplane.Controller) error {
	ctx, cancel := context.WithTimeout(ctx, apiTimeout)
	defer cancel()
	k, err := survivor.API(ctx)
	if err != nil {
		return survivor.At(err)
	}
	if _, err := lb.Reach(ctx, k, survivor.Conn); err != nil {
		return nil //nolint:nilerr // that's the normal case
	}
	return errors.New("the API still works at " + lb.Config.APIServer() +
		", so the unreachable controllers have the quorum: check the network between them and " + survivor.Name())
}

func (e *Executor) stopControllers(a plan.StopControllers) step.Step {
	s := e.op.Settings
	stop := func(ctx context.Context, m *controlplane.Controller) error {
		checkpoint := a.Checkpoints[m.Entry.Conn.ID()]
		if !m.Installed() {
			return m.K0s.WriteCheckpoint(ctx, checkpoint)
		}
		if err := m.ReleaseAddress(ctx); err != nil {
			return err
		}
		if err := m.K0s.Halt(ctx, checkpoint); err != nil {
			return err
		}
		m.MarkStopped()
		s.Report.Host(m.Name()).Done("stopped")
		if m.Entry.Conn.ID() == a.StaysEnabled.ID { // an earlier recovery may have disabled it
			return m.Conn.Service(k0s.ControllerService).Enable(ctx)
		}
		return m.Conn.Service(k0s.ControllerService).Disable(ctx)
	}
	return step.Step{
		Run: func(ctx context.Context) error { return machine.Each(ctx, e.Controllers(a.Hosts), 0, stop) },
		Undo: func(ctx context.Context) error {
			if e.done.changedData || len(a.Rollback) == 0 {
				return step.ErrIrreversible
			}
			return machine.Each(ctx, e.Controllers(a.Rollback), s.Parallel, resume)
		},
	}
}

// resume starts k0s again on a controller that a failed run has stopped.
func resume(ctx context.Context, m *controlplane.Controller) error {
	service := m.Conn.Service(k0s.ControllerService)
	return errors.Join(service.Enable(ctx), service.Start(ctx), m.K0s.DeleteCheckpoint(ctx))
}

func deleteCheckpoint(ctx context.Context, m *controlplane.Controller) error {
	if err := m.Conn.Service(k0s.ControllerService).Enable(ctx); err != nil {
		return err
	}
	return m.K0s.DeleteCheckpoint(ctx)
}

// routeTo makes a controller HAProxy's only server.
func routeTo(lb *loadbalancer.LoadBalancer, m *controlplane.Controller) step.Step {
	servers := func() ([]haproxy.BackendServer, bool) {
		return []haproxy.BackendServer{{Name: m.Name(), Address: m.Address, Active: true}}, true
	}
	s := loadbalancer.Configure("", "", lb, servers, nil)
	configure := s.Run
	s.Run = func(ctx context.Context) error {
		ctx, cancel := context.WithTimeout(ctx, routeTimeout)
		defer cancel()
		return kube.Wait(ctx, machine.PollInterval, configure)
	}
	if len(lb.Config.Hosts) > 0 {
		s.Skip = nil
	}
	return s
}

func copyData(m *controlplane.Controller, to string) step.Step {
	return step.Step{
		Detail: func(context.Context) ([]string, error) { return []string{m.Name() + ": " + to}, nil },
		Run:    func(ctx context.Context) error { return m.At(m.K0s.CopyEtcdData(ctx, to)) },
	}
}

func (e *Executor) forceNewCluster(a plan.ForceNewCluster) step.Step {
	m := e.controller(a.On)
	return step.Step{
		Detail: func(context.Context) ([]string, error) {
			return []string{m.Name() + ": run etcd once with --force-new-cluster"}, nil
		},
		Run: func(ctx context.Context) error {
			e.done.changedData = true
			return runIsolated(ctx, e.op.ControlPlane, m, a.Checkpoint)
		},
	}
}

func writeAddress(cp *controlplane.ControlPlane, m *controlplane.Controller) step.Step {
	return step.Step{
		Detail: func(ctx context.Context) ([]string, error) { return cp.DetailAddress(ctx, m) },
		Run:    func(ctx context.Context) error { return cp.WriteAddress(ctx, m) },
	}
}

func (e *Executor) moveDataAside(a plan.MoveDataAside) step.Step {
	overwritten := e.found.restore.overwrittenOn
	hosts := machine.Filter(e.Controllers(a.Hosts), func(m *controlplane.Controller) bool {
		return m.EtcdData || m.BelongsToCluster() || len(overwritten(m)) > 0
	})
	to := k0s.KeptDataPath(time.Now()) // an interrupted run's folder may have other data
	move := func(ctx context.Context, m *controlplane.Controller) error {
		if checkpoint, mayRun := a.Checkpoints[m.Entry.Conn.ID()]; mayRun && m.Installed() {
			if err := m.K0s.Halt(ctx, checkpoint); err != nil {
				return err
			}
			m.MarkStopped()
		}
		if err := m.K0s.MoveEtcdData(ctx, to); err != nil {
			return err
		}
		if err := m.K0s.KeepSettings(ctx, to, overwritten(m)...); err != nil {
			return err
		}
		return m.K0s.DropPrevious(ctx) // an interrupted update no longer has anything to roll back to
	}
	return step.Step{
		Skip: step.SkipIfNone(func() []*controlplane.Controller { return hosts }, "there is none"),
		Detail: func(context.Context) ([]string, error) {
			var lines []string
			for _, m := range hosts {
				lines = append(lines, m.Name()+": move it to "+to)
			}
			return lines, nil
		},
		Run: func(ctx context.Context) error {
			e.done.changedData = true
			return machine.Each(ctx, hosts, e.op.Settings.Parallel, move)
		},
	}
}

// checkAPI returns the check of plan.VerifyAPI.
func checkAPI(op *operation.Operation, joining []*controlplane.Controller) operation.Check {
	return operation.Check{Name: "load balancer", Run: func(ctx context.Context) (string, error) {
		lb := op.LoadBalancer.Config
		if lb.OnControllers {
			if holders := op.ControlPlane.HoldersAmong(ctx, joining); len(holders) > 0 {
				return fmt.Sprintf("%s has the address %s, and joins next", holders[0].Name(), lb.Address), nil
			}
		}
		return op.CheckAPI(ctx)
	}}
}

// routeTimeout is how long HAProxy needs to notice that the others have stopped. Before that, it doesn't give up its
// last healthy server.
const routeTimeout = 15 * time.Second

// runIsolated runs the host's etcd until it's the only member, and has the host's address.
func runIsolated(ctx context.Context, cp *controlplane.ControlPlane, m *controlplane.Controller, checkpoint k0s.Checkpoint) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	untilDone, done := io.Pipe()
	ended := make(chan error, 1)
	go func() {
		err := m.K0s.IsolateEtcd(ctx, m.Name(), checkpoint, untilDone)
		cancel(errors.New("etcd has stopped"))
		ended <- err
	}()
	err := cp.Await(ctx, m.Name()+" is the only etcd member", func(ctx context.Context) error {
		state, clients, err := cp.Ask(ctx, []*controlplane.Controller{m})
		switch {
		case err != nil:
			m.MarkStopped() // to connect again
			return err
		case len(state.Members) != 1 || !state.HasQuorum():
			return fmt.Errorf("it has %d members", len(state.Members))
		}
		if move, moved := m.Moved(m.MemberID(), state.Members); moved {
			return clients[m.MemberID()].SetPeer(ctx, move.Member, etcd.PeerAt(m.Address))
		}
		return nil
	})
	_ = done.Close() // stops etcd
	m.MarkStopped()
	return errors.Join(err, m.At(<-ended))
}

func deleteStaleObjects(cp *controlplane.ControlPlane, returning []*controlplane.Controller) step.Step {
	return step.Step{
		Run: func(ctx context.Context) error {
			k, err := cp.API(ctx)
			if err != nil {
				return err
			}
			if err := k.DeleteLeaderLeases(ctx); err != nil {
				return err
			}
			members, err := cp.EtcdMembers(ctx)
			if err != nil {
				return err
			}
			objects, err := k.EtcdMembers(ctx)
			if err != nil {
				return err
			}
			for _, object := range objects {
				owns := func(m *controlplane.Controller) bool { return m.Name() == object.Name }
				if owns(cp.Seed) || slices.ContainsFunc(returning, owns) || isMember(object, members) {
					continue
				}
				if err := k.DeleteController(ctx, object); err != nil {
					return err
				}
				cp.Report.Host(object.Name).Done("deleted its objects")
			}
			return nil
		},
	}
}

func isMember(object kube.EtcdMember, members []etcd.Member) bool {
	id, err := strconv.ParseUint(object.MemberID, 16, 64)
	return err != nil || etcd.Member{ID: id}.In(members)
}
