//go:build e2e

package e2e

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
)

// clockJumps changes the leader's clock while another replica has the correct time. If the clock is wrong by a day or more, the
// certificates aren't valid. Then the leader enables no servers, and loses its Lease if it has to reconnect to the API.
func (r *syncerRig) clockJumps() {
	program := r.buildJumping()
	jumping := r.whole.startProgram(program, r.folder, "jumping", r.balancersFlag())
	r.running.stop()
	r.running = jumping
	r.awaitSynced()
	r.awaitWell()
	beside := r.start("beside")
	jump := func(by time.Duration) {
		r.t.Helper()
		r.must(os.WriteFile(program+".jump", []byte(by.String()), 0o600))
		said := len(jumping.said.String())
		r.must(syscall.Kill(jumping.pid, syscall.SIGUSR1))
		r.eventually("the clock has jumped", func(context.Context) error {
			if !strings.Contains(jumping.said.String()[said:], "the clock has jumped") {
				return errors.New("it has not")
			}
			return nil
		})
	}
	for _, c := range []struct {
		by    time.Duration
		valid bool
	}{{time.Hour, true}, {-24 * time.Hour, false}, {20 * 365 * 24 * time.Hour, false}} {
		jump(c.by)
		r.mark(true)
		r.t.Logf("%s: drained after %s", c.by, r.awaitServer(loadBalancer, r.spare, "MAINT"))
		r.awaitServer(secondBalancer, r.spare, "MAINT")
		r.serves(loadBalancer)
		r.mark(false)
		if c.valid {
			if leader := r.leader(); leader != "jumping" {
				r.t.Errorf("%s is the leader", leader)
			}
			r.t.Logf("%s: up again after %s", c.by, r.awaitServer(loadBalancer, r.spare, "UP"))
		} else {
			r.eventually("the syncer reports the wrong clock, or is no longer the leader", func(ctx context.Context) error {
				if r.leader() != "jumping" {
					return nil
				}
				status, err := r.status(ctx, loadBalancer)
				if err == nil && (status.Result != kube.SyncerSuccess || !strings.Contains(status.Message, "this host's clock")) {
					err = fmt.Errorf("the status is %s: %s", status.Result, status.Message)
				}
				return err
			})
			r.t.Logf("%s: %s is the leader", c.by, r.leader())
			r.serves(secondBalancer)
		}
		jump(0)
		r.awaitServer(loadBalancer, r.spare, "UP")
		r.awaitServer(secondBalancer, r.spare, "UP")
	}
	jumping.stop()
	r.running = beside
	r.awaitSynced()
}

// leader returns the syncer that holds the leader's Lease.
func (r *syncerRig) leader() string {
	r.t.Helper()
	lease, err := r.api().Client.CoordinationV1().Leases(kube.SyncerNamespace).Get(r.t.Context(), kube.SyncerLease, metav1.GetOptions{})
	r.must(err)
	return *lease.Spec.HolderIdentity
}

// awaitSynced waits until the current syncer has synced both load balancers.
func (r *syncerRig) awaitSynced() {
	r.t.Helper()
	r.eventually("the current syncer has synced", func(ctx context.Context) error {
		synced, err := r.samples(ctx, r.running, "ha_syncer_syncs_total", fmt.Sprintf("result=%q", kube.SyncerSuccess))
		if err == nil && len(synced) != 2 {
			err = fmt.Errorf("it has synced %d load balancers", len(synced))
		}
		return err
	})
}

// buildJumping builds the syncer with a clock that the test can change. Containers share this machine's clock, so the test can't
// change that. The rest is the product's own code.
func (r *syncerRig) buildJumping() string {
	r.t.Helper()
	replaced := map[string]string{}
	for _, file := range []string{"jump.go", "jump_amd64.s", "jump_arm64.s"} {
		replaced[absolute(r.t, "../../cmd/ha-syncer/"+file)] = absolute(r.t, "testdata/clock/"+file+".txt")
	}
	overlay, err := json.Marshal(map[string]any{"Replace": replaced})
	r.must(err)
	folder := r.t.TempDir()
	file, program := filepath.Join(folder, "overlay.json"), filepath.Join(folder, "ha-syncer")
	r.must(os.WriteFile(file, overlay, 0o600))
	build := exec.Command("go", "build", "-trimpath", "-overlay", file, "-ldflags", "-checklinkname=0", "-o", program, "../../cmd/ha-syncer")
	build.Env = append(os.Environ(), "CGO_ENABLED=0") // like the product
	if out, err := build.CombinedOutput(); err != nil {
		r.t.Fatalf("%v\n%s", err, out)
	}
	return program
}
