package controlplane

import (
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"math/big"
	"net"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"k8s.io/apimachinery/pkg/runtime"

	"github.com/kubectl-ha/kubectl-ha/pkg/config"
	"github.com/kubectl-ha/kubectl-ha/pkg/etcd"
	"github.com/kubectl-ha/kubectl-ha/pkg/etcd/etcdtest"
	"github.com/kubectl-ha/kubectl-ha/pkg/haproxy"
	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube/kubetest"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine/machinetest"
)

// inspect returns the inspected control plane of the hosts. Its connections to etcd and the API go to the given ones.
func inspect(t *testing.T, w *machinetest.World, e *etcdtest.Cluster, api *kube.Cluster) *ControlPlane {
	t.Helper()
	cp := New(w.Settings, w.File, Connectors{
		Host: w.Connect,
		Etcd: func(_ context.Context, m *Controller) (Etcd, error) { return e.At(m.Address), nil },
		API: func(ctx context.Context, m *Controller, dial kube.DialFunc) (*kube.Cluster, error) {
			if api == nil { // see apiServer
				return ConnectThrough(nil).API(ctx, m, dial)
			}
			return api, nil
		},
	})
	cp.Inspect(t.Context())
	cp.ChooseSeed()
	return cp
}

// observed is like inspect, but also takes a snapshot.
func observed(t *testing.T, w *machinetest.World, e *etcdtest.Cluster, api *kube.Cluster) *ControlPlane {
	t.Helper()
	cp := inspect(t, w, e, api)
	cp.Observe(t.Context(), nil)
	for _, h := range w.Hosts {
		h.Forget()
	}
	return cp
}

// only makes the other controllers leave.
func only(cp *ControlPlane, controllers ...*Controller) {
	for _, m := range cp.hosts {
		if m.Part = machine.Leaving; slices.Contains(controllers, m) {
			m.Part = machine.Included
		}
	}
}

// apiWith returns an API with these objects.
func apiWith(objects ...runtime.Object) *kube.Cluster {
	client, dynamic := kubetest.New(objects...)
	return &kube.Cluster{Client: kubetest.Ready(client), Dynamic: dynamic}
}

func names(controllers []*Controller) string {
	var list []string
	for _, m := range controllers {
		list = append(list, m.Name())
	}
	return strings.Join(list, " ")
}

func TestChooseSeed(t *testing.T) {
	controller := func(ca string, etcdData, leftover, running bool) *Controller {
		m := &Controller{Machine: &machine.Machine{CA: ca}, EtcdData: etcdData, leftover: leftover}
		if running {
			m.status = func() *k0s.Status { return &k0s.Status{} }
		}
		return m
	}
	bare, stopped, running := controller("", false, false, false), controller("x", true, false, false), controller("x", true, false, true)
	// If k0s runs without a CA, it's starting, or it's a worker.
	starting, failedJoin := controller("", false, false, true), controller("x", true, true, true)
	ready := controller("x", true, false, true)
	ready.Seen.CA = "x"
	for name, c := range map[string]struct {
		controllers []*Controller
		want        int
	}{
		"new hosts":             {[]*Controller{bare, bare, bare}, 0},
		"ready member":          {[]*Controller{running, ready}, 1},
		"running member":        {[]*Controller{bare, stopped, running}, 2},
		"first running member":  {[]*Controller{stopped, running, running}, 1},
		"stopped member":        {[]*Controller{bare, starting, stopped}, 2},
		"first stopped member":  {[]*Controller{bare, stopped, stopped}, 1},
		"failed join":           {[]*Controller{failedJoin, stopped}, 1},
		"k0s is still starting": {[]*Controller{bare, starting}, 0},
	} {
		if got := slices.Index(c.controllers, chooseSeed(c.controllers)); got != c.want {
			t.Errorf("%s: got %d, want %d", name, got, c.want)
		}
	}
}

