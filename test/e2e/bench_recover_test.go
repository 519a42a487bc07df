//go:build e2e && bench

package e2e

import (
	"context"
	"crypto/rand"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"k8s.io/client-go/tools/clientcmd"

	"github.com/kubectl-ha/kubectl-ha/test/apiload"
)

// TestBenchRecover measures how long it takes until the API works again after the user has confirmed, and until two other controllers have
// joined.
func TestBenchRecover(t *testing.T) {
	s := newSite(t, "guide")
	s.write(clusterFile{members: controller(guide...)})
	s.mustInit()
	var recovered, joined []time.Duration
	for range 3 {
		lost := s.loseQuorum(guide, s.etcdList(0).follower())
		ready := make(chan time.Duration, 1)
		confirmed := func(moment string) bool {
			if moment == "stop-all" {
				began := time.Now()
				go func() {
					s.eventually("the API is ready", func(ctx context.Context) error {
						ctx, cancel := context.WithTimeout(ctx, time.Second)
						defer cancel()
						return s.api().Ready(ctx)
					})
					ready <- time.Since(began)
				}()
			}
			return false
		}
		if r := s.follow(haRecover, confirmed, "--yes", "--powered-off="+strings.Join(lost, ",")); r.code != 0 {
			t.Fatalf("exit code %d", r.code)
		}
		recovered = append(recovered, <-ready)
		s.replace(lost...)
		joined = append(joined, s.haJoin(0).took)
	}
	slices.Sort(recovered)
	slices.Sort(joined)
	t.Logf("median of 3: the API is ready after %s, two controllers have joined after another %s", recovered[1], joined[1])
}

// TestBenchRecoverInPlace measures a restore on a running cluster. Then it repeats that with a database of 500 MB.
func TestBenchRecoverInPlace(t *testing.T) {
	s := newSite(t, "guide", "worker-1")
	s.write(clusterFile{members: append(controller(guide...), worker("worker-1")...)})
	s.mustInit()
	s.backup(0, "--output-file", "small.tar.gz")
	config, err := clientcmd.BuildConfigFromFlags("", s.path("kubeconfig"))
	s.must(err)
	load, err := apiload.Start(t.Context(), apiload.Defaults(config))
	s.must(err)
	took := s.recover(0, "--from-backup=small.tar.gz", replaceLab).took
	gap := load.Stop().LongestGap
	t.Logf("no API for %s; three members are healthy after %s", gap, took)
	if gap > 30*time.Second || took > 90*time.Second {
		t.Error("the targets are 30s and 90s")
	}

	client, value := s.etcd(guide[0]), make([]byte, 1<<20)
	for i := range 500 {
		_, _ = rand.Read(value)
		_, err := client.Put(t.Context(), fmt.Sprint("/ballast/", i), string(value))
		s.must(err)
	}
	shrink(t)
	for _, r := range []result{
		s.backup(0, "--output-file", "large.tar.gz"), s.backup(0, "verify", "large.tar.gz"), s.restoreFromPipe("large.tar.gz"),
	} {
		t.Logf("%s, in %d MB of memory", r.took, r.maxRSS>>20)
		if r.maxRSS > 150<<20 {
			t.Error("the target is 150 MB")
		}
	}
	s.checkUpdated()
}

// TestBenchRecoverUpgrade upgrades from K0S_BINARY to K0S_UPGRADE, and goes back with the backup that ha apply has taken.
func TestBenchRecoverUpgrade(t *testing.T) {
	newer := os.Getenv("K0S_UPGRADE")
	if newer == "" {
		t.Skip("K0S_UPGRADE isn't set")
	}
	s := newSite(t, "guide", "worker-1")
	useFormat := func(format string) { s.sh("worker-1", `printf "`+format+`" >`+dropIn) }
	before := newFormat
	if s.k0sVersion().Minor < 36 {
		before = oldFormat
	}
	useFormat(before)
	s.write(clusterFile{members: append(controller(guide...), worker("worker-1")...)})
	s.mustInit()
	s.createObject("before")
	keys := s.objectKeys(guide[0])
	const versions = "k0s version; k0s kubectl get nodes -o jsonpath={..kubeletVersion}"
	old := s.sh(guide[0], versions)

	useFormat(newFormat)
	s.editFile(k0sExecutable, newer)
	name := s.rollbackHint(s.apply(0))
	s.createObject("after")
	s.says(s.recover(1, "--from-backup="+name, replaceLab), "k0sBinaryPath")
	s.editFile(newer, k0sExecutable)
	useFormat(before)
	s.recover(0, "--from-backup="+name, replaceLab)
	s.checkExactly(keys)
	s.checkUpdated(append([]string{"worker-1"}, guide...)...)
	s.eventually("all hosts have the old version", func(context.Context) error {
		if now := s.sh(guide[0], versions); now != old {
			return fmt.Errorf("%s instead of %s", now, old)
		}
		return nil
	})
	s.says(s.apply(0), "Nothing changed")
}
