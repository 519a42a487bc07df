package loadbalancer

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/kubectl-ha/kubectl-ha/pkg/haproxy"
	"github.com/kubectl-ha/kubectl-ha/pkg/health"
	"github.com/kubectl-ha/kubectl-ha/pkg/step"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/cli"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/controlplane"
)

// external is a load balancer that the user manages, such as a cloud provider's. kubectl-ha can't change it. So it runs
// the user's program or tells the user what to change, and checks the effect.
type external struct{ unmanaged }

// manual reports whether there's no program, so that the user makes the changes.
func (k external) manual() bool { return k.lb.Command == "" }

// change runs the user's program. If there's none, it shows the request to the user.
func (k external) change(ctx context.Context, verb string, servers []haproxy.BackendServer, request string) error {
	if k.manual() {
		k.cp.Report.Info(request)
		return nil
	}
	return k.run(ctx, verb, servers)
}

// Add also waits until the load balancer forwards every port to the servers.
func (k external) Add(servers, _ Servers) step.Step {
	cp, lb := k.cp, k.lb
	// missing returns the servers that the load balancer doesn't forward to. Only the active ones are running.
	missing := func(ctx context.Context) (all, active []haproxy.BackendServer) {
		list, _ := servers()
		f := probe(ctx, cp, list)
		for i, s := range list {
			if f.Includes(f.Controllers[i]) {
				continue
			}
			all = append(all, s)
			if s.Active {
				active = append(active, s)
			}
		}
		return all, active
	}
	return step.Step{
		Skip: func(ctx context.Context) (string, error) {
			if _, active := missing(ctx); len(active) > 0 {
				return "", ctx.Err()
			}
			return "already there", ctx.Err()
		},
		Detail: func(ctx context.Context) ([]string, error) {
			_, active := missing(ctx)
			return k.detail("add", active), ctx.Err()
		},
		Run: func(ctx context.Context) error {
			all, active := missing(ctx)
			// The user can add all at once, because health checks keep traffic away from those that don't run yet.
			request := fmt.Sprintf("Add %s to the load balancer %s for the %s, if it doesn't have them yet.",
				describe(all), lb.Address, health.PortList(lb.Ports.List()))
			if err := k.change(ctx, "add", active, request); err != nil {
				return err
			}
			return awaitForwarding(ctx, cp, active)
		},
	}
}

// awaitForwarding waits until connections on every port have reached all of the servers.
func awaitForwarding(ctx context.Context, cp *controlplane.Scope, servers []haproxy.BackendServer) error {
	presented := map[int][]string{} // of all probes, because a single one may miss a server
	condition := "the load balancer forwards to " + describe(servers)
	return cp.AwaitEvery(ctx, probeInterval, condition, func(ctx context.Context) error {
		f := probe(ctx, cp, servers)
		for port, certificates := range f.Presented {
			presented[port] = append(presented[port], certificates...)
		}
		f.Presented = presented
		var waiting []string
		for i, c := range f.Controllers {
			if ports := f.Missing(c); len(ports) > 0 {
				cp.Report.Host(c.Name).Update("waiting for " + health.PortList(ports))
				waiting = append(waiting, fmt.Sprintf("%s of %s", health.PortList(ports), c.Name))
				for _, m := range cp.Inspected() {
					if m.Address == servers[i].Address && len(c.Certificates) == 0 {
						waiting[len(waiting)-1] += " (k0s doesn't respond there: see `" + m.LogCommand() + "`)"
					}
				}
				continue
			}
			cp.Report.Host(c.Name).Done("receives connections")
		}
		if len(waiting) > 0 {
			return fmt.Errorf("no connection reached %s: check the load balancer's ports and health checks",
				strings.Join(waiting, ", "))
		}
		return nil
	})
}

func (k external) Drain(t Target) step.Step {
	cp, lb := k.cp, k.lb
	began := false
	return step.Step{
		Skip: func(ctx context.Context) (string, error) {
			switch {
			case len(t.Servers) == 0:
				return "already removed", nil
			case k.manual() && !receives(ctx, cp, t):
				return "it receives no connections", ctx.Err()
			}
			return "", nil
		},
		Detail: func(context.Context) ([]string, error) { return k.detail("drain", t.Servers), nil },
		Run: func(ctx context.Context) error {
			remaining, _ := cp.MemberServers()
			if problems := k.CheckRemoval(ctx, t, remaining); len(problems) > 0 {
				return cli.Refuse("refused to drain %s:\n%w", t.Name, problems[0])
			}
			began = true
			request := fmt.Sprintf("Drain %s in the load balancer %s, or remove it there.",
				describe(t.Servers), lb.Address)
			if err := k.change(ctx, "drain", t.Servers, request); err != nil {
				return err
			}
			return awaitDrained(ctx, cp, t)
		},
		Undo: func(ctx context.Context) error {
			if !began {
				return nil
			}
			if !k.manual() {
				return k.run(ctx, "add", t.Servers)
			}
			cp.Report.Warn(fmt.Sprintf("%s wasn't removed from the control plane: add it to the load balancer %s again",
				t.Name, lb.Address))
			return nil
		},
	}
}

// receives reports whether a test connection through the load balancer reached the controller.
func receives(ctx context.Context, cp *controlplane.Scope, t Target) bool {
	f := probe(ctx, cp, t.Servers)
	return slices.ContainsFunc(f.Controllers, func(c health.Serving) bool { return len(f.Missing(c)) < len(f.Ports) })
}

func awaitDrained(ctx context.Context, cp *controlplane.Scope, t Target) error {
	line := cp.Report.Host(t.Name)
	line.Update("waiting until it receives no connections")
	last := time.Now()
	condition := "the load balancer stops forwarding to " + t.Name
	err := cp.AwaitEvery(ctx, probeInterval, condition, func(ctx context.Context) error {
		if receives(ctx, cp, t) {
			last = time.Now()
		}
		if time.Since(last) < quietTime {
			return fmt.Errorf("%s still receives connections: drain it on all ports", t.Name)
		}
		return nil
	})
	if err == nil {
		line.Done("drained")
	}
	return err
}

func (k external) Remove(t Target, _ Servers) step.Step {
	return step.Step{
		Skip: func(context.Context) (string, error) {
			if len(t.Servers) == 0 {
				return "already removed", nil
			}
			return "", nil
		},
		Detail: func(context.Context) ([]string, error) { return k.detail("remove", t.Servers), nil },
		Run: func(ctx context.Context) error {
			// Connections can't show the effect, because the controller no longer accepts any.
			request := fmt.Sprintf("If the load balancer %s still has %s, remove it there.",
				k.lb.Address, describe(t.Servers))
			return k.change(ctx, "remove", t.Servers, request)
		},
	}
}

// detail describes for a dry run what the user's program does, or what the user has to do.
func (k external) detail(verb string, servers []haproxy.BackendServer) []string {
	var lines []string
	for _, s := range servers {
		line := "run " + strings.Join(k.arguments(verb, s), " ")
		if k.manual() {
			line = fmt.Sprintf("%s %s (%s) in the load balancer %s yourself", verb, s.Name, s.Address, k.lb.Address)
		}
		lines = append(lines, line)
	}
	return lines
}

// describe returns the servers for messages: "cp1 (10.10.0.2), cp2 (10.10.1.2)".
func describe(servers []haproxy.BackendServer) string {
	texts := make([]string, len(servers))
	for i, s := range servers {
		texts[i] = fmt.Sprintf("%s (%s)", s.Name, s.Address)
	}
	return strings.Join(texts, ", ")
}