func TestInspect(t *testing.T) {
	w := machinetest.New(t, machinetest.ClusterFile)
	w.ControlPlane("10.10.1.2")
	cp := inspect(t, w, nil, nil)
	machinetest.ExpectProblems(t, cp.Problems())
	if cp.Seed.Name() != "cp2" || !cp.Existed() || !cp.Seed.Running() || !cp.Seed.EtcdData || cp.Seed.New || !cp.Controllers()[0].New {
		t.Errorf("got seed %+v", cp.Seed)
	}

	t.Run("unreadable files", func(t *testing.T) {
		w := machinetest.New(t, machinetest.ClusterFile)
		w.Hosts["10.10.1.2"].Files["/var/lib/k0s/pki/ca.crt"] = "nonsense"
		machinetest.ExpectProblems(t, inspect(t, w, nil, nil).Problems(),
			"root@10.10.1.2:22: reading /var/lib/k0s/pki/ca.crt: ")
	})
	t.Run("doesn't wait for k0s status", func(t *testing.T) {
		w := machinetest.New(t, machinetest.ClusterFile)
		w.ControlPlane("10.10.0.2", "10.10.1.2", "10.10.2.2")
		last := w.Hosts["10.10.2.2"]
		answer, late := last.Answer, make(chan struct{})
		last.Answer = func(command string) (string, error) {
			if strings.HasSuffix(command, " status -o json") {
				<-late
			}
			return answer(command)
		}
		inspected := make(chan *ControlPlane, 1)
		go func() { inspected <- inspect(t, w, nil, nil) }()
		select {
		case cp := <-inspected:
			close(late)
			if m := cp.Controllers()[2]; !m.Active() || !m.Running() {
				t.Errorf("got controller %+v", m)
			}
		case <-time.After(30 * time.Second):
			close(late)
			t.Error("the inspection waited for k0s status")
		}
	})
	t.Run("restarting k0s counts as stopped", func(t *testing.T) {
		w := machinetest.New(t, machinetest.ClusterFile)
		w.ControlPlane("10.10.0.2")
		w.Hosts["10.10.0.2"].Answer = func(command string) (string, error) {
			if strings.Contains(command, "status") {
				return "", machinetest.ErrBroken
			}
			return "", nil
		}
		if cp := inspect(t, w, nil, nil); cp.Seed.Running() || !cp.Existed() || !cp.membersUnknown() {
			t.Errorf("got seed %+v", cp.Seed)
		}
	})
}

// peerCertificate returns the certificate of an etcd member at the address.
func peerCertificate(t *testing.T, address string) string {
	t.Helper()
	public, key, err := ed25519.GenerateKey(nil)
	if err != nil {
		t.Fatal(err)
	}
	template := &x509.Certificate{SerialNumber: big.NewInt(1), IPAddresses: []net.IP{net.ParseIP(address)}}
	der, err := x509.CreateCertificate(rand.Reader, template, template, public, key)
	if err != nil {
		t.Fatal(err)
	}
	return string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}))
}

func TestAddresses(t *testing.T) {
	const first, second = "10.10.0.2", "10.10.1.2" // which SSH uses
	for name, c := range map[string]struct {
		member         string // the address that k0s uses on the first controller
		privateAddress string // of the first controller
		want           string // addresses of the first controller, which exists, and of the second one, which is new
	}{
		"SSH's address":          {first, "", first + " " + second},
		"private address":        {"192.168.0.1", "", "192.168.0.1 192.168.0.2"},
		"other network":          {"172.16.0.1", "", "172.16.0.1 " + second},
		"privateAddress":         {"192.168.0.1", first, first + " " + second},
		"the host has moved":     {"10.10.9.9", "", first + " " + second},
		"unreadable certificate": {"", "", first + " " + second},
	} {
		w := machinetest.New(t, machinetest.ClusterFile)
		w.ControlPlane(first)
		w.File.Cluster.Hosts[0].PrivateAddress = c.privateAddress
		w.Hosts[first].Files["/var/lib/k0s/pki/etcd/peer.crt"] = "nonsense"
		if c.member != "" {
			w.Hosts[first].Files["/var/lib/k0s/pki/etcd/peer.crt"] = peerCertificate(t, c.member)
		}
		for i, address := range []string{first, second} {
			state := &w.Hosts[address].State
			state.Interfaces = map[string][]netip.Prefix{
				"eth0": {netip.PrefixFrom(netip.MustParseAddr(address), 24)},
				"eth1": {netip.MustParsePrefix(fmt.Sprintf("192.168.0.%d/24", i+1))},
			}
			state.Addresses = []netip.Addr{netip.MustParseAddr(address), state.Interfaces["eth1"][0].Addr()}
		}
		w.Hosts[first].State.Addresses = append(w.Hosts[first].State.Addresses, netip.MustParseAddr("172.16.0.1"))
		cp := inspect(t, w, nil, nil)
		if got := fmt.Sprint(cp.Controllers()[0].Address, " ", cp.Controllers()[1].Address); got != c.want {
			t.Errorf("%s: got %s, want %s", name, got, c.want)
		}
	}
}

