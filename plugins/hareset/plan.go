package hareset

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/kubectl-ha/kubectl-ha/pkg/config"
	"github.com/kubectl-ha/kubectl-ha/pkg/health"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/controlplane"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/operation"
)

// reset is what a run removes.
type reset struct {
	name                 string             // of the cluster
	controllers, workers []*machine.Machine // that are reachable, also if they're out of service
	unreachable          []error            // one for each host and load balancer
	unlisted             []string           // Nodes that aren't in the cluster file
	unlistedBalancers    []string           // in the ConfigMap, but not in the cluster file
	backup               lastBackup
}

func (r *reset) hosts() []*machine.Machine { return slices.Concat(r.controllers, r.workers) }

// plan finds out what there is to remove, and returns the reasons against it. It changes nothing.
func plan(ctx context.Context, op *operation.Operation, skipBackup bool, now time.Time) (*reset, []error) {
	cp, lb := op.ControlPlane, op.LoadBalancer
	r := &reset{
		name: cp.File.Cluster.Name, controllers: cp.Machines(), unreachable: lb.Problems(),
		workers: machine.Filter(op.Workers, func(m *machine.Machine) bool { return m.Inspected }),
	}
	lost := slices.Concat(controlplane.Machines(cp.Unreachable()), machine.Unreachable(op.Workers))
	for _, m := range lost {
		r.unreachable = append(r.unreachable, m.Problem)
	}
	if len(r.controllers) == 0 { // then nothing shows which cluster the other hosts belong to
		return r, cp.Problems()
	}
	r.unlisted = unlistedNodes(op.Snapshot.Objects.Nodes, slices.Concat(r.hosts(), lost))
	saved := readConfigMap(ctx, cp)
	r.unlistedBalancers = unlistedBalancers(saved, lb.Config)

	found, err := observeBackups(ctx, op, r)
	if err != nil {
		return r, machine.Problems(err)
	}
	// Once the controllers are reset, only their backup says which CA the cluster had.
	state := op.State(ctx)
	id := state.Identity()
	if found.earlier.ca != "" {
		id = id.OfBackup(found.earlier.ca)
	}
	problems := slices.Concat(cp.CheckRoles(), id.CheckControllers(health.Unproven, state.Controllers...),
		checkName(saved, cp), checkMembers(op), lb.CheckOtherFiles(ctx))
	for _, b := range machine.Filter(state.Endpoint.Balancers, func(b health.LoadBalancer) bool { return b.Setup != nil }) {
		if v := id.Balancer(*b.Setup); v.Ownership != health.Ours {
			problems = append(problems, fmt.Errorf("%s: %s", b.ID, v.Reason))
		}
	}
	for _, m := range r.hosts() {
		err := cmp.Or(m.CheckInstallation(), checkWorker(m, id, lb.Config))
		problems = append(problems, machine.Problems(m.At(err))...)
	}
	problems = append(problems, cp.CheckServers(ctx, id, r.workers)...)
	r.backup, err = found.choose(skipBackup, now)
	return r, append(problems, machine.Problems(err)...)
}

// readConfigMap returns the cluster file in the ConfigMap kubectl-ha. It's nil if the API is down, or has no valid one.
func readConfigMap(ctx context.Context, cp *controlplane.ControlPlane) *config.File {
	if !cp.Seed.Seen.Serving() {
		return nil
	}
	ctx, cancel := cp.WithRequestTimeout(ctx)
	defer cancel()
	saved, _ := cp.SavedFile(ctx) // the other checks don't need the API
	return saved
}

// unlistedBalancers returns the addresses of the saved HAProxy hosts that aren't in the cluster file.
func unlistedBalancers(saved *config.File, lb *config.LoadBalancer) []string {
	if saved == nil || saved.LoadBalancer == nil {
		return nil
	}
	var addresses []string
	for _, h := range saved.LoadBalancer.Hosts {
		if !lb.HasHost(h.Address()) {
			addresses = append(addresses, h.Address())
		}
	}
	return addresses
}

// checkName returns an error if the running cluster has another name than the one that the user has to type.
func checkName(saved *config.File, cp *controlplane.ControlPlane) []error {
	own, _ := cp.File.Portable(nil, "")
	if saved == nil || saved.Cluster.Name == own.Name {
		return nil
	}
	return []error{cp.Seed.At(fmt.Errorf("it belongs to the cluster %q, not to %q: correct the hosts or metadata.name "+
		"in the cluster file", saved.Cluster.Name, own.Name))}
}

// checkMembers returns an error for each etcd member that isn't in the cluster file. Its host would keep the cluster's
// keys and data, and the file may describe another cluster.
func checkMembers(op *operation.Operation) []error {
	var problems []error
	listed := slices.Concat(op.ControlPlane.Controllers(), op.ControlPlane.Unreachable())
	for _, member := range controlplane.MembersWithout(op.Snapshot.Etcd.Members, listed) {
		problems = append(problems, fmt.Errorf("the etcd member %s isn't in the cluster file: check that it's the right "+
			"file, and add that host", member))
	}
	return problems
}

// checkWorker returns an error unless a worker is known to belong to this cluster, or to none.
func checkWorker(m *machine.Machine, id health.Identity, lb *config.LoadBalancer) error {
	switch v := id.Worker(m.ObservedWorker(nil, lb)); {
	case v.Ownership == health.Ours:
		return nil
	case !id.Exists():
		return fmt.Errorf("it's a worker of the cluster at %s, and neither a controller nor a backup in this directory "+
			"shows that this is the same one: if it is, clean it with: %s", m.APIServer, machine.CleanCommand(m.Entry))
	default:
		return fmt.Errorf("%s: remove it from the cluster file", v.Reason)
	}
}

// unlistedNodes returns the names of the Nodes that belong to none of the hosts.
func unlistedNodes(nodes []kube.Node, hosts []*machine.Machine) []string {
	var names []string
	for _, n := range nodes {
		owns := func(m *machine.Machine) bool {
			return machine.IsNodeOf(n, m.Entry) || m.Inspected && m.Node([]kube.Node{n}) != nil
		}
		if !slices.ContainsFunc(hosts, owns) {
			names = append(names, n.Name)
		}
	}
	return names
}
