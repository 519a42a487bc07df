//go:build e2e

package e2e

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
)

// TestSyncerBesidePlugins adds and removes controllers under load while the syncer runs. Both change HAProxy, but neither may
// revert what the other one did.
func TestSyncerBesidePlugins(t *testing.T) {
	t.Parallel()
	s := newSite(t, guide[0], guide[1], guide[2], loadBalancer+":haproxy")
	syncer := []string{s.askForSyncer("")}
	s.write(clusterFile{members: controller(guide[:2]...), more: syncer})
	s.mustInit()
	s.checkControlPlane(2)
	s.syncerKey()
	running := s.startSyncer(s.serviceAccount(), "one")
	s.checkStatus(guide[:2]...)

	joiner, leaver, left := guide[2], guide[1], []string{guide[0], guide[2]}
	s.underLoad(func() {
		s.notTouched(running, 1, func() { s.haJoin(0, s.target(joiner)) }) // only ha join writes the file
		s.checkServers(loadBalancer, guide...)
		s.notTouched(running, 1, func() { s.eject(0, leaver, "--yes", "--skip-snapshot") })
		s.checkServers(loadBalancer, left...)
	})
	s.checkEjected(leaver, left...)
	s.checkClean(leaver)
	s.checkStatus(left...)

	// ha join also updates the syncer's policy, so the syncer doesn't revert the new setting.
	s.write(clusterFile{members: controller(guide...), more: append(syncer, "balance: roundrobin")})
	s.must(s.RestoreFiles(t.Context()))
	s.haJoin(0)
	s.awaitSyncs(running)
	if lines := s.sh(loadBalancer, "grep -h balance "+haproxyConfig+" /etc/kubectl-ha/lb-helper.json"); strings.Contains(lines, "leastconn") || !strings.Contains(lines, `"balance": "roundrobin"`) {
		t.Errorf("the syncer reverted what ha join changed:\n%s", lines)
	}

	// The syncer never drains two of three controllers at once, because the list of controllers could be wrong.
	s.checkNoWarning(running)
	running = s.refusesTwo(running, leaver, joiner)

	// An interrupted ha eject leaves an annotation, so that the syncer doesn't enable the controller again.
	s.killedAt("stop-controller", haEject, leaver, "--yes", "--skip-snapshot")
	leases := s.api().Client.CoordinationV1().Leases(metav1.NamespaceSystem)
	s.must(leases.Delete(t.Context(), kube.OperationLease, metav1.DeleteOptions{})) // it would expire within a minute
	s.awaitState(leaver, "MAINT")
	s.awaitSyncs(running)
	s.checkServers(loadBalancer, left...)
	s.eject(0, leaver, "--yes", "--skip-snapshot")
	s.awaitSyncs(running)
	s.checkEjected(leaver, left...)
	s.checkStatus(left...)
	s.checkNoWarning(running)
}

// checkNoWarning checks that the syncer never reported a problem with a load balancer.
func (s *site) checkNoWarning(running *process) {
	s.t.Helper()
	if said := running.said.String(); strings.Contains(said, `level=WARN msg="load balancer status changed"`) {
		s.t.Errorf("the syncer reported a problem with a load balancer:\n%s", said)
	}
}

// refusesTwo annotates two controllers while the syncer is stopped. The syncer must drain neither, until only one is annotated.
// refusesTwo returns a new syncer.
func (s *site) refusesTwo(running *process, one, two string) *process {
	s.t.Helper()
	running.stop() // otherwise it would see the annotations one after the other
	api := s.api()
	for _, name := range []string{one, two} {
		s.must(api.MarkEtcdMember(s.t.Context(), name, "a test"))
	}
	running = s.startSyncer(s.path("serviceaccount"), "two")
	s.eventually("the syncer refuses", func(ctx context.Context) error {
		status, err := s.syncerStatus(ctx)
		if err == nil && (status.Result != "refused" || !strings.Contains(status.Message, "the limit is 1 of 3 healthy servers")) {
			err = fmt.Errorf("the status is %s: %s", status.Result, status.Message)
		}
		return err
	})
	s.checkServers(loadBalancer, guide...)
	s.must(api.MarkEtcdMember(s.t.Context(), one, ""))
	s.awaitState(two, "MAINT")
	s.must(api.MarkEtcdMember(s.t.Context(), two, ""))
	s.awaitState(two, "UP")
	s.checkServers(loadBalancer, guide...)
	running.stop()
	return s.startSyncer(s.path("serviceaccount"), "three")
}

// notTouched checks that the syncer changes nothing while act runs, or after that. HAProxy's configuration must be written this
// many times.
func (s *site) notTouched(running *process, writes int, act func()) {
	s.t.Helper()
	const count = "journalctl -q --no-pager -t ha-lb-helper -o cat | grep -c . || true"
	const watch = "rm -f /run/written; systemd-run -q --unit=watch-haproxy --collect sh -c 'while :; do now=$(stat -c %i " + haproxyConfig +
		"); [ \"$now\" = \"$last\" ] || echo $now >>/run/written; last=$now; sleep 0.02; done'"
	said, changed := s.sh(loadBalancer, count), strings.Count(running.said.String(), "changed HAProxy")
	s.sh(loadBalancer, watch)
	act()
	s.awaitSyncs(running)
	s.sh(loadBalancer, "systemctl stop watch-haproxy")
	if n := strings.Count(running.said.String(), "changed HAProxy") - changed; n > 0 {
		s.t.Errorf("the syncer made %d changes:\n%s", n, running.said)
	}
	if now := s.sh(loadBalancer, count); now != said {
		s.t.Errorf("the helper's log has %s lines, %s before", now, said)
	}
	if files := len(strings.Fields(s.sh(loadBalancer, "cat /run/written"))); files != writes+1 {
		s.t.Errorf("the configuration was written %d times, want %d", files-1, writes)
	}
}

// checkStatus waits until the syncer reports success, and that exactly these controllers are up.
func (s *site) checkStatus(names ...string) {
	s.t.Helper()
	s.eventually("the syncer reports success", func(ctx context.Context) error {
		statuses, err := s.api().SyncerStatuses(ctx)
		if err != nil {
			return err
		}
		if len(statuses) != 1 {
			return errors.New("there must be one status")
		}
		var up []string
		for _, server := range statuses[0].Servers {
			if server.State == "up" {
				up = append(up, server.Name)
			}
		}
		if statuses[0].Result != kube.SyncerSuccess || !sameSet(up, names) {
			return fmt.Errorf("%+v", statuses[0])
		}
		return nil
	})
}