func TestHostBehindNAT(t *testing.T) {
	w := machinetest.New(t, machinetest.ClusterFile)
	w.Hosts["10.10.0.2"].State.Addresses = []netip.Addr{netip.MustParseAddr("192.168.0.1")}
	cp := inspect(t, w, nil, nil)
	object := cp.newConfig(cp.Seed)
	if text, err := object.YAML(); err != nil || !strings.Contains(string(text), "peerAddress: 192.168.0.1") {
		t.Errorf("got %s, %v", text, err)
	}
	if sans := object.SANs(); !slices.Contains(sans, "10.10.0.2") {
		t.Errorf("the certificate must be valid for the public address, but is for %q", sans)
	}
	if servers, _ := cp.MemberServers(); len(servers) != 1 || servers[0].Address.String() != "192.168.0.1" {
		t.Errorf("got servers %v", servers)
	}
}

// The file only has forwarded ports, so the address of an unreachable controller is only in the ConfigMap.
func TestLocate(t *testing.T) {
	for address, accepted := range map[string]bool{"10.10.1.2": true, "10.10.0.2": false} { // the second is another one's
		w := machinetest.New(t, machinetest.ClusterFile)
		w.ControlPlane("10.10.0.2")
		w.File.Cluster.Hosts[1].Conn.SSH.Address, w.File.Cluster.Hosts[1].Conn.SSH.Port = "127.0.0.1", 2202
		api := apiWith()
		text := strings.NewReplacer("10.10.0.2", "10.10.9.2",
			"{address: 10.10.1.2, user: root}}", "{address: 127.0.0.1, port: 2202}, privateAddress: "+address+"}")
		if err := api.WriteConfigMap(t.Context(), kube.ConfigMap{File: text.Replace(machinetest.ClusterFile)}); err != nil {
			t.Fatal(err)
		}
		cp := inspect(t, w, etcdtest.New(), api)
		cp.Observe(t.Context(), nil)
		if len(cp.Unreachable()) != 1 || cp.Unreachable()[0].Runs(etcdtest.Member(2, "cp2", address)) != accepted {
			t.Errorf("%s: got %v", address, cp.Unreachable())
		}
	}
}

