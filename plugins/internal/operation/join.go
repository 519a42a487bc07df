package operation

import (
	"context"
	"net/http"
	"slices"

	"github.com/kubectl-ha/kubectl-ha/pkg/etcd"
	"github.com/kubectl-ha/kubectl-ha/pkg/haproxy"
	"github.com/kubectl-ha/kubectl-ha/pkg/step"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/controlplane"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/loadbalancer"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/syncerinstall"
)

// Join is what the steps need that add hosts to a running control plane.
type Join struct {
	Controllers []*controlplane.Controller // that join
	Release     *machine.Release
}

// CheckJoin returns all reasons why hosts can't join a running control plane. It changes nothing. Afterwards,
// controllers in the file that are neither members nor wanted are no longer part of the operation. The members in
// leaving are removed before the join.
func (op *Operation) CheckJoin(ctx context.Context, members []etcd.Member, g Growth,
	leaving ...etcd.Member) (Join, []error) {
	var j Join
	members = slices.DeleteFunc(slices.Clone(members), func(m etcd.Member) bool { return m.In(leaving) })
	cp, lb := op.ControlPlane, op.LoadBalancer
	cp.LeaveOut(members, g.Wanted)
	cp.TolerateReady(op.Snapshot, members)
	lb.TolerateFailed(ctx)
	op.TolerateWorkers()

	problems := op.Problems()
	problems = append(problems, op.CheckHosts()...)
	problems = slices.Concat(problems, cp.CheckK0s(), cp.CheckFiles(ctx), CheckWorkers(ctx, cp, op.Workers))
	for _, m := range machine.FilterNew(op.Workers) {
		problems = append(problems, machine.Problems(m.CheckNodeName(op.Snapshot.Objects.Nodes))...)
	}
	var found []error
	j.Release, found = machine.ChooseRelease(ctx, http.DefaultClient, op.Hosts(), cp.File.Cluster.K0s, cp.Version())
	problems = append(problems, found...)
	j.Controllers, found = cp.CheckGrowth(op.Snapshot, members, leaving...)
	problems = append(problems, found...)
	if found = lb.CheckConfigured(); len(found) == 0 {
		found = lb.Check(ctx, cp.Addresses(), op.IfComplete(cp.MemberServers))
	}
	problems = append(problems, found...)
	problems = append(problems, lb.CheckPorts(ctx, op.Hosts(), true)...)
	return j, append(problems, op.CheckRoutes(ctx)...)
}

// JoinSteps returns the steps of ha-join in the order in which they run. The load balancer only sends traffic to a
// controller once it's an etcd voter and its API server is ready. The entries are added to the cluster file. The
// servers in replaced keep receiving traffic, although they're no longer part of the operation.
func (op *Operation) JoinSteps(join Join, entries Entries, replaced ...haproxy.BackendServer) []step.Step {
	cp, lb, s, hosts := op.ControlPlane, op.LoadBalancer, op.Settings, op.Hosts()
	before, after := loadbalancer.With(cp.MemberServers, replaced...), loadbalancer.With(cp.AllServers, replaced...)
	joinControllers := controlplane.Join(cp, cp.Controllers())
	joinControllers.ID, joinControllers.Title = "join", "Join the new controllers"
	return []step.Step{
		machine.Prepare("Set hostnames and copy files", s, hosts),
		controlplane.CopyFiles("Copy files from the other controllers", cp),
		machine.RunHooks(`Run "before" hooks`, s, hosts, "before"),
		machine.InstallK0s("Install the k0s binary", s, join.Release),
		syncerinstall.Allow("Let the syncer use the new hosts", cp, lb,
			append(controlplane.Machines(join.Controllers), op.Workers...)),
		joinControllers,
		controlplane.UpdatePeers("Update the unicast peers", cp),
		lb.Add("add-to-load-balancer", "Add them to the load balancer", after, before),
		controlplane.JoinWorkers("Join the workers", cp, op.Workers),
		syncerinstall.LabelNodes("Label the Nodes for the syncer", cp),
		machine.ClearTokens("Clean up leftover join tokens", s, hosts),
		controlplane.ScheduleBackups("Set up scheduled backups", cp, nil),
		controlplane.SaveHosts("Update the kubectl-ha ConfigMap", cp),
		entries.Add("Add them to the cluster file"),
		op.AwaitWorkers("Wait for the workers"),
		Verify("verify", "Verify the cluster", s, op.Health()...),
		machine.RunHooks(`Run "after" hooks`, s, hosts, "after"),
	}
}
