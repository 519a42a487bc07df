//go:build e2e

package e2e

import (
	"context"
	"fmt"
	"net"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	certutil "k8s.io/client-go/util/cert"

	"github.com/kubectl-ha/kubectl-ha/test/apiload"
)

// TestNewAddress gives a running cluster another virtual address and then a name, and removes a load balancer.
func TestNewAddress(t *testing.T) {
	t.Parallel()
	s := newSite(t, "guide", "worker-1", secondBalancer+":haproxy")
	previous, address := s.virtualAddress(), strings.TrimSuffix(s.virtualAddress(), "100")+"101"
	balancers := []string{loadBalancer, secondBalancer}
	file := clusterFile{members: append(controller(guide...), worker("worker-1")...), balancers: balancers, address: previous}
	s.write(file)
	s.apply(0)
	holds := func(name, address string) bool { return s.sh(name, "ip -o addr show to "+address) != "" }

	t.Run("virtual address", func(t *testing.T) {
		s := s.in(t)
		file.address = address
		s.write(file)
		s.says(s.ha(haRestart, 3), "Only ha apply changes the address")
		half := func(c *apiload.Config) { c.NewConnections, c.FarConnections = c.NewConnections/2, c.FarConnections/2 }
		var clients sync.WaitGroup
		applying, applied := context.WithCancel(t.Context())
		clients.Go(func() {
			if awaitListener(applying, net.JoinHostPort(address, "6443")) {
				s.underLoadAt(address, func() { <-applying.Done() }, half)
			}
		})
		defer clients.Wait()
		defer applied()
		s.underLoadAt(previous, func() {
			s.says(s.apply(0), "changes from "+previous+" to "+address, "--release-address "+previous)
		}, half)
		s.checkClients(address, address)
		s.says(s.apply(0, "--dry-run", "--exit-code"), "The cluster matches")
	})
	if !holds(loadBalancer, address) && !holds(secondBalancer, address) {
		return
	}

	t.Run("release", func(t *testing.T) {
		s := s.in(t)
		s.underLoadAt(address, func() { s.says(s.apply(0, "--release-address", previous), "Released "+previous) })
		if holds(loadBalancer, previous) || holds(secondBalancer, previous) {
			t.Errorf("a load balancer still has %s", previous)
		}
		for _, name := range guide {
			certificates, err := certutil.ParseCertsPEM([]byte(s.sh(name, "cat /var/lib/k0s/pki/server.crt")))
			if s.must(err); certificates[0].VerifyHostname(previous) == nil {
				t.Errorf("the certificate of %s is still valid for %s", name, previous)
			}
		}
		s.status(0, "-f", s.path("cluster.yaml"), "--wait=30s")
	})

	t.Run("name", func(t *testing.T) {
		s := s.in(t)
		const name = "api.lab.test"
		file.address = name
		s.write(file)
		s.says(s.apply(3), name)
		for _, h := range s.Hosts() {
			s.sh(h.Name(), fmt.Sprintf("echo %s %s >>/etc/hosts", address, name))
		}
		s.underLoadAt(address, func() { s.apply(0) })
		s.says(s.apply(3, "--release-address", address), "resolves to it")
		s.says(s.apply(0, "--dry-run", "--exit-code"), "The cluster matches")
		s.replaceIn("kubeconfig", name, address) // this machine can't resolve it
		s.checkClients(name, address)
	})

	t.Run("remove a load balancer", func(t *testing.T) {
		s := s.in(t)
		if !holds(balancers[0], address) {
			balancers[0], balancers[1] = balancers[1], balancers[0]
		}
		entry := fmt.Sprintf("- ssh: {address: %s,", s.host(balancers[0]).Address())
		s.replaceIn("cluster.yaml", entry, "- reset: true\n      "+entry[2:])
		s.says(s.apply(0, "--write-kubeconfig="), "Removed the load balancer")
		s.checkBalancerRemoved(balancers[0])
		s.eventually("the API responds at the other load balancer", s.api().Ready)
		s.says(s.apply(0, "--write-kubeconfig=", "--dry-run", "--exit-code"), "The cluster matches")
	})
}

// TestNewExternalAddress replaces two HAProxy hosts and their virtual address with a load balancer that the user manages.
func TestNewExternalAddress(t *testing.T) {
	t.Parallel()
	const third = "lb3"
	s := externalSite(t, guide[0], secondBalancer+":haproxy", third+"=4.13:haproxy")
	file := clusterFile{members: controller(guide[0]), balancers: []string{secondBalancer, third}, address: s.virtualAddress()}
	s.write(file)
	s.apply(0)

	s.sh(loadBalancer, fmt.Sprintf("sed -i '/bind/a\\    server cp %s' /etc/haproxy/haproxy.cfg && systemctl reload haproxy",
		s.host(guide[0]).Address()))
	file.address = s.lbAddress()
	s.write(file)
	s.replaceIn("cluster.yaml", "- ssh:", "- reset: true\n      ssh:")
	s.says(s.apply(1), "--release-address "+s.virtualAddress())
	s.says(s.apply(0, "--release-address", s.virtualAddress()), "Removed the load balancer")
	for _, name := range file.balancers {
		s.checkBalancerRemoved(name)
	}
	s.says(s.apply(0, "--dry-run", "--exit-code"), "The cluster matches")
	s.status(0, "-f", s.path("cluster.yaml"), "--wait=30s")
}

func (s *site) checkBalancerRemoved(name string) {
	s.t.Helper()
	if left := s.sh(name, "ls /etc/kubectl-ha 2>/dev/null; pidof haproxy keepalived || true"); left != "" {
		s.t.Errorf("%s still has %s", name, left)
	}
}

// awaitListener reports whether an address has accepted a connection before the context ended.
func awaitListener(ctx context.Context, address string) bool {
	for ctx.Err() == nil {
		if conn, err := net.DialTimeout("tcp", address, 200*time.Millisecond); err == nil {
			return conn.Close() == nil
		}
		time.Sleep(50 * time.Millisecond)
	}
	return false
}

// checkClients checks that the kubelet and konnectivity's agents use an address, and the other clients its IP address.
func (s *site) checkClients(address, ip string) {
	s.t.Helper()
	s.checkKubelet("worker-1", address)
	s.checkService(ip)
	if text, _ := os.ReadFile(s.path("kubeconfig")); !strings.Contains(string(text), ip) {
		s.t.Errorf("the kubeconfig doesn't have %s", ip)
	}
	if s.simulated() {
		return
	}
	agents, err := s.api().Client.AppsV1().DaemonSets("kube-system").Get(s.t.Context(), "konnectivity-agent", metav1.GetOptions{})
	s.must(err)
	args := strings.Join(agents.Spec.Template.Spec.Containers[0].Args, " ")
	if !strings.Contains(args, "host="+address) || !strings.Contains(args, "--keepalive-time") {
		s.t.Errorf("konnectivity's agents have the arguments %s", args)
	}
}

// replaceIn replaces a text in a file in the site's folder, which has to contain it.
func (s *site) replaceIn(name, before, after string) {
	s.t.Helper()
	text, err := os.ReadFile(s.path(name))
	s.must(err)
	if !strings.Contains(string(text), before) {
		s.t.Fatalf("%s doesn't contain %q", name, before)
	}
	s.must(os.WriteFile(s.path(name), []byte(strings.ReplaceAll(string(text), before, after)), 0o600))
}
