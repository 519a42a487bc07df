package execute

import (
	"context"
	"errors"
	"fmt"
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
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/k0sconfig"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/loadbalancer"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/preflight"
)

// apiTimeout limits how long an API server may take to respond. Without a quorum, it never does.
const apiTimeout = 5 * time.Second

// checkSurvivor returns the reasons why the survivor can't become the only member.
func (e *Executor) checkSurvivor(ctx context.Context, survivor *controlplane.Controller) []error {
	cp, lb := e.cp, e.lb
	var moves []controlplane.Move
	for _, c := range plan.Candidates(e.cp.State) {
		if member, _ := (etcd.State{Members: c.View.Members}).Member(c.View.Status.ID); c.MovedFrom.IsValid() {
			moves = append(moves, controlplane.Move{Controller: cp.Find(c.ID), Member: member, From: c.MovedFrom})
		}
	}
	for _, h := range lb.Unreachable {
		cp.Report.Warn(fmt.Sprintf("%v: it keeps its servers", h.Problem))
	}
	err := errors.Join(checkNoQuorumElsewhere(ctx, lb, survivor), survivor.At(survivor.K0s.CheckCopy(ctx)))
	return slices.Concat(preflight.Moves(ctx, cp, moves), machine.Problems(err), lb.CheckConfigured(), lb.Check(ctx, nil, nil))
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
	s := e.cp.Settings
	stop := func(ctx context.Context, m *controlplane.Controller) error {
		checkpoint := a.Checkpoints[m.ID()]
		if !m.Installed() {
			return m.K0s.WriteCheckpoint(ctx, checkpoint)
		}
		if err := m.ReleaseAddress(ctx); err != nil {
			return err
		}
		if err := m.Halt(ctx, checkpoint); err != nil {
			return err
		}
		s.Report.Host(m.Name()).Done("stopped")
		if m.ID() == a.StaysEnabled.ID { // an earlier recovery may have disabled it
			return m.Conn.Service(k0s.ControllerService).Enable(ctx)
		}
		return m.Conn.Service(k0s.ControllerService).Disable(ctx)
	}
	return step.Step{
		Run: func(ctx context.Context) error { return machine.Each(ctx, e.cp.FindAll(a.Hosts), 0, stop) },
		Undo: func(ctx context.Context) error {
			if e.done.changedData || len(a.Rollback) == 0 {
				return step.ErrIrreversible
			}
			return machine.Each(ctx, e.cp.FindAll(a.Rollback), s.Parallel, resume)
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
	s := loadbalancer.Configure(lb, servers, nil)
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
			return runIsolated(ctx, e.cp, m, a.Checkpoint)
		},
	}
}

func writeAddress(cp *controlplane.Scope, m *controlplane.Controller) step.Step {
	return step.Step{
		Detail: func(ctx context.Context) ([]string, error) { return k0sconfig.DetailAddress(ctx, cp, m) },
		Run:    func(ctx context.Context) error { return k0sconfig.WriteAddress(ctx, cp, m) },
	}
}

func (e *Executor) moveDataAside(a plan.MoveDataAside) step.Step {
	overwritten := e.found.restore.overwrittenOn
	hosts := machine.Filter(e.cp.FindAll(a.Hosts), func(m *controlplane.Controller) bool {
		c := e.cp.Observed(m)
		return c.EtcdData || c.CA != "" || len(overwritten(m)) > 0
	})
	to := k0s.KeptDataPath(time.Now()) // an interrupted run's folder may have other data
	move := func(ctx context.Context, m *controlplane.Controller) error {
		if checkpoint, mayRun := a.Checkpoints[m.ID()]; mayRun && m.Installed() {
			if err := m.Halt(ctx, checkpoint); err != nil {
				return err
			}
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
			return machine.Each(ctx, hosts, e.cp.Parallel, move)
		},
	}
}

// checkAddressServes returns the check of plan.VerifyAPI.
func (e *Executor) checkAddressServes(joining []*controlplane.Controller) verification {
	return verification{Name: "load balancer", Run: func(ctx context.Context) (string, error) {
		lb := e.lb.Config
		if e.cp.State.Route.OnControllers {
			if holders := loadbalancer.Holders(ctx, e.cp, joining); len(holders) > 0 {
				return fmt.Sprintf("%s has the address %s, and joins next", holders[0].Name(), lb.Address), nil
			}
		}
		return e.checkAPI(ctx)
	}}
}

// routeTimeout is how long HAProxy needs to notice that the other controllers have stopped. Until then, routeTo can't
// remove the last server that still looks healthy.
const routeTimeout = 15 * time.Second

// runIsolated runs the host's etcd until it's the only member, and has the host's address.
func runIsolated(ctx context.Context, cp *controlplane.Scope, m *controlplane.Controller, checkpoint k0s.Checkpoint) error {
	isAlone := func(ctx context.Context) error {
		view, client, err := m.View(ctx, cp.Settings)
		switch {
		case err != nil:
			return err
		case len(view.Members) != 1 || !view.HasQuorum():
			return fmt.Errorf("it has %d members", len(view.Members))
		case cp.Observed(m).MovedFrom(view.Members[0]).IsValid():
			return client.SetPeer(ctx, view.Members[0], etcd.PeerAt(m.Address))
		}
		return nil
	}
	return m.RunIsolated(ctx, checkpoint, func(ctx context.Context) error {
		return cp.Await(ctx, m.Name()+" is the only etcd member", isAlone)
	})
}

func deleteStaleObjects(cp *controlplane.Scope, returning []*controlplane.Controller) step.Step {
	return withAPI(cp, func(ctx context.Context, k *kube.Cluster) error {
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
	})
}

func isMember(object kube.EtcdMember, members []etcd.Member) bool {
	id, err := strconv.ParseUint(object.MemberID, 16, 64)
	return err != nil || etcd.Member{ID: id}.In(members)
}
