package loadbalancer

import (
	"net/netip"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/kubectl-ha/kubectl-ha/pkg/config"
	"github.com/kubectl-ha/kubectl-ha/pkg/haproxy"
	"github.com/kubectl-ha/kubectl-ha/pkg/host"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine/machinetest"
)

// balanced returns the inspected load balancer of the hosts.
func balanced(t *testing.T, w *machinetest.World) *LoadBalancer {
	t.Helper()
	lb := New(w.Settings, w.File.LoadBalancer)
	lb.Inspect(t.Context(), w.Connect)
	return lb
}

// fixed returns these servers.
func fixed(complete bool, servers ...haproxy.BackendServer) Servers {
	return func() ([]haproxy.BackendServer, bool) { return slices.Clone(servers), complete }
}

func server(name, address string) haproxy.BackendServer {
	return haproxy.BackendServer{Name: name, Address: netip.MustParseAddr(address), Active: true}
}

func TestSpec(t *testing.T) {
	ports := config.Ports{KubeAPI: 6443, Konnectivity: 8132, ControllerJoin: 9443}
	for name, c := range map[string]struct {
		lb   config.LoadBalancer
		want func(haproxy.Spec) haproxy.Spec
	}{
		"readyz": {
			config.LoadBalancer{Name: "control-plane", Ports: ports, Balance: "leastconn", Check: config.CheckReadyz,
				ConfigPath: "/etc/haproxy/haproxy.cfg", Stats: config.Stats{Listen: ":9000"}},
			func(s haproxy.Spec) haproxy.Spec {
				s.Name, s.Ports, s.Balance, s.Check = "control-plane", haproxy.Ports(ports), "leastconn", haproxy.CheckReadyz
				s.StatsListen, s.Spares, s.ConfigPath = ":9000", spareServers, "/etc/haproxy/haproxy.cfg"
				s.CAFile, s.ClientFile = haproxy.DefaultCAFile, haproxy.DefaultClientFile
				return s
			},
		},
		"tls, without stats": {
			config.LoadBalancer{Name: "x", Ports: ports, Balance: "roundrobin", Check: config.CheckTLS,
				ConfigPath: "/etc/h.cfg", Stats: config.Stats{Listen: ":9000", Disabled: true}},
			func(s haproxy.Spec) haproxy.Spec {
				s.Name, s.Ports, s.Balance, s.Check = "x", haproxy.Ports(ports), "roundrobin", haproxy.CheckTLS
				s.Spares, s.ConfigPath = spareServers, "/etc/h.cfg"
				return s
			},
		},
	} {
		t.Run(name, func(t *testing.T) {
			if got, want := spec(&c.lb), c.want(haproxy.Spec{}).WithDefaults(); !reflect.DeepEqual(got, want) {
				t.Errorf("got  %+v\nwant %+v", got, want)
			}
		})
	}
}

func TestReadyzCheckNeedsCertificate(t *testing.T) {
	lb := balanced(t, machinetest.New(t, machinetest.ClusterFile))
	for certified, want := range map[bool]haproxy.CheckMode{false: haproxy.CheckTLS, true: haproxy.CheckReadyz} {
		current, err := lb.client(lb.Hosts[0], certified).Current(t.Context())
		if err != nil || current.Spec.Check != want || (current.Spec.ClientFile != "") != certified {
			t.Errorf("certified %v: %+v, %v", certified, current, err)
		}
	}
}

// The syncer, keepalived and the certificates need an IP address.
func TestHostListedByName(t *testing.T) {
	w := machinetest.New(t, machinetest.ClusterFile)
	w.Hosts["lb.example"] = w.Hosts["10.10.4.10"]
	w.File.LoadBalancer.Hosts[0].Conn.SSH.Address = "lb.example"
	if lb := balanced(t, w); !lb.Config.HasHost("10.10.4.10") {
		t.Errorf("got %+v", lb.Config.Hosts[0])
	}
}

func TestPermissions(t *testing.T) {
	ports := config.Ports{KubeAPI: 6443, Konnectivity: 8132, ControllerJoin: 9443}
	for name, c := range map[string]struct {
		facts host.Facts
		want  string
	}{
		"nothing":                    {host.Facts{SELinux: "disabled"}, ""},
		"SELinux":                    {host.Facts{SELinux: "enforcing"}, "SELinux: haproxy_connect_any"},
		"SELinux in permissive mode": {host.Facts{SELinux: "permissive"}, "SELinux: haproxy_connect_any"},
		"ufw":                        {host.Facts{UFW: true}, "ufw: port 6443, ufw: port 8132, ufw: port 9443, ufw: VRRP"},
		"SELinux and firewalld": {
			host.Facts{SELinux: "enforcing", Firewalld: true},
			"SELinux: haproxy_connect_any, firewalld: port 6443, firewalld: port 8132, firewalld: port 9443, firewalld: VRRP",
		},
	} {
		var titles []string
		for _, o := range permissions(&c.facts, ports, true) {
			titles = append(titles, o.title)
			if o.check.String() == "" || o.allow.String() == "" {
				t.Errorf("%s: %+v", name, o)
			}
		}
		if got := strings.Join(titles, ", "); got != c.want {
			t.Errorf("%s: got %s", name, got)
		}
	}
}

