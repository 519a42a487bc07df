package operation

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"golang.org/x/sync/errgroup"

	"github.com/kubectl-ha/kubectl-ha/pkg/etcd"
	"github.com/kubectl-ha/kubectl-ha/pkg/haproxy"
	"github.com/kubectl-ha/kubectl-ha/pkg/health"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
	"github.com/kubectl-ha/kubectl-ha/pkg/step"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/cli"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/controlplane"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/loadbalancer"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
)

// Check is a condition of a healthy cluster. Run returns a text for the progress output, or an error that says what's
// unhealthy.
type Check struct {
	Name string
	Run  func(ctx context.Context) (string, error)
}

// Verify waits until all checks pass. It runs them in parallel, and repeats each one until it passes or s.Timeout is
// over.
func Verify(id, title string, s *machine.Settings, checks ...Check) step.Step {
	return step.Step{ID: id, Title: title, ReadOnly: true, Run: func(ctx context.Context) error {
		group, ctx := errgroup.WithContext(ctx)
		for _, c := range checks {
			group.Go(func() error { return c.await(ctx, s) })
		}
		return group.Wait()
	}}
}

func (c Check) await(ctx context.Context, s *machine.Settings) error {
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

// Health returns the checks of a cluster in which all controllers have joined: its members, its Nodes, the API at the
// load balancer, and HAProxy's servers.
func (op *Operation) Health() []Check {
	checks := []Check{{"etcd", op.checkMembers}, {"Nodes of controllers", op.checkNodes},
		{"load balancer", op.CheckAPI}, op.CheckServers(op.ControlPlane.AllServers)}
	if op.LoadBalancer.VirtualAddress().IsValid() {
		checks = append(checks, Check{"virtual address", op.checkAddress})
	}
	return checks
}

func (op *Operation) checkAddress(ctx context.Context) (string, error) {
	row := op.LoadBalancer.ObserveAddress(ctx).Row(op.Options.Selection())
	if row.Err() != nil && len(op.LoadBalancer.Holders(ctx)) == 0 {
		if name := op.LoadBalancer.Returned(ctx); name != "" { // CheckAPI finds out whether the address works
			return "may be on " + name + ", which is back", nil
		}
	}
	return row.Summary, row.Err()
}

func (op *Operation) checkMembers(ctx context.Context) (string, error) {
	s, _ := op.ControlPlane.Poll(ctx)
	ready := op.ControlPlane.ReadyMembers(s.Members)
	errs := []error{etcd.CanGrow(s, func(member etcd.Member) bool { return member.In(ready) })}
	for _, m := range op.ControlPlane.Controllers() {
		if member, found := etcd.ByAddress(s.Members, m.Address); !found || member.Idle() {
			errs = append(errs, fmt.Errorf("%s isn't an etcd voter", m.Name()))
		}
	}
	return health.Etcd(s, ready...).Summary, errors.Join(errs...)
}

// DescribeVoters describes how many voters etcd has, and how many failures it tolerates if all of them are healthy.
func DescribeVoters(members []etcd.Member) string {
	n := etcd.Voters(members)
	if etcd.Tolerates(n) == 0 {
		return cli.Count(n, "voter") + "; can't tolerate a failure"
	}
	return fmt.Sprintf("%s; tolerates %s", cli.Count(n, "voter"), cli.Count(etcd.Tolerates(n), "failure"))
}

// checkNodes checks the Nodes of the controllers. AwaitWorkers has already waited for those of the workers.
func (op *Operation) checkNodes(ctx context.Context) (string, error) {
	nodes, err := op.ControlPlane.Nodes(ctx)
	if err != nil {
		return "", err
	}
	for _, m := range machine.Unreachable(op.Workers) {
		if m.Part == machine.Tolerated && !hasNode(m, nodes) { // it's new, but that wasn't known before the API was up
			m.Part = machine.Failed
		}
	}
	needsNetwork := op.ControlPlane.NeedsNetwork(nodes)
	op.remaining = op.leftToDo(nodes, needsNetwork)
	var expected []kube.Node
	for _, m := range op.ControlPlane.Machines() {
		if !m.Entry.RunsKubelet() {
			continue
		}
		n := nodeOf(nodes, m)
		n.Ready = n.Ready || n.NoNetwork && needsNetwork
		expected = append(expected, n)
	}
	row := health.Nodes(expected, op.Options.Selection())
	if needsNetwork && row.Err() == nil {
		return "waiting for a network plugin", nil
	}
	return row.Summary, row.Err()
}

// CheckAPI requests /readyz at the address that clients use.
func (op *Operation) CheckAPI(ctx context.Context) (string, error) {
	api, err := op.ControlPlane.API(ctx)
	if err != nil {
		return "", err
	}
	from, err := op.LoadBalancer.Reach(ctx, api, op.ControlPlane.Seed.Conn)
	text := "API ready at " + op.LoadBalancer.Config.APIServer()
	if from != "" {
		text += ", but this machine can't reach it; checked from " + from
	}
	return text, err
}

// CheckServers returns the check that clients can use these servers. Those that aren't active can be down.
func (op *Operation) CheckServers(servers loadbalancer.Servers) Check {
	name, check := op.LoadBalancer.Verification(servers, op.Options.Selection())
	return Check{name, check}
}

// AwaitTraffic waits until clients can use a controller. The other members can be down.
func (op *Operation) AwaitTraffic(ctx context.Context, m *controlplane.Controller) error {
	servers := votersOf(op.Snapshot.Etcd)
	for i := range servers {
		servers[i].Active = servers[i].Address == m.Address
	}
	check := op.CheckServers(func() ([]haproxy.BackendServer, bool) { return servers, true })
	return op.Settings.Await(ctx, m.Name()+" receives traffic", func(ctx context.Context) error {
		_, err := check.Run(ctx)
		return err
	})
}
