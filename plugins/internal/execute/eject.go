package execute

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/kubectl-ha/kubectl-ha/pkg/etcd"
	"github.com/kubectl-ha/kubectl-ha/pkg/haproxy"
	"github.com/kubectl-ha/kubectl-ha/pkg/node"
	"github.com/kubectl-ha/kubectl-ha/pkg/plan"
	"github.com/kubectl-ha/kubectl-ha/pkg/step"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/controlplane"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/loadbalancer"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/syncerinstall"
)

// RemovalInputs are the flags of ha eject that make no difference to the plan.
type RemovalInputs struct {
	Snapshot string // path on this machine, for plan.TakeSnapshot
	Drain    node.Options
}

// RemovalOutcome is what the checks of a removal have found, and what its actions have done so far.
type RemovalOutcome struct {
	Backups       []string // paths of those that the host has written
	SnapshotSaved bool
	Last          plan.Removal // of the latest stage, because the host may have failed since the user saw the plan

	stopped  bool // k0s was stopped
	leftEtcd bool // etcd was told to remove the member, which can't be undone
}

// RemovalOutcome returns what ha eject's question and summary need besides the plan.
func (e *Executor) RemovalOutcome() RemovalOutcome { return e.removed }

// removal has the code for the actions and checks of a plan.Removal.
type removal struct {
	plan.Removal
	*RemovalOutcome
	*Executor

	machine    *machine.Machine         // nil if no host is known; it may be unreachable
	controller *controlplane.Controller // the same, but nil for a worker
}

func (e *Executor) removal(r plan.Removal) *removal {
	l := &removal{Removal: r, RemovalOutcome: &e.removed, Executor: e, machine: e.TargetHost(r.Target)}
	if !r.Worker {
		l.controller = e.cp.Find(r.HostID)
	}
	return l
}

// TargetHost returns the target's host, which may be unreachable. It's nil if none is known. A worker's Node can claim
// the address of a controller, so the ID only counts among the hosts with the target's role.
func (e *Executor) TargetHost(t plan.Target) *machine.Machine {
	host, hosts := []plan.Host{{ID: t.HostID}}, e.cp.All.Workers
	if !t.Worker {
		hosts = controlplane.Machines(e.cp.FindAll(host))
	}
	if i := slices.IndexFunc(hosts, func(m *machine.Machine) bool { return m.In(host) }); i >= 0 {
		return hosts[i]
	}
	return nil
}

// removalStep returns the code that carries out an action of a removal. It has no rollback once the member is removed
// from etcd.
func (e *Executor) removalStep(a plan.RemovalAction) step.Step {
	l := e.removal(a.Parent())
	l.Last = l.Removal
	s := l.step(a)
	if undo := s.Undo; undo != nil {
		s.Undo = func(ctx context.Context) error {
			if l.Removed || l.leftEtcd {
				return step.ErrIrreversible
			}
			return undo(ctx)
		}
	}
	return s
}

func (l *removal) step(action plan.Action) step.Step {
	cp, lb := l.cp, l.lb
	switch a := action.(type) {
	case plan.AddReplacement:
		return lb.Add(l.whileServing(cp.AllServers), nil)
	case plan.TakeSnapshot:
		return l.takeSnapshot()
	case plan.SaveAddress:
		return l.saveAddress()
	case plan.MarkForRemoval:
		return l.mark()
	case plan.WithdrawTraffic:
		return lb.Drain(l.servers())
	case plan.TransferLeadership:
		return l.moveLeader()
	case plan.DrainTarget:
		return l.drainNode(a.Taint)
	case plan.AwaitNoNewConnections:
		return loadbalancer.AwaitQuiet(lb, l.servers())
	case plan.EndAPIConnections:
		return l.endConnections()
	case plan.StopTarget:
		return l.stop(a)
	case plan.LeaveEtcd:
		return l.removeMember()
	case plan.DisableTarget:
		return l.disable()
	case plan.StopTargetWorker:
		return l.stopWorker()
	case plan.CloseConnections:
		return l.disconnect()
	case plan.RemoveBackups:
		return l.removeBackups()
	case plan.KeepOrphanedData:
		return l.keepData()
	case plan.ResetTarget:
		return l.reset()
	case plan.RemoveFromBalancer:
		return lb.Remove(l.servers(), cp.ReservedServers)
	case plan.RemoveFromConfigMap:
		return saveHosts(cp, l.Member)
	case plan.RecordRemoval:
		return l.record()
	case plan.RemoveFromFile:
		return l.removeEntry()
	case plan.DeleteTargetObjects:
		return l.deleteObjects()
	case plan.RestrictSyncer:
		return syncerinstall.Restrict(cp, lb, l.servers().Servers)
	case plan.DeleteTargetNode:
		return l.deleteNode()
	case plan.VerifyRemoval:
		return verify(l.cp.Settings, l.verifications()...)
	}
	panic(fmt.Sprintf("no step for the action %T", action))
}

