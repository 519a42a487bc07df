//go:build e2e

package e2e

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/kubectl-ha/kubectl-ha/manifests"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
)

const haproxyConfig = "/etc/haproxy/haproxy.cfg"

// syncerRig is a syncer with two load balancers and two controllers without Nodes. The tests drain and enable the second
// controller through its annotation.
type syncerRig struct {
	*site
	whole   *site  // for processes that outlive a subtest
	folder  string // credentials of the syncer's ServiceAccount
	running *process
	spare   string // the controller that the tests drain
}

// TestSyncerFaults checks that the syncer keeps two load balancers correct while other parts fail. Each subtest has to leave
// everything healthy for the next one.
func TestSyncerFaults(t *testing.T) {
	t.Parallel()
	s := newSite(t, guide[0], guide[1], loadBalancer+":haproxy", secondBalancer+":haproxy")
	s.write(clusterFile{
		members: controller(guide[:2]...), balancers: []string{loadBalancer, secondBalancer},
		more: []string{"address: " + s.lbAddress(), s.askForSyncer("")},
	})
	s.mustInit()
	s.checkControlPlane(2)
	s.syncerKey()
	r := &syncerRig{site: s, whole: s, folder: s.serviceAccount(), spare: guide[1]}
	r.askAt(s.lbAddress(), s.host(guide[0]).Address().String())
	r.running = r.start("one")
	r.awaitWell()
	for _, c := range []struct {
		name   string
		test   func(r *syncerRig)
		serves bool // no request through the first load balancer may fail
	}{
		{"HAProxy is stopped", (*syncerRig).stopped, false},
		{"the configuration is invalid", (*syncerRig).brokenByHand, true},
		{"the configuration is empty", (*syncerRig).emptied, true},
		{"the configuration is empty and HAProxy restarts", (*syncerRig).emptiedForGood, false},
		{"HAProxy is reinstalled", (*syncerRig).reinstalled, true},
		{"the disk is full", (*syncerRig).diskFull, true},
		{"a host hangs", (*syncerRig).frozen, false},
		{"a host key has changed", (*syncerRig).hostKeyChanged, true},
		{"the API is unreachable", (*syncerRig).apiAway, true},
		{"the API lists no controllers", (*syncerRig).nobody, false},
		{"the leader's clock jumps", (*syncerRig).clockJumps, true},
		{"the leader is killed during a change", (*syncerRig).leaderKilled, true},
		{"a host is rebuilt with the syncer's files", (*syncerRig).rebuilt, true},
		{"a host is rebuilt without the syncer's files", (*syncerRig).setUpAnew, true},
	} {
		well := true // stays true if -run skips the subtest
		t.Run(c.name, func(t *testing.T) {
			well = false
			inner := *r
			inner.site = s.in(t)
			if c.serves {
				inner.underLoadAt(r.lbAddress(), func() { c.test(&inner) })
			} else {
				c.test(&inner)
			}
			r.running = inner.running
			inner.awaitWell()
			well = true
		})
		if !well {
			break
		}
	}
	r.running.stop()
	if said := strings.ToLower(r.running.said.String()); strings.Contains(said, "forbidden") || strings.Contains(said, "panic") {
		t.Errorf("the syncer logged:\n%s", r.running.said)
	}
}

// askAt replaces an address in the test's kubeconfig. The load balancers fail in this test, so it connects to a controller.
func (r *syncerRig) askAt(before, after string) {
	r.t.Helper()
	kubeconfig, err := os.ReadFile(r.path("kubeconfig"))
	r.must(err)
	r.must(os.WriteFile(r.path("kubeconfig"), bytes.ReplaceAll(kubeconfig, []byte(before), []byte(after)), 0o600))
}

func (r *syncerRig) start(identity string) *process {
	r.t.Helper()
	return r.whole.startSyncer(r.folder, identity, r.balancersFlag())
}

func (r *syncerRig) balancersFlag() string {
	return fmt.Sprintf("--load-balancers=root@%s,root@%s", r.lbAddress(), r.host(secondBalancer).Address())
}

// mark drains the spare controller, or enables it again.
func (r *syncerRig) mark(out bool) {
	r.t.Helper()
	r.must(r.api().MarkEtcdMember(r.t.Context(), r.spare, map[bool]string{true: "a test"}[out]))
}