func TestAllowHAProxyOnlyAllowsWhatIsMissing(t *testing.T) {
	w := machinetest.New(t, machinetest.ClusterFile)
	lb := w.Hosts["10.10.4.10"]
	lb.State.Firewalld = true
	for _, o := range permissions(&lb.State, w.File.LoadBalancer.Ports, false) {
		if strings.Contains(o.title, "8132") {
			lb.Fail["run "+o.check.String()] = machinetest.ErrBroken
		}
	}
	s := AllowHAProxy(balanced(t, w))
	if reason, err := s.Skip(t.Context()); err != nil || reason != "" {
		t.Errorf("got %q, %v", reason, err)
	}
	lb.Forget()
	if err := s.Run(t.Context()); err != nil {
		t.Error(err)
	}
	if did := lb.Did(); strings.Count(did, "--add-port=8132/tcp") != 2 || strings.Contains(did, "--add-port=6443") {
		t.Errorf("did:\n%s", did)
	}
}

func TestUnlistedServersStayWhileControlPlaneIsDown(t *testing.T) {
	w := machinetest.New(t, machinetest.ClusterFile)
	lb := balanced(t, w)
	disabled := server("cp8", "10.10.8.2")
	disabled.Active = false
	s := lb.client(lb.Hosts[0], false)
	current, err := s.Current(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	slots := haproxy.NewSlots([]haproxy.BackendServer{server("cp1", "10.10.0.2"), server("cp9", "10.10.9.2"), disabled}, current.Spec.Spares)
	w.Hosts["10.10.4.10"].Files["/etc/haproxy/haproxy.cfg"] = string(haproxy.Render(current.Spec, slots))
	for complete, kept := range map[bool]bool{false: true, true: false} {
		_, plan, err := lb.plan(t.Context(), lb.Hosts[0], fixed(complete, server("cp1", "10.10.0.2")), false)
		if err != nil {
			t.Fatal(err)
		}
		if got := !strings.Contains(plan.Diff(), "-    server cp9"); got != kept || !strings.Contains(plan.Diff(), "-    server cp8") {
			t.Errorf("complete %v: kept %v\n%s", complete, got, plan.Diff())
		}
	}
}

func TestCheckConfigured(t *testing.T) {
	const says = "root@10.10.4.10:22: its HAProxy isn't configured for this control plane: run `kubectl ha apply -f FILE` first"
	lb := balanced(t, machinetest.New(t, machinetest.ClusterFile))
	machinetest.ExpectProblems(t, lb.CheckConfigured(), says)
	lb.Hosts[0].Facts.Services["haproxy"] = "active"
	lb.Hosts[0].cfg = []byte("defaults\n  mode tcp\n")
	machinetest.ExpectProblems(t, lb.CheckConfigured(), says)
}

func TestInstallHAProxy(t *testing.T) {
	for name, c := range map[string]struct {
		change func(h *machinetest.Conn)
		detail string
		did    string
	}{
		"new host": {
			func(*machinetest.Conn) {}, "root@10.10.4.10:22: install the package haproxy (apt)", "install haproxy",
		},
		"HAProxy is installed": {func(h *machinetest.Conn) { h.State.Services["haproxy"] = "active" }, "", ""},
		"sudo needs socat for HAProxy's socket": {
			func(h *machinetest.Conn) { h.State.Elevate = "sudo" }, "root@10.10.4.10:22: install the packages haproxy, socat (apt)", "install haproxy socat",
		},
		"only HAProxy is installed": {
			func(h *machinetest.Conn) { h.State.Services["haproxy"], h.State.Elevate = "inactive", "sudo" },
			"root@10.10.4.10:22: install the package socat (apt)", "install socat",
		},
		"both are installed": {
			func(h *machinetest.Conn) {
				h.State.Services["haproxy"], h.State.Elevate, h.State.Socat = "active", "sudo", true
			}, "", "",
		},
	} {
		t.Run(name, func(t *testing.T) {
			w := machinetest.New(t, machinetest.ClusterFile)
			h := w.Hosts["10.10.4.10"]
			c.change(h)
			s := Install(balanced(t, w))
			lines, err := s.Detail(t.Context())
			if got := strings.Join(lines, "\n"); err != nil || got != c.detail {
				t.Errorf("detail: %s, %v", got, err)
			}
			if reason, err := s.Skip(t.Context()); err != nil || (reason == "") != (c.did != "") {
				t.Errorf("skip reason: %q, %v", reason, err)
			}
			if err := s.Run(t.Context()); err != nil || h.Did() != c.did {
				t.Errorf("got %v, did %s", err, h.Did())
			}
			if reason, err := s.Skip(t.Context()); err != nil || reason == "" {
				t.Errorf("not skipped after the installation: %v", err)
			}
		})
	}

	t.Run("preflight finds unavailable packages", func(t *testing.T) {
		w := machinetest.New(t, machinetest.ClusterFile)
		h := w.Hosts["10.10.4.10"]
		h.State.Elevate, h.NoPackages = "sudo", true
		machinetest.ExpectProblems(t, balanced(t, w).Check(t.Context(), nil, nil), `package "haproxy"`, `package "socat"`)
		h.State.Elevate, h.NoForwarding = "", true
		machinetest.ExpectProblems(t, balanced(t, w).Check(t.Context(), nil, nil), `package "haproxy"`, `package "socat"`)
	})
}
