package loadbalancer

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/kubectl-ha/kubectl-ha/pkg/etcd"
	"github.com/kubectl-ha/kubectl-ha/pkg/haproxy"
	"github.com/kubectl-ha/kubectl-ha/pkg/ipaddr"
	"github.com/kubectl-ha/kubectl-ha/pkg/lbhelper"
	"github.com/kubectl-ha/kubectl-ha/pkg/step"
)

// Servers returns the backend servers that HAProxy should have. Steps call it each time they need it, because earlier
// steps change the result. If complete is false, the control plane is down and may have members that aren't in the
// list. HAProxy then keeps all enabled servers.
type Servers func() (servers []haproxy.BackendServer, complete bool)

// With returns the servers, followed by more.
func With(servers Servers, more ...haproxy.BackendServer) Servers {
	return func() ([]haproxy.BackendServer, bool) {
		list, complete := servers()
		return append(list, more...), complete
	}
}

// Configure sets the backend servers of every HAProxy. The function before returns the servers that earlier steps
// configure, or is nil if none does. It only matters in a dry run.
func Configure(lb *LoadBalancer, servers, before Servers) step.Step {
	return lb.onHosts(step.Step{
		Skip: func(ctx context.Context) (string, error) { return lb.upToDate(ctx, servers) },
		Detail: func(ctx context.Context) ([]string, error) {
			if before == nil {
				return lb.detail(ctx, servers)
			}
			// If earlier steps change HAProxy, a diff from the current file would include their changes.
			unchanged, err := lb.upToDate(ctx, before)
			if err != nil {
				return nil, err
			}
			if unchanged != "" {
				return lb.detail(ctx, servers)
			}
			return lb.detailAfter(ctx, servers, before)
		},
		Run: func(ctx context.Context) error { return lb.configure(ctx, servers) },
	})
}

// plan compares the current configuration of one HAProxy with the desired one. If certified is set, the desired one
// uses the client certificate.
func (lb *LoadBalancer) plan(
	ctx context.Context, h *HAProxyMachine, servers Servers, certified bool,
) (*haproxy.Balancer, *haproxy.Plan, error) {
	client := lb.client(h, certified)
	current, err := client.Current(ctx)
	if err != nil {
		return nil, nil, h.At(err)
	}
	plan, err := h.planFrom(current, servers)
	return client, plan, h.At(err)
}

// planFrom does the same as plan, for a configuration that was already read.
func (h *HAProxyMachine) planFrom(current *haproxy.Current, servers Servers) (*haproxy.Plan, error) {
	list, complete := servers()
	want := haproxy.Desired{Servers: list}
	if !complete {
		want.Servers = append(want.Servers, enabledOthers(current, list)...)
	}
	if !current.HasBlock {
		want.Adoption = h.adoption
	}
	return haproxy.MakePlan(current, want)
}

// enabledOthers returns the enabled servers of an HAProxy that aren't in the list.
func enabledOthers(current *haproxy.Current, list []haproxy.BackendServer) []haproxy.BackendServer {
	var others []haproxy.BackendServer
	for _, slot := range current.Slots {
		matches := func(s haproxy.BackendServer) bool { return s.Address == slot.Address || s.Name == slot.Name }
		listed := slices.ContainsFunc(list, matches)
		if slot.Used() && slot.Enabled && !listed {
			others = append(others, haproxy.BackendServer{Name: slot.Name, Address: slot.Address, Active: true})
		}
	}
	return others
}

// upToDate returns a reason to skip the configuration, or an empty string if any HAProxy has to change.
func (lb *LoadBalancer) upToDate(ctx context.Context, servers Servers) (string, error) {
	changes, err := lb.any(ctx, func(ctx context.Context, h *HAProxyMachine) (bool, error) {
		_, plan, err := lb.plan(ctx, h, servers, h.certified)
		return err == nil && !plan.Empty(), err
	})
	if err != nil || changes {
		return "", err
	}
	return "already up to date", nil
}

func (lb *LoadBalancer) detail(ctx context.Context, servers Servers) ([]string, error) {
	var lines []string
	for _, h := range lb.Hosts {
		_, plan, err := lb.plan(ctx, h, servers, h.certified)
		if err != nil {
			return nil, err
		}
		if text, err := lb.updatedPolicy(ctx, h); err != nil {
			return nil, err
		} else if text != nil {
			lines = append(lines, fmt.Sprintf("%s: update %s, too", h.Conn.Name(), lbhelper.DefaultPolicyPath))
		}
		for _, line := range plan.Lines() {
			lines = append(lines, h.Conn.Name()+": "+line)
		}
		lines = append(lines, splitDiff(plan.Diff())...)
	}
	return lines, nil
}

func splitDiff(diff string) []string {
	if diff == "" {
		return nil
	}
	return strings.Split(strings.TrimRight(diff, "\n"), "\n")
}

// detailAfter lists the servers that are new since the earlier steps, and shows the result of all steps.
func (lb *LoadBalancer) detailAfter(ctx context.Context, servers, before Servers) ([]string, error) {
	earlier, _ := before()
	list, _ := servers()
	var lines []string
	for _, h := range lb.Hosts {
		for _, s := range list {
			if s.Active && !slices.Contains(earlier, s) {
				lines = append(lines, fmt.Sprintf("%s: send traffic to %s (%s) once its health check passes",
					h.Conn.Name(), s.Name, s.Address))
			}
		}
		_, plan, err := lb.plan(ctx, h, servers, true)
		if err != nil {
			return nil, err
		}
		if diff := splitDiff(plan.Diff()); len(diff) > 0 {
			lines = append(lines, h.Conn.Name()+": all steps together change its configuration like this")
			lines = append(lines, diff...)
		}
	}
	return lines, nil
}

// configure sets the backend servers of every HAProxy. An error on one host doesn't affect the others.
func (lb *LoadBalancer) configure(ctx context.Context, servers Servers) error {
	return lb.Each(ctx, func(ctx context.Context, h *HAProxyMachine) error {
		if h.needsConsent() {
			return fmt.Errorf("its HAProxy has your own sections for the control plane: to take them over, run `%s`",
				lb.Selection.Suggest("kubectl ha apply"))
		}
		client, plan, err := lb.plan(ctx, h, servers, h.certified)
		if err != nil || plan.Empty() {
			return err
		}
		text, err := lb.updatedPolicy(ctx, h)
		if err == nil && text != nil {
			err = h.WritePolicy(ctx, text)
		}
		if err != nil {
			return err
		}
		ctx, cancel := context.WithTimeout(ctx, lb.Timeout)
		defer cancel()
		if err := client.Apply(ctx, plan); err != nil {
			return err
		}
		lb.Report.Host(h.Conn.Name()).Done("done")
		return nil
	})
}

// VotersOf returns an active server for each voter.
func VotersOf(s etcd.State) []haproxy.BackendServer {
	var voters []haproxy.BackendServer
	for _, m := range s.Members {
		if address, err := ipaddr.Parse(m.PeerHost()); err == nil && !m.Idle() {
			voters = append(voters, haproxy.BackendServer{Name: m.Name, Address: address.Unmap(), Active: true})
		}
	}
	return voters
}