// status returns the status of a load balancer that the syncer reports.
func (r *syncerRig) status(ctx context.Context, balancer string) (kube.SyncerStatus, error) {
	statuses, err := r.api().SyncerStatuses(ctx)
	address := net.JoinHostPort(r.host(balancer).Address().String(), "22")
	i := slices.IndexFunc(statuses, func(s kube.SyncerStatus) bool { return s.LoadBalancer == address })
	if err == nil && i < 0 {
		err = errors.New("there's no status")
	}
	if err != nil {
		return kube.SyncerStatus{}, err
	}
	return statuses[i], nil
}

// awaitStatus waits until a load balancer's status has this result, and a message with these words. It also checks the metric and
// the event.
func (r *syncerRig) awaitStatus(balancer, result string, words ...string) {
	r.t.Helper()
	start := time.Now()
	r.eventually("the syncer reports "+result, func(ctx context.Context) error {
		s, err := r.status(ctx, balancer)
		if err != nil {
			return err
		}
		for _, word := range words {
			if !strings.Contains(s.Message, word) {
				err = fmt.Errorf("the status is %s: %s", s.Result, s.Message)
			}
		}
		if s.Result != result {
			err = fmt.Errorf("the status is %s: %s", s.Result, s.Message)
		}
		return err
	})
	r.t.Logf("%s after %s", result, time.Since(start).Round(100*time.Millisecond))
	if r.counted(balancer, result) == 0 {
		r.t.Errorf("the metrics don't contain the result %s for %s:\n%s", result, balancer, r.metrics(r.running))
	}
	if result == kube.SyncerSuccess {
		return
	}
	address := net.JoinHostPort(r.host(balancer).Address().String(), "22")
	r.eventually("there's an event", func(ctx context.Context) error {
		events, err := r.api().Client.CoreV1().Events(kube.SyncerNamespace).List(ctx, metav1.ListOptions{})
		if err != nil {
			return err
		}
		for _, e := range events.Items {
			if e.Type == corev1.EventTypeWarning && strings.HasPrefix(e.Message, address+": ") && (len(words) == 0 || strings.Contains(e.Message, words[0])) {
				return nil
			}
		}
		return fmt.Errorf("found %d other events", len(events.Items))
	})
}

// counted returns how many syncs of a load balancer had this result, according to the metrics.
func (r *syncerRig) counted(balancer, result string) (count int) {
	r.t.Helper()
	metric := fmt.Sprintf("ha_syncer_syncs_total{load_balancer=%q,result=%q} ", net.JoinHostPort(r.host(balancer).Address().String(), "22"), result)
	for line := range strings.Lines(r.metrics(r.running)) {
		if value, found := strings.CutPrefix(line, metric); found {
			number, err := strconv.Atoi(strings.TrimSpace(value))
			r.must(err)
			count = number
		}
	}
	return count
}

func (r *syncerRig) metrics(p *process) string {
	r.t.Helper()
	response, err := http.Get(p.url + "/metrics")
	r.must(err)
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	r.must(err)
	return string(text)
}

// serverOn returns the state of a controller's server in the Kubernetes API's backend on a load balancer.
func (r *syncerRig) serverOn(balancer, name string) string {
	const states = `echo 'show stat' | socat - /var/lib/haproxy/kubectl-ha.sock | awk -F, '$1 == "kubeAPI_backend" && $74 == "%s:6443" {print $18}'`
	state, err := r.host(balancer).Exec(r.t.Context(), fmt.Sprintf(states, r.host(name).Address()), nil)
	if err != nil {
		return "not known: " + err.Error() // for example while HAProxy reloads
	}
	return cmp.Or(state, "absent")
}

func (r *syncerRig) awaitServer(balancer, name, want string) time.Duration {
	r.t.Helper()
	start := time.Now()
	r.eventually(fmt.Sprintf("%s is %s on %s", name, want, balancer), func(context.Context) error {
		if got := r.serverOn(balancer, name); got != want {
			return fmt.Errorf("it is %s", got)
		}
		return nil
	})
	return time.Since(start)
}

