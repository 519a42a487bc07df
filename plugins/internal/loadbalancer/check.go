package loadbalancer

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"

	"github.com/kubectl-ha/kubectl-ha/pkg/haproxy"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/cli"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
)

// Check returns an error for each host on which HAProxy can't be installed, or whose configuration can't take the
// managed block. controllers are all addresses of the controllers. servers is nil if they aren't known, because hosts
// are unreachable.
func (lb *LoadBalancer) Check(ctx context.Context, controllers []netip.Addr, servers Servers) []error {
	return machine.Problems(lb.Each(ctx, func(ctx context.Context, h *HAProxyMachine) error {
		var errs []error
		for _, name := range h.missing() {
			errs = append(errs, h.At(h.checkPackage(ctx, name)))
		}
		if err := errors.Join(errs...); err != nil || !h.installed() {
			return err
		}
		client := lb.client(h, h.certified)
		current, err := h.observedBy(ctx, client)
		if err != nil || servers == nil {
			return err
		}
		adoption, err := lb.adopt(ctx, h, current, controllers)
		if err != nil {
			return fmt.Errorf("%s: %w", current.Path, err)
		}
		for _, warning := range adoption.Warnings {
			lb.Report.Warn(fmt.Sprintf("%s: %s: %s", h.Conn.Name(), current.Path, warning))
		}
		plan, err := h.planFrom(current, servers)
		if err != nil {
			return err
		}
		return client.Check(ctx, plan)
	}))
}

// observedBy returns HAProxy's state from the latest observation, or else reads it. Steps always read it again.
func (h *HAProxyMachine) observedBy(ctx context.Context, client *haproxy.Balancer) (*haproxy.Current, error) {
	if latest := h.latest.Load(); latest != nil {
		return client.Reuse(*latest)
	}
	return client.Current(ctx)
}

// checkPackage returns an error if a package can't be installed on the host.
func (h *HAProxyMachine) checkPackage(ctx context.Context, name string) error {
	available, err := h.Conn.PackageAvailable(ctx, name)
	if err == nil && !available {
		err = fmt.Errorf("package %q isn't available: add a repository that has it, or install it manually", name)
	}
	return err
}

// Configured reports whether any HAProxy has the managed block.
func (lb *LoadBalancer) Configured() bool {
	return slices.ContainsFunc(lb.Hosts, func(h *HAProxyMachine) bool { return h.block() != nil })
}

// CheckConfigured returns an error for each HAProxy that isn't configured for this control plane yet. Only ha init and
// ha apply configure it.
func (lb *LoadBalancer) CheckConfigured() []error {
	var problems []error
	for _, h := range lb.Hosts {
		found := false
		if h.installed() {
			var err error
			if _, found, err = haproxy.FindBlock(h.cfg); err != nil {
				problems = append(problems, fmt.Errorf("%s: %s: %w", h.Conn.Name(), lb.Config.ConfigPath, err))
				continue
			}
		}
		if !found {
			problems = append(problems, fmt.Errorf("%s: its HAProxy isn't configured for this control plane: "+
				"run `%s` first", h.Conn.Name(), lb.Selection.Suggest("kubectl ha apply")))
		}
	}
	return problems
}

// CheckRunning returns an error for each HAProxy that isn't running, that has no sections that kubectl-ha manages, or
// that can't have these servers.
func (lb *LoadBalancer) CheckRunning(ctx context.Context, servers Servers) []error {
	var problems []error
	for _, problem := range lb.Problems() {
		problems = append(problems, fmt.Errorf("%w: bring the load balancer back, or remove it from the cluster file",
			problem))
	}
	return append(problems, machine.Problems(lb.Each(ctx, func(ctx context.Context, h *HAProxyMachine) error {
		current, err := lb.client(h, h.certified).Current(ctx)
		switch {
		case err != nil:
			return err
		case !current.HasBlock:
			return fmt.Errorf("%s has no section that kubectl-ha manages: run `%s`, "+
				"which takes over existing sections", current.Path, lb.Selection.Suggest("kubectl ha apply"))
		case current.Runtime == nil:
			return fmt.Errorf("HAProxy isn't running, or doesn't use its configuration file: run `%s` to repair it",
				lb.Selection.Suggest("kubectl ha apply"))
		}
		_, err = h.planFrom(current, servers)
		return err
	}))...)
}

// ConfirmAdoption shows how existing HAProxy sections would change. Unless adopt is set, it then asks whether
// kubectl-ha may manage them, and returns an error if the user declines. It only asks once for each host.
func (lb *LoadBalancer) ConfirmAdoption(
	ctx context.Context, confirmer *cli.Confirmer, adopt bool, servers Servers,
) error {
	for _, h := range lb.Hosts {
		if !h.needsConsent() {
			continue
		}
		_, plan, err := lb.plan(ctx, h, servers, true)
		if err != nil {
			return err
		}
		err = lb.Report.Prompt(func() error {
			fmt.Fprintf(confirmer.Out, "%s already has HAProxy sections for the control plane's ports. "+
				"They would change like this:\n%s", h.Conn.Name(), plan.Diff())
			for _, lost := range h.adoption.Lost {
				fmt.Fprintf(confirmer.Out, "removed: %s\n", lost)
			}
			if adopt {
				return nil
			}
			return confirmer.Confirm(ctx, "Let kubectl-ha manage these sections? It keeps a backup of the file.",
				"rerun with --yes")
		})
		if err != nil {
			return err
		}
		h.adoptable = true
	}
	return nil
}
