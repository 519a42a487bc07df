//go:build e2e

package e2e

import (
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"k8s.io/client-go/tools/clientcmd"

	"github.com/kubectl-ha/kubectl-ha/pkg/config"
	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
	"github.com/kubectl-ha/kubectl-ha/test/apiload"
	"github.com/kubectl-ha/kubectl-ha/test/lab/k0sbin"
)

// cplbSite creates a lab without load balancers. Its controllers have keepalived, which a k0s release contains.
func cplbSite(t *testing.T, hosts ...string) *site {
	t.Helper()
	if k0sKind == k0sbin.StandIn {
		t.Skip("the stand-in for k0s has no control plane load balancing: set K0S_BINARY")
	}
	s := newSite(t, hosts...)
	for _, h := range s.Hosts() {
		s.sh(h.Name(), "apt-get update && apt-get install -y keepalived && systemctl disable --now keepalived")
	}
	return s
}

// writeCPLB writes a cluster file without a LoadBalancer document. k0s uses the virtual address, with these additional lines for keepalived.
func (s *site) writeCPLB(controllers []string, more string) {
	s.t.Helper()
	text, _, _ := strings.Cut(s.text(clusterFile{members: controller(controllers...), balancers: controllers[:1]}), "---\n")
	var lines []string
	for line := range strings.Lines(text) {
		switch {
		case strings.Contains(line, "externalAddress"):
			continue
		case strings.Contains(line, "network: {"):
			line = strings.Replace(line, "network: {", "network: {nodeLocalLoadBalancing: {enabled: true}, controlPlaneLoadBalancing: {enabled: true, "+
				"keepalived: {vrrpInstances: [{virtualIPs: ["+s.virtualAddress()+"/16], authPass: lab"+more+"}]}}, ", 1)
		}
		lines = append(lines, line)
	}
	if err := os.WriteFile(s.path("cluster.yaml"), []byte(strings.Join(lines, "")), 0o600); err != nil {
		s.t.Fatal(err)
	}
}

// checkPeers checks that the k0s.yaml of each controller lists exactly the others.
func (s *site) checkPeers(names ...string) {
	s.t.Helper()
	for _, name := range names {
		data, err := s.host(name).ReadFile(s.t.Context(), k0s.ConfigPath)
		if err != nil {
			s.t.Fatal(err)
		}
		object, err := config.ParseObject(data)
		if err != nil {
			s.t.Fatal(err)
		}
		for _, other := range s.Hosts() {
			want := other.Name() != name && slices.Contains(names, other.Name())
			if got := object.HasPeer(other.Address().String()); got != want {
				s.t.Errorf("%s: its k0s.yaml lists %s: %v, want %v", name, other.Name(), got, want)
			}
		}
	}
}

// maxGap is how long clients may not reach the API when the virtual address moves. keepalived needs three seconds to notice a dead host.
const maxGap = 5 * time.Second

// loadOnVirtualAddress sends requests to the virtual address while act runs, and logs what clients have seen. Connections end when the
// address moves. But every controller that responds there needs a certificate for it.
func (s *site) loadOnVirtualAddress(what string, act func()) {
	s.t.Helper()
	kubeconfig, err := clientcmd.BuildConfigFromFlags("", s.path("kubeconfig"))
	if err != nil {
		s.t.Fatal(err)
	}
	load, err := apiload.Start(s.t.Context(), apiload.Defaults(kubeconfig))
	if err != nil {
		s.t.Fatal(err)
	}
	time.Sleep(time.Second) // let clients connect first
	act()
	report := load.Stop()
	s.t.Logf("%s: %s", what, report)
	if report.LongestGap > maxGap {
		s.t.Errorf("clients couldn't reach the API for %s", report.LongestGap)
	}
	for _, f := range report.Failures {
		if strings.Contains(f.Err.Error(), "x509") {
			s.t.Errorf("a controller has the wrong certificate: %v", f.Err)
			break
		}
	}
}

