//go:build e2e

package e2e

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"strings"
	"testing"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/tools/clientcmd"

	"github.com/kubectl-ha/kubectl-ha/pkg/keepalived"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
	"github.com/kubectl-ha/kubectl-ha/test/apiload"
	"github.com/kubectl-ha/kubectl-ha/test/lab"
)

// TestFailover reloads the services on the load balancer that has the virtual address, and then cuts its power.
func TestFailover(t *testing.T) {
	t.Parallel()
	s := newSite(t, guide[0], loadBalancer+":haproxy", secondBalancer+":haproxy")
	s.write(clusterFile{members: controller(guide[0]), balancers: []string{loadBalancer, secondBalancer}, address: s.virtualAddress()})
	s.mustInit()
	s.checkKeepalive()
	active := s.activeBalancer()
	s.underLoadAt(s.virtualAddress(), func() {
		for range 3 {
			s.sh(active, "systemctl reload haproxy keepalived")
			time.Sleep(time.Second) // clients continue meanwhile
		}
	})
	s.failover("power loss", (*lab.Host).Kill)
	if s.activeBalancer() == active {
		t.Errorf("%s is still active", active)
	}
	if err := s.api().Ready(t.Context()); err != nil {
		t.Errorf("the API isn't ready at the virtual address: %v", err)
	}
}

// TestVirtualAddress starts with one load balancer. While clients use its address, ha init adds a second load balancer and a virtual
// address. Then each load balancer fails in the moment in which the syncer has to drain a controller.
func TestVirtualAddress(t *testing.T) {
	t.Parallel()
	s := newSite(t, "guide", "worker-1", secondBalancer+":haproxy")
	file := clusterFile{members: append(controllerWorker(guide...), worker("worker-1")...), more: []string{s.askForSyncer("")}}
	s.write(file)
	s.mustInit()

	file.balancers, file.address = []string{loadBalancer, secondBalancer}, s.virtualAddress()
	s.write(file)
	s.underLoad(func() { s.mustInit("--yes") })
	s.checkService(s.virtualAddress())
	s.checkKubelet("worker-1", s.virtualAddress())
	if r := s.mustInit("--yes"); !strings.Contains(r.stdout, "Nothing changed") {
		t.Error("a second run must change nothing")
	}

	r := &syncerRig{site: s, whole: s, spare: guide[1]}
	if s.simulated() { // otherwise, the syncer's pods are running
		s.syncerKey()
		r.folder = s.serviceAccount()
		r.running = r.start("one")
	}
	s.eventually("the syncer works", func(ctx context.Context) error {
		status, err := r.status(ctx, secondBalancer)
		if status.Result != kube.SyncerSuccess {
			return fmt.Errorf("its result is %q: %w", status.Result, err)
		}
		return nil
	})
	for range 2 {
		active := s.activeBalancer()
		s.failover("power loss of "+active, func(h *lab.Host, ctx context.Context) error {
			r.mark(true)
			return h.Kill(ctx)
		})
		r.awaitServer(s.activeBalancer(), r.spare, "MAINT")
		r.mark(false)
		s.underLoadAt(s.virtualAddress(), func() {
			if err := s.host(active).Start(s.t.Context()); err != nil {
				t.Fatal(err)
			}
			s.status(0, "-f", s.path("cluster.yaml"), "--wait=1m")
		})
		if s.activeBalancer() == active {
			t.Errorf("%s must lose the address, and not take it back", active)
		}
	}
}

