package observe_test

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"math/big"
	"net"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/kubectl-ha/kubectl-ha/pkg/etcd/etcdtest"
	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/controlplane"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/controlplane/controlplanetest"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine/machinetest"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/observe"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/observe/observetest"
)

// inspect only inspects the controllers.
func inspect(t *testing.T, w *machinetest.World, connect controlplane.Connectors) *observe.Controllers {
	t.Helper()
	controllers := observe.NewControllers(w.Settings, w.File, connect, observetest.Options(w).Override)
	controllers.Inspect(t.Context())
	return controllers
}

func TestInspect(t *testing.T) {
	w := machinetest.New(t, machinetest.ClusterFile)
	w.ControlPlane("10.10.1.2")
	cp := observetest.New(t, w, nil, nil).Scope()
	machinetest.ExpectProblems(t, cp.Problems())
	if cp.Seed.Name() != "cp2" || !cp.Existed() || !cp.Seed.Running() || !cp.Observed(cp.Seed).EtcdData || cp.Seed.New || !cp.Controllers()[0].New {
		t.Errorf("got seed %+v", cp.Seed)
	}

	t.Run("unreadable files", func(t *testing.T) {
		w := machinetest.New(t, machinetest.ClusterFile)
		w.Hosts["10.10.1.2"].Files["/var/lib/k0s/pki/ca.crt"] = "nonsense"
		machinetest.ExpectProblems(t, observetest.New(t, w, nil, nil).Scope().Problems(),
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
		defer close(late)
		inspected := make(chan *observe.Controllers, 1)
		go func() { inspected <- inspect(t, w, controlplanetest.Connectors(w, nil, nil)) }()
		select {
		case controllers := <-inspected:
			if !controllers.Identity().Exists() {
				t.Error("the inspection found no cluster")
			}
		case <-time.After(30 * time.Second):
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
		if cp := observetest.New(t, w, nil, nil).Scope(); cp.Seed.Running() || !cp.Existed() {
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
		cp := observetest.New(t, w, nil, nil).Scope()
		if got := fmt.Sprint(cp.Controllers()[0].Address, " ", cp.Controllers()[1].Address); got != c.want {
			t.Errorf("%s: got %s, want %s", name, got, c.want)
		}
	}
}

// The file only has forwarded ports, so the address of an unreachable controller is only in the ConfigMap.
func TestLocate(t *testing.T) {
	for address, accepted := range map[string]bool{"10.10.1.2": true, "10.10.0.2": false} { // the second is another one's
		w := machinetest.New(t, machinetest.ClusterFile)
		w.ControlPlane("10.10.0.2")
		w.File.Cluster.Hosts[1].Conn.SSH.Address, w.File.Cluster.Hosts[1].Conn.SSH.Port = "127.0.0.1", 2202
		api := controlplanetest.API()
		text := strings.NewReplacer("10.10.0.2", "10.10.9.2",
			"{address: 10.10.1.2, user: root}}", "{address: 127.0.0.1, port: 2202}, privateAddress: "+address+"}")
		if err := api.WriteConfigMap(t.Context(), kube.ConfigMap{File: text.Replace(machinetest.ClusterFile)}); err != nil {
			t.Fatal(err)
		}
		cp := observetest.New(t, w, etcdtest.New(), api).Scope()
		if len(cp.Unreachable()) != 1 || cp.Unreachable()[0].HasAddressOf(etcdtest.Member(2, "cp2", address)) != accepted {
			t.Errorf("%s: got %v", address, cp.Unreachable())
		}
	}
}

func TestDataDirOfASingleHost(t *testing.T) {
	w := machinetest.New(t, strings.Replace(machinetest.ClusterFile, "noTaints: true, ssh: {address: 10.10.0.2", "noTaints: true, dataDir: /data/k0s, ssh: {address: 10.10.0.2", 1))
	h := w.Hosts["10.10.0.2"]
	h.Files["/data/k0s/pki/ca.crt"] = machinetest.CA
	h.Files["/data/k0s/etcd/member/snap/db"] = ""
	if cp := observetest.New(t, w, nil, nil).Scope(); !cp.Existed() || !cp.Observed(cp.Seed).EtcdData || cp.Seed.New {
		t.Errorf("got seed %+v", cp.Seed)
	}
}

func TestControllerThatCreatedATokenIsNotJoining(t *testing.T) {
	w := machinetest.New(t, machinetest.ClusterFile)
	w.ControlPlane("10.10.0.2", "10.10.1.2")
	w.Hosts["10.10.0.2"].Files[k0s.TokenPath] = "token"
	w.Hosts["10.10.1.2"].Files["/var/lib/k0s/kubectl-ha.tokens"] = "token"
	if seed := observetest.New(t, w, etcdtest.New(), nil).Scope().Seed.Name(); seed != "cp2" {
		t.Errorf("the seed is %s", seed)
	}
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
			cp := observetest.New(t, w, etcdtest.New(), nil).Scope()
			bypasses := func(m *controlplane.Controller) bool { return cp.IsMember(m) && cp.Observed(m).Bypasses }
			if got := controlplanetest.Names(machine.Filter(cp.Controllers(), bypasses)); got != c.want {
				t.Errorf("got %q, want %q", got, c.want)
			}
		})
	}
}

func TestRemovedHostThatAnotherClusterUsesIsLeftAlone(t *testing.T) {
	for name, c := range map[string]struct {
		path, content string
		ours          bool
	}{
		"still a member":  {"/etc/hostname", "cp3", true},
		"another CA":      {"/var/lib/k0s/pki/ca.crt", machinetest.OtherCA, false},
		"a restored copy": {k0s.ConfigPath, "spec: {api: {externalAddress: 10.10.9.9}}", false},
	} {
		w := machinetest.New(t, machinetest.ClusterFile)
		w.ControlPlane("10.10.0.2", "10.10.1.2", "10.10.2.2")
		w.File.Cluster.Hosts[2].Reset, w.Hosts["10.10.2.2"].Files[c.path] = true, c.content
		state := observetest.New(t, w, nil, nil).State()
		inspected := 0
		for _, controller := range state.Controllers {
			if controller.SSH == nil {
				inspected++
			}
		}
		if problems := state.Identity().CheckOneCluster(); (inspected == 3) != c.ours || inspected < 2 || len(problems) > 0 {
			t.Errorf("%s: got %d controllers, and the problems %v", name, inspected, problems)
		}
	}
}
