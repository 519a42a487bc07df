//go:build e2e

package e2e

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/kubectl-ha/kubectl-ha/test/lab"
)

// TestRecover destroys two of three controllers while clients create objects. ha recover continues with the third one, and replaced hosts
// join again.
func TestRecover(t *testing.T) {
	t.Parallel()
	s := newSite(t, "guide")
	s.write(clusterFile{members: controller(guide...)})
	s.mustInit()
	s.says(s.recover(0), "nothing to recover")

	survivor := s.etcdList(0).follower()
	lost := s.loseQuorum(guide, survivor)
	s.says(s.recover(3), "--powered-off")
	s.recoverFrom(survivor, lost)
	s.awaitServers(survivor)
	s.replace(lost...)
	s.haJoin(0)
	s.checkControlPlane(3)
	s.checkServers(loadBalancer, guide...)
}

// TestRecoverFaults loses the quorum in different ways. Each subtest continues with the control plane of the one before.
func TestRecoverFaults(t *testing.T) {
	t.Parallel()
	s := newSite(t, "guide", "cp4", "cp5")
	all := append(slices.Clone(guide), "cp4", "cp5")
	s.write(clusterFile{members: controller(all...)})
	s.mustInit()
	var trio []string
	run := func(name string, f func(s *site)) {
		if !t.Run(name, func(t *testing.T) { f(s.in(t)) }) {
			t.FailNow()
		}
	}

	run("two of five have different data", func(s *site) {
		outdated := s.etcdList(0).follower()
		s.isolate(outdated)
		recent := without(all, outdated)[0]
		lost := s.loseQuorum(all, recent, outdated)
		s.recoverFrom(recent, lost, func() { s.heal(outdated) })
		s.checkServers(loadBalancer, recent, outdated)

		s.replace(lost...)
		trio = []string{recent, outdated, lost[0]}
		s.write(clusterFile{members: controller(trio...)})
		s.haJoin(0)
	})
	// After a reboot, the survivor's etcd doesn't serve clients, because it never gets a quorum.
	run("interrupted after a reboot", func(s *site) {
		survivor := s.etcdList(0).leader()
		lost := s.loseQuorum(trio, survivor)
		s.recoverFrom(survivor, lost, func() {
			s.powerCycle(survivor)
			s.killedAt("start-first", haRecover, "--yes", "--powered-off="+strings.Join(lost, ","))
		})
		s.replace(lost...)
		s.write(clusterFile{members: controller(trio...)})
		s.haJoin(0)
	})
	run("lost controllers return during the recovery", func(s *site) {
		survivor := s.etcdList(0).follower()
		lost := s.loseQuorum(trio, survivor)
		returning := s.at("isolate-member", func(ctx context.Context) error {
			return errors.Join(s.host(lost[0]).Start(ctx), s.host(lost[1]).Start(ctx))
		})
		if r := s.follow(haRecover, returning, "--yes", "--powered-off="+strings.Join(lost, ",")); r.code != 0 {
			s.t.Fatalf("exit code %d", r.code)
		}
		s.underLoad(func() { time.Sleep(15 * time.Second) })
		s.checkServers(loadBalancer, survivor)
	})
}

// isolate blocks the traffic between a controller and all other hosts. It's still reachable from this machine.
func (s *site) isolate(name string) {
	s.t.Helper()
	others := slices.DeleteFunc(slices.Clone(s.Hosts()), func(h *lab.Host) bool { return h.Name() == name })
	s.must(s.host(name).Cut(s.t.Context(), others...))
}

// replace replaces hosts with new machines that have the same names and addresses.
func (s *site) replace(names ...string) {
	s.t.Helper()
	for _, name := range names {
		s.must(s.host(name).Reset(s.t.Context()))
	}
}

// recover runs ha recover with the cluster file, and checks the exit code.
func (s *site) recover(code int, args ...string) result {
	s.t.Helper()
	r := s.run(s.t.Context(), haRecover, append([]string{"-f", s.path("cluster.yaml")}, args...)...)
	s.t.Logf("ha recover %s: exit code %d after %s\n%s%s", strings.Join(args, " "), r.code, r.took.Round(time.Millisecond), r.stderr, r.stdout)
	if r.code != code {
		s.t.Fatalf("exit code %d, want %d", r.code, code)
	}
	return r
}

// recoverFrom runs ha recover, which has to choose the survivor and keep all of its data. It calls the functions right before that.
func (s *site) recoverFrom(survivor string, lost []string, before ...func()) {
	s.t.Helper()
	keys := s.objectKeys(survivor)
	for _, f := range before {
		f()
	}
	s.says(s.recover(0, "--yes", "--powered-off="+strings.Join(lost, ",")), "works again, with the data of "+survivor)
	s.checkObjects(survivor, keys)
}

// checkObjects checks that a controller still has these objects.
func (s *site) checkObjects(name string, keys []string) {
	s.t.Helper()
	now := s.objectKeys(name)
	missing := slices.DeleteFunc(slices.Clone(keys), func(key string) bool { return slices.Contains(now, key) })
	if len(missing) > 0 || len(keys) == 0 {
		s.t.Errorf("%d of %d objects are missing", len(missing), len(keys))
	}
}

// objectKeys lists the objects that clients have created, as far as the controller's etcd member knows them.
func (s *site) objectKeys(name string) []string {
	s.t.Helper()
	response, err := s.etcd(name).Get(s.t.Context(), "/registry/configmaps/default/"+writtenPrefix, clientv3.WithPrefix(), clientv3.WithKeysOnly(),
		clientv3.WithSerializable())
	s.must(err)
	var keys []string
	for _, kv := range response.Kvs {
		keys = append(keys, string(kv.Key))
	}
	return keys
}

// writtenPrefix is the prefix of the names of objects that clients create.
const writtenPrefix = "written-"

// loseQuorum kills all controllers except the survivors, while a client creates objects. It returns the names of the killed ones.
func (s *site) loseQuorum(all []string, survivors ...string) (lost []string) {
	s.t.Helper()
	ctx, stop := context.WithCancel(s.t.Context())
	last := make(chan time.Time)
	go func() { last <- s.writeObjects(ctx) }()
	time.Sleep(2 * time.Second) // let it write some objects
	for _, name := range all {
		if !slices.Contains(survivors, name) {
			lost = append(lost, name)
			s.must(s.host(name).Kill(s.t.Context()))
		}
	}
	time.Sleep(2 * time.Second) // until no write succeeds
	stop()
	s.t.Logf("killed %s; last write at %s", strings.Join(lost, " and "), (<-last).Format(time.TimeOnly))
	return lost
}

// writeObjects creates ConfigMaps one after another, and returns when the last one was created.
func (s *site) writeObjects(ctx context.Context) (last time.Time) {
	maps := s.api().Client.CoreV1().ConfigMaps(metav1.NamespaceDefault)
	for ctx.Err() == nil {
		within, cancel := context.WithTimeout(ctx, time.Second)
		_, err := maps.Create(within, &corev1.ConfigMap{ObjectMeta: metav1.ObjectMeta{GenerateName: writtenPrefix}}, metav1.CreateOptions{})
		cancel()
		if err == nil {
			last = time.Now()
		}
	}
	return last
}