// awaitWell waits until both controllers are up on both load balancers, and the syncer reports success.
func (r *syncerRig) awaitWell() {
	r.t.Helper()
	for _, balancer := range []string{loadBalancer, secondBalancer} {
		for _, name := range []string{guide[0], r.spare} {
			r.awaitServer(balancer, name, "UP")
		}
		r.awaitStatus(balancer, kube.SyncerSuccess)
		r.checkServers(balancer, guide[0], r.spare)
		r.eventually("no temporary files are left", func(context.Context) error {
			if left := r.sh(balancer, "ls -d /etc/haproxy/haproxy.cfg?* /etc/kubectl-ha/*.part-* 2>/dev/null || true"); left != "" {
				return errors.New(left)
			}
			return nil
		})
	}
}

// serves checks that the first controller is up on a load balancer.
func (r *syncerRig) serves(balancer string) {
	r.t.Helper()
	if state := r.serverOn(balancer, guide[0]); !strings.HasPrefix(state, "UP") {
		r.t.Errorf("%s on %s is %s", guide[0], balancer, state)
	}
}

// configOf returns checksums of the configuration files of HAProxy and kubectl-ha, without temporary files.
func (r *syncerRig) configOf(balancer string) string {
	r.t.Helper()
	return r.sh(balancer, "cd /etc/haproxy && find . /etc/kubectl-ha -type f ! -name fill ! -name 'haproxy.cfg?*' -exec sha256sum {} + | sort -k2; stat -c '%i %Y' haproxy.cfg")
}

// unchanged checks that the configuration files are the same as before.
func (r *syncerRig) unchanged(balancer, before string) {
	r.t.Helper()
	if after := r.configOf(balancer); after != before {
		r.t.Errorf("files on the load balancer were changed: before\n%s\nafter\n%s", before, after)
	}
}

func (r *syncerRig) stopped() {
	before := r.configOf(loadBalancer)
	r.sh(loadBalancer, "systemctl stop haproxy")
	r.mark(true)
	r.t.Logf("drained on the second load balancer after %s", r.awaitServer(secondBalancer, r.spare, "MAINT"))
	r.awaitStatus(loadBalancer, "stopped", "systemctl start haproxy")
	r.unchanged(loadBalancer, before)
	r.sh(loadBalancer, "systemctl start haproxy")
	r.t.Logf("drained on the first load balancer %s after HAProxy started", r.awaitServer(loadBalancer, r.spare, "MAINT"))
	r.serves(loadBalancer)
	r.mark(false)
}

func (r *syncerRig) brokenByHand() {
	file, err := r.host(loadBalancer).ReadFile(r.t.Context(), haproxyConfig)
	r.must(err)
	r.sh(loadBalancer, "printf 'frontend mine\\n    bnd :8080\\n' >>"+haproxyConfig)
	before := r.configOf(loadBalancer)
	// The syncer reports this even though it has nothing to change.
	r.awaitStatus(loadBalancer, "refused", "nothing was changed", "bnd")
	if said := r.haJoin(0, "--dry-run=client"); !strings.Contains(said.stderr, "the syncer reports a problem with the load balancer "+r.lbAddress()) {
		r.t.Error("ha join must show the problem that the syncer reports")
	}
	attempts := r.counted(loadBalancer, "refused")
	r.mark(true)
	r.awaitServer(secondBalancer, r.spare, "MAINT")
	r.eventually("the syncer has tried again", func(context.Context) error {
		if now := r.counted(loadBalancer, "refused"); now < attempts+2 {
			return fmt.Errorf("%d attempts, %d before", now, attempts)
		}
		return nil
	})
	r.awaitStatus(loadBalancer, "refused", "nothing was changed")
	r.unchanged(loadBalancer, before)
	r.serves(loadBalancer)
	if state := r.serverOn(loadBalancer, r.spare); state != "UP" {
		r.t.Errorf("%s became %s although the change was refused", r.spare, state)
	}
	r.must(r.host(loadBalancer).WriteFile(r.t.Context(), haproxyConfig, file, 0o644))
	r.awaitServer(loadBalancer, r.spare, "MAINT")
	r.mark(false)
}

