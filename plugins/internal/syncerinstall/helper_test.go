package syncerinstall

import (
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/kubectl-ha/kubectl-ha/pkg/etcd/etcdtest"
	"github.com/kubectl-ha/kubectl-ha/pkg/haproxy"
	"github.com/kubectl-ha/kubectl-ha/pkg/host"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
	"github.com/kubectl-ha/kubectl-ha/pkg/lbhelper"
	"github.com/kubectl-ha/kubectl-ha/pkg/step"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/controlplane"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/loadbalancer"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine/machinetest"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/observe/observetest"
)

// balanced returns the inspected load balancer of the hosts.
func balanced(t *testing.T, w *machinetest.World) *loadbalancer.LoadBalancer {
	t.Helper()
	lb := loadbalancer.New(w.Settings, w.File.LoadBalancer)
	lb.Inspect(t.Context(), w.Connect)
	return lb
}

// installation returns the installation of the syncer on these hosts, with a helper on this machine.
func installation(t *testing.T, w *machinetest.World, api *kube.Cluster) *Installation {
	t.Helper()
	file := filepath.Join(t.TempDir(), "ha-lb-helper")
	if err := os.WriteFile(file, []byte("the helper"), 0o700); err != nil {
		t.Fatal(err)
	}
	helper, err := machine.Measure(file)
	if err != nil {
		t.Fatal(err)
	}
	cp := observetest.New(t, w, etcdtest.New(), api).Scope()
	w.Hosts["10.10.4.10"].Forget()
	return &Installation{cp: cp, lb: balanced(t, w), hosts: w.Machines(), helpers: map[string]machine.File{"amd64": helper}}
}

// syncerFile is machinetest.ClusterFile with the syncer enabled.
const syncerFile = machinetest.ClusterFile + "  syncer: {enabled: true, image: registry.example/ha-syncer:v1}\n"

func policyOn(t *testing.T, h *machinetest.Conn) *lbhelper.Policy {
	t.Helper()
	policy, err := lbhelper.ParsePolicy([]byte(h.Files[lbhelper.DefaultPolicyPath]))
	if err != nil {
		t.Fatal(err)
	}
	return policy
}

func TestInstallHelper(t *testing.T) {
	w := machinetest.New(t, syncerFile)
	s := InstallHelper(installation(t, w, nil))
	h := w.Hosts["10.10.4.10"]
	if err := s.Run(t.Context()); err != nil {
		t.Fatal(err)
	}
	want := "run mkdir -p -m 0755 /usr/local/lib/kubectl-ha /etc/kubectl-ha\nupload /usr/local/lib/kubectl-ha/ha-lb-helper\n" +
		"write /etc/kubectl-ha/lb-helper.json\nrun /usr/local/lib/kubectl-ha/ha-lb-helper -check"
	if got := h.Did(); got != want {
		t.Errorf("got\n%s\nwant\n%s", got, want)
	}
	if h.Modes[lbhelper.DefaultPolicyPath] != 0o644 || h.Modes[helperPath] != 0o755 {
		t.Errorf("got modes %v", h.Modes)
	}
	policy := policyOn(t, h)
	if got := list(policy.Networks); got != "10.10.0.2/32, 10.10.1.2/32, 10.10.2.2/32" || policy.MaxServers != lbhelper.DefaultMaxServers {
		t.Errorf("got networks %s, policy %+v", got, policy)
	}

	t.Run("second run", func(t *testing.T) {
		if reason, err := s.Skip(t.Context()); err != nil || reason == "" {
			t.Errorf("got %q, %v", reason, err)
		}
	})
	t.Run("only MaxServers stays the same", func(t *testing.T) {
		raised := *policy
		raised.MaxServers, raised.Networks = 40, []netip.Prefix{netip.MustParsePrefix("10.0.0.0/8")}
		text, err := loadbalancer.PolicyText(raised)
		if err != nil {
			t.Fatal(err)
		}
		h.Files[lbhelper.DefaultPolicyPath] = string(text)
		h.Forget()
		w.File.LoadBalancer.Balance = "random"
		if err := s.Run(t.Context()); err != nil {
			t.Fatal(err)
		}
		if p := policyOn(t, h); p.MaxServers != 40 || p.Balance != "random" || len(p.Networks) != 3 || strings.Contains(h.Did(), "upload") {
			t.Errorf("got %+v after:\n%s", p, h.Did())
		}
	})
	t.Run("outdated helper", func(t *testing.T) {
		h.Files[helperPath] = "an old one"
		h.Forget()
		if err := s.Run(t.Context()); err != nil || !strings.Contains(h.Did(), "upload") || strings.Contains(h.Did(), "write") {
			t.Errorf("got %v after:\n%s", err, h.Did())
		}
	})
	t.Run("invalid policy", func(t *testing.T) {
		h.Files[lbhelper.DefaultPolicyPath] = "{"
		if _, err := s.Skip(t.Context()); err == nil || !strings.Contains(err.Error(), "run `kubectl ha apply -f FILE`") {
			t.Errorf("got %v", err)
		}
	})
	t.Run("syncer isn't enabled", func(t *testing.T) {
		i := installation(t, machinetest.New(t, machinetest.ClusterFile), nil)
		for n, s := range []step.Step{InstallHelper(i), Install(i)} {
			if reason, err := s.Skip(t.Context()); err != nil || reason != notEnabled {
				t.Errorf("step %d: got %q, %v", n, reason, err)
			}
		}
	})
}

