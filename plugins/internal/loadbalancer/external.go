package loadbalancer

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/kubectl-ha/kubectl-ha/pkg/config"
	"github.com/kubectl-ha/kubectl-ha/pkg/haproxy"
	"github.com/kubectl-ha/kubectl-ha/pkg/health"
	"github.com/kubectl-ha/kubectl-ha/pkg/step"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/cli"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/controlplane"
)

// kubectl-ha can't change a load balancer that the user manages, such as a cloud provider's. So it runs the user's program or tells the
// user what to change, and checks the effect.

// addExternally adds the active servers to the load balancer, and waits until it forwards every port to them.
func addExternally(id, title string, cp *controlplane.ControlPlane, servers Servers) step.Step {
	lb := cp.File.LoadBalancer
	// missing returns the servers that the load balancer doesn't forward to. Only the active ones are running.
	missing := func(ctx context.Context) (all, active []haproxy.BackendServer) {
		list, _ := servers()
		f := Probe(ctx, cp, list)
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
		ID:    id,
		Title: title,
		Skip: func(ctx context.Context) (string, error) {
			if _, active := missing(ctx); len(active) > 0 {
				return "", ctx.Err()
			}
			return "already there", ctx.Err()
		},
		Detail: func(ctx context.Context) ([]string, error) {
			_, active := missing(ctx)
			return detail(lb, "add", active), ctx.Err()
		},
		Run: func(ctx context.Context) error {
			all, active := missing(ctx)
			if lb.Command == "" { // add all at once, because its health checks keep traffic away from those that don't run yet
				cp.Report.Info(fmt.Sprintf("Add %s to the load balancer %s for the %s, if it doesn't have them yet.", describe(all), lb.Address,
					health.PortList(lb.Ports.List())))
			}
			if err := runCommand(ctx, cp.Settings, lb, "add", active); err != nil {
				return err
			}
			return awaitForwarding(ctx, cp, active)
		},
	}
}

// awaitForwarding waits until connections on every port have reached all of the servers.
func awaitForwarding(ctx context.Context, cp *controlplane.ControlPlane, servers []haproxy.BackendServer) error {
	presented := map[int][]string{} // of all probes, because a single one may miss a server
	return cp.AwaitEvery(ctx, probeInterval, "the load balancer forwards to "+describe(servers), func(ctx context.Context) error {
		f := Probe(ctx, cp, servers)
		for port, certificates := range f.Presented {
			presented[port] = append(presented[port], certificates...)
		}
		f.Presented = presented
		var waiting []string
		for _, c := range f.Controllers {
			if ports := f.Missing(c); len(ports) > 0 {
				cp.Report.Host(c.Name).Update("waiting for " + health.PortList(ports))
				waiting = append(waiting, fmt.Sprintf("%s of %s", health.PortList(ports), c.Name))
				if len(c.Certificates) == 0 {
					waiting[len(waiting)-1] += " (k0s doesn't respond there: see `journalctl -u k0scontroller`)"
				}
				continue
			}
			cp.Report.Host(c.Name).Done("receives connections")
		}
		if len(waiting) > 0 {
			return fmt.Errorf("no connection reached %s: check the load balancer's ports and health checks", strings.Join(waiting, ", "))
		}
		return nil
	})
}

// drainExternally stops new connections from the load balancer to a controller. It refuses to do that if no other controller would remain.
func drainExternally(title string, cp *controlplane.ControlPlane, t Target) step.Step {
	lb := cp.File.LoadBalancer
	began := false
	return step.Step{
		ID:    "drain-load-balancer",
		Title: title,
		Skip: func(ctx context.Context) (string, error) {
			switch {
			case len(t.Servers) == 0:
				return "already removed", nil
			case lb.Command == "" && !receives(ctx, cp, t):
				return "it receives no connections", ctx.Err()
			}
			return "", nil
		},
		Detail: func(context.Context) ([]string, error) { return detail(lb, "drain", t.Servers), nil },
		Run: func(ctx context.Context) error {
			if problems := CheckForwarding(ctx, cp); len(problems) > 0 {
				return cli.Refuse("refused to drain %s:\n%w", t.Name, problems[0])
			}
			began = true
			if lb.Command == "" {
				cp.Report.Info(fmt.Sprintf("Drain %s in the load balancer %s, or remove it there.", describe(t.Servers), lb.Address))
			}
			if err := runCommand(ctx, cp.Settings, lb, "drain", t.Servers); err != nil {
				return err
			}
			return awaitDrained(ctx, cp, t)
		},
		Undo: func(ctx context.Context) error {
			if !began {
				return nil
			}
			if lb.Command == "" {
				cp.Report.Warn(fmt.Sprintf("%s wasn't removed from the control plane: add it to the load balancer %s again", t.Name, lb.Address))
			}
			return runCommand(ctx, cp.Settings, lb, "add", t.Servers)
		},
	}
}

// receives reports whether a test connection through the load balancer reached the controller.
func receives(ctx context.Context, cp *controlplane.ControlPlane, t Target) bool {
	f := Probe(ctx, cp, t.Servers)
	return slices.ContainsFunc(f.Controllers, func(c health.Serving) bool { return len(f.Missing(c)) < len(f.Ports) })
}

func awaitDrained(ctx context.Context, cp *controlplane.ControlPlane, t Target) error {
	line := cp.Report.Host(t.Name)
	line.Update("waiting until it receives no connections")
	last := time.Now()
	err := cp.AwaitEvery(ctx, probeInterval, "the load balancer stops forwarding to "+t.Name, func(ctx context.Context) error {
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

// removeExternally removes a controller from the load balancer.
func removeExternally(title string, cp *controlplane.ControlPlane, t Target) step.Step {
	lb := cp.File.LoadBalancer
	return step.Step{
		ID:    "remove-from-load-balancer",
		Title: title,
		Skip: func(context.Context) (string, error) {
			if len(t.Servers) == 0 {
				return "already removed", nil
			}
			return "", nil
		},
		Detail: func(context.Context) ([]string, error) { return detail(lb, "remove", t.Servers), nil },
		Run: func(ctx context.Context) error {
			if lb.Command == "" { // connections can't show this, because the controller no longer accepts any
				cp.Report.Info(fmt.Sprintf("If the load balancer %s still has %s, remove it there.", lb.Address, describe(t.Servers)))
			}
			return runCommand(ctx, cp.Settings, lb, "remove", t.Servers)
		},
	}
}

// detail describes for a dry run what the user's program does, or what the user has to do.
func detail(lb *config.LoadBalancer, action string, servers []haproxy.BackendServer) []string {
	var lines []string
	for _, s := range servers {
		if lb.Command == "" {
			lines = append(lines, fmt.Sprintf("%s %s in the load balancer %s yourself", action, describe([]haproxy.BackendServer{s}), lb.Address))
		} else {
			lines = append(lines, "run "+strings.Join(arguments(lb, action, s), " "))
		}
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