// TestAddressFaults blocks the load balancers' VRRP packets, reboots both, and uses their router ID elsewhere.
func TestAddressFaults(t *testing.T) {
	t.Parallel()
	balancers := []string{loadBalancer, secondBalancer}
	const third = "lb3"
	s := newSite(t, guide[0], loadBalancer+":haproxy", secondBalancer+":haproxy", third+"=4.13:haproxy")
	file := clusterFile{members: controller(guide[0]), balancers: balancers, address: s.virtualAddress()}
	s.write(file)
	block := func(action string) {
		for _, name := range balancers {
			s.sh(name, "iptables "+action+" INPUT -p 112 -j DROP")
		}
	}

	s.sh(guide[0], "ip addr add "+s.virtualAddress()+"/16 dev eth0")
	if r := s.haInit(); r.code != 3 || !strings.Contains(r.stderr, "in use by another machine") {
		t.Errorf("ha init must refuse an address that another machine has: exit code %d\n%s", r.code, r.stderr)
	}
	s.sh(guide[0], "ip addr del "+s.virtualAddress()+"/16 dev eth0")

	block("-A")
	if r := s.haInit(); r.code == 0 || !strings.Contains(r.stderr, "don't receive each other's VRRP packets") {
		t.Errorf("ha init must fail if VRRP is blocked: exit code %d\n%s", r.code, r.stderr)
	}
	for _, name := range balancers {
		if left := s.sh(name, "ls /etc/keepalived/keepalived.conf /etc/kubectl-ha/keepalived.conf 2>/dev/null; systemctl is-active keepalived || true"); left != "inactive" {
			t.Errorf("ha init left something on %s: %s", name, left)
		}
	}
	block("-D")
	s.mustInit()
	s.activeBalancer()

	block("-A")
	s.eventually("ha status finds two holders", func(ctx context.Context) error {
		if r := s.run(ctx, haStatus, "-f", s.path("cluster.yaml")); r.code != 1 || !strings.Contains(r.stdout, "at the same time") {
			return fmt.Errorf("exit code %d:\n%s", r.code, r.stdout)
		}
		return nil
	})
	block("-D")
	s.activeBalancer()

	// A neighbor uses the same router ID, with a higher priority.
	s.sh(guide[0], "apt-get update && apt-get install -y keepalived")
	neighbor := "vrrp_instance web {\n interface eth0\n state MASTER\n virtual_router_id 51\n priority 255\n virtual_ipaddress {\n 192.0.2.1/32\n }\n}\n"
	if err := s.host(guide[0]).WriteFile(t.Context(), "/etc/keepalived/keepalived.conf", []byte(neighbor), 0o644); err != nil {
		t.Fatal(err)
	}
	s.sh(guide[0], "systemctl restart keepalived")
	s.eventually("the neighbor has its own address", func(context.Context) error {
		if s.sh(guide[0], "ip addr show to 192.0.2.1") == "" {
			return errors.New("not yet")
		}
		return nil
	})
	s.activeBalancer()

	for _, name := range balancers {
		if err := s.host(name).Reboot(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	s.activeBalancer()
	s.status(0, "-f", s.path("cluster.yaml"), "--wait=1m")

	// A third load balancer replaces the first one.
	file.balancers = []string{secondBalancer, third}
	s.write(file)
	s.says(s.haInit(), "can still take the address", keepalived.LeaveCommand)
	s.sh(loadBalancer, keepalived.LeaveCommand)
	s.mustInit()
	if left := s.sh(loadBalancer, "cat /etc/kubectl-ha/keepalived.conf; ip -o addr show to "+s.virtualAddress()+"; systemctl is-active haproxy"); left != "active" {
		t.Errorf("the previous load balancer must only run HAProxy, but has %s", left)
	}
	s.status(0, "-f", s.path("cluster.yaml"), "--wait=1m")
}

// checkKeepalive checks that konnectivity's agents check their connections. The stand-in has no agents, so the test creates them.
func (s *site) checkKeepalive() {
	s.t.Helper()
	labels := map[string]string{"k8s-app": "konnectivity-agent"}
	_, err := s.api().Client.AppsV1().DaemonSets(metav1.NamespaceSystem).Create(s.t.Context(), &appsv1.DaemonSet{
		ObjectMeta: metav1.ObjectMeta{Name: "konnectivity-agent"},
		Spec: appsv1.DaemonSetSpec{
			Selector: &metav1.LabelSelector{MatchLabels: labels},
			Template: corev1.PodTemplateSpec{
				ObjectMeta: metav1.ObjectMeta{Labels: labels},
				Spec:       corev1.PodSpec{Containers: []corev1.Container{{Name: "agent", Image: "agent", Args: []string{"--logtostderr"}}}},
			},
		},
	}, metav1.CreateOptions{})
	if !apierrors.IsAlreadyExists(err) {
		s.must(err)
	}
	s.eventually("konnectivity's agents have a keepalive", s.api().UpdateAgents)
}

// virtualAddress returns an unused address in the lab's network.
func (s *site) virtualAddress() string {
	bytes := s.Subnet().Addr().As4()
	return fmt.Sprintf("%d.%d.4.100", bytes[0], bytes[1])
}

// activeBalancer waits until exactly one load balancer has the virtual address, and returns its name.
func (s *site) activeBalancer() string {
	s.t.Helper()
	return s.holder(loadBalancer, secondBalancer)
}

// holder waits until exactly one of the hosts has the virtual address, and returns its name.
func (s *site) holder(names ...string) string {
	s.t.Helper()
	var holders []string
	s.eventually("one host has the virtual address", func(ctx context.Context) error {
		holders = nil
		for _, name := range names {
			if out, err := s.host(name).Exec(ctx, "ip -o addr show to "+s.virtualAddress(), nil); err == nil && out != "" {
				holders = append(holders, name)
			}
		}
		if len(holders) != 1 {
			return fmt.Errorf("%q have it", holders)
		}
		return nil
	})
	return holders[0]
}

// failover makes the active load balancer fail while clients use the virtual address.
func (s *site) failover(what string, fail func(*lab.Host, context.Context) error) apiload.Report {
	s.t.Helper()
	config, err := clientcmd.BuildConfigFromFlags("", s.path("kubeconfig"))
	if err != nil {
		s.t.Fatal(err)
	}
	config.Host = "https://" + net.JoinHostPort(s.virtualAddress(), "6443")
	active := s.host(s.activeBalancer())
	load, err := apiload.Start(s.t.Context(), apiload.Defaults(config))
	if err != nil {
		s.t.Fatal(err)
	}
	time.Sleep(time.Second) // let clients connect first
	if err := fail(active, s.t.Context()); err != nil {
		s.t.Fatal(err)
	}
	time.Sleep(4 * time.Second) // measure this long
	report := load.Stop()
	s.t.Logf("%s: %s", what, report)
	return report
}

// TestIPv6 assigns a virtual IPv6 address. This machine can't reach it, so the test connects from the controller.
func TestIPv6(t *testing.T) {
	t.Parallel()
	const address = "fd77::100"
	balancers := []string{loadBalancer, secondBalancer}
	s := newSite(t, guide[0], loadBalancer+":haproxy", secondBalancer+":haproxy")
	text := s.text(clusterFile{members: controller(guide[0]), balancers: balancers, address: `"` + address + `"`})
	for i, h := range s.Hosts() {
		own := fmt.Sprintf("fd77::%d", i+1)
		s.sh(h.Name(), "sysctl -qw net.ipv6.conf.all.disable_ipv6=0 net.ipv6.conf.eth0.disable_ipv6=0; ip -6 addr add "+own+"/64 dev eth0 nodad")
		ssh := fmt.Sprintf("ssh: {address: %s,", h.Address())
		text = strings.Replace(text, ssh, fmt.Sprintf("privateAddress: %q\n      %s", own, ssh), 1)
	}
	text = strings.Replace(text, "network: {", `network: {podCIDR: "fd01::/108", serviceCIDR: "fd02::/108", `, 1)
	text = strings.Replace(text, "installFlags: [", "installFlags: [--feature-gates=IPv6SingleStack=true, ", 1)
	s.must(os.WriteFile(s.path("cluster.yaml"), []byte(text), 0o600))
	s.mustInit()
	responds := func(ctx context.Context) error {
		out, err := s.host(guide[0]).Exec(ctx, "curl -sk -m 2 -o /dev/null -w '%{http_code}' 'https://["+address+"]:6443/version'", nil)
		if out != "401" { // the test has no client certificate
			return fmt.Errorf("status %s: %w", out, err)
		}
		return nil
	}
	s.eventually("the API responds at the virtual address", responds)
	active := loadBalancer
	if s.sh(active, "ip -6 -o addr show to "+address) == "" {
		active = secondBalancer
	}
	s.must(s.host(active).Kill(t.Context()))
	s.eventually("the API responds at the other load balancer", responds)
}
