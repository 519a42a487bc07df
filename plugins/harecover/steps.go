package harecover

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
	"github.com/kubectl-ha/kubectl-ha/pkg/step"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/cli"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/controlplane"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/loadbalancer"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/operation"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/syncerinstall"
)

// steps returns the steps in the order in which they run. The other controllers stop first, because together with
// unreachable ones, they could get a quorum of their own. For the same reason, HAProxy sends them no requests.
func steps(op *operation.Operation, r *recovery) []step.Step {
	cp, lb, s := op.ControlPlane, op.LoadBalancer, op.Settings
	return []step.Step{
		recheck("Check that recovery is still needed", op, r),
		stopAll("Stop k0s", s, r),
		r.ifMoved(syncerinstall.Allow("Let the syncer use the new address", cp, lb, nil)),
		route("Send traffic only to the survivor", lb, r),
		copyData("Copy the survivor's etcd data", r),
		isolate("Make the survivor the only etcd member", cp, r),
		r.ifMoved(writeAddress("Write its new address", cp, r.survivor)),
		controlplane.Start("Start k0s on the survivor", cp),
		controlplane.AwaitAPI("Wait for its API server", cp),
		r.ifMoved(lb.Add("add-survivor", "Add it to the load balancer", cp.AllServers, nil)),
		deleteObjects("Delete the objects of the other controllers", cp, nil),
		controlplane.SaveHosts("Update the kubectl-ha ConfigMap", cp),
		keepData("Keep the other controllers' etcd data", s, r),
		reset("Reset the other controllers", s, r),
		operation.Verify("verify", "Verify the control plane", s, r.checkAPI(op)),
		finish("Mark the survivor as recovered", r),
	}
}

// checkAPI returns the check that clients reach the API. Another controller may still have the virtual address,
// although k0s was stopped there. Then the API works there again once that controller has joined.
func (r *recovery) checkAPI(op *operation.Operation) operation.Check {
	return operation.Check{Name: "load balancer", Run: func(ctx context.Context) (string, error) {
		lb := op.LoadBalancer.Config
		if lb.OnControllers {
			if holders := op.ControlPlane.HoldersAmong(ctx, r.stale()); len(holders) > 0 {
				return fmt.Sprintf("%s has the address %s, and joins next", holders[0].Name(), lb.Address), nil
			}
		}
		return op.CheckAPI(ctx)
	}}
}

// unlessFormed skips a step if an earlier run has already made the survivor the only member.
func (r *recovery) unlessFormed(s step.Step) step.Step {
	return s.SkipIf(func() string {
		if r.formed {
			return "already done"
		}
		return ""
	})
}

// ifMoved skips a step unless the survivor has a new address.
func (r *recovery) ifMoved(s step.Step) step.Step {
	return s.SkipIf(func() string {
		if _, moved := r.moveOf(r.survivor); !moved {
			return "its address stays the same"
		}
		return ""
	})
}

// writeAddress makes k0s use the host's new address. k0s renews its certificates when it starts.
func writeAddress(title string, cp *controlplane.ControlPlane, m *controlplane.Controller) step.Step {
	return step.Step{
		ID:     "write-address",
		Title:  title,
		Detail: func(ctx context.Context) ([]string, error) { return cp.DetailAddress(ctx, m) },
		Run:    func(ctx context.Context) error { return cp.WriteAddress(ctx, m) },
	}
}

