package health

import (
	"errors"
	"fmt"
	"net/netip"
	"strings"
	"testing"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/kubectl-ha/kubectl-ha/pkg/etcd"
	"github.com/kubectl-ha/kubectl-ha/pkg/haproxy"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
	"github.com/kubectl-ha/kubectl-ha/test/golden"
)

var now = time.Date(2026, 12, 22, 12, 0, 0, 0, time.UTC)

const day = 24 * time.Hour

func controller(i int) haproxy.BackendServer {
	return haproxy.BackendServer{Name: fmt.Sprintf("cp%d", i), Address: netip.AddrFrom4([4]byte{10, 10, byte(i), 2}), Active: true}
}

// balancer returns an HAProxy that has a healthy server for each of these controllers.
func balancer(controllers ...haproxy.BackendServer) LoadBalancer {
	spec := haproxy.Spec{Ports: haproxy.Ports{KubeAPI: 6443, Konnectivity: 8132, ControllerJoin: 9443}}.WithDefaults()
	lb := LoadBalancer{Host: "lb1", Expires: now.Add(341 * day), Running: true, Backends: spec.BackendNames()}
	for _, backend := range spec.Backends() {
		for _, c := range controllers {
			lb.Servers = append(lb.Servers, haproxy.ServerState{
				Backend: backend.Name, Slot: c.Name, Address: c.Address, Port: backend.Port, Admin: haproxy.Ready, Status: "UP", Check: "L7OK",
			})
		}
	}
	return lb
}

// backups returns the row for controllers whose latest backups have these ages. If the age is 0, there's none.
func backups(ages ...time.Duration) Row {
	members := []kube.EtcdMember{{Name: "cp0"}}
	for i, age := range ages {
		m := kube.EtcdMember{Name: fmt.Sprintf("cp%d", i+1), Backup: kube.Backup{Every: 12 * time.Hour}}
		if age > 0 {
			m.Backup.Last = now.Add(-age)
		}
		members = append(members, m)
	}
	row, _ := Backups(members, now, " -f cluster.yaml")
	return row
}

// forwarding returns an external load balancer that forwards to the controllers cp1, cp2 and cp3 on every port, except on these. cp4 is down.
func forwarding(except map[int][]int) Forwarding {
	f := Forwarding{
		Address: "10.10.4.10", Ports: []int{6443, 8132, 9443}, Presented: map[int][]string{},
		Controllers: []Serving{{Name: "cp1"}, {Name: "cp2"}, {Name: "cp3"}, {Name: "cp4"}},
	}
	certificate := func(controller, port int) string { return fmt.Sprintf("%d on %d", controller, port) }
	for i := range 3 {
		f.Controllers[i].Certificates = map[int]string{}
		for _, port := range f.Ports {
			f.Controllers[i].Certificates[port] = certificate(i+1, port)
		}
	}
	for _, port := range f.Ports {
		controllers, excepted := except[port]
		if !excepted {
			controllers = []int{1, 2, 3}
		}
		for _, c := range controllers {
			f.Presented[port] = append(f.Presented[port], certificate(c, port))
		}
	}
	return f
}

