//go:build e2e

package e2e

import (
	"context"
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/kubectl-ha/kubectl-ha/manifests"
	"github.com/kubectl-ha/kubectl-ha/pkg/health"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
)

// TestRestoreRehearsal restores the backup of a cluster with two load balancers on a spare host. The original must not notice.
func TestRestoreRehearsal(t *testing.T) {
	const spare, spareBalancer, node = "cp4", "lb3", "worker-1"
	s := newSite(t, guide[0], node, spare, loadBalancer+":haproxy", secondBalancer+":haproxy", spareBalancer+"=4.13:haproxy")
	balancers := []string{loadBalancer, secondBalancer}
	s.write(clusterFile{members: append(controller(guide[0]), worker(node)...), balancers: balancers, address: s.virtualAddress()})
	s.mustInit()
	const kubectl = "k0s kubectl -n " + kube.SyncerNamespace
	s.sh(guide[0], kubectl+" create namespace "+kube.SyncerNamespace+" && "+kubectl+" create secret generic "+manifests.Secret)
	s.backup(0, "--output-file", "backup.tar.gz")
	restore := []string{"--yes", "--from-backup=backup.tar.gz"}
	rehearsal := clusterFile{members: controller(spare), balancers: []string{spareBalancer}}
	balancerState := func(s *site) (state string) {
		for _, name := range balancers {
			state += s.sh(name, "cat /etc/kubectl-ha/keepalived.conf /etc/haproxy/haproxy.cfg | sha256sum; systemctl show -p MainPID haproxy keepalived")
		}
		return state
	}
	before := balancerState(s)

	t.Run("a new cluster with the original's load balancer", func(t *testing.T) {
		s := s.in(t)
		s.write(clusterFile{members: controller(spare), balancers: balancers, address: s.virtualAddress()})
		s.says(s.haInit("--dry-run", "--write-kubeconfig="), "serves another cluster")
	})
	t.Run("with its own load balancer", func(t *testing.T) {
		s := s.in(t)
		s.write(rehearsal)
		s.killedAt("end-operations", haRecover, restore...)
		s.says(s.status(1, "-f", "cluster.yaml"), "found 1 problem", "--from-backup")
		s.says(s.eject(3, guide[0], "--dry-run"), "--from-backup")
		if r := s.haInit("--dry-run"); r.code != 3 {
			t.Errorf("ha init must refuse to skip the rest of the restore: exit code %d\n%s", r.code, r.stderr)
		}
		s.recover(0, restore...)
		s.sh(spare, kubectl+" get namespace "+kube.SyncerNamespace+" && ! "+kubectl+" get secret "+manifests.Secret)
		if now := balancerState(s); now != before {
			t.Errorf("the original's load balancers have changed:\n%s\n%s", before, now)
		}
		s.must(s.api().Ready(t.Context()))
	})
	t.Run("the original's hosts aren't the copy's", func(t *testing.T) {
		s := s.in(t)
		s.says(s.eject(3, node, "--dry-run"), "the same CA")
		s.eject(1, s.host(guide[0]).Address().String(), "--dry-run") // the copy no longer knows it
		s.write(clusterFile{members: append(controller(spare), worker(node)...), balancers: rehearsal.balancers})
		s.says(s.haInit("--dry-run"), "the same CA")
		s.says(s.recover(3, "--dry-run", restore[1]), "the same CA")
	})
	t.Run("without a load balancer", func(t *testing.T) {
		s := s.in(t)
		s.replace(spare)
		text, _, _ := strings.Cut(s.text(rehearsal), "---\n")
		text = regexp.MustCompile(`(?m)^.*externalAddress.*\n`).ReplaceAllString(text, "")
		s.must(os.WriteFile(s.path("cluster.yaml"), []byte(text), 0o600))
		s.recover(0, restore...)
		s.sh(spare, "! grep externalAddress /etc/k0s/k0s.yaml")
		s.eventually("kubernetes.default only leads to the copy", func(context.Context) error {
			got := s.sh(spare, "k0s kubectl get endpointslices -o jsonpath='{.items[*].endpoints[*].addresses[*]}'")
			if got != s.host(spare).Address().String() {
				return fmt.Errorf("it leads to %q", got)
			}
			return nil
		})
		s.sh(spare, "k0s kubectl delete node "+node)
		s.checkUpdated()
	})
	t.Run("on another cluster", func(t *testing.T) {
		s := s.in(t)
		s.replace(spare, spareBalancer)
		s.write(rehearsal)
		s.mustInit("--write-kubeconfig=")
		r := s.recover(3, "--from-backup=backup.tar.gz", replaceLab)
		if s.says(r, "lab at "+s.virtualAddress()); strings.Contains(r.stderr, "reset") {
			t.Error("it must not advise a reset")
		}
	})
}

// TestRestoreSparesHosts restores a backup in place while a worker is out of service. The marks in the backup must not come back.
func TestRestoreSparesHosts(t *testing.T) {
	const previously, now = "worker-1", "worker-2" // out of service
	s := newSite(t, "guide", previously, now)
	s.write(clusterFile{members: append(controller(guide...), worker(previously, now)...)})
	s.mustInit()
	s.ha(haMaintenance, 0, "start", previously)
	s.ha(haMaintenance, 0, "start", guide[2])
	s.backup(0, "--output-file", "backup.tar.gz")
	s.ha(haMaintenance, 0, "end", guide[2])
	s.ha(haMaintenance, 0, "end", previously)
	s.ha(haMaintenance, 0, "start", now)

	restore := []string{"--from-backup=backup.tar.gz", replaceLab}
	s.killedAt("end-operations", haRecover, restore...) // the next run only sees the backup's marks
	s.recover(0, restore...)
	s.sh(now, "! systemctl is-active k0sworker")
	if cordoned := s.sh(guide[0], "k0s kubectl get nodes --field-selector spec.unschedulable=true -o name"); cordoned != "node/"+now {
		t.Fatalf("cordoned Nodes: %q", cordoned)
	}

	s.sh(now, "sed -i 's|server: .*|server: https://127.0.0.1:1|' /var/lib/k0s/kubelet.conf") // as if the address had changed
	for _, action := range s.awaitFinding(health.Maintenance).Fix {
		s.act(action)
	}
	s.checkSchedulable()
	s.checkUpdated()
}
