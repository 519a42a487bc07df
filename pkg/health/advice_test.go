package health

import (
	"cmp"
	"maps"
	"slices"
	"testing"

	"github.com/kubectl-ha/kubectl-ha/pkg/etcd"
	"github.com/kubectl-ha/kubectl-ha/pkg/haproxy"
	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
)

// adviceCase is a situation in which the obvious advice would be refused, or would change nothing.
type adviceCase struct {
	situation
	// fix and otherwise are how the finding's two lists of actions begin; see beginning.
	fix, otherwise string
}

const manual = "by hand"

// beginning returns the subcommand of the first action, such as "apply" or "start".
func beginning(actions []Action) string {
	switch {
	case len(actions) == 0:
		return ""
	case len(actions[0].Command) == 0:
		return manual
	}
	return cmp.Or(actions[0].name(), actions[0].Command[1])
}

func TestAdviceLeadsSomewhere(t *testing.T) {
	for _, c := range adviceCases() {
		findings := Diagnose(c.snapshot(t)).Findings
		if !slices.ContainsFunc(findings.With(c.want), func(f Finding) bool {
			return beginning(f.Fix) == c.fix && beginning(f.Otherwise) == c.otherwise
		}) {
			t.Errorf("%s: want %s with %q, and otherwise %q, but got:\n%v", c.name, c.want, c.fix, c.otherwise, findings)
		}
	}
}

// addWorkerWithoutNode adds the worker w1.
func (s healthy) addWorkerWithoutNode(w Worker) {
	w.Name, w.ClockOffset = "w1", s.Controllers[0].ClockOffset
	s.Workers = append(s.Workers, w)
}