// TestControlPlaneLoadBalancing creates a control plane without a load balancer, which uses k0s's own load balancing with unicast. A
// controller joins, and the one with the virtual address leaves.
func TestControlPlaneLoadBalancing(t *testing.T) {
	s := cplbSite(t, append(slices.Clone(guide), "cp4")...)
	s.writeCPLB(guide, ", unicastPeers: ["+s.host(guide[0]).Address().String()+"]")
	s.mustInit()
	s.checkControlPlane(3)
	s.checkPeers(guide...)
	s.holder(guide...)
	if r := s.mustInit(); !strings.Contains(r.stdout, "Nothing changed") {
		t.Error("a second run must change nothing")
	}

	s.loadOnVirtualAddress("an update", func() { s.updateEnvironment(guide...) })

	all := append(slices.Clone(guide), "cp4")
	s.loadOnVirtualAddress("cp4 joins", func() { s.haJoin(0, s.target("cp4")) })
	s.checkControlPlane(4)
	s.checkPeers(all...)
	holder := s.holder(all...)
	if r := s.status(0, "-f", s.path("cluster.yaml"), "--wait=1m"); !strings.Contains(r.stdout, s.virtualAddress()+" on "+holder) {
		t.Error("ha status must show who has the virtual address")
	}
	if r := s.etcdMembers(0); !strings.Contains(r.stdout, holder) {
		t.Error("etcd-members must work without a LoadBalancer document")
	}

	eject := func(prepare func(holder string), selection ...string) {
		holder := s.holder(all...)
		prepare(holder)
		s.loadOnVirtualAddress(holder+" leaves with the virtual address", func() {
			r := s.run(t.Context(), haEject, append(selection, holder, "--yes", "--skip-snapshot")...)
			t.Logf("ha eject: exit code %d after %s\n%s%s", r.code, r.took, r.stderr, r.stdout)
			if r.code != 0 {
				t.Fatal("ha eject failed")
			}
		})
		all = slices.DeleteFunc(all, func(name string) bool { return name == holder })
		s.holder(all...)
		s.checkPeers(all...)
	}
	eject(func(string) {}, "-f", s.path("cluster.yaml"))

	dead := s.holder(all...)
	s.loadOnVirtualAddress(dead+" loses power", func() {
		if err := s.host(dead).Kill(t.Context()); err != nil {
			t.Fatal(err)
		}
		time.Sleep(10 * time.Second) // measure this long
	})
	if err := s.host(dead).Start(t.Context()); err != nil {
		t.Fatal(err)
	}
	s.status(0, "-f", s.path("cluster.yaml"), "--wait=2m")

	eject(s.hangOnStop, "--kubeconfig", s.path("kubeconfig"))
}

// TestNewOwnAddress gives k0s's own load balancing another virtual address, as the refusal of a single edit advises.
func TestNewOwnAddress(t *testing.T) {
	s := cplbSite(t, guide...)
	previous, address := s.virtualAddress(), strings.TrimSuffix(s.virtualAddress(), "100")+"101"
	instance := func(address, more string) string {
		return "{virtualIPs: [" + address + "/16], authPass: lab" + more + "}"
	}
	first, second := instance(previous, ""), instance(address, ", virtualRouterID: 52")
	write := func(instances string) {
		s.writeCPLB(guide, "")
		s.replaceIn("cluster.yaml", first, instances)
	}
	write(first)
	s.apply(0)

	write(instance(address, ""))
	s.says(s.apply(3), "virtualRouterID")
	write(first + ", " + instance(s.host(guide[1]).Address().String(), ", virtualRouterID: 52"))
	s.apply(3) // a machine already has that address
	write(first + ", " + second)
	s.loadOnVirtualAddress("the second address is added", func() { s.apply(0) })
	write(second)
	s.says(s.apply(0, "--dry-run"), "Clients that still use "+previous)
	s.replaceIn("kubeconfig", previous, address)
	s.loadOnVirtualAddress("the first address is deleted", func() { s.apply(0) })
	for _, name := range guide {
		s.sh(name, `test -z "$(ip -o addr show to `+previous+`)"`)
	}
	s.says(s.apply(0, "--dry-run", "--exit-code"), "The cluster matches")
	s.status(0, "-f", s.path("cluster.yaml"), "--wait=30s")
}

// hangOnStop makes k0s ignore that it should stop, until systemd kills it. Its processes keep running then. k0s v1.36.3 sometimes does that,
// because its load balancing can deadlock.
func (s *site) hangOnStop(name string) {
	s.t.Helper()
	s.sh(name, `mkdir -p /run/systemd/system/k0scontroller.service.d
printf '[Service]\nKillSignal=SIGURG\nTimeoutStopSec=10\n' >/run/systemd/system/k0scontroller.service.d/hang.conf
systemctl daemon-reload`)
}
