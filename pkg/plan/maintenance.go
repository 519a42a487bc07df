package plan

import (
	"fmt"
	"slices"

	"github.com/kubectl-ha/kubectl-ha/pkg/health"
)

// StartMaintenance is the goal of ha maintenance start: a host is out of service, and its k0s is stopped.
type StartMaintenance struct {
	Host      string // a name or address
	SkipDrain bool
}

func (g StartMaintenance) next(s *health.Snapshot) Stage {
	stage := TakeOutStage(s)
	if stage.Scope.Members == nil { // without the API, nothing is known about the host
		return stage
	}
	server, err := ServersOf(s, g.SkipDrain).Find(g.Host)
	if stage.refuse(err); err == nil {
		stage.refuse(append(checkAlone(s, Servers{server}), server.Problem)...)
	}
	if len(stage.Problems) > 0 {
		return stage
	}
	stage.refuse(checkLeaderChange(s, server)...)
	stage.Checks = append(stage.Checks, HostsCanLeave)
	stage.add(TakeOut{Server: server, Outage: outage(s, server.Role)})
	return stage
}

// EndMaintenance is the goal of ha maintenance end: a host is in service. That also ends an unfinished reboot
// of the host.
type EndMaintenance struct {
	Host string // a name or address
}

// next has two stages if the API is down and the host is a controller. The first stage then starts k0s on the host.
func (g EndMaintenance) next(s *health.Snapshot) Stage {
	servers := ServersOf(s, true)
	stage, _ := memberStage(s)
	if stage.Scope.Members == nil {
		server, err := servers.withRole(ControllerRole).Find(g.Host)
		// During a recovery, starting k0s on any controller could create a second control plane.
		recovers := slices.ContainsFunc(reachable(s), controller.Recovers)
		// Without etcd's data, k0s would create an empty cluster.
		hasData := slices.ContainsFunc(reachable(s), func(c controller) bool { return c.ID == server.ID && c.EtcdData })
		if err != nil || !hasData || recovers {
			return stage
		}
		return Stage{
			Scope:   Scope{Seed: server.Host, WithoutAPI: true},
			Actions: []Action{StartControllers{On{[]Host{server.Host}}}, AwaitAPI{}},
		}
	}
	server, err := servers.Find(g.Host)
	stage.refuse(err, server.Problem)
	if !health.OutOfService(server.Mark) {
		stage.addIf(server.leftCordoned, Unmark{Servers{server}})
		return stage
	}
	if reason := whyBroken(s, server); reason != "" {
		stage.add(Unmark{Servers{server}})
		stage.Incomplete = []error{fmt.Errorf("%s is no longer in maintenance, but it can't start, because %s: to see "+
			"how to repair it, run `%s`", server.Name, reason, s.Selection.Suggest("kubectl ha status"))}
		return stage
	}
	stage.add(PutBack{server})
	return stage
}

// whyBroken returns why k0s must not simply start on a server, or "". The commands that repair such a host leave it
// alone while it's out of service.
func whyBroken(s *health.Snapshot, server Server) string {
	for _, c := range filter(reachable(s), func(c controller) bool { return c.ID == server.ID }) {
		switch {
		case !c.EtcdData: // k0s would create an empty cluster
			return "etcd's data is missing"
		case c.Starts() && c.MemberID == 0 && c.RejectsData():
			return "etcd's data is damaged"
		case !isVoter(c, s.Etcd.Members):
			return "etcd has another address for it"
		case isPending(c) && !c.Serving(): // it may only have some of its next keys
			return "a change of its keys was interrupted"
		}
	}
	switch {
	case server.Role == BalancerRole || server.Problem != nil:
	case !server.observed.Installed():
		return "k0s has no service"
	case s.KubeletExpired(server.observed):
		return "its kubelet's certificate has expired"
	case server.observed.LostCertificate:
		return "its kubelet's certificate is missing"
	case slices.ContainsFunc(s.Workers, func(w worker) bool { return w.ID == server.ID && s.HasRetiredKeys(w) }):
		return "it has missed a rotation of the keys"
	}
	return ""
}