func TestCheckK0s(t *testing.T) {
	const seed, other = "10.10.0.2", "10.10.1.2"
	status := func(text string) func(string) (string, error) {
		return func(command string) (string, error) {
			if strings.HasSuffix(command, " status -o json") {
				return text, nil
			}
			return "", nil
		}
	}
	for name, c := range map[string]struct {
		change func(w *machinetest.World)
		want   []string
	}{
		"new hosts":   {func(*machinetest.World) {}, nil},
		"one member":  {func(w *machinetest.World) { w.ControlPlane(seed) }, nil},
		"all members": {func(w *machinetest.World) { w.ControlPlane(seed, other, "10.10.2.2") }, nil},
		"--single": {
			func(w *machinetest.World) {
				w.ControlPlane(seed)
				w.Hosts[seed].Answer = status(`{"Role":"controller","SingleNode":true}`)
			},
			[]string{"k0s runs with --single"},
		},
		"worker with the role controller": {
			func(w *machinetest.World) {
				w.Hosts[other].State.Services[k0s.WorkerService] = "active"
			},
			[]string{"root@10.10.1.2:22: k0s runs as a worker, not as a controller"},
		},
		"k0s status reports a worker": {
			func(w *machinetest.World) { w.ControlPlane(seed); w.Hosts[seed].Answer = status(`{"Role":"worker"}`) },
			[]string{"k0s runs as worker, not as a controller"},
		},
		"leftover data": {
			func(w *machinetest.World) { w.Hosts[other].Files["/var/lib/k0s/etcd/member/snap/db"] = "" },
			[]string{"root@10.10.1.2:22: found data of a previous etcd member in /var/lib/k0s"},
		},
		"different data directory": {
			func(w *machinetest.World) {
				w.ControlPlane(seed)
				delete(w.Hosts[seed].Files, "/var/lib/k0s/pki/ca.crt")
				delete(w.Hosts[seed].Files, "/var/lib/k0s/etcd/member/snap/db")
				w.Hosts[seed].Answer = status(`{"Role":"controller","K0sVars":{"DataDir":"/data/k0s"}}`)
			},
			[]string{"root@10.10.0.2:22: k0s is running, but its data isn't in /var/lib/k0s: change dataDir to /data/k0s"},
		},
		"different configuration file": {
			func(w *machinetest.World) {
				w.ControlPlane(seed)
				w.Hosts[seed].Answer = status(`{"Role":"controller","K0sVars":{"StartupConfigPath":"/root/k0s.yaml"}}`)
			},
			[]string{"root@10.10.0.2:22: k0s uses the configuration file /root/k0s.yaml"},
		},
		"konnectivity on only one of them": {
			func(w *machinetest.World) {
				w.File.Cluster.Controllers()[1].InstallFlags = []string{"--disable-components=konnectivity-server"}
			},
			[]string{"root@10.10.1.2:22: konnectivity-server is enabled here or on root@10.10.0.2:22"},
		},
		"externalAddress is the controller's own": {
			func(w *machinetest.World) {
				w.ControlPlane(seed)
				w.Hosts[seed].Files[k0s.ConfigPath] = "spec: {api: {externalAddress: " + seed + "}}"
			}, nil,
		},
		"kine, different load balancer": {
			func(w *machinetest.World) {
				w.ControlPlane(seed)
				w.Hosts[seed].Files[k0s.ConfigPath] = "spec: {api: {externalAddress: 10.10.4.99}, storage: {type: kine}}"
			},
			[]string{"the storage type is kine", "externalAddress is 10.10.4.99"},
		},
		"different ports": {
			func(w *machinetest.World) {
				w.ControlPlane(seed)
				w.Hosts[seed].Files[k0s.ConfigPath] = "spec: {api: {port: 7443, k0sApiPort: 9444}, konnectivity: {agentPort: 8133}}"
			},
			[]string{
				"spec.api.port is 7443, but 6443 in the cluster file",
				"spec.konnectivity.agentPort is 8133",
				"spec.api.k0sApiPort is 9444",
			},
		},
		"different port without k0s.yaml": {
			func(w *machinetest.World) {
				w.ControlPlane(seed)
				delete(w.Hosts[seed].Files, k0s.ConfigPath)
				w.File.LoadBalancer.Ports.KubeAPI = 7443
			},
			[]string{"spec.api.port is 6443, but 7443 in the cluster file"},
		},
	} {
		t.Run(name, func(t *testing.T) {
			w := machinetest.New(t, machinetest.ClusterFile)
			c.change(w)
			cp := inspect(t, w, nil, nil)
			machinetest.ExpectProblems(t, cp.Problems())
			machinetest.ExpectProblems(t, cp.CheckK0s(), c.want...)
		})
	}
}

