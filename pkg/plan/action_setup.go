package plan

import (
	"cmp"
	"slices"

	"github.com/kubectl-ha/kubectl-ha/pkg/etcd"
	"github.com/kubectl-ha/kubectl-ha/pkg/health"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
)

// This file has the actions that set up hosts.

// PrepareHosts sets the hostname of new hosts, and copies the files in their entries.
type PrepareHosts struct{ On }

// Describe implements Action.
func (a PrepareHosts) Describe() Description {
	return a.describe("prepare", "Set hostnames and copy files")
}

// The state doesn't say which hosts have hooks, so the effect assumes that all do.
func (a PrepareHosts) effect(p prediction) {
	p.eachHost(a.Hosts, func(h *health.Host) { h.Unfinished.Hooks = true })
}

// CopyFiles gives controllers the files that their k0s.yaml names, from the members.
type CopyFiles struct {
	On
	noEffect
}

// Describe implements Action.
func (a CopyFiles) Describe() Description {
	return a.describe("copy-files", "Copy files from the other controllers")
}

// RunHooks runs the commands that the cluster file has for hosts that a command sets up.
type RunHooks struct {
	On
	When string // "before" or "after"
}

// Describe implements Action.
func (a RunHooks) Describe() Description {
	return a.describe("hooks-"+a.When, `Run "`+a.When+`" hooks`)
}

func (a RunHooks) effect(p prediction) {
	if a.When == "after" {
		p.eachHost(a.Hosts, func(h *health.Host) { h.Unfinished.Hooks = false })
	}
}

// afterHooks runs the "after" hooks on the new hosts, and on those that an earlier stage or run has set up.
func afterHooks(controllers []controller, workers []worker) RunHooks {
	return RunHooks{When: "after", On: on(
		filter(controllers, func(c controller) bool { return isNew(c) || c.Unfinished.Hooks }),
		filter(workers, func(w worker) bool { return isNewWorker(w) || w.Unfinished.Hooks })...)}
}

// InstallK0s installs the k0s binary on new hosts.
type InstallK0s struct{ On }

// Describe implements Action.
func (a InstallK0s) Describe() Description {
	return a.describe("install-k0s", "Install the k0s binary")
}

func (a InstallK0s) effect(p prediction) {
	p.eachHost(a.Hosts, func(h *health.Host) { h.HasBinary = true })
}

// InstallPackages is like InstallK0s. At the same time, it installs the packages that load balancers lack.
type InstallPackages struct {
	Hosts []Host // that get k0s
	// Running says that the hosts get the version that the cluster runs, because the one in the file is still to come.
	Running bool
}

// Describe implements Action.
func (a InstallPackages) Describe() Description {
	return Description{ID: "install-k0s", Title: "Install k0s and packages", Hosts: a.Hosts}
}

func (a InstallPackages) effect(p prediction) { InstallK0s{On{a.Hosts}}.effect(p) }

// CreateCluster starts the first controller of a new cluster.
type CreateCluster struct{ On }

// Describe implements Action.
func (a CreateCluster) Describe() Description {
	return a.describe("start-first", "Start the first controller")
}

func (a CreateCluster) effect(p prediction) {
	p.eachController(a.Hosts, func(c *controller) {
		c.CA, c.Disabled, c.Unused = "a new CA", false, false
		p.useAddress(c)
		p.makeOnlyMember(c)
		p.start(c)
	})
}

// StartControllers starts k0s on stopped members.
type StartControllers struct{ On }

// Describe implements Action.
func (a StartControllers) Describe() Description { return a.describe("start-first", "Start k0s") }

func (a StartControllers) effect(p prediction) { p.eachController(a.Hosts, p.start) }

// AwaitAPI waits until the API servers are ready on the seed, and on the voters among the started controllers.
type AwaitAPI struct {
	noEffect
	Started []Host
}

// Describe implements Action.
func (AwaitAPI) Describe() Description {
	return Description{ID: "await-api", Title: "Wait for the API"}
}

// AddExternalAddress writes the load balancer's address to the k0s.yaml of members, and restarts one after the other.
type AddExternalAddress struct {
	On
	// Active are those of the hosts on which k0s runs before the stage, so that clients notice the restart.
	Active []Host
}

// Describe implements Action.
func (a AddExternalAddress) Describe() Description {
	return a.describe("add-external-address", "Add externalAddress to running controllers",
		Consequence{Restarts, "k0s will restart on %s, which interrupts each API server for a few seconds.", a.Active})
}

