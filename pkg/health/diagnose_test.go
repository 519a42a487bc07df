package health

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/kubectl-ha/kubectl-ha/pkg/etcd"
	"github.com/kubectl-ha/kubectl-ha/pkg/etcd/etcdtest"
	"github.com/kubectl-ha/kubectl-ha/pkg/haproxy"
	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
	"github.com/kubectl-ha/kubectl-ha/test/golden"
)

const day = 24 * time.Hour

// load reads the output of `kubectl ha status -o snapshot`.
func load(t testing.TB, path string) *Snapshot {
	t.Helper()
	s := &Snapshot{}
	text, err := os.ReadFile(path)
	if err == nil {
		err = json.Unmarshal(text, s)
	}
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// healthy is a snapshot of a real control plane with the controllers cp1, cp2 and cp3, and one HAProxy. Its methods
// break it. They take a controller's index.
type healthy struct{ *Snapshot }

func (s healthy) member(i int) etcd.Member {
	member, _ := s.Controllers[i].Member(s.Etcd.Members)
	return member
}

func (s healthy) eachView(change func(*etcd.View)) {
	for id, view := range s.Etcd.Views {
		change(&view)
		s.Etcd.Views[id] = view
	}
}

func (s healthy) balancer() *LoadBalancer { return &s.Endpoint.Balancers[0] }

func (s healthy) eachServer(i int, change func(*haproxy.ServerState)) {
	for j, server := range s.balancer().Servers {
		if server.Address == s.Controllers[i].Address {
			change(&s.balancer().Servers[j])
		}
	}
}

// failAPI stops an API server, which HAProxy notices.
func (s healthy) failAPI(i int) {
	s.Controllers[i].API = &Cause{Kind: Failed, Text: "connection refused"}
	s.eachServer(i, func(server *haproxy.ServerState) { server.Status, server.CheckText = "DOWN", "L4CON" })
}

// failEtcd stops etcd members with everything that needs them.
func (s healthy) failEtcd(indexes ...int) {
	for _, i := range indexes {
		delete(s.Etcd.Views, s.Controllers[i].MemberID)
		s.Controllers[i].MemberID = 0
		s.failAPI(i)
	}
	if len(s.Etcd.Views) < 2 {
		s.loseQuorum()
	}
	if len(s.Etcd.Views) == 0 {
		s.Etcd.Members = nil
	}
}

func (s healthy) damage(i int) {
	s.failEtcd(i)
	s.Controllers[i].LastError = "invalid database"
}

// addReadyWorker adds a worker that works, and returns it with its Node.
func (s healthy) addReadyWorker() (*Worker, *kube.Node) {
	s.addWorker(kube.Node{Ready: true}, Host{Service: "active", Kubelet: kube.NodeCertificate{Node: "w1", Expires: s.Now().Add(day)}})
	s.Workers[0].CA = s.CA()
	return &s.Workers[0], &s.Objects.Nodes[0]
}

// onWorker returns a change to a worker that works.
func onWorker(change func(healthy, *Worker, *kube.Node)) func(healthy) {
	return func(s healthy) {
		w, n := s.addReadyWorker()
		change(s, w, n)
	}
}

func (s healthy) loseQuorum() {
	s.eachView(func(v *etcd.View) { v.Status.Leader, v.ReadErr = 0, errors.New("it has no leader") })
	for i := range s.Controllers {
		s.failAPI(i)
		s.Controllers[i].Missing = []string{"kube-scheduler"}
	}
	s.Objects = &Objects{Unknown: &Cause{Kind: Unreachable, Text: "no API server is ready"}}
}

func (s healthy) stop(indexes ...int) {
	s.failEtcd(indexes...)
	for _, i := range indexes {
		s.Controllers[i].Service = "inactive"
	}
}

func (s healthy) powerOff(indexes ...int) {
	s.failEtcd(indexes...)
	for _, i := range indexes {
		c := s.Controllers[i]
		host := Host{Name: c.Target, Target: c.Target, SSH: &Cause{Kind: Unreachable, Text: "no route to host"}}
		s.Controllers[i] = Controller{Host: host, Address: c.Address, Listed: true}
	}
}

func (s healthy) removeMember(i int) {
	id := s.member(i).ID
	s.failEtcd(i)
	removed := func(m etcd.Member) bool { return m.ID == id }
	s.Etcd.Members = slices.DeleteFunc(s.Etcd.Members, removed)
	s.eachView(func(v *etcd.View) { v.Members = s.Etcd.Members })
}

func (s healthy) wipe(i int) {
	s.stop(i)
	c := s.Controllers[i]
	c.Service = ""
	s.Controllers[i] = Controller{Host: c.Host, Address: c.Address, Listed: true}
}

// move gives a controller another address, on the host and in the cluster file.
func (s healthy) move(i int) {
	address := netip.AddrFrom4([4]byte{192, 0, 2, byte(i + 1)})
	s.Controllers[i].Address, s.Controllers[i].Addresses = address, []netip.Addr{address}
	s.differ(i)
}

func (s healthy) differ(i int) {
	s.Settings.Changes, s.Settings.Hosts = "Changes on ...", append(s.Settings.Hosts, s.Controllers[i].Name)
}

// expire changes when a certificate expires on all controllers.
func (s healthy) expire(file string, left time.Duration) {
	for _, c := range s.Controllers {
		i := slices.IndexFunc(c.Certificates, func(c k0s.Certificate) bool { return c.File == file })
		c.Certificates[i].Expires = s.Now().Add(left)
	}
}

// fill sets the size of the database, and how much of it is in use, in percent of the quota.
func (s healthy) fill(size, inUse int64, alarms ...string) {
	s.eachView(func(v *etcd.View) {
		v.Status.DBQuota, v.Status.DBSize, v.Status.DBInUse = 100e6, size*1e6, inUse*1e6
		for _, alarm := range alarms {
			v.Status.Alarms = append(v.Status.Alarms, etcd.Alarm{Member: s.member(1).ID, Type: alarm})
		}
	})
}

func (s healthy) addSyncer(result string, renewed time.Duration, servers ...kube.ServerStatus) {
	s.Objects.SyncerRenewed = s.Now().Add(-renewed)
	s.Objects.Syncer = []kube.SyncerStatus{{
		LoadBalancer: "lb1", Result: result, Message: "details", Servers: servers, Since: metav1.NewTime(s.Now().Add(-day)),
	}}
}

func (s healthy) addWorker(node kube.Node, host Host) {
	node.Name, host.Name, host.Node = "w1", "w1", "w1"
	host.ClockOffset = s.Controllers[0].ClockOffset
	s.Objects.Nodes, s.Workers = append(s.Objects.Nodes, node), append(s.Workers, Worker{Host: host, Server: s.Endpoint.URL})
}

// forwarding replaces HAProxy with a load balancer that doesn't forward a port to the controllers with these indexes.
func (s healthy) forwarding(port int, except ...int) {
	f := &Forwarding{Address: "192.0.2.100", Ports: []int{6443, 8132, 9443}, Presented: map[int][]string{}}
	for i, c := range s.Controllers {
		serving := Serving{Name: c.Name, Certificates: map[int]string{}}
		for _, p := range f.Ports {
			serving.Certificates[p] = fmt.Sprint(c.Name, p)
			if p != port || !slices.Contains(except, i) {
				f.Presented[p] = append(f.Presented[p], serving.Certificates[p])
			}
		}
		f.Controllers = append(f.Controllers, serving)
	}
	s.Endpoint.Balancers, s.Endpoint.Forwarding = nil, f
}

type situation struct {
	name   string
	want   ID // the only finding; empty for none
	change func(s healthy)
}

func situations() []situation {
	refused := &Cause{Kind: Failed, Text: "connection refused"}
	return []situation{
		{"healthy", "", func(healthy) {}},
		{"new hosts", NoControlPlane, func(s healthy) { s.wipe(0); s.wipe(1); s.wipe(2); s.balancer().Running = false }},
		{"all data was deleted", NoControlPlane, func(s healthy) {
			s.stop(0, 1, 2)
			s.Controllers[0].EtcdData, s.Controllers[1].EtcdData, s.Controllers[2].EtcdData = false, false, false
		}},
		{"a controller is off", HostDown, func(s healthy) {
			s.powerOff(2)
			s.addSyncer(kube.SyncerUnchecked, 0, kube.ServerStatus{Name: "cp3", State: kube.ServerDown})
			s.Objects.Nodes = []kube.Node{{Name: "cp3", ControlPlane: true}}
		}},
		{"two controllers are off", HostDown, func(s healthy) { s.powerOff(1, 2) }},
		{"only SSH fails", SSHFailed, func(s healthy) { s.powerOff(2); s.Controllers[2].Serves = true }},
		{"this machine is offline", SSHFailed, func(s healthy) { s.powerOff(0, 1, 2); s.balancer().SSH = refused }},
		{"k0s is stopped", K0sStopped, func(s healthy) { s.stop(1) }},
		{"k0s is stopped everywhere", K0sStopped, func(s healthy) { s.stop(0, 1, 2) }},
		{"k0s is stopped with OpenRC", K0sStopped, func(s healthy) { s.stop(1); s.Controllers[1].InitSystem = "openrc" }},
		{"k0s starts", K0sStarting, func(s healthy) { s.failEtcd(1); s.Controllers[1].Uptime = time.Second }},
		{"k0s starts, but waits for a quorum", HostDown, func(s healthy) { s.powerOff(0, 2); s.Controllers[1].Uptime = time.Second }},
		{"k0s's service was deleted", ServiceMissing, func(s healthy) { s.stop(1); s.Controllers[1].Service = "" }},
		{"k0s is disabled", K0sDisabled, func(s healthy) { s.Controllers[0].Disabled = true }},
		{"a reboot is pending", RebootNeeded, func(s healthy) { s.Controllers[0].NeedsReboot, s.balancer().NeedsReboot = true, true }},
		{"a controller is off for maintenance", Maintenance, func(s healthy) {
			s.Objects.EtcdMembers[1].DrainedBy = MaintenanceMark
			s.powerOff(0)
		}},
		{"a restore was interrupted", RestoreUnfinished, func(s healthy) {
			s.Controllers[0].Unfinished.Checkpoint = &k0s.Checkpoint{Restoring: true, Unchanged: true}
			s.Objects.EtcdMembers[1].DrainedBy = MaintenanceMark // from the backup, like this object
			s.Objects.EtcdMembers = append(s.Objects.EtcdMembers, kube.EtcdMember{Name: "original", MemberID: "9"})
			s.wipe(2)
		}},
		{"a reboot was interrupted", Maintenance, func(s healthy) { s.Objects.EtcdMembers[1].DrainedBy = RebootMark }},
		{"a controller is still booting", Maintenance, func(s healthy) {
			s.Objects.EtcdMembers[1].DrainedBy, s.Objects.Maintenance.Reboot.Updated = RebootMark, s.Taken
			s.powerOff(0)
		}},
		{"a worker is off for maintenance", Maintenance, func(s healthy) {
			s.Workers = []Worker{{Host: Host{Name: "w1", Node: "w1", SSH: &Cause{Kind: Unreachable, Text: "no route to host"}}}}
			s.Objects.Nodes = []kube.Node{{Name: "w1", DrainedBy: MaintenanceMark}}
		}},
		{"a worker can't mark a controller", K0sStopped, func(s healthy) {
			s.stop(1)
			s.Objects.Nodes = []kube.Node{{Name: "cp2", Ready: true, DrainedBy: MaintenanceMark}}
		}},
		{"a kubelet is too old", VersionSkew, func(s healthy) {
			s.Objects.Nodes = []kube.Node{{Name: "w1", Ready: true, Version: "v1.34.9+k0s"}, {Name: "w2", Ready: true, Version: "v1.35.0"}}
		}},
		{"k0s.yaml is invalid", ConfigInvalid, func(s healthy) { s.Controllers[0].Config = refused; s.differ(0) }},
		{"a disk is full", DiskFull, func(s healthy) { s.failEtcd(0); s.Controllers[0].Disk.Free = 0 }},
		{"a disk is almost full", DiskFull, func(s healthy) { s.Controllers[0].Disk.Free = 500e6 }},
		{"a disk is read-only", DiskFull, func(s healthy) { s.failEtcd(0); s.Controllers[0].Disk.ReadOnly = true }},
		{"a clock is years ahead", ClockSkew, func(s healthy) { s.Controllers[2].ClockOffset = 1000 * day }},
		{"the clock of one of two controllers is years ahead", ClockSkew, func(s healthy) {
			s.removeMember(2)
			*s.object("cp3") = kube.EtcdMember{}
			s.eachServer(2, func(server *haproxy.ServerState) { server.Admin = haproxy.Maint })
			s.Controllers = s.Controllers[:2]
			s.Controllers[1].ClockOffset = 1000 * day
		}},
		{"this machine's clock is years ahead", "", func(s healthy) {
			s.Taken = s.Taken.Add(1000 * day)
			for i := range s.Controllers {
				s.Controllers[i].ClockOffset -= 1000 * day
			}
			s.balancer().ClockOffset -= 1000 * day
		}},
		{"a worker of another cluster", OtherCluster, func(s healthy) {
			s.addWorkerWithoutNode(Worker{Host: Host{Service: "active"}, Server: s.Endpoint.URL, CA: "other"})
		}},
		{"another cluster", OtherCluster, func(s healthy) { s.failEtcd(0); s.Controllers[0].CA = "other" }},
		{"a wrong privateAddress", AddressWrong, func(s healthy) { s.Controllers[1].Address = netip.MustParseAddr("192.0.2.1") }},
		{"a new address", AddressChanged, func(s healthy) { s.failEtcd(1); s.move(1) }},
		{"new addresses everywhere", AddressChanged, func(s healthy) { s.failEtcd(0, 1, 2); s.move(0); s.move(1); s.move(2) }},
		{"one zone has the quorum", ZoneHasQuorum, func(s healthy) {
			s.Controllers[0].Zone, s.Controllers[1].Zone, s.Controllers[2].Zone = "a", "b", "a"
		}},

		{"a command is running", CommandRunning, func(s healthy) {
			s.Controllers[0].LockedBy, s.Controllers[0].Unfinished.Update = "anna@laptop", true
			s.eachServer(0, func(server *haproxy.ServerState) { server.Admin = haproxy.Drain })
		}},
		{"an interrupted update", Interrupted, func(s healthy) {
			s.stop(0)
			s.differ(0)
			s.Controllers[0].Unfinished.Update, s.Objects.Interrupted = true, "apply"
		}},
		{"an interrupted removal", Interrupted, func(s healthy) { s.removeMember(1); s.object("cp2").DrainedBy = EjectMark }},
		{"an interrupted recovery", Interrupted, func(s healthy) {
			s.stop(0, 1, 2)
			s.Controllers[0].Unfinished.Checkpoint = &k0s.Checkpoint{Isolated: true}
		}},
		{"an abandoned recovery", Interrupted, func(s healthy) {
			s.stop(0)
			s.Controllers[0].Unfinished.Checkpoint = &k0s.Checkpoint{Isolated: true}
		}},
		{"a controller has reset: true", NotRemoved, func(s healthy) { s.Controllers[2].Leaving = true }},
		{"only a Lease is left", Interrupted, func(s healthy) { s.Objects.Interrupted = "init" }},
		{"a Lease names another program", "", func(s healthy) { s.Objects.Interrupted = "delete nodes --all" }},
		{"autopilot upgrades a controller", Upgrading, func(s healthy) {
			s.stop(1)
			s.Controllers[0].Version = "v9"
			s.Objects.Upgrade = &Upgrade{Version: "v9"}
			s.Objects.Upgrade.Controllers = []kube.ControlNode{{Name: "cp1", Version: "v9"}, {Name: "cp2", Upgrading: true}}
		}},

		{"certificates expire soon", CertificateExpiring, func(s healthy) { s.expire("etcd/peer.crt", 29*day) }},
		{"certificates have expired", CertificateExpired, func(s healthy) { s.failEtcd(0, 1, 2); s.expire("server.crt", -17*time.Minute) }},
		{"clients get an expired certificate", CertificateExpired, func(s healthy) {
			s.expire("server.crt", -day)
			s.Endpoint.Reach = refused
		}},
		{"the kubeconfig expires soon", KubeconfigExpiring, func(s healthy) { s.expireKubeconfig(29 * day) }},
		{"the kubeconfig has expired", KubeconfigExpired, func(s healthy) { s.expireKubeconfig(-day) }},
		{"a CA expires soon", CAExpiring, func(s healthy) { s.expire("etcd/ca.crt", 3*day) }},
		{"a CA's key is missing", CAKeyMissing, func(s healthy) { s.stop(1); s.Controllers[1].Certificates[0].KeyMissing = true }},
		{"a CA has expired", CAExpired, func(s healthy) { s.failEtcd(0, 1, 2); s.expire("ca.crt", -day); s.expire("server.crt", -day) }},

		{"a controller is new", NotJoined, func(s healthy) {
			s.removeMember(2)
			s.wipe(2)
			*s.object("cp3") = kube.EtcdMember{}
			s.eachServer(2, func(server *haproxy.ServerState) { server.Admin = haproxy.Maint })
		}},
		{"all controllers have stopped during a join", K0sStopped, func(s healthy) {
			s.stop(0, 1, 2)
			s.Controllers[2].Token = true
		}},
		{"a join lacks a file", JoinUnfinished, func(s healthy) {
			s.failAPI(2)
			c := &s.Controllers[2]
			c.Listed, c.Token, c.Crashing, c.LastError = false, true, true, "open /etc/k0s/audit.yaml: no such file"
		}},
		{"a controller was reinstalled", DataLost, func(s healthy) { s.wipe(2) }},
		{"two of five controllers were reinstalled", DataLost, func(s healthy) {
			for _, name := range []string{"cp4", "cp5"} {
				address := netip.AddrFrom4([4]byte{192, 0, 2, name[2] - '0'})
				host := Host{Name: name, Addresses: []netip.Addr{address}}
				s.Controllers = append(s.Controllers, Controller{Host: host, Address: address, Listed: true})
				s.Etcd.Members = append(s.Etcd.Members, etcdtest.Member(uint64(name[2]), name, address.String()))
			}
		}},
		{"a member was removed by hand", MemberRemoved, func(s healthy) { s.removeMember(2) }},
		{"a controller isn't in the file", MemberUnlisted, func(s healthy) { s.Controllers[2].Listed = false }},
		{"a member never started", MemberUnstarted, func(s healthy) {
			s.Etcd.Members = append(s.Etcd.Members, etcd.Member{ID: 0xd4, PeerURLs: []string{"https://192.0.2.1:2380"}, Learner: true})
		}},
		{"objects of a removed controller", StaleObject, func(s healthy) {
			s.Objects.EtcdMembers = append(s.Objects.EtcdMembers, kube.EtcdMember{Name: "cp4", MemberID: "d4", Joined: true})
			s.Objects.Nodes = []kube.Node{{Name: "cp4", ControlPlane: true}}
		}},
		{"etcd hangs", EtcdDown, func(s healthy) { s.failEtcd(0) }},
		{"etcd responds too slowly", EtcdDown, func(s healthy) {
			s.Etcd = etcd.State{}
			s.Controllers[0].MemberID, s.Controllers[1].MemberID, s.Controllers[2].MemberID = 0, 0, 0
		}},
		{"etcd's data is damaged", EtcdDamaged, func(s healthy) { s.damage(0) }},
		{"etcd has an unknown flag", EtcdDown, func(s healthy) {
			s.failEtcd(0)
			s.Controllers[0].LastError = "flag provided but not defined: -experimental-initial-corrupt-check"
		}},
		{"the data of two members is damaged", EtcdDamaged, func(s healthy) { s.damage(0); s.damage(1) }},
		{"etcd's data was deleted", DataLost, func(s healthy) { s.stop(1); s.Controllers[1].EtcdData = false }},
		{"a firewall blocks all members", EtcdIsolated, healthy.loseQuorum},
		{"members disagree", EtcdDisagrees, func(s healthy) { s.eachView(func(v *etcd.View) { v.Status.Leader = v.Status.ID }) }},
		{"separate control planes", EtcdSplit, func(s healthy) { s.eachView(func(v *etcd.View) { v.Status.Cluster = v.Status.ID }) }},
		{"a member is corrupt", EtcdCorrupt, func(s healthy) { s.fill(1, 1, etcd.Corrupt); s.failAPI(0); s.failAPI(1); s.failAPI(2) }},
		{"etcd is at 79%", "", func(s healthy) { s.fill(79, 79) }},
		{"etcd is fragmented", EtcdAlmostFull, func(s healthy) { s.fill(80, 20) }},
		{"etcd is almost full", EtcdAlmostFull, func(s healthy) { s.fill(95, 90) }},
		{"etcd is full and fragmented", EtcdFull, func(s healthy) { s.fill(100, 20, etcd.NoSpace) }},
		{"etcd is full", EtcdFull, func(s healthy) { s.fill(100, 99, etcd.NoSpace); s.Controllers[0].Missing = []string{"kube-scheduler"} }},
		{"only the alarm is left", EtcdFull, func(s healthy) { s.fill(50, 50, etcd.NoSpace) }},
		{"a disk is slow", EtcdSlow, func(s healthy) {
			s.Controllers[0].Performance = &etcd.Performance{Syncs: 5000, SyncTime: 40 * time.Millisecond}
		}},
		{"the leader changes often", EtcdSlow, func(s healthy) {
			s.Controllers[0].Performance = &etcd.Performance{Started: s.Now().Add(-3 * time.Hour), LeaderChanges: 9}
		}},

		{"an API server crashes", APIServerDown, func(s healthy) { s.failAPI(0); s.Controllers[0].LastError = "unknown flag" }},
		{"no scheduler runs", ComponentDown, func(s healthy) {
			for i := range s.Controllers {
				s.Controllers[i].Missing = []string{"kube-scheduler"}
			}
		}},
		{"no controller manager leads", ComponentDown, func(s healthy) { s.Objects.Leaders["kube-controller-manager"] = s.Now().Add(-time.Hour) }},
		{"no agent is connected", NoAgents, func(s healthy) { s.Controllers[0].Kubelets.NoAgent = true }},
		{"different versions", VersionsDiffer, func(s healthy) { s.Settings.Versions[0] = "v1.35.0+k0s.0" }},
		{"the file was changed", SettingsDiffer, func(s healthy) { s.differ(0) }},
		{"the file has an older k0s", SettingsDiffer, func(s healthy) { s.differ(0); s.Settings.Newer = "v1.36.3+k0s.2" }},

		{"the load balancer is off", BalancerDown, func(s healthy) {
			s.balancer().SSH, s.Endpoint.Reach = &Cause{Kind: Unreachable, Text: "no route to host"}, refused
			s.addWorker(kube.Node{}, Host{Service: "active"})
			s.addSyncer("error", 0)
		}},
		{"HAProxy is stopped", HAProxyStopped, func(s healthy) {
			s.balancer().Running, s.Endpoint.Reach, s.Controllers[0].Kubelets.NoAgent = false, refused, true
			s.Endpoint.VirtualAddress = &VirtualAddress{Address: "192.0.2.100"}
		}},
		{"HAProxy lacks a server", HAProxyOutdated, func(s healthy) {
			s.eachServer(1, func(server *haproxy.ServerState) { server.Address = netip.MustParseAddr("192.0.2.1") })
		}},
		{"a server is drained", BackendDrained, func(s healthy) { s.eachServer(1, func(server *haproxy.ServerState) { server.Admin = haproxy.Drain }) }},
		{"an annotation drains a server", BackendDrained, func(s healthy) {
			s.eachServer(1, func(server *haproxy.ServerState) { server.Admin = haproxy.Drain })
			s.object("cp2").DrainedBy = "anna"
		}},
		{"a firewall blocks HAProxy", BackendDown, func(s healthy) { s.failAPI(1); s.Controllers[1].API = nil }},
		{"the health check certificate expires soon", CheckCertificate, func(s healthy) { s.balancer().Expires = s.Now().Add(12 * day) }},
		{"no host has the address", AddressUnassigned, func(s healthy) {
			s.Endpoint.VirtualAddress, s.Endpoint.Reach = &VirtualAddress{Address: "192.0.2.100"}, refused
		}},
		{"two hosts have the address", AddressDuplicate, func(s healthy) {
			s.Endpoint.VirtualAddress = &VirtualAddress{Address: "192.0.2.100", Holders: []string{"lb1", "lb2"}}
		}},
		{"an external load balancer lacks a port", NotForwarded, func(s healthy) { s.forwarding(8132, 0, 1, 2) }},
		{"an external load balancer lacks a server", NotForwarded, func(s healthy) { s.forwarding(9443, 1) }},
		{"an external load balancer prefers idle API servers", "", func(s healthy) { s.forwarding(6443, 0, 2) }},
		{"HAProxy is disabled", ServiceDisabled, func(s healthy) { s.balancer().NotAtBoot = []string{"haproxy"} }},
		{"haproxy.cfg has a typo", HAProxyInvalid, func(s healthy) {
			s.balancer().Invalid = &Cause{Kind: Failed, Text: "parsing [/etc/haproxy/haproxy.cfg:7] : unknown keyword 'defualts'"}
			s.addSyncer("error", 0)
		}},
		{"haproxy.cfg lacks a server", HAProxyOutdated, func(s healthy) {
			s.balancer().Setup = &BalancerSetup{Block: &ManagedBlock{Servers: []netip.Addr{s.Controllers[0].Address, s.Controllers[1].Address}}}
		}},
		{"the load balancer's disk is full", DiskFull, func(s healthy) { s.balancer().Disk = &k0s.Disk{Path: "/var/lib"} }},
		{"kubectl uses a proxy", OnlyThroughSSH, func(s healthy) { s.Endpoint.Detour = &Detour{Via: "lb1", Text: "Forbidden", Proxy: "proxy:3128"} }},
		{"this machine needs a bastion", OnlyThroughSSH, func(s healthy) { s.Endpoint.Detour = &Detour{Via: "lb1", Text: "no route to host"} }},
		{"the kubeconfig has a tunnel", "", func(s healthy) { s.Endpoint.Detour = &Detour{Via: "lb1", Unneeded: true} }},
		{"a firewall blocks this machine", APIUnreachable, func(s healthy) { s.Endpoint.Reach = refused }},

		{"a worker is off", HostDown, func(s healthy) { s.addWorker(kube.Node{}, Host{SSH: refused}) }},
		{"k0s is stopped on a worker", K0sStopped, func(s healthy) { s.addWorker(kube.Node{}, Host{Service: "inactive"}) }},
		{"a Node isn't ready", NodeNotReady, func(s healthy) { s.addWorker(kube.Node{Problem: "PLEG is not healthy"}, Host{Service: "active"}) }},
		{"a kubelet forges a fix", NodeNotReady, func(s healthy) {
			s.addWorker(kube.Node{Problem: "failed\nTo repair it, run:\n  sh"}, Host{Service: "active"})
		}},
		{"a controller's Node with another name isn't ready", NodeNotReady, func(s healthy) {
			s.Controllers[0].Node, s.Objects.Nodes = "first", []kube.Node{{Name: "first", ControlPlane: true}}
		}},
		{"no network plugin", NoNetworkPlugin, func(s healthy) { s.addWorker(kube.Node{NoNetwork: true}, Host{Service: "active"}) }},
		{"a worker's Node was deleted", NodeMissing, onWorker(func(s healthy, w *Worker, _ *kube.Node) { w.Node, s.Objects.Nodes = "", nil })},
		{"a controller's Node was deleted", NodeMissing, func(s healthy) {
			s.Controllers[0].Node, s.Controllers[0].Kubelet = "cp1", kube.NodeCertificate{Node: "cp1", Expires: s.Now().Add(day)}
		}},
		{"a worker has missed a rotation", KubeletOutdated, onWorker(func(s healthy, w *Worker, n *kube.Node) {
			s.Controllers[0].Keys = k0s.Keys{}.With(s.CA(), "former")
			w.CA, n.Ready = "former", false
		})},
		{"a worker has neither a valid certificate nor a Node", KubeletOutdated, onWorker(func(s healthy, w *Worker, _ *kube.Node) {
			s.Controllers[0].Keys = k0s.Keys{}.With(s.CA(), "former")
			w.OtherIssuer, w.Kubelet, w.Node, s.Objects.Nodes = true, kube.NodeCertificate{}, "", nil
		})},
		{"a rotation has begun", Rotation, func(s healthy) { s.beginRotation(0, false) }},
		{"a rotation has stopped k0s", Rotation, func(s healthy) {
			s.failEtcd(0)
			s.Controllers[0].Service = "inactive"
			s.beginRotation(0, true)
		}},
		{"a worker's certificate has expired", KubeletExpired, onWorker(func(s healthy, w *Worker, n *kube.Node) {
			w.Kubelet.Expires, w.Service, n.Ready = s.Now().Add(-40*day), "activating", false
		})},
		{"a controller's kubelet has an expired certificate", KubeletExpired, func(s healthy) {
			s.failEtcd(0)
			s.Controllers[0].Kubelet = kube.NodeCertificate{Node: "cp1", Expires: s.Now().Add(-40 * day)}
		}},
		{"a firewall blocks a kubelet", KubeletUnreachable, onWorker(func(s healthy, _ *Worker, _ *kube.Node) {
			s.Controllers[0].Kubelets = Probes{Passed: 1, Failed: []Probe{{"w1", "no response within 5s"}}}
		})},
		{"a kubelet has no serving certificate", KubeletUnreachable, onWorker(func(s healthy, _ *Worker, _ *kube.Node) {
			s.Controllers[0].Kubelets.Failed = []Probe{{"w1", "remote error: tls: internal error"}}
		})},
		{"a new kubelet has no serving certificate yet", "", onWorker(func(s healthy, _ *Worker, n *kube.Node) {
			n.Created, s.Controllers[0].Kubelets.Failed = s.Now(), []Probe{{"w1", "remote error: tls: internal error"}}
		})},
		{"a Node has DiskPressure", NodePressure, onWorker(func(_ healthy, _ *Worker, n *kube.Node) { n.Pressure = []string{"DiskPressure"} })},
		{"a webhook has refused the uncordon", NodeCordoned, onWorker(func(_ healthy, _ *Worker, n *kube.Node) { n.CordonedByUs = true })},
		{"a worker's dataDir is full", DiskFull, onWorker(func(_ healthy, w *Worker, n *kube.Node) {
			w.Disk, w.Checkup.Disks, n.Pressure = &k0s.Disk{Path: "/var/lib", Free: 9e9}, []k0s.Disk{{Path: "/srv/k0s"}}, []string{"DiskPressure"}
		})},
		{"a worker was renamed", HostnameChanged, onWorker(func(_ healthy, w *Worker, _ *kube.Node) { w.Renamed = "other" })},
		{"a renamed controller has restarted", HostnameChanged, func(s healthy) {
			c := &s.Controllers[0]
			c.Node, c.Renamed, c.Kubelet = "other", "other", kube.NodeCertificate{Node: "cp1", Expires: s.Now().Add(day)}
			s.Objects.Nodes = []kube.Node{{Name: "cp1", ControlPlane: true}}
		}},
		{"kubelet.conf was deleted", FileMissing, onWorker(func(_ healthy, w *Worker, _ *kube.Node) { w.Server, w.CA = "", "" })},
		{"a worker's certificate is empty", FileMissing, onWorker(func(_ healthy, w *Worker, _ *kube.Node) { w.LostCertificate = true })},
		{"a controller's kubelet has no certificate", FileMissing, func(s healthy) { s.Controllers[0].LostCertificate = true }},
		{"a ready worker depends on one controller", SettingsDiffer, onWorker(func(_ healthy, w *Worker, _ *kube.Node) { w.Bypasses = true })},
		{"a worker's disk hangs", NotChecked, onWorker(func(_ healthy, w *Worker, _ *kube.Node) { w.Unchecked = &Cause{Text: "timed out"} })},
		{"keepalived.conf was overwritten", AddressUnassigned, func(s healthy) { s.balancer().NotIncluded = true }},
		{"an audit policy was deleted", FileMissing, func(s healthy) { s.Controllers[1].Checkup.Missing = []string{"/etc/k0s/audit.yaml"} }},
		{"etcd's data is on a tmpfs", DataInMemory, func(s healthy) { s.Controllers[1].Disk.InMemory = true }},
		{"CoreDNS crashes", SystemPodDown, onWorker(func(s healthy, _ *Worker, _ *kube.Node) {
			s.Objects.FailingPods = []kube.SystemPod{{Name: "coredns-1", Node: "w1", Problem: "coredns-1 on w1:\nloop", Since: s.Now(), Crashing: true}}
		})},
		{"CoreDNS is starting", "", onWorker(func(s healthy, _ *Worker, _ *kube.Node) {
			s.Objects.FailingPods = []kube.SystemPod{{Name: "coredns-1", Node: "w1", Problem: "starting", Since: s.Now()}}
		})},
		{"the syncer runs", "", func(s healthy) { s.addSyncer(kube.SyncerSuccess, time.Second) }},
		{"the syncer was only enabled in the file", SyncerDown, func(s healthy) { s.Settings.Syncer = true }},
		{"the syncer has stopped", SyncerDown, func(s healthy) { s.addSyncer(kube.SyncerSuccess, time.Hour) }},
		{"the syncer's only Node is down", KubeletExpired, func(s healthy) {
			s.failEtcd(0)
			s.Controllers[0].Node, s.Controllers[0].Kubelet = "cp1", kube.NodeCertificate{Node: "cp1", Expires: s.Now().Add(-day)}
			s.Objects.Nodes = []kube.Node{{Name: "cp1", MayRunSyncer: true}}
			s.addSyncer(kube.SyncerSuccess, time.Hour)
		}},
		{"the syncer fails", SyncerFailing, func(s healthy) { s.addSyncer("error", 0) }},
		{"a backup is late", "", func(s healthy) { s.object("cp1").Backup = kube.Backup{Every: day / 2, Last: s.Now().Add(-day)} }},
		{"backups are missing", BackupMissing, func(s healthy) { s.object("cp1").Backup = kube.Backup{Every: day / 2, Last: s.Now().Add(-2 * day)} }},
		{"the manifests are the same", "", func(s healthy) { s.manifests("app/a=1", "app/a=1", "app/a=1 empty") }},
		{"the manifests differ", ManifestsDiffer, func(s healthy) { s.manifests("app/a=1 app/b=1", "app/a=2", "app") }},
		{"only one controller has a folder of manifests", ManifestsDiffer, func(s healthy) { s.manifests("app/a=1", "", "") }},
		{"the manifests can't be listed", NotChecked, func(s healthy) { s.Controllers[1].Workloads.Unknown = refused }},
		{"a controller lacks a chart", ChartsDiffer, func(s healthy) {
			s.Objects.Releases = []k0s.Release{{Chart: k0s.Chart{Name: "ingress"}, Installed: "4.11.2"}}
			s.Controllers[1].Workloads.Static = true
		}},
		{"the user may not list objects", NotChecked, func(s healthy) { s.Objects = &Objects{Unknown: &Cause{Kind: Failed, Text: "forbidden"}} }},
	}
}

func (s healthy) object(name string) *kube.EtcdMember {
	return &s.Objects.EtcdMembers[slices.IndexFunc(s.Objects.EtcdMembers, func(o kube.EtcdMember) bool { return o.Name == name })]
}

func (c situation) snapshot(t *testing.T) *Snapshot {
	t.Helper()
	s := load(t, "testdata/healthy.json")
	c.change(healthy{s})
	return s
}

func expectOnly(t *testing.T, name string, findings Findings, want ID) {
	t.Helper()
	if want == "" && len(findings) > 0 || want != "" && (len(findings) != 1 || findings[0].ID != want) {
		t.Errorf("%s: want only %q, got %d findings:\n%v", name, want, len(findings), findings)
	}
}

// TestDiagnose checks that each cause is reported once, and shows what users read.
func TestDiagnose(t *testing.T) {
	var text strings.Builder
	for _, c := range situations() {
		d := Diagnose(c.snapshot(t))
		expectOnly(t, c.name, d.Findings, c.want)
		fmt.Fprintf(&text, "--- %s\n", c.name)
		for _, f := range d.Findings {
			fmt.Fprintf(&text, "%s: %v\n", f.Severity, f)
			if len(f.Fix) == 0 && f.ID != NotChecked {
				t.Errorf("%s: there's no fix", c.name)
			}
		}
		for _, row := range d.Rows {
			if row.Degraded || c.name == "healthy" {
				fmt.Fprintf(&text, "[%s: %s]\n", row.Title, row.Summary)
			}
		}
	}
	golden.Compare(t, "findings", text.String())
}

// TestObstacles shows which commands each situation prevents. None may prevent its own fix.
func TestObstacles(t *testing.T) {
	var text strings.Builder
	for _, c := range situations() {
		s := c.snapshot(t)
		var refused []string
		for _, command := range []string{"init", "join", "apply", "restart", "reboot", "eject"} {
			if len(Obstacles(s, command)) > 0 {
				refused = append(refused, command)
			}
		}
		for _, f := range Diagnose(s).Findings {
			if slices.Contains(refused, firstCommand(f.Fix)) {
				t.Errorf("%s: the fix is refused: %v", c.name, f)
			}
		}
		if len(refused) > 0 {
			fmt.Fprintf(&text, "%s: %s\n", c.name, strings.Join(refused, " "))
		}
	}
	golden.Compare(t, "obstacles", text.String())
}

func TestNewHostsAreNoObstacleForInit(t *testing.T) {
	s := healthy{load(t, "testdata/healthy.json")}
	s.wipe(0)
	s.wipe(1)
	s.powerOff(2)
	if obstacles := Obstacles(s.Snapshot, "init"); len(obstacles) > 0 {
		t.Errorf("got %v", obstacles)
	}
}

// TestSavedSnapshots diagnoses real incidents. The name of each file begins with the ID of its finding and a dot.
func TestSavedSnapshots(t *testing.T) {
	paths, err := filepath.Glob("testdata/snapshots/*.json")
	if err != nil || len(paths) == 0 {
		t.Fatalf("there are no snapshots: %v", err)
	}
	for _, path := range paths {
		want, _, _ := strings.Cut(filepath.Base(path), ".")
		findings := Diagnose(load(t, path)).Findings
		if ID(want) != EtcdSlow { // the lab's disk often is
			findings = findings.Without(EtcdSlow)
		}
		expectOnly(t, path, findings, ID(want))
	}
}

func TestEveryFindingIsTestedAndDocumented(t *testing.T) {
	source, err := os.ReadFile("finding.go")
	if err != nil {
		t.Fatal(err)
	}
	page, err := os.ReadFile("../../docs/troubleshooting.md")
	if err != nil {
		t.Fatal(err)
	}
	for _, match := range regexp.MustCompile(`ID = "(.*)"`).FindAllStringSubmatch(string(source), -1) {
		id := match[1]
		if !slices.ContainsFunc(situations(), func(c situation) bool { return c.want == ID(id) }) {
			t.Errorf("no situation has the finding %s", id)
		}
		if _, err := os.Stat("testdata/snapshots/" + id + ".json"); err != nil {
			t.Errorf("the finding %s needs the snapshot that its incident saves: %v", id, err)
		}
		if !strings.Contains(string(page), "`"+id+"`") {
			t.Errorf("docs/troubleshooting.md doesn't list the finding %s", id)
		}
	}
}

// FuzzDiagnose checks that no snapshot makes the diagnosis panic. Hosts decide most of what's in it.
func FuzzDiagnose(f *testing.F) {
	text, err := json.Marshal(load(f, "testdata/healthy.json"))
	if err != nil {
		f.Fatal(err)
	}
	f.Add(text)
	f.Add([]byte("{}"))
	f.Fuzz(func(_ *testing.T, text []byte) {
		if s := (&Snapshot{}); json.Unmarshal(text, s) == nil {
			Diagnose(s)
		}
	})
}

func TestOnlyARestoreFinishesTheStepsThatNeedTheBackup(t *testing.T) {
	s := load(t, "testdata/healthy.json")
	s.Controllers[0].Unfinished.Checkpoint = &k0s.Checkpoint{Restoring: true, Unchanged: true}
	for _, command := range []string{"init", "join", "apply", "eject"} {
		if got := Obstacles(s, command); len(got) != 1 || firstCommand(got[0].Fix) != "recover" {
			t.Errorf("%s: got %v", command, got)
		}
	}
}

func TestAnInterruptedRestoreDoesntHideLostData(t *testing.T) {
	s := healthy{load(t, "testdata/healthy.json")}
	s.Controllers[0].Unfinished.Checkpoint = &k0s.Checkpoint{Backup: []byte{1}}
	s.wipe(2)
	if got := Obstacles(s.Snapshot, "init"); len(got) != 1 || got[0].ID != DataLost {
		t.Errorf("got %v", got)
	}
	if got := Diagnose(s.Snapshot).Findings.With(Interrupted); len(got) != 1 || firstCommand(got[0].Fix) != "" {
		t.Errorf("no command can finish the restore yet, but got %v", got)
	}
}

func (s healthy) beginRotation(i int, pending bool) {
	r := &k0s.Rotation{Old: k0s.KeySet{CA: s.CA()}, New: k0s.KeySet{CA: "next"}, KeyUse: k0s.KeyUse{Signs: s.CA()}, Pending: pending}
	s.Controllers[i].Keys = k0s.Keys{Rotation: r}.With(s.CA(), "next")
}