func TestHostnameNotationDoesNotMatter(t *testing.T) {
	w := machinetest.New(t, strings.Replace(machinetest.ClusterFile, "  k0s:\n", "  k0s:\n    config: {spec: {api: {externalAddress: LB.Example.}}}\n", 1))
	w.ControlPlane("10.10.0.2")
	w.Hosts["10.10.0.2"].Files[k0s.ConfigPath] = "spec: {api: {externalAddress: lb.example, sans: [lb.example]}}"
	machinetest.ExpectProblems(t, inspect(t, w, nil, nil).CheckK0s())
	if said := w.Output.String(); strings.Contains(said, "warning") {
		t.Errorf("got output: %s", said)
	}
}

func TestDataDirOfASingleHost(t *testing.T) {
	w := machinetest.New(t, strings.Replace(machinetest.ClusterFile, "noTaints: true, ssh: {address: 10.10.0.2", "noTaints: true, dataDir: /data/k0s, ssh: {address: 10.10.0.2", 1))
	h := w.Hosts["10.10.0.2"]
	h.Files["/data/k0s/pki/ca.crt"] = machinetest.CA
	h.Files["/data/k0s/etcd/member/snap/db"] = ""
	if cp := inspect(t, w, nil, nil); !cp.Existed() || !cp.Seed.EtcdData || cp.Seed.New {
		t.Errorf("got seed %+v", cp.Seed)
	}
}

func TestCompareMembers(t *testing.T) {
	w := machinetest.New(t, machinetest.ClusterFile)
	w.ControlPlane("10.10.0.2")
	for name, c := range map[string]struct {
		members  []etcd.Member
		voters   string
		unlisted string
		want     []string
	}{
		"only the seed": {[]etcd.Member{etcdtest.Member(1, "cp1", "10.10.0.2")}, "cp1", "", nil},
		"learner and unstarted member": {
			[]etcd.Member{etcdtest.Member(1, "cp1", "10.10.0.2"), etcdtest.Learner(2, "cp2", "10.10.1.2"), etcdtest.Member(3, "", "10.10.2.2")}, "cp1", "", nil,
		},
		"controller not in the file": {
			[]etcd.Member{etcdtest.Member(1, "cp1", "10.10.0.2"), etcdtest.Member(9, "CP9", "10.10.9.2")}, "cp1", "cp9 10.10.9.2", nil,
		},
		"controller with IPv6 not in the file": {
			[]etcd.Member{etcdtest.Member(1, "cp1", "10.10.0.2"), etcdtest.Member(9, "cp9", "fd00::9")}, "cp1", "cp9 fd00::9", nil,
		},
		"learners not in the file": {
			[]etcd.Member{etcdtest.Member(1, "cp1", "10.10.0.2"), etcdtest.Learner(9, "cp9", "10.10.9.2"), etcdtest.Member(8, "", "10.10.8.2")}, "cp1", "", nil,
		},
		"controller with a hostname not in the file": {
			[]etcd.Member{etcdtest.Member(1, "cp1", "10.10.0.2"), etcdtest.Member(9, "cp9", "cp9.example")}, "cp1", "",
			[]string{"etcd member cp9 (9) isn't in the cluster file, and its peer URL contains a hostname"},
		},
		"different address": {
			[]etcd.Member{etcdtest.Member(1, "cp1", "10.10.0.2"), etcdtest.Member(2, "CP2", "192.0.2.2")}, "cp1", "",
			[]string{"root@10.10.1.2:22: etcd lists it at https://192.0.2.2:2380, not at 10.10.1.2"},
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := observed(t, w, etcdtest.New(), nil)
			machinetest.ExpectProblems(t, s.CompareMembers(c.members), c.want...)
			var voters, unlisted []string
			for _, m := range s.Controllers() {
				if m.Voter {
					voters = append(voters, m.Name())
				}
			}
			for _, o := range s.Unlisted {
				unlisted = append(unlisted, o.Name+" "+o.Address.String())
			}
			if got := strings.Join(voters, ", "); got != c.voters {
				t.Errorf("got voters %s, want %s", got, c.voters)
			}
			if got := strings.Join(unlisted, ", "); got != c.unlisted {
				t.Errorf("got unlisted members %s, want %s", got, c.unlisted)
			}
		})
	}

	t.Run("data of a removed member", func(t *testing.T) {
		w := machinetest.New(t, machinetest.ClusterFile)
		w.ControlPlane("10.10.0.2", "10.10.1.2")
		machinetest.ExpectProblems(t, observed(t, w, etcdtest.New(), nil).CompareMembers([]etcd.Member{etcdtest.Member(1, "cp1", "10.10.0.2")}),
			"root@10.10.1.2:22: found the data of an etcd member that the cluster no longer has")
	})

	t.Run("unreachable controller isn't unlisted", func(t *testing.T) {
		w := machinetest.New(t, machinetest.ClusterFile)
		w.ControlPlane("10.10.0.2")
		delete(w.Hosts, "10.10.1.2")
		s := observed(t, w, etcdtest.New(), nil)
		machinetest.ExpectProblems(t, s.CompareMembers([]etcd.Member{etcdtest.Member(1, "cp1", "10.10.0.2"), etcdtest.Member(2, "cp2", "10.10.1.2")}))
		if len(s.Unlisted) > 0 {
			t.Errorf("got unlisted members %v", s.Unlisted)
		}
	})
}