// emptied replaces the configuration with an empty file, and then with the distribution's. HAProxy keeps running with the old
// one.
func (r *syncerRig) emptied() {
	users := "global\n    maxconn 1000\n\ndefaults\n    mode http\n    timeout connect 5s\n    timeout client 50s\n    timeout server 50s\n"
	for _, content := range []string{"", users} {
		r.must(r.host(loadBalancer).WriteFile(r.t.Context(), haproxyConfig, []byte(content), 0o644))
		r.awaitBlock(content)
		r.awaitWell()
	}
}

// emptiedForGood empties the configuration, and restarts or stops HAProxy. So HAProxy forwards nothing until the syncer has repaired
// it.
func (r *syncerRig) emptiedForGood() {
	for _, verb := range []string{"restart", "stop"} {
		r.sh(loadBalancer, ": >"+haproxyConfig+" && systemctl "+verb+" haproxy")
		r.awaitBlock("")
		r.t.Logf("up again %s after a %s", r.awaitServer(loadBalancer, r.spare, "UP"), verb)
		r.awaitWell()
	}
}

// awaitBlock waits until the first load balancer's configuration contains kubectl-ha's block again, after the user's part.
func (r *syncerRig) awaitBlock(users string) {
	r.t.Helper()
	r.eventually("the block exists again", func(ctx context.Context) error {
		file, err := r.host(loadBalancer).ReadFile(ctx, haproxyConfig)
		switch {
		case err != nil:
			return err
		case !strings.HasPrefix(string(file), users):
			return fmt.Errorf("the user's part has changed:\n%s", file)
		case !bytes.Contains(file, []byte("# END kubectl-ha")):
			return errors.New("it has no block")
		}
		return nil
	})
}

// reinstalled uninstalls HAProxy with its configuration, and installs it again.
func (r *syncerRig) reinstalled() {
	r.sh(secondBalancer, "export DEBIAN_FRONTEND=noninteractive; apt-get purge -qq haproxy && rm -rf /etc/haproxy")
	r.awaitStatus(secondBalancer, "stopped", "systemctl start haproxy")
	r.sh(secondBalancer, "apt-get update -qq && apt-get install -qq --no-install-recommends haproxy && systemctl is-active haproxy")
	r.t.Logf("up again %s after the installation", r.awaitServer(secondBalancer, r.spare, "UP"))
}

func (r *syncerRig) diskFull() {
	r.sh(loadBalancer, "cp -a /etc/haproxy /run/full && mount -t tmpfs -o size=256k tmpfs /etc/haproxy && cp -a /run/full/. /etc/haproxy && "+
		"{ cat /dev/zero >/etc/haproxy/fill 2>/dev/null || true; }")
	before := r.configOf(loadBalancer)
	r.mark(true)
	r.awaitServer(secondBalancer, r.spare, "MAINT")
	r.awaitStatus(loadBalancer, "error", "no space left on device")
	r.staysSince(loadBalancer)
	r.unchanged(loadBalancer, before)
	r.serves(loadBalancer)
	r.sh(loadBalancer, "rm /etc/haproxy/fill")
	r.t.Logf("drained %s after there was space again", r.awaitServer(loadBalancer, r.spare, "MAINT"))
	r.mark(false)
	r.awaitServer(loadBalancer, r.spare, "UP")
	r.awaitStatus(loadBalancer, kube.SyncerSuccess)
	// Copy the current files to the folder below the mount.
	r.sh(loadBalancer, "rm -r /run/full && cp -a /etc/haproxy /run/full && umount -l /etc/haproxy && cp -a /run/full/. /etc/haproxy && rm -r /run/full")
}

// staysSince checks that the status of a load balancer doesn't change when the syncer tries again.
func (r *syncerRig) staysSince(balancer string) {
	r.t.Helper()
	before, err := r.status(r.t.Context(), balancer)
	r.must(err)
	attempts := r.counted(balancer, before.Result)
	r.eventually("the syncer has tried again", func(context.Context) error {
		if now := r.counted(balancer, before.Result); now < attempts+2 {
			return fmt.Errorf("%d attempts, %d before", now, attempts)
		}
		return nil
	})
	if after, err := r.status(r.t.Context(), balancer); err != nil || after.Since != before.Since || after.Message != before.Message {
		r.t.Errorf("the status has changed (%v): before\n%+v\nafter\n%+v", err, before, after)
	}
}