// TestRows shows what users read in each situation.
func TestRows(t *testing.T) {
	three := []haproxy.BackendServer{controller(1), controller(2), controller(3)}
	down := balancer(three...)
	for i := range down.Servers {
		if s := &down.Servers[i]; s.Slot == "cp3" {
			s.Status, s.Check, s.CheckText = "DOWN", "L4CON", "L4CON: Connection refused"
		}
	}
	stopped, unconfigured, expiring := balancer(), balancer(), balancer(three...)
	stopped.Running, stopped.Backends = false, nil
	unconfigured.Backends = nil
	expiring.Expires = now.Add(12*day + time.Hour)
	unreachable := errors.New("connecting to root@10.10.4.11:22: no route to host")

	withoutKonnectivity := forwarding(map[int][]int{8132: {}})
	for _, c := range withoutKonnectivity.Controllers {
		delete(c.Certificates, 8132)
	}

	ready := func(name string) APIServer {
		return APIServer{Name: name, Version: "v1.36.3+k0s.2", Expires: now.Add(362*day + time.Hour)}
	}
	notReady, old, noTunnel, expired := ready("cp3"), ready("cp3"), ready("cp3"), ready("cp3")
	notReady.Ready = errors.New("connection refused")
	upgrading, explained, notRunning := notReady, notReady, notReady
	upgrading.Upgrading, explained.LastError, notRunning.Stopped = true, "unknown flag: --event-tttl", true
	old.Version = "v1.36.2+k0s.0"
	noTunnel.Nodes = errors.New("no konnectivity agent is connected to it")
	expired.Expires = now.Add(-2 * day)
	const address = "https://10.10.4.10:6443"

	node := func(name string, ready bool) kube.Node {
		return kube.Node{Name: name, Ready: ready, ControlPlane: strings.HasPrefix(name, "cp"), Problem: "Kubelet stopped posting node status."}
	}
	members := []string{"cp1", "cp2", "cp3"}
	status := func(result, message string) kube.SyncerStatus {
		return kube.SyncerStatus{LoadBalancer: "10.10.4.10:22", Result: result, Message: message, Since: metav1.NewTime(now.Add(-2 * time.Hour))}
	}
	const gigabyte = 1 << 30
	different := Membership{File: "cluster.yaml", Flags: " -f cluster.yaml", Hosts: []ControllerState{
		{Name: "cp1", Joined: true},
		{Name: "new", Address: "10.10.2.2"},
		{Name: "learner", Address: "10.10.3.2", Member: etcd.Member{ID: 3, Learner: true}, EtcdData: true},
		{Name: "interrupted", Address: "10.10.4.2", Joining: true},
		{Name: "half-removed", Address: "10.10.5.2", EtcdData: true},
		{Name: "removed", Address: "10.10.6.2", EtcdData: true},
		{Name: "reinstalled", Address: "10.10.7.2", Member: etcd.Member{ID: 7, Name: "reinstalled"}},
		{Name: "foreign", Address: "10.10.8.2", OtherCluster: true},
	}, Unlisted: []etcd.Member{{ID: 9, Name: "cp9", PeerURLs: []string{"https://10.10.9.2:2380"}}}, Objects: []kube.EtcdMember{{Name: "half-removed"}}}

	var text strings.Builder
	for _, c := range []struct {
		name string
		row  Row
	}{
		{"two healthy load balancers", LoadBalancers([]LoadBalancer{balancer(three...), balancer(three...)}, three, now, "")},
		{"a controller is down in HAProxy", LoadBalancers([]LoadBalancer{down}, three, now, "cluster.yaml")},
		{"a controller has no server", LoadBalancers([]LoadBalancer{balancer(three[:2]...)}, three, now, "cluster.yaml")},
		{"a removed controller still has a server", LoadBalancers([]LoadBalancer{balancer(three...)}, three[:2], now, "cluster.yaml")},
		{"the controllers aren't known", LoadBalancers([]LoadBalancer{balancer(three...)}, nil, now, "")},
		{"HAProxy is stopped", LoadBalancers([]LoadBalancer{stopped}, three, now, "")},
		{"HAProxy isn't configured", LoadBalancers([]LoadBalancer{unconfigured}, three, now, "")},
		{"the client certificate expires soon", LoadBalancers([]LoadBalancer{expiring}, three, now, "")},
		{"a load balancer is unreachable", LoadBalancers([]LoadBalancer{balancer(three...), {Host: "lb2", Err: unreachable}}, three, now, "")},

		{"an external load balancer", forwarding(nil).Row()},
		{"an external load balancer without a port", forwarding(map[int][]int{8132: {}}).Row()},
		{"an external load balancer without a controller", forwarding(map[int][]int{6443: {1, 2}, 8132: {1, 2}, 9443: {1, 2}}).Row()},
		{"an external load balancer with a controller on some ports", forwarding(map[int][]int{8132: {1, 3}}).Row()},
		{"an external load balancer without konnectivity", withoutKonnectivity.Row()},
		{"an external load balancer prefers API servers with few connections", forwarding(map[int][]int{6443: {2}}).Row()},

		{"three API servers", APIServers([]APIServer{ready("cp1"), ready("cp2"), ready("cp3")}, address, nil, false, now, "cluster.yaml")},
		{"an API server isn't ready", APIServers([]APIServer{ready("cp1"), notReady}, address, nil, false, now, "cluster.yaml")},
		{"k0s's log says why an API server isn't ready", APIServers([]APIServer{ready("cp1"), explained}, address, nil, false, now, "cluster.yaml")},
		{"k0s is stopped", APIServers([]APIServer{ready("cp1"), notRunning}, address, nil, false, now, "cluster.yaml")},
		{"an API server during an upgrade", APIServers([]APIServer{ready("cp1"), upgrading}, address, nil, true, now, "cluster.yaml")},
		{"different versions", APIServers([]APIServer{ready("cp1"), old}, address, nil, false, now, "cluster.yaml")},
		{"different versions during an upgrade", APIServers([]APIServer{ready("cp1"), old}, address, nil, true, now, "cluster.yaml")},
		{"no konnectivity agent", APIServers([]APIServer{ready("cp1"), noTunnel}, address, nil, false, now, "cluster.yaml")},
		{"an expired certificate", APIServers([]APIServer{ready("cp1"), expired}, address, nil, false, now, "cluster.yaml")},
		{"the API is unreachable", APIServers([]APIServer{ready("cp1")}, address, errors.New("i/o timeout"), false, now, "cluster.yaml")},

		{"no etcd member responds", Etcd(Members{State: etcd.NewState(nil)})},

		{"Nodes are ready", Nodes([]kube.Node{node("cp1", true), node("w1", true)}, members)},
		{"a Node isn't ready", Nodes([]kube.Node{node("cp1", true), node("w1", false)}, members)},
		{"Nodes without a network plugin", Nodes([]kube.Node{node("cp1", true), {Name: "w1", NoNetwork: true}, {Name: "w2", NoNetwork: true}}, members)},
		{"the Node of a removed controller", Nodes([]kube.Node{node("cp1", true), node("cp4", false)}, members)},
		{"no Nodes", Nodes(nil, members)},
		{"Nodes can't be listed", Nodes(nil, members).Unless(nil, errors.New(`nodes is forbidden: User "anna" cannot list resource "nodes"`))},

		{"healthy hosts", Machines([]MachineState{{Name: "cp1", DiskFree: 12 * gigabyte}, {Name: "cp2", DiskFree: 40 * gigabyte}})},
		{"no host is reachable", Machines(nil)},
		{"no load balancer is reachable", LoadBalancers([]LoadBalancer{{Err: errors.New("lb1: unknown host key")}}, nil, now, "")},
		{"a full disk", Machines([]MachineState{{Name: "cp1", DiskFree: gigabyte / 2}, {Name: "cp2", DiskFree: 40 * gigabyte}})},
		{"a wrong clock", Machines([]MachineState{{Name: "cp1"}, {Name: "cp2"}, {Name: "cp3", ClockOffset: time.Minute}})},

		{"no control plane yet", Machines(nil, Membership{New: true, File: "cluster.yaml"}.Problems()...)},
		{"hosts that aren't members, and a member that isn't in the file", Machines(nil, different.Problems()...)},
		{"a removed host in the ConfigMap", Machines(nil, Membership{Hosts: []ControllerState{{Name: "cp9", Address: "10.10.9.2"}}}.Problems()...)},

		{"the syncer is running", Syncer([]kube.SyncerStatus{status(kube.SyncerSuccess, "")}, now.Add(-2*time.Second), nil, now)},
		{"the syncer has a problem", Syncer([]kube.SyncerStatus{status("error", "no route to host")}, now, nil, now)},
		{"the syncer has stopped", Syncer([]kube.SyncerStatus{status(kube.SyncerSuccess, "")}, now.Add(-5*time.Minute), nil, now)},
		{"the syncer is running, but this machine's clock is ahead", Syncer([]kube.SyncerStatus{status(kube.SyncerSuccess, "")}, now, nil,
			ClusterTime([]MachineState{{ClockOffset: -time.Hour}, {}, {ClockOffset: -time.Hour}}, now.Add(time.Hour)))},
		{"no syncer", Syncer(nil, time.Time{}, nil, now)},

		{"scheduled backups", backups(3*time.Hour, 7*time.Hour)},
		{"a late backup", backups(3*time.Hour, 25*time.Hour)},
		{"an overdue backup", backups(3*time.Hour, 26*time.Hour)},
		{"no backup yet", backups(0, 0)},

		{"an upgrade", Upgrade("v1.36.4+k0s.0", []kube.ControlNode{
			{Name: "cp1", Version: "v1.36.4+k0s.0"}, {Name: "cp2", Version: "v1.36.3+k0s.2", Upgrading: true}, {Name: "cp3", Version: "v1.36.3+k0s.2"},
		})},
	} {
		fmt.Fprintf(&text, "--- %s\n%s: %s\n", c.name, c.row.Title, c.row.Summary)
		for _, problem := range c.row.Problems {
			fmt.Fprintln(&text, "problem:", problem)
		}
		for _, unchecked := range c.row.Unchecked {
			fmt.Fprintln(&text, "not checked:", unchecked)
		}
	}
	golden.Compare(t, "rows", text.String())
}

func TestBackupsAreOptional(t *testing.T) {
	if row, scheduled := Backups([]kube.EtcdMember{{Name: "cp1"}}, now, ""); scheduled {
		t.Errorf("got %+v", row)
	}
}

func TestSettings(t *testing.T) {
	for name, c := range map[string]struct {
		changes             string
		versions            []string
		errs                []error
		problems, unchecked int
	}{
		"up to date":           {versions: []string{"v1.36.3", "v1.36.3"}},
		"different versions":   {versions: []string{"v1.36.3", "v1.35.6"}, problems: 1},
		"an unfinished update": {changes: "cp2: version", versions: []string{"v1.36.3", "v1.35.6"}, problems: 1},
		"unreachable":          {errs: []error{errors.New("timeout")}, unchecked: 1},
	} {
		if row := Settings(c.changes, c.versions, c.errs, "cluster.yaml"); len(row.Problems) != c.problems || len(row.Unchecked) != c.unchecked {
			t.Errorf("%s: got %+v", name, row)
		}
	}
}