func adviceCases() []adviceCase {
	return []adviceCase{
		{situation{"a controller is lost, and the others have no data", HostDown, func(s healthy) {
			s.wipe(0)
			s.wipe(1)
			s.powerOff(2)
		}}, manual, manual},
		{situation{"a controller is lost, and only a learner is left", HostDown, func(s healthy) {
			s.wipe(0)
			s.powerOff(2)
			s.eachView(func(v *etcd.View) { v.Status.Learner = true })
		}}, manual, manual},
		{situation{"a controller is lost during a restore", HostDown, func(s healthy) {
			s.stop(0, 1)
			s.powerOff(2)
			s.Controllers[0].Unfinished.Checkpoint = &k0s.Checkpoint{Restoring: true, Unchanged: true}
		}}, manual, manual},
		{situation{"a worker is lost before it has joined", SSHFailed, func(s healthy) {
			s.addWorkerWithoutNode(Worker{Host: Host{SSH: &Cause{Kind: Unreachable}}})
		}}, manual, manual},
		{situation{"a restored copy has the Node of a real worker", NodeNotReady, func(s healthy) {
			s.Objects.Nodes = append(s.Objects.Nodes, kube.Node{Name: "w1"})
		}}, manual, "delete"},
		{situation{"a removed controller has the virtual address", AddressUnassigned, func(s healthy) {
			s.Endpoint.VirtualAddress = &VirtualAddress{By: K0sKeepalived}
		}}, manual, manual},
		{situation{"a controller lacks a unicast peer", AddressDuplicate, func(s healthy) {
			s.Endpoint.VirtualAddress = &VirtualAddress{By: K0sKeepalived, Holders: []string{"cp1", "cp2"}}
		}}, manual, "apply"},
		{situation{"a reinstalled worker's join was interrupted", JoinUnfinished, func(s healthy) {
			s.addWorker(kube.Node{}, Host{Service: "active"})
			s.Workers[0].Server = ""
		}}, "join", ""},
		{situation{"HAProxy lacks a server during an update", HAProxyOutdated, func(s healthy) {
			s.Controllers[0].Unfinished.Update = true
			s.eachServer(1, func(server *haproxy.ServerState) { server.Backend = "another" })
		}}, "apply", ""},
		{situation{"HAProxy lacks a server during a reboot", HAProxyOutdated, func(s healthy) {
			s.Objects.Maintenance.Reboot = kube.Reboot{Request: "ours", Updated: s.Taken}
			s.eachServer(1, func(server *haproxy.ServerState) { server.Backend = "another" })
		}}, "apply", ""},
		{situation{"a worker's join was interrupted", JoinUnfinished, func(s healthy) {
			s.addWorkerWithoutNode(Worker{Host: Host{Service: "active"}})
		}}, "join", ""},
		{situation{"a worker has joined after the backup", NodeMissing, func(s healthy) {
			s.addWorkerWithoutNode(Worker{Host: Host{Service: "active"}, Server: s.Endpoint.URL, CA: s.CA()})
		}}, "apply", ""},
		{situation{"a damaged member is marked for maintenance by hand", EtcdDamaged, func(s healthy) {
			s.damage(0)
			s.object("cp2").DrainedBy = "anna"
		}}, "eject", ""},
		{situation{"a worker without a Node uses a previous address", NodeNotReady, func(s healthy) {
			s.addWorkerWithoutNode(Worker{Host: Host{Service: "active", Bypasses: true}, Server: "https://old", CA: s.CA()})
		}}, "apply", ""},
		{situation{"a worker uses a controller's previous address", NodeNotReady, func(s healthy) {
			s.addWorker(kube.Node{}, Host{Service: "active", Bypasses: true})
		}}, "apply", ""},
		{situation{"the controller that a recovery was adding is no longer in the file", Interrupted, func(s healthy) {
			s.Controllers[0].Unfinished.Checkpoint = &k0s.Checkpoint{Joining: []string{"192.0.2.9"}}
		}}, "apply", ""},
		{situation{"a recovery can't reach the API", Interrupted, func(s healthy) {
			s.Controllers[0].Unfinished.Checkpoint = &k0s.Checkpoint{Joining: []string{s.Controllers[1].Target}}
		}}, "recover", "apply"},
		{situation{"a lost controller returns during a recovery", MemberRemoved, func(s healthy) {
			s.Controllers[0].Unfinished.Checkpoint = &k0s.Checkpoint{Joining: []string{s.Controllers[1].Target}}
			s.removeMember(2)
		}}, "eject", ""},
		{situation{"the restored controller isn't in the file", MemberUnlisted, func(s healthy) {
			s.Controllers[0].Unfinished.Checkpoint, s.Controllers[0].Listed = &k0s.Checkpoint{Backup: []byte{1}}, false
		}}, "join", manual},
		{situation{"the restored controller waits for one that was reset", Interrupted, func(s healthy) {
			s.wipe(1)
			s.wipe(2)
			s.failEtcd(0)
			s.Controllers[0].Unfinished.Checkpoint, s.Controllers[0].AwaitsPeers = &k0s.Checkpoint{Backup: []byte{1}}, true
		}}, "recover", ""},
		{situation{"the restored controller has a new address", Interrupted, func(s healthy) {
			s.stop(0, 1, 2)
			s.move(0)
			s.Controllers[0].Unfinished.Checkpoint = &k0s.Checkpoint{Backup: []byte{1}}
		}}, "recover", ""},
		{situation{"the restored controller has a new address, and the others have a quorum", AddressChanged, func(s healthy) {
			s.move(0)
			s.Controllers[0].Unfinished.Checkpoint = &k0s.Checkpoint{Backup: []byte{1}}
		}}, "apply", ""},
		{situation{"a learner has a new address", JoinUnfinished, func(s healthy) {
			s.move(2)
			s.Etcd.Members[slices.IndexFunc(s.Etcd.Members, func(m etcd.Member) bool { return m.Name == "cp3" })].Learner = true
		}}, "join", "eject"},
		{situation{"a controller is out of service, and no longer in the file", Maintenance, func(s healthy) {
			s.object("cp2").DrainedBy, s.Controllers[1].Listed = MaintenanceMark, false
		}}, manual, ""},
		{situation{"the host that a removal was about is gone", Interrupted, func(s healthy) {
			s.Objects.Interrupted = "eject"
		}}, manual, "-n"},
		{situation{"a removed member doesn't know that yet", MemberRemoved, func(s healthy) {
			view, members := s.Etcd.Views[s.member(2).ID], slices.Clone(s.Etcd.Members)
			s.removeMember(2)
			view.Status.Leader, view.Members = 0, members
			s.Etcd.Views[view.Status.ID], s.Controllers[2].MemberID = view, view.Status.ID
			s.Etcd = etcd.NewState(slices.Collect(maps.Values(s.Etcd.Views)))
		}}, "eject", ""},
		{situation{"a member's host has the data of an abandoned recovery", MemberRemoved, func(s healthy) {
			s.stop(2)
			s.Controllers[2].Stored = &etcd.View{Status: etcd.Status{ID: 0xd4}}
		}}, "eject", ""},
		{situation{"the survivor of an abandoned recovery has a new address", MemberRemoved, func(s healthy) {
			view := s.Etcd.Views[s.member(2).ID]
			view.Members = []etcd.Member{s.member(2)}
			s.failEtcd(2)
			s.move(2)
			s.Controllers[2].Stored = &view
		}}, "eject", ""},
		{situation{"a controller that's being removed was reset", DataLost, func(s healthy) {
			s.wipe(2)
			s.object("cp3").DrainedBy = EjectMark
		}}, "eject", ""},
		{situation{"the only controller is marked for removal", Interrupted, func(s healthy) {
			s.Etcd.Members, s.object("cp1").DrainedBy = []etcd.Member{s.member(0)}, EjectMark
		}}, "eject", "annotate"},
		{situation{"only a learner is left", NoControlPlane, func(s healthy) {
			s.wipe(0)
			s.wipe(2)
			s.eachView(func(v *etcd.View) { v.Status.Learner = true })
		}}, "recover", manual},
		{situation{"the others were reset during an update", Interrupted, func(s healthy) {
			s.wipe(1)
			s.wipe(2)
			s.failEtcd(0)
			s.Controllers[0].Unfinished.Update, s.Controllers[0].AwaitsPeers = true, true
		}}, "apply", "recover"},
		{situation{"the quorum is back after a recovery has stopped a member", Interrupted, func(s healthy) {
			s.stop(2)
			s.Controllers[2].Unfinished.Checkpoint = &k0s.Checkpoint{Survivor: s.member(2).ID, Unchanged: true}
		}}, "apply", "start"},
		{situation{"only members that aren't in the file run", MemberUnlisted, func(s healthy) {
			s.Controllers[0].Stored = new(s.Controllers[0].View(s.Etcd))
			s.failEtcd(0, 1, 2)
			s.Controllers = s.Controllers[:1]
		}}, manual, ""},
		{situation{"a host gets a new address while it joins", JoinUnfinished, func(s healthy) {
			s.removeMember(2)
			s.move(2)
			s.Controllers[2].EtcdData = false
		}}, "stop", "eject"},
		{situation{"the quorum needs a voter that still has its token", K0sStopped, func(s healthy) {
			s.powerOff(1)
			s.stop(2)
			s.Controllers[2].Token = true
		}}, "start", ""},
		{situation{"etcd waits for a quorum, and the file has other settings", EtcdDown, func(s healthy) {
			s.powerOff(1, 2)
			s.failEtcd(0)
			s.differ(0)
		}}, "apply", "recover"},
		{situation{"one of two control planes lacks a member", EtcdSplit, func(s healthy) {
			s.powerOff(2)
			s.eachView(func(v *etcd.View) { v.Status.Cluster = v.Status.ID })
		}}, manual, ""},
		{situation{"ha init was interrupted before it configured keepalived", AddressUnassigned, func(s healthy) {
			s.balancer().KeepalivedStopped = true
		}}, "start", "apply"},
	}
}

func TestOnlyAFailedMemberWithoutEnabledServersStaysDrained(t *testing.T) {
	for _, c := range []struct{ down, disabled, removed bool }{
		{down: true}, {down: true, disabled: true}, {down: true, removed: true}, {disabled: true}, {removed: true},
	} {
		s := healthy{load(t, "testdata/healthy.json")}
		member := s.member(2)
		if c.down {
			s.powerOff(2)
		}
		if c.disabled {
			s.eachServer(2, func(server *haproxy.ServerState) { server.Admin = haproxy.Maint })
		}
		if c.removed {
			s.eachServer(2, func(server *haproxy.ServerState) { server.Backend = "the user's ingress" })
		}
		if got := s.StaysDrained(member); got != (c.down && (c.disabled || c.removed)) {
			t.Errorf("%+v: got %t", c, got)
		}
	}
}