// frozen freezes the second load balancer. The syncer must still update the first one without delay.
func (r *syncerRig) frozen() {
	r.must(r.host(secondBalancer).Freeze(r.t.Context()))
	for _, c := range []struct {
		out  bool
		want string
	}{{true, "MAINT"}, {false, "UP"}, {true, "MAINT"}} {
		r.mark(c.out)
		took := r.awaitServer(loadBalancer, r.spare, c.want)
		r.t.Logf("%s on the first load balancer after %s", c.want, took)
		if limit := 5 * time.Second; took > limit {
			r.t.Errorf("the first load balancer was only updated after %s", took)
		}
	}
	r.awaitStatus(secondBalancer, "error")
	r.must(r.host(secondBalancer).Thaw(r.t.Context()))
	r.t.Logf("correct %s after the host continued", r.awaitServer(secondBalancer, r.spare, "MAINT"))
	r.mark(false)
}

func (r *syncerRig) hostKeyChanged() {
	before := r.configOf(secondBalancer)
	const key = "/etc/ssh/ssh_host_ed25519_key"
	r.sh(secondBalancer, "mkdir /run/keys && cp -p /etc/ssh/ssh_host_* /run/keys && rm "+key+"* && ssh-keygen -q -t ed25519 -N '' -f "+key+
		" && systemctl restart ssh && pkill -f '^sshd: root@'")
	r.mark(true)
	r.awaitServer(loadBalancer, r.spare, "MAINT")
	r.awaitStatus(secondBalancer, "error", "has changed", "kubectl ha apply")
	r.unchanged(secondBalancer, before)
	r.serves(secondBalancer)
	if state := r.serverOn(secondBalancer, r.spare); state != "UP" {
		r.t.Errorf("the syncer changed a host with an unknown key: %s is %s", r.spare, state)
	}
	r.sh(secondBalancer, "cp -p /run/keys/* /etc/ssh && rm -r /run/keys && systemctl restart ssh")
	r.awaitServer(secondBalancer, r.spare, "MAINT")
	r.mark(false)
}

// apiAway blocks the traffic from the syncer to all API servers, but not to the load balancers.
func (r *syncerRig) apiAway() {
	before := r.configOf(loadBalancer)
	for _, name := range []string{guide[0], r.spare} {
		r.must(r.cutFromHere(name)(r.t.Context()))
	}
	start := time.Now()
	r.eventually("the syncer is no longer the leader", func(context.Context) error {
		if !strings.Contains(r.metrics(r.running), "ha_syncer_leader 0") {
			return errors.New("it's still the leader")
		}
		return nil
	})
	r.t.Logf("it lost the leadership after %s", time.Since(start).Round(100*time.Millisecond))
	r.unchanged(loadBalancer, before)
	for _, balancer := range []string{loadBalancer, secondBalancer} {
		r.checkServers(balancer, guide[0], r.spare)
	}
	for _, name := range []string{guide[0], r.spare} {
		r.heal(name)
	}
	r.mark(true)
	r.t.Logf("drained after %s", r.awaitServer(loadBalancer, r.spare, "MAINT"))
	r.awaitServer(secondBalancer, r.spare, "MAINT")
	r.mark(false)
}

// nobody deletes all EtcdMember objects, like a restored database could. The syncer must not drain any controllers because of
// that. k0s creates the objects again when it starts.
func (r *syncerRig) nobody() {
	r.running.stop() // otherwise it would see the objects disappear one after the other
	before := r.configOf(loadBalancer)
	members := r.api().Dynamic.Resource(kube.EtcdMembersResource())
	r.must(members.DeleteCollection(r.t.Context(), metav1.DeleteOptions{}, metav1.ListOptions{}))
	r.running = r.start("one")
	for _, balancer := range []string{loadBalancer, secondBalancer} {
		r.awaitStatus(balancer, "refused", "no controllers")
		r.checkServers(balancer, guide[0], r.spare)
	}
	r.unchanged(loadBalancer, before)
	for _, name := range []string{guide[0], r.spare} {
		r.sh(name, "systemctl restart k0scontroller")
		r.awaitServer(loadBalancer, name, "UP")
	}
}