// recheck refuses to continue if the survivor is no longer the right one. While the user read the questions, the
// network or another run may have repaired etcd.
func recheck(title string, op *operation.Operation, r *recovery) step.Step {
	return step.Step{ID: "check-recovery", Title: title, ReadOnly: true, Run: func(ctx context.Context) error {
		hosts := append([]*controlplane.Controller{r.survivor}, r.others...)
		op.Refresh(ctx)
		if !r.formed {
			r.survivor.MarkStopped() // k0s responds, although its API server can't work
		}
		for _, m := range hosts {
			if !m.Inspected {
				return m.Problem
			}
			if m.Seen.SSH != nil {
				return cli.Refuse("%s: its data may be the most recent: rerun the command, or power it off", m.Seen.SSH.Text)
			}
		}
		d := situationOf(op.Snapshot, hosts)
		if d.working() {
			return cli.Refuse("etcd has its quorum again, so nothing was changed: to check the control plane, run "+
				"`%s`", op.Options.WithClusterFlags("kubectl ha-status"))
		}
		if i, err := d.survivor(op.Settings.Selection); err != nil || i != 0 || d.candidates[0].formed() != r.formed {
			return cli.Refuse("%w", &kube.OutdatedError{})
		}
		r.checkpoints = map[*controlplane.Controller]k0s.Checkpoint{}
		for i, c := range d.candidates {
			r.checkpoints[hosts[i]] = k0s.Checkpoint{
				Cluster: r.survivor.CA, Began: r.began, EtcdCluster: c.view.Status.Cluster,
				Member: c.member(), Index: c.index(), Members: r.members,
				Survivor: d.candidates[0].member(), Isolated: c.isolated(),
			}
		}
		return nil
	}}
}

// stopAll stops k0s on all reachable controllers. The others stay stopped even if they're restarted.
func stopAll(title string, s *machine.Settings, r *recovery) step.Step {
	return r.unlessFormed(step.Step{
		ID:    "stop-all",
		Title: title,
		Detail: func(context.Context) ([]string, error) {
			lines := []string{r.survivor.Name() + ": stop k0s"}
			for _, m := range r.stale() {
				lines = append(lines, m.Name()+": stop and disable k0s")
			}
			return lines, nil
		},
		Run: func(ctx context.Context) error {
			return machine.Each(ctx, append(r.stale(), r.survivor), s.Parallel,
				func(ctx context.Context, m *controlplane.Controller) error {
					if !m.Installed() {
						return m.K0s.WriteCheckpoint(ctx, r.checkpoints[m])
					}
					if err := m.K0s.Halt(ctx, r.checkpoints[m]); err != nil {
						return err
					}
					m.MarkStopped()
					s.Report.Host(m.Name()).Done("stopped")
					if m == r.survivor { // an earlier recovery may have disabled it
						return m.Conn.Service(k0s.ControllerService).Enable(ctx)
					}
					return m.Conn.Service(k0s.ControllerService).Disable(ctx)
				})
		},
		Undo: func(ctx context.Context) error {
			if r.formed || r.resumed {
				return step.ErrIrreversible
			}
			return resume(ctx, s, append(r.stale(), r.survivor))
		},
	})
}

// resume starts k0s again on controllers that a failed run has stopped.
func resume(ctx context.Context, s *machine.Settings, hosts []*controlplane.Controller) error {
	return machine.Each(ctx, hosts, s.Parallel, func(ctx context.Context, m *controlplane.Controller) error {
		service := m.Conn.Service(k0s.ControllerService)
		return errors.Join(service.Enable(ctx), service.Start(ctx), m.K0s.DeleteCheckpoint(ctx))
	})
}

// routeTimeout is how long HAProxy needs to notice that the others have stopped. Before that, it doesn't give up its
// last healthy server.
const routeTimeout = 15 * time.Second

// route makes the survivor HAProxy's only server.
func route(title string, lb *loadbalancer.LoadBalancer, r *recovery) step.Step {
	servers := func() ([]haproxy.BackendServer, bool) {
		return []haproxy.BackendServer{{Name: r.survivor.Name(), Address: r.survivor.Address, Active: true}}, true
	}
	s := loadbalancer.Configure("route-to-survivor", title, lb, servers, nil)
	configure := s.Run
	s.Run = func(ctx context.Context) error {
		ctx, cancel := context.WithTimeout(ctx, routeTimeout)
		defer cancel()
		return kube.Wait(ctx, machine.PollInterval, configure)
	}
	if len(lb.Config.Hosts) > 0 {
		s.Skip = nil
	}
	return r.unlessFormed(s)
}

