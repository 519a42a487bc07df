package plan

import (
	"slices"
	"time"

	"github.com/kubectl-ha/kubectl-ha/pkg/health"
)

// This file has the checks and actions that delete a cluster.

// Checks of a reset.
const (
	HostsCanBeReset      Check = "the hosts only run the k0s in their entries, and the last backup isn't in its folders"
	BalancerFilesAreOurs Check = "no load balancer has another virtual address, or a managed block in another file"
	ClusterHasItsName    Check = "the running cluster has the name that the user confirms"
	NothingStaysBehind   Check = "the cluster has no other Nodes, load balancers or local volumes; only a warning"
)

// TakeLastBackup writes a backup to this machine, or says why there's no new one.
type TakeLastBackup struct {
	noEffect
	From     Host   // zero if the action is skipped
	Path     string // of the new backup or an earlier one; empty if there's none
	Skipped  string // why there's no new backup
	WithData []Host // controllers
}

// Describe implements Action.
func (a TakeLastBackup) Describe() Description {
	c := Consequence{NoRisk, "The data on %s will be backed up first.", a.WithData}
	if a.Skipped != "" {
		c = Consequence{DeletesData, "The data on %s will be deleted without a new backup.", a.WithData}
	}
	return Description{ID: "backup", Title: "Take a last backup", Consequences: []Consequence{c}}
}

// StopHosts stops and disables k0s on controllers and workers.
type StopHosts struct{ On }

// Describe implements Action.
func (a StopHosts) Describe() Description {
	return a.describe("stop", "Stop k0s", Consequence{Restarts, "k0s will be stopped on %s.", a.Hosts})
}

func (a StopHosts) effect(p prediction) {
	p.eachController(a.Hosts, p.stop)
	p.eachHost(a.Hosts, func(h *health.Host) {
		if h.Installed() {
			h.Service, h.Disabled = "inactive", true
		}
	})
	if !p.Etcd.HasQuorum() {
		p.Objects = health.UnknownObjects()
	}
}

// RevokeSyncer removes the syncer's SSH key and its helper from load balancers.
type RevokeSyncer struct {
	On
	noEffect
}

// Describe implements Action.
func (a RevokeSyncer) Describe() Description {
	return a.describe("revoke-syncer", "Remove the syncer's access")
}

// ReleaseAddress removes keepalived's configuration for the virtual address from load balancers.
type ReleaseAddress struct {
	On
	noEffect
}

// Describe implements Action.
func (a ReleaseAddress) Describe() Description {
	return a.describe("release-address", "Release the virtual address")
}

// RemoveBlock removes the managed block from HAProxy's file, and restores the sections that the block has replaced.
type RemoveBlock struct{ On }

// Describe implements Action.
func (a RemoveBlock) Describe() Description {
	return a.describe("remove-block", "Restore HAProxy's configuration",
		Consequence{Restarts, "HAProxy on %s will no longer serve the cluster.", a.Hosts})
}

func (a RemoveBlock) effect(p prediction) {
	p.eachBalancer(a.Hosts, func(b *health.LoadBalancer) {
		b.Setup, b.Backends, b.Servers = &health.BalancerSetup{Issuer: b.Setup.Issuer}, nil, nil
	})
}

// RemoveCheckCertificate removes the certificate of HAProxy's health checks from load balancers.
type RemoveCheckCertificate struct{ On }

// Describe implements Action.
func (a RemoveCheckCertificate) Describe() Description {
	return a.describe("remove-certificate", "Remove the health check certificate")
}

func (a RemoveCheckCertificate) effect(p prediction) {
	p.eachBalancer(a.Hosts, func(b *health.LoadBalancer) {
		setup := *b.Setup
		setup.Issuer = ""
		b.Setup, b.Expires = &setup, time.Time{}
	})
	p.Endpoint.Balancers = filter(p.Endpoint.Balancers, func(b health.LoadBalancer) bool { // see health.Route.Removed
		return !b.Leaving || !HostOf(b.Host).In(a.Hosts)
	})
}

// WipeWorkers deletes k0s's data and configuration from workers, with their network plugin.
type WipeWorkers struct{ On }

// Describe implements Action.
func (a WipeWorkers) Describe() Description {
	return a.describe("reset-workers", "Reset the workers", wiping(a.Hosts))
}

func (a WipeWorkers) effect(p prediction) {
	p.eachWorker(a.Hosts, func(w *worker) {
		w.Service, w.Disabled, w.Bypasses, w.Server, w.CA, w.Node = "absent", false, false, "", "", ""
	})
}

// WipeControllers is like WipeWorkers, for controllers.
type WipeControllers struct{ On }

// Describe implements Action.
func (a WipeControllers) Describe() Description {
	return a.describe("reset", "Reset the controllers", wiping(a.Hosts))
}

func (a WipeControllers) effect(p prediction) { p.eachController(a.Hosts, p.reset) }

func wiping(hosts []Host) Consequence {
	return Consequence{DeletesData, "k0s's data on %s will be deleted.", hosts}
}

// DeleteHostBackups removes the backup timer, the backups, and the etcd data that recoveries have kept.
type DeleteHostBackups struct {
	On
	noEffect
}

// Describe implements Action.
func (a DeleteHostBackups) Describe() Description {
	return a.describe("delete-backups", "Remove backups from the hosts",
		Consequence{DeletesData, "The backups on %s will be deleted.", a.Hosts})
}

// UninstallK0s removes the k0s binary, unless the user has installed it, and the remaining files of kubectl-ha.
type UninstallK0s struct{ On }

// Describe implements Action.
func (a UninstallK0s) Describe() Description { return a.describe("uninstall", "Uninstall k0s") }

func (a UninstallK0s) effect(p prediction) {
	p.eachHost(a.Hosts, func(h *health.Host) { h.HasBinary, h.Version = false, "" })
}

// eachHost calls a function for the controllers and workers among the hosts.
func (p prediction) eachHost(hosts []Host, change func(*health.Host)) {
	p.eachController(hosts, func(c *controller) { change(&c.Host) })
	p.eachWorker(hosts, func(w *worker) { change(&w.Host) })
}

// eachBalancer calls a function for copies of the load balancers among the hosts.
func (p prediction) eachBalancer(hosts []Host, change func(*health.LoadBalancer)) {
	endpoint := *p.Endpoint
	endpoint.Balancers = slices.Clone(endpoint.Balancers)
	for i := range endpoint.Balancers {
		if HostOf(endpoint.Balancers[i].Host).In(hosts) {
			change(&endpoint.Balancers[i])
		}
	}
	p.Endpoint = &endpoint
}