func (a AddExternalAddress) effect(p prediction) {
	p.eachController(a.Hosts, p.useAddress)
}

// JoinControllers makes ready members of controllers, one after the other. It continues an interrupted join, and rolls
// back a failed one.
type JoinControllers struct {
	On
	// MayReset are the hosts that a rollback resets. On the others, it only stops k0s.
	MayReset []Host
	// WithData are the hosts with etcd data that isn't known to be a member's.
	WithData []Host
}

// joinControllers only lets a rollback reset unused hosts. Any other host may have pods, images and manifests.
func joinControllers(joining []controller, members []etcd.Member) JoinControllers {
	hasLeftovers := func(c controller) bool {
		_, isMember := etcd.ByAddress(members, c.Address)
		return c.EtcdData && c.Token && !isMember
	}
	return JoinControllers{
		On:       on(joining),
		MayReset: on(filter(joining, func(c controller) bool { return c.Unused })).Hosts,
		WithData: on(filter(joining, hasLeftovers)).Hosts,
	}
}

// Describe implements Action.
func (a JoinControllers) Describe() Description {
	return a.describe("join", "Join the controllers", Consequence{
		DeletesData, "etcd's data from an unfinished join on %s may be moved aside. It stays on the disk.", a.WithData,
	})
}

func (a JoinControllers) effect(p prediction) {
	seed := chooseSeed(p.Snapshot, reachable(p.Snapshot))
	cluster := p.Etcd.Views[seed.MemberID].Status.Cluster
	p.eachController(a.Hosts, func(c *controller) {
		members := slices.Clone(p.Etcd.Members)
		if !isVoter(*c, members) {
			dropData(c)
			delete(p.Etcd.Views, c.MemberID)
			member := p.memberFor(c)
			members = append(filter(members, func(m etcd.Member) bool { return !m.HasAddress(c.Address) }), member)
			c.MemberID, c.Stored = 0, &etcd.View{Status: etcd.Status{ID: member.ID, Cluster: cluster}}
			c.Disabled, c.Version, c.RunningVersion = false, seed.Version, seed.RunningVersion
			c.Drift = seed.Drift
			c.Drift.Changes, c.Drift.NodeChanges, c.Drift.Evicts, c.Drift.Bundles = seed.Drift.Inherited, nil, false, false
			c.CA, c.Keys = seed.CA, seed.Keys
			p.useAddress(c)
		}
		c.CA = cmp.Or(c.CA, seed.CA)
		c.EtcdData, c.Token, c.Unused = true, false, false
		p.start(c)
		p.setMembers(members)
	})
}

// UpdatePeers writes the addresses of the other controllers to each k0s.yaml, for k0s's own load balancing with
// unicast. It restarts one controller after the other.
type UpdatePeers struct{ On }

// Describe implements Action.
func (a UpdatePeers) Describe() Description {
	return a.describe("update-peers", "Update the unicast peers",
		Consequence{Restarts, "k0s may restart on %s, to update the unicast peers.", a.Hosts})
}

func (a UpdatePeers) effect(p prediction) {
	p.eachController(a.Hosts, func(c *controller) { c.StalePeers = false })
}

// JoinWorkers joins new workers, and starts stopped ones.
type JoinWorkers struct{ On }

// Describe implements Action.
func (a JoinWorkers) Describe() Description { return a.describe("join-workers", "Join the workers") }

func (a JoinWorkers) effect(p prediction) {
	p.eachWorker(a.Hosts, func(w *worker) {
		if !w.Joined() {
			w.Node = w.Name
			p.changeObjects(func(o *health.Objects) { o.Nodes = append(o.Nodes, kube.Node{Name: w.Node, Ready: true}) })
		}
		p.startWorker(w)
	})
}

// startWorker starts k0s on a worker, which also finishes a join.
func (p prediction) startWorker(w *worker) {
	if w.Service = "active"; !w.Joined() {
		w.Server, w.CA = cmp.Or(p.Endpoint.URL, "the seed's"), p.PresentCA()
	}
}

// RepointWorkers makes the kubelets of workers use the load balancer, one after the other.
type RepointWorkers struct{ On }

// Describe implements Action.
func (a RepointWorkers) Describe() Description {
	return a.describe("repoint-workers", "Point workers at the load balancer",
		Consequence{Restarts, "k0s will restart on %s, to use the load balancer. Pods keep running.", a.Hosts})
}

func (a RepointWorkers) effect(p prediction) {
	p.eachWorker(a.Hosts, func(w *worker) { w.Server, w.Bypasses = cmp.Or(p.Endpoint.URL, w.Server), false })
}