// copyData copies the survivor's data, and keeps the copy.
func copyData(title string, r *recovery) step.Step {
	to := k0s.KeptDataPath(r.began)
	return r.unlessFormed(step.Step{
		ID:     "copy-data",
		Title:  title,
		Detail: func(context.Context) ([]string, error) { return []string{r.survivor.Name() + ": " + to}, nil },
		Run:    func(ctx context.Context) error { return r.survivor.At(r.survivor.K0s.CopyEtcdData(ctx, to)) },
	})
}

// isolate makes the survivor the only etcd member.
func isolate(title string, cp *controlplane.ControlPlane, r *recovery) step.Step {
	return r.unlessFormed(step.Step{
		ID:    "isolate-member",
		Title: title,
		Detail: func(context.Context) ([]string, error) {
			return []string{r.survivor.Name() + ": run etcd once with --force-new-cluster"}, nil
		},
		Run: func(ctx context.Context) error {
			r.formed = true
			checkpoint := r.checkpoints[r.survivor]
			checkpoint.Isolated = true
			return runIsolated(ctx, cp, r.survivor, checkpoint)
		},
	})
}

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

// deleteObjects deletes the Node, ControlNode, Lease and EtcdMember of each controller that's no longer an etcd member,
// and the Leases of lost leaders. It spares the controllers that are returning with their pods.
func deleteObjects(title string, cp *controlplane.ControlPlane, returning []*controlplane.Controller) step.Step {
	return step.Step{
		ID:    "delete-objects",
		Title: title,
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

// keepData moves the etcd data and the manifests of the other controllers to a place that `k0s reset` leaves alone.
func keepData(title string, s *machine.Settings, r *recovery) step.Step {
	withData := func() []*controlplane.Controller {
		return machine.Filter(r.stale(), func(m *controlplane.Controller) bool { return m.EtcdData || m.BelongsToCluster() })
	}
	to := k0s.KeptDataPath(time.Now()) // an interrupted run's folder may have other data
	return step.Step{
		ID:    "keep-data",
		Title: title,
		Skip:  step.SkipIfNone(withData, "they have none"),
		Detail: func(context.Context) ([]string, error) {
			var lines []string
			for _, m := range withData() {
				lines = append(lines, m.Name()+": move it to "+to)
			}
			return lines, nil
		},
		Run: func(ctx context.Context) error {
			return machine.Each(ctx, withData(), s.Parallel, func(ctx context.Context, m *controlplane.Controller) error {
				if m.Installed() { // someone may have started it again
					if err := m.K0s.Halt(ctx, r.checkpoints[m]); err != nil {
						return err
					}
				}
				if err := m.K0s.MoveEtcdData(ctx, to); err != nil {
					return err
				}
				return m.K0s.KeepSettings(ctx, to)
			})
		},
	}
}

// reset deletes the data of the previous control plane. The hosts join the same cluster again, so they keep their network
// plugin, which the user may have installed by hand. `k0s reset` deletes the configuration of k0s's own plugins (k0s
// v1.36.3, pkg/cleanup).
func reset(title string, s *machine.Settings, r *recovery) step.Step {
	return machine.Reset(title, s, controlplane.Machines(r.stale()), k0s.CNIDirs()...)
}

// finish replaces the checkpoint that makes the next run repeat these steps. If controllers are joining, the next run only
// continues with that.
func finish(title string, r *recovery) step.Step {
	return step.Step{ID: "finish", Title: title, Run: func(ctx context.Context) error {
		m := r.survivor
		if len(r.others) == 0 {
			return m.At(m.K0s.DeleteCheckpoint(ctx))
		}
		return m.At(m.K0s.WriteCheckpoint(ctx, k0s.Checkpoint{Cluster: m.CA, Began: r.began, Joining: sshAddresses(r.others)}))
	}}
}

func sshAddresses(controllers []*controlplane.Controller) []string {
	addresses := make([]string, len(controllers))
	for i, m := range controllers {
		addresses[i] = m.Entry.Conn.Address()
	}
	return addresses
}

func isMember(object kube.EtcdMember, members []etcd.Member) bool {
	id, err := strconv.ParseUint(object.MemberID, 16, 64)
	return err != nil || etcd.Member{ID: id}.In(members)
}