// isCheckedInAdvance reports whether a dry run can show the details of an action in a later stage of a replacement.
// They don't depend on the earlier stages, and the checks have already run.
func isCheckedInAdvance(p plan.Plan, a plan.Action) bool {
	switch a.(type) {
	case plan.TakeSnapshot, plan.DrainTarget, plan.RemoveBackups, plan.ResetTarget, plan.RemoveFromFile,
		plan.DeleteTargetObjects, plan.InstallK0s:
		return p[0].Removal != nil && !p[0].NeedsRest
	}
	return false
}

// servers returns the servers that the load balancer may have for the controller: one for each of its addresses.
func (l *removal) servers() loadbalancer.Target {
	t := loadbalancer.Target{Name: l.Name}
	for _, address := range l.Addresses {
		t.Servers = append(t.Servers, haproxy.BackendServer{Name: t.Name, Address: address})
	}
	return t
}

// whileServing adds the controller's server to the remaining ones, unless its member is already removed.
func (l *removal) whileServing(remaining loadbalancer.Servers) loadbalancer.Servers {
	if l.Removed {
		return remaining
	}
	return loadbalancer.With(remaining, haproxy.BackendServer{Name: l.Name, Address: l.machine.Address, Active: true})
}

// withReplaced adds the server of a controller that keeps receiving traffic until its replacement does, although the
// stage's scope leaves it out.
func (e *Executor) withReplaced(servers loadbalancer.Servers, stage plan.Stage) loadbalancer.Servers {
	if a, found := plan.Find[plan.AddReplacement](plan.Plan{stage}); found {
		return e.removal(a.Removal).whileServing(servers)
	}
	return servers
}

// verifications returns the checks that nothing is left of the controller, and that the remaining ones are healthy.
func (l *removal) verifications() []verification {
	return []verification{
		{Name: "etcd", Run: func(ctx context.Context) (string, error) {
			s, err := l.poll(ctx)
			if err == nil && s.listed {
				err = fmt.Errorf("etcd still lists %s", l.Member)
			}
			if err != nil {
				return "", err
			}
			return describeVoters(s.Strength()), l.checkMembers(s.State)
		}},
		{Name: "objects", Run: func(ctx context.Context) (string, error) {
			_, left, err := l.findObjects(ctx)
			if err == nil && left != (ownObjects{}) {
				err = fmt.Errorf("%s still exists", left)
			}
			return "deleted", err
		}},
		{Name: "load balancer", Run: l.checkAPI},
		l.checkServers(func() ([]haproxy.BackendServer, bool) {
			servers, complete := l.cp.MemberServers()
			for i, s := range servers {
				_, isDown := etcd.ByAddress(l.MayBeDown, s.Address)
				servers[i].Active = !isDown
			}
			return servers, complete
		}),
	}
}

// checkMembers returns an error for each unhealthy member, except for those that were down before.
func (l *removal) checkMembers(s etcd.State) error {
	var errs []error
	for _, m := range s.Members {
		if problem := s.Problem(m); problem != nil && !m.In(l.MayBeDown) {
			errs = append(errs, problem)
		}
	}
	return errors.Join(errs...)
}