// ClearTokens invalidates the join tokens of interrupted runs, and overwrites their copies on the hosts.
type ClearTokens struct{ On }

// Describe implements Action.
func (a ClearTokens) Describe() Description {
	return a.describe("clear-tokens", "Clean up leftover join tokens")
}

func (a ClearTokens) effect(p prediction) {
	p.eachController(a.Hosts, func(c *controller) { c.Token = false })
}

// AllowSyncer lets an installed syncer send traffic to all controllers, and copies its image to joining hosts.
type AllowSyncer struct {
	noEffect
	Joining []Host
}

// Describe implements Action.
func (a AllowSyncer) Describe() Description {
	return Description{ID: "allow-syncer", Title: "Let the syncer use the new hosts", Hosts: a.Joining}
}

// AwaitWorkers waits until the Nodes of workers are ready.
type AwaitWorkers struct{ noEffect }

// Describe implements Action.
func (AwaitWorkers) Describe() Description {
	return Description{ID: "await-workers", Title: "Wait for the workers"}
}

// VerifyCluster waits until all controllers in the scope are ready members, and receive traffic.
type VerifyCluster struct{ noEffect }

// Describe implements Action.
func (VerifyCluster) Describe() Description {
	return Description{ID: "verify", Title: "Verify the cluster"}
}

// Configure compares a part of the cluster with the cluster file, and corrects it. That has no risk. The state doesn't
// have these parts yet, so plans always contain the action, and the executor skips it if nothing differs.
type Configure int

// Parts to configure.
const (
	BalancerPackages Configure = iota
	BalancerFirewall
	SyncerHelper
	ReservedServers // members receive traffic; the servers of other controllers are disabled
	AllServers      // all controllers in the scope receive traffic
	VirtualAddress
	APIService
	HealthCheckCertificate
	KonnectivityKeepalive
	BackupSchedule
	Kubeconfig
	KubeconfigRenewal
	KubeconfigKeys // kubeconfigs with another of the cluster's CAs get the present one
	ConfigMap
	Syncer
	SyncerLabels
	FileEntries
	Manifests    // the cluster file's documents of other kinds
	NewManifests // only those whose objects don't exist
)

// Describe implements Action.
func (part Configure) Describe() Description {
	texts := [...][2]string{
		BalancerPackages:       {"install-haproxy", "Install HAProxy"},
		BalancerFirewall:       {"allow-haproxy", "Allow HAProxy in SELinux and firewalls"},
		SyncerHelper:           {"install-syncer-helper", "Install the syncer helper"},
		ReservedServers:        {"configure-load-balancer", "Configure the load balancer"},
		AllServers:             {"add-to-load-balancer", "Add them to the load balancer"},
		VirtualAddress:         {"assign-address", "Assign the virtual address"},
		APIService:             {"repair-kubernetes-default", "Point kubernetes.default at the load balancer"},
		HealthCheckCertificate: {"issue-certificate", "Issue the health check certificate"},
		KonnectivityKeepalive:  {"set-keepalive", "Set konnectivity's keepalive"},
		BackupSchedule:         {"schedule-backups", "Set up scheduled backups"},
		Kubeconfig:             {"write-kubeconfig", "Write the kubeconfig"},
		KubeconfigRenewal:      {"renew-kubeconfig", "Renew your kubeconfig"},
		KubeconfigKeys:         {"rekey-kubeconfig", "Update the keys in your kubeconfig"},
		ConfigMap:              {"update-configmap", "Update the kubectl-ha ConfigMap"},
		Syncer:                 {"install-syncer", "Install the syncer"},
		SyncerLabels:           {"label-nodes", "Label the Nodes for the syncer"},
		FileEntries:            {"add-to-file", "Add them to the cluster file"},
		Manifests:              {"apply-manifests", "Apply the manifests"},
		NewManifests:           {"create-objects", "Create the objects in the manifests"},
	}[part]
	return Description{ID: texts[0], Title: texts[1]}
}

func (part Configure) effect(p prediction) {
	if part != ReservedServers {
		return
	}
	endpoint := *p.Endpoint
	endpoint.Balancers = slices.Clone(endpoint.Balancers)
	for i, b := range endpoint.Balancers {
		if isUnconfigured(b) {
			endpoint.Balancers[i].Setup = &health.BalancerSetup{Block: &health.ManagedBlock{Name: p.Address.BalancerName}}
		}
	}
	p.Endpoint = &endpoint
}