func TestWithoutLoadBalancer(t *testing.T) {
	const configured, running = "10.10.4.10", `"api":{"externalAddress":"10.10.4.10"}`
	for name, c := range map[string]struct {
		change func(w *machinetest.World)
		want   string
	}{
		"already set": {func(*machinetest.World) {}, ""},
		"not configured": {
			func(w *machinetest.World) {
				w.Hosts["10.10.0.2"].Files[k0s.ConfigPath] = "spec: {api: {address: 10.10.0.2}}"
			}, "cp1",
		},
		"no k0s.yaml": {func(w *machinetest.World) { delete(w.Hosts["10.10.0.2"].Files, k0s.ConfigPath) }, "cp1"},
		"configured, but not restarted": {
			func(w *machinetest.World) {
				answer := w.Hosts["10.10.0.2"].Answer
				w.Hosts["10.10.0.2"].Answer = func(command string) (string, error) {
					text, err := answer(command)
					return strings.Replace(text, running, `"api":{}`, 1), err
				}
			}, "cp1",
		},
		"same address in another notation": {
			func(w *machinetest.World) {
				h := w.Hosts["10.10.0.2"]
				h.Files[k0s.ConfigPath] = strings.Replace(h.Files[k0s.ConfigPath], configured, `"::ffff:10.10.4.10"`, 1)
			}, "",
		},
		"controller that hasn't joined": {
			func(w *machinetest.World) { w.Hosts["10.10.1.2"].Files["/var/lib/k0s/pki/ca.crt"] = machinetest.CA }, "",
		},
	} {
		t.Run(name, func(t *testing.T) {
			w := machinetest.New(t, machinetest.ClusterFile)
			w.ControlPlane("10.10.0.2")
			c.change(w)
			cp := inspect(t, w, etcdtest.New(), nil)
			machinetest.ExpectProblems(t, cp.CompareMembers([]etcd.Member{etcdtest.Member(1, "cp1", "10.10.0.2")}))
			if got := names(cp.MissingExternalAddress()); got != c.want {
				t.Errorf("got %q, want %q", got, c.want)
			}
		})
	}
}

func TestWriteConfigKeepsFirstBackup(t *testing.T) {
	w := machinetest.New(t, machinetest.ClusterFile)
	h := w.Hosts["10.10.0.2"]
	m := inspect(t, w, nil, nil).Seed
	if err := m.WriteConfig(t.Context(), config.Object{"a": "new"}); err != nil {
		t.Fatal(err)
	}
	if got := h.Did(); got != "run mkdir -p /etc/k0s\nwrite /etc/k0s/k0s.yaml" || h.Modes[k0s.ConfigPath] != 0o600 {
		t.Errorf("new file: did %s", got)
	}
	h.Forget()
	if err := m.WriteConfig(t.Context(), config.Object{"a": "new"}); err != nil || h.Did() != "" {
		t.Errorf("unchanged file: %v, did %s", err, h.Did())
	}
	if err := m.WriteConfig(t.Context(), config.Object{"a": "other"}); err != nil {
		t.Fatal(err)
	}
	const backup = "/etc/k0s/k0s.yaml.kubectl-ha-backup"
	if got := h.Did(); !strings.HasPrefix(got, "run [ -e "+backup+" ] || cp -p /etc/k0s/k0s.yaml "+backup+"\n") {
		t.Errorf("changed file: did %s", got)
	}
}