// leaderKilled kills the syncer while the helper enables a server and waits for its health check.
func (r *syncerRig) leaderKilled() {
	r.mark(true)
	r.awaitServer(loadBalancer, r.spare, "MAINT")
	r.must(r.host(r.spare).Cut(r.t.Context(), r.host(loadBalancer)))
	second := r.start("two")
	r.mark(false)
	r.eventually("the helper waits for the health check", func(context.Context) error {
		if state := r.serverOn(loadBalancer, r.spare); !strings.HasPrefix(state, "DOWN") && !strings.HasPrefix(state, "DRAIN") {
			return fmt.Errorf("the server is %s", state)
		}
		return nil
	})
	r.running.kill()
	killed := time.Now()
	r.eventually("the helper has exited", func(context.Context) error {
		if r.sh(loadBalancer, "pgrep -x ha-lb-helper || true") != "" {
			return errors.New("it's still running")
		}
		return nil
	})
	r.serves(loadBalancer)
	r.heal(r.spare)
	r.running = second
	r.awaitServer(loadBalancer, r.spare, "UP")
	r.t.Logf("the second syncer completed the change %s after the first one was killed", time.Since(killed).Round(100*time.Millisecond))
	if !strings.Contains(r.metrics(second), "ha_syncer_leader 1") {
		r.t.Error("the second syncer isn't the leader")
	}
}

// rebuilt replaces a load balancer with a new machine that has the same host keys, the syncer's key and the helper. Images and
// configuration management do the same. The syncer must repair HAProxy without help.
func (r *syncerRig) rebuilt() {
	r.sh(secondBalancer, "tar -cf /root/kept.tar -C / root/.ssh/authorized_keys usr/local/lib/kubectl-ha etc/kubectl-ha")
	kept, err := r.host(secondBalancer).ReadFile(r.t.Context(), "/root/kept.tar")
	r.must(err)
	r.must(r.host(secondBalancer).Reset(r.t.Context()))
	_, err = r.host(secondBalancer).Exec(r.t.Context(), "tar -x -C /", bytes.NewReader(kept))
	r.must(err)
	r.t.Logf("up again after %s", r.awaitServer(secondBalancer, r.spare, "UP"))
}

// setUpAnew replaces a load balancer with a new machine that has another host key, and doesn't know the syncer's key.
// ha apply has to set it up again.
func (r *syncerRig) setUpAnew() {
	r.must(r.host(secondBalancer).Reset(r.t.Context()))
	r.mark(true)
	r.awaitServer(loadBalancer, r.spare, "MAINT")
	r.awaitStatus(secondBalancer, "error", "unable to authenticate")
	r.mark(false)
	r.awaitServer(loadBalancer, r.spare, "UP")
	r.renewHostKey(secondBalancer)
	r.askAt(r.host(guide[0]).Address().String(), r.lbAddress())
	r.apply(0)
	r.running.stop() // to read known_hosts again; a pod restarts when the Secret changes
	r.running = r.start("one")
	r.mark(true) // this triggers a sync immediately
	r.awaitServer(secondBalancer, r.spare, "MAINT")
	r.mark(false)
	secret, err := r.api().Client.CoreV1().Secrets(manifests.Namespace).Get(r.t.Context(), manifests.Secret, metav1.GetOptions{})
	r.must(err)
	if key := r.hostKey(secondBalancer); !bytes.Contains(secret.Data[manifests.SecretKnownHosts], []byte(key)) {
		r.t.Errorf("the Secret doesn't contain the host key %s", key)
	}
}

func (s *site) hostKey(name string) string {
	return strings.Fields(s.sh(name, "cat /etc/ssh/ssh_host_ed25519_key.pub"))[1]
}

// renewHostKey gives a host a new key, and updates known_hosts.
func (s *site) renewHostKey(name string) {
	before := s.hostKey(name)
	s.sh(name, "rm /etc/ssh/ssh_host_ed25519_key* && ssh-keygen -q -t ed25519 -N '' -f /etc/ssh/ssh_host_ed25519_key && systemctl restart ssh")
	known, err := os.ReadFile(s.KnownHosts())
	s.must(err)
	s.must(os.WriteFile(s.KnownHosts(), bytes.ReplaceAll(known, []byte(before), []byte(s.hostKey(name))), 0o600))
}
