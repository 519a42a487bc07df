package plan

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/kubectl-ha/kubectl-ha/pkg/health"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
)

// This file has the actions that take hosts out of service, and put them back.

// TakeOut moves a server's clients and pods to others, and stops its k0s. If that fails, the server is put back.
type TakeOut struct {
	Server Server
	Outage string // what clients notice; empty for nothing
}

// Describe implements Action.
func (a TakeOut) Describe() Description {
	o := On{[]Host{a.Server.Host}}
	return o.describe("take-out", "Take the host out of service", append([]Consequence{{
		Servers{a.Server}.risk(), withOutage("%s will be out of service until you put it back.", a.Outage), o.Hosts,
	}}, Servers{a.Server}.evictions()...)...)
}

func (a TakeOut) effect(p prediction) {
	p.markServer(a.Server, health.MaintenanceMark)
	if a.Server.Role == ControllerRole {
		p.eachController([]Host{a.Server.Host}, p.stop)
	}
	p.eachWorker([]Host{a.Server.Worker}, func(w *worker) { w.Service = "inactive" })
}

// PutBack starts a server's services, waits until they work, and gives the server clients and pods again.
type PutBack struct{ Server Server }

// Describe implements Action.
func (a PutBack) Describe() Description {
	o := On{[]Host{a.Server.Host}}
	restarted := filter(o.Hosts, func(Host) bool { return a.Server.Repoint && a.Server.observed.Starts() })
	return o.describe("put-back", "Put the host back in service", RepointWorkers{On{restarted}}.Describe().Consequences...)
}

func (a PutBack) effect(p prediction) {
	p.markServer(a.Server, "")
	if a.Server.Role == ControllerRole {
		p.eachController([]Host{a.Server.Host}, p.start)
	}
	p.eachWorker([]Host{a.Server.Worker}, func(w *worker) {
		p.startWorker(w)
		w.Bypasses = w.Bypasses && !a.Server.Repoint
	})
}

// Unmark ends the maintenance of servers without starting anything there. It only changes objects in the API.
type Unmark struct{ Servers Servers }

// Describe implements Action.
func (a Unmark) Describe() Description {
	return On{a.Servers.Hosts()}.describe("unmark", "End the maintenance")
}

func (a Unmark) isEmpty() bool { return len(a.Servers) == 0 }

func (a Unmark) effect(p prediction) {
	for _, server := range a.Servers {
		p.markServer(server, "")
	}
}

// RebootHosts takes the servers with one role out of service, reboots them, and puts them back. It connects to all
// hosts again after each batch, because one of the servers may be the bastion. See NextBatch.
type RebootHosts struct {
	On
	Goal      Reboot
	Role      Role
	Due       Servers // those that haven't rebooted yet; the others are only put back
	BatchSize int     // how many may be down at the same time
	Outage    string  // what clients notice; empty for nothing
}

// Describe implements Action.
func (a RebootHosts) Describe() Description {
	noun := [...]string{ControllerRole: "controllers", BalancerRole: "load balancers", WorkerRole: "workers"}[a.Role]
	work := "reboot"
	if a.Goal.IfNeeded {
		work += " if necessary"
	}
	if a.Goal.RunsCommand {
		work = "run the command, and " + work
	}
	text := fmt.Sprintf("%%s will hand over clients and pods, %d at a time, and then %s.", a.BatchSize, work)
	return a.describe("reboot-"+strings.ReplaceAll(noun, " ", "-"), "Reboot the "+noun,
		append([]Consequence{{a.Due.risk(), withOutage(text, a.Outage), a.Due.Hosts()}}, a.Due.evictions()...)...)
}

func (a RebootHosts) effect(p prediction) {
	all, progress := ServersOf(p.Snapshot, a.Goal.SkipDrain), a.Goal.Progress(p.Snapshot)
	for _, h := range a.Hosts {
		server := all.Of(h)
		PutBack{server}.effect(p)
		if delete(progress.Begun, h.ID); !IsDone(progress, server) {
			progress.Done = append(progress.Done, h.ID)
		}
		p.eachServer([]Host{h, server.Worker}, func(h *health.Host) { h.NeedsReboot = false })
	}
	progress.Updated = p.Taken
	p.changeObjects(func(o *health.Objects) { o.Maintenance.Reboot = progress })
}

// FinishReboot deletes the progress of a reboot, so that the same command would start over.
type FinishReboot struct{}

// Describe implements Action.
func (FinishReboot) Describe() Description {
	return Description{ID: "finish-reboot", Title: "Mark the reboot as finished"}
}

func (FinishReboot) effect(p prediction) {
	p.changeObjects(func(o *health.Objects) { o.Maintenance.Reboot = kube.Reboot{} })
}

// withOutage appends a text to the format of a Consequence.
func withOutage(format, outage string) string {
	return strings.TrimSpace(format + " " + strings.ReplaceAll(outage, "%", "%%"))
}

// markServer sets a server's value of kube.DrainAnnotation.
func (p prediction) markServer(server Server, mark string) {
	p.changeObjects(func(o *health.Objects) {
		for i, n := range o.Nodes {
			o.Nodes[i].CordonedByUs = n.CordonedByUs && (n.Name != server.Node || mark != "")
		}
		if server.Role == ControllerRole {
			for i := range o.EtcdMembers {
				if o.EtcdMembers[i].Name == server.Member {
					o.EtcdMembers[i].DrainedBy = mark
				}
			}
			return
		}
		markNode(o.Nodes, server.Node, mark)
		if server.Role == BalancerRole {
			marks := map[string]string{}
			maps.Copy(marks, o.Maintenance.Balancers)
			if marks[server.observed.Target] = mark; mark == "" {
				delete(marks, server.observed.Target)
			}
			o.Maintenance.Balancers = marks
		}
	})
}

// eachServer calls a function for the controllers, workers and load balancers among the hosts.
func (p prediction) eachServer(hosts []Host, change func(*health.Host)) {
	p.eachController(hosts, func(c *controller) { change(&c.Host) })
	p.eachWorker(hosts, func(w *worker) { change(&w.Host) })
	endpoint := *p.Endpoint
	endpoint.Balancers = slices.Clone(endpoint.Balancers)
	for i, b := range endpoint.Balancers {
		if HostOf(b.Host).In(hosts) {
			change(&endpoint.Balancers[i].Host)
		}
	}
	p.Endpoint = &endpoint
}
