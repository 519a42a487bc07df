package execute

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"golang.org/x/sync/errgroup"

	"github.com/kubectl-ha/kubectl-ha/pkg/etcd"
	"github.com/kubectl-ha/kubectl-ha/pkg/haproxy"
	"github.com/kubectl-ha/kubectl-ha/pkg/health"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
	"github.com/kubectl-ha/kubectl-ha/pkg/step"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/cli"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/controlplane"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/k0sconfig"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/loadbalancer"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
)

// verification is a condition of a healthy cluster. Run returns a text for the progress output, or an error that says what's
// unhealthy.
type verification struct {
	Name string
	Run  func(ctx context.Context) (string, error)
}

// verify waits until all checks pass. It runs them in parallel, and repeats each one until it passes or s.Timeout is
// over.
func verify(s *machine.Settings, checks ...verification) step.Step {
	return step.Step{ReadOnly: true, Run: func(ctx context.Context) error {
		group, ctx := errgroup.WithContext(ctx)
		for _, c := range checks {
			group.Go(func() error { return c.await(ctx, s) })
		}
		return group.Wait()
	}}
}

func (c verification) await(ctx context.Context, s *machine.Settings) error {
	line := s.Report.Host(c.Name)
	var text string
	err := s.Await(ctx, fmt.Sprintf("the check %q passes", c.Name), func(ctx context.Context) (err error) {
		if text, err = c.Run(ctx); err != nil && ctx.Err() == nil { // otherwise, another check may have failed
			line.Update(strings.SplitN(err.Error(), "\n", 2)[0])
		}
		return err
	})
	if err == nil {
		line.Done(text)
	}
	return err
}

// verifications returns the checks of a cluster in which all controllers have joined: its members, its Nodes, the API at the
// load balancer, and HAProxy's servers.
func (e *Executor) verifications() []verification {
	checks := []verification{{"etcd", e.checkMembers}, {"Nodes of controllers", e.checkNodes},
		{"load balancer", e.checkAPI}, e.checkServers(e.cp.AllServers)}
	if e.lb.VirtualAddress().IsValid() {
		checks = append(checks, verification{"virtual address", e.checkAddress})
	}
	return checks
}

func (e *Executor) checkAddress(ctx context.Context) (string, error) {
	row := e.lb.ObserveAddress(ctx).Row(e.cp.Selection)
	if row.Err() != nil && len(e.lb.Holders(ctx)) == 0 {
		if name := e.lb.Returned(ctx); name != "" { // checkAPI finds out whether the address works
			return "may be on " + name + ", which is back", nil
		}
	}
	return row.Summary, row.Err()
}

func (e *Executor) checkMembers(ctx context.Context) (string, error) {
	s := e.cp.Poll(ctx).State
	ready := machine.Filter(s.Members, func(member etcd.Member) bool { // only SSH fails on their hosts
		return slices.ContainsFunc(e.cp.Unreachable(), func(m *controlplane.Controller) bool {
			return e.cp.Tolerates(m.Machine) && e.cp.Observed(m).Serves && m.HasAddressOf(member)
		})
	})
	errs := []error{etcd.CanGrow(s, func(member etcd.Member) bool { return member.In(ready) })}
	for _, m := range e.cp.Controllers() {
		if member, found := etcd.ByAddress(s.Members, m.Address); !found || member.Idle() {
			errs = append(errs, fmt.Errorf("%s isn't an etcd voter", m.Name()))
		}
	}
	return health.Etcd(s, ready...).Summary, errors.Join(errs...)
}

// describeVoters returns a summary such as "3 voters; tolerates 1 failure". It takes failed voters into account.
func describeVoters(s etcd.Strength) string {
	if s.MayFail() <= 0 {
		return cli.Count(s.Voters, "voter") + "; can't tolerate a failure"
	}
	return fmt.Sprintf("%s; tolerates %s", cli.Count(s.Voters, "voter"), cli.Count(s.MayFail(), "failure"))
}

// checkNodes checks the Nodes of the controllers. awaitWorkers has already waited for those of the workers.
func (e *Executor) checkNodes(ctx context.Context) (string, error) {
	nodes, err := e.cp.Nodes(ctx)
	if err != nil {
		return "", err
	}
	e.done.verified = &health.Objects{Nodes: nodes}
	needsNetwork := k0sconfig.NeedsNetwork(e.cp, nodes)
	var expected []kube.Node
	for _, m := range controlplane.Machines(e.cp.Controllers()) {
		if !m.Entry.RunsKubelet() || !m.HasKubelet() { // its role may change in a later stage
			continue
		}
		n := nodeOf(nodes, m)
		n.Ready = n.Ready || n.NoNetwork && needsNetwork
		expected = append(expected, n)
	}
	row := health.Nodes(expected, e.cp.Selection)
	if needsNetwork && row.Err() == nil {
		return "waiting for a network plugin", nil
	}
	return row.Summary, row.Err()
}

// checkAPI requests /readyz at the address that clients use.
func (e *Executor) checkAPI(ctx context.Context) (string, error) {
	api, err := e.cp.API(ctx)
	if err != nil {
		return "", err
	}
	detour, err := e.lb.Reach(ctx, api, e.cp.Seed.Conn)
	text := "API ready at " + e.lb.Config.APIServer()
	if detour != nil {
		text += ", but this machine can't reach it; checked from " + detour.Via
	}
	return text, err
}

// checkServers returns the check that clients can use these servers. Those that aren't active can be down.
func (e *Executor) checkServers(servers loadbalancer.Servers) verification {
	name, check := e.lb.Verification(servers, e.cp.Selection)
	return verification{name, check}
}

// awaitTraffic waits until clients can use a controller. The other members can be down.
func (e *Executor) awaitTraffic(ctx context.Context, m *controlplane.Controller) error {
	servers := loadbalancer.VotersOf(e.cp.State.Etcd)
	for i := range servers {
		servers[i].Active = servers[i].Address == m.Address
	}
	check := e.checkServers(func() ([]haproxy.BackendServer, bool) { return servers, true })
	return e.cp.Await(ctx, m.Name()+" receives traffic", func(ctx context.Context) error {
		_, err := check.Run(ctx)
		return err
	})
}
