package hainit

import (
	"github.com/kubectl-ha/kubectl-ha/pkg/step"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/controlplane"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/loadbalancer"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/operation"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/syncerinstall"
)

// steps returns the steps in the order in which they run. The load balancer is set up while the first controller
// starts. The other hosts need it, because join tokens contain its address.
func steps(op *operation.Operation, release *machine.Release, syncer *syncerinstall.Installation,
	k kubeconfig) []step.Step {
	cp, lb, s, hosts := op.ControlPlane, op.LoadBalancer, op.Settings, op.Hosts()
	return []step.Step{
		machine.Prepare("Set hostnames and copy files", s, hosts),
		controlplane.CopyFiles("Copy files from the other controllers", cp),
		machine.RunHooks(`Run "before" hooks`, s, hosts, "before"),
		step.Together("Install k0s and packages", machine.InstallK0s("", s, release), loadbalancer.Install(lb)),
		loadbalancer.AllowHAProxy("Allow HAProxy in SELinux and firewalls", lb),
		syncerinstall.InstallHelper("Install the syncer helper", syncer),
		controlplane.Start("Start the first controller", cp),
		lb.Add("configure-load-balancer", "Configure the load balancer", cp.ReservedServers, nil),
		loadbalancer.AssignAddress("Assign the virtual address", lb),
		controlplane.AwaitAPI("Wait for the first controller", cp),
		addExternalAddress("Add externalAddress to running controllers", cp, lb, hosts),
		repairService("Point kubernetes.default at the load balancer", cp),
		loadbalancer.IssueCertificate("Issue the health check certificate", lb, cp.HealthCheckCertificate,
			cp.ReservedServers),
		controlplane.Join("Join the remaining controllers", cp),
		controlplane.UpdatePeers("Update the unicast peers", cp),
		lb.Add("add-to-load-balancer", "Add them to the load balancer", cp.AllServers, cp.ReservedServers),
		setKeepalive("Set konnectivity's keepalive", cp),
		controlplane.JoinWorkers("Join the workers", cp, op.Workers),
		machine.ClearTokens("Clean up leftover join tokens", s, hosts),
		controlplane.ScheduleBackups("Set up scheduled backups", cp, nil),
		repointWorkers("Point workers at the load balancer", s, lb.Config, op.Workers),
		writeKubeconfig("Write the kubeconfig", cp, k),
		operation.RenewKubeconfigs("Renew your kubeconfig", cp, op.ExpiringAdmins()),
		controlplane.SaveHosts("Update the kubectl-ha ConfigMap", cp),
		syncerinstall.Install("Install the syncer", syncer),
		op.AwaitWorkers("Wait for the workers"),
		operation.Verify("verify", "Verify the cluster", s, op.Health()...),
		machine.RunHooks(`Run "after" hooks`, s, hosts, "after"),
	}
}