func list(servers []haproxy.BackendServer, complete bool) string {
	var texts []string
	for _, s := range servers {
		text := s.Name
		if !s.Active {
			text += " disabled"
		}
		texts = append(texts, text)
	}
	if !complete {
		texts = append(texts, "...")
	}
	return strings.Join(texts, ", ")
}

func TestServers(t *testing.T) {
	for name, c := range map[string]struct {
		members                []etcd.Member
		change                 func(w *machinetest.World)
		member, reserved, want string
	}{
		"new hosts": {nil, func(*machinetest.World) {}, "cp1", "cp1, cp2 disabled, cp3 disabled", "cp1, cp2, cp3"},
		"member that isn't in the file": {
			[]etcd.Member{etcdtest.Member(2, "cp2", "10.10.1.2"), etcdtest.Member(3, "cp3", "10.10.2.2"), etcdtest.Member(9, "cp9", "10.10.9.2")},
			func(w *machinetest.World) { w.ControlPlane("10.10.1.2", "10.10.2.2") },
			"cp2, cp3, cp9", "cp1 disabled, cp2, cp3, cp9", "cp1, cp2, cp3, cp9",
		},
		"control plane is down": {
			nil, func(w *machinetest.World) {
				w.ControlPlane("10.10.1.2", "10.10.2.2")
				w.Stop("10.10.1.2")
				w.Stop("10.10.2.2")
			},
			"cp2, cp3, ...", "cp1 disabled, cp2, cp3, ...", "cp1, cp2, cp3, ...",
		},
	} {
		t.Run(name, func(t *testing.T) {
			w := machinetest.New(t, machinetest.ClusterFile)
			c.change(w)
			cp := inspect(t, w, etcdtest.New(), nil)
			if c.members != nil {
				machinetest.ExpectProblems(t, cp.CompareMembers(c.members))
			}
			if member, reserved, all := list(cp.MemberServers()), list(cp.ReservedServers()), list(cp.AllServers()); member != c.member || reserved != c.reserved || all != c.want {
				t.Errorf("got members %s; reserved %s; all %s", member, reserved, all)
			}
		})
	}
}

func TestNameTaken(t *testing.T) {
	_, c, _ := joinWorld(t)
	m := c.Controllers()[1]
	node := func(name string, addresses ...string) []kube.Node {
		n := kube.Node{Name: name}
		for _, a := range addresses {
			n.Addresses = append(n.Addresses, netip.MustParseAddr(a))
		}
		return []kube.Node{n}
	}
	for name, c := range map[string]struct {
		nodes []kube.Node
		taken bool
	}{
		"no Node":                {nil, false},
		"another name":           {node("cp9", "10.10.9.2"), false},
		"its own Node":           {node("cp2", "10.10.1.2"), false},
		"another host's Node":    {node("cp2", "10.10.9.2"), true},
		"Node without addresses": {node("cp2"), false},
	} {
		if err := m.CheckNodeName(c.nodes); (err != nil) != c.taken {
			t.Errorf("%s: got %v", name, err)
		}
	}
}

func TestControllerThatCreatedATokenIsNotJoining(t *testing.T) {
	w := machinetest.New(t, machinetest.ClusterFile)
	w.ControlPlane("10.10.0.2", "10.10.1.2")
	w.Hosts["10.10.0.2"].Files[k0s.TokenPath] = "token"
	w.Hosts["10.10.1.2"].Files["/var/lib/k0s/kubectl-ha.tokens"] = "token"
	if seed := inspect(t, w, etcdtest.New(), nil).Seed.Name(); seed != "cp2" {
		t.Errorf("the seed is %s", seed)
	}
}