func TestAllow(t *testing.T) {
	w := machinetest.New(t, machinetest.ClusterFile)
	w.ControlPlane("10.10.0.2")
	h := w.Hosts["10.10.4.10"]
	i := installation(t, w, nil)
	s := Allow(i.cp, i.lb, append(controlplane.Machines(i.cp.Controllers())[1:], i.hosts[3]))
	skip := func() string {
		t.Helper()
		reason, err := s.Skip(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		return reason
	}
	if skip() == "" {
		t.Error("not skipped without a syncer")
	}
	w.File.LoadBalancer.Syncer.MaxRemovalPercent = 50
	policy := i.lb.Policy(lbhelper.Policy{MaxServers: 5}, nil)
	policy.Networks = []netip.Prefix{netip.MustParsePrefix("10.10.0.0/23")}
	text, err := loadbalancer.PolicyText(policy)
	if err != nil {
		t.Fatal(err)
	}
	h.Files[lbhelper.DefaultPolicyPath] = string(text)
	image := strings.Repeat("x", host.MaxOutput+1) // a release's archive is larger, too
	w.Hosts["10.10.0.2"].Files["/var/lib/k0s/images/ha-syncer.tar"] = image
	if lines, err := s.Detail(t.Context()); err != nil || len(lines) != 3 || !strings.Contains(lines[0], "10.10.2.2/32") || !strings.HasPrefix(lines[1], "cp2: ") {
		t.Errorf("got %q, %v", lines, err)
	}
	if err := s.Run(t.Context()); err != nil {
		t.Fatal(err)
	}
	after := policyOn(t, h)
	if got := list(after.Networks); got != "10.10.0.0/23, 10.10.2.2/32" || after.MaxServers != 5 || after.MaxRemovalPercent != 50 {
		t.Errorf("got networks %s, policy %+v", got, after)
	}
	for _, address := range []string{"10.10.1.2", "10.10.20.2"} {
		if got := w.Hosts[address].Files["/var/lib/k0s/images/ha-syncer.tar"]; got != image {
			t.Errorf("got an image of %d bytes on %s", len(got), address)
		}
	}
	if w.Hosts["10.10.2.2"].Has("/var/lib/k0s/images/ha-syncer.tar") {
		t.Error("cp3 has the image, but runs no pods")
	}
	if skip() == "" {
		t.Error("not skipped the second time")
	}

	after.Networks = append(after.Networks, netip.MustParsePrefix("10.10.9.9/32"))
	if text, err = loadbalancer.PolicyText(*after); err != nil {
		t.Fatal(err)
	}
	h.Files[lbhelper.DefaultPolicyPath] = string(text)
	removed := []haproxy.BackendServer{{Address: netip.MustParseAddr("10.10.9.9")}, {Address: netip.MustParseAddr("10.10.2.2")}}
	if err := Restrict(i.cp, i.lb, removed).Run(t.Context()); err != nil { // a replacement has the second address
		t.Fatal(err)
	}
	if got := list(policyOn(t, h).Networks); got != "10.10.0.0/23, 10.10.2.2/32" {
		t.Errorf("after a removal, got the networks %s", got)
	}
}

func TestOutside(t *testing.T) {
	servers := []haproxy.BackendServer{{Address: netip.MustParseAddr("10.0.0.1")}, {Address: netip.MustParseAddr("fd00::1")}, {Address: netip.MustParseAddr("10.1.0.1")}}
	got := outside([]netip.Prefix{netip.MustParsePrefix("10.0.0.0/16")}, servers)
	if !slices.Equal(got, servers[1:]) {
		t.Errorf("got %v", got)
	}
	if networks := list(loadbalancer.Networks(append(servers, servers...))); networks != "10.0.0.1/32, 10.1.0.1/32, fd00::1/128" {
		t.Errorf("got %s", networks)
	}
}
