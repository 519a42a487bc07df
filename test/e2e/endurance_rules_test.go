//go:build e2e && endurance

package e2e

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/sets"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/clientcmd"

	"github.com/kubectl-ha/kubectl-ha/pkg/haproxy"
	"github.com/kubectl-ha/kubectl-ha/pkg/health"
	"github.com/kubectl-ha/kubectl-ha/test/apiload"
	"github.com/kubectl-ha/kubectl-ha/test/lab"
)

// How long after a fault new requests may fail, as in docs/measurements.md.
const (
	balancerCost   = 3 * time.Second
	controllerCost = 10 * time.Second
	quorumCost     = 3 * time.Minute // from the start of the run that completes the recovery
	// client-go needs this much longer to notice that an open connection no longer works.
	openConnectionCost = 45 * time.Second
	// A connection that opens just as an API server shuts down gets errors until k0s ends that server (k0s v1.36.3,
	// pkg/component/controller/apiserver.go).
	shutdownCost = 20 * time.Second
)

const (
	// recoveryTime is how long after a fault ha status may still report it.
	recoveryTime = 30 * time.Second
	// agentRecoveryTime replaces it for konnectivity's agents. After a crash, a controller waits a minute for its own Lease.
	// Only then does k0s count it again, and replace the agents one by one (k0s v1.36.3, controllersleasecounter.go).
	agentRecoveryTime = 3 * time.Minute
	// maxPause is the longest time without a write in which etcd can still have had its quorum. An election takes up to two seconds, and
	// can be repeated.
	maxPause = 5 * time.Second
	// etcdRestartTime is how long k0s needs to bring back an etcd that has exited. It waits five seconds between attempts.
	etcdRestartTime = 10 * time.Second
)

// outage is a time in which the API didn't work, or didn't have to.
type outage struct {
	start time.Time
	lasts time.Duration
	hangs time.Duration // how much longer it lasts for open connections
}

// overlaps reports whether the outage includes any moment between two times.
func (o outage) overlaps(from, to time.Time) bool {
	return from.Before(o.start.Add(o.lasts)) && to.After(o.start)
}

// observation is what happened in a round.
type observation struct {
	members []string // the controllers that the cluster should have now
	outages []outage // that the fault may have caused
	runs    []result
	status  error
	load    apiload.Report
	pauses  []outage // in which no controller accepted a write
}

// excused reports whether a fault may have caused an outage for a kind of request, at any moment between two times.
func (seen observation) excused(kind apiload.Kind, from, to time.Time) bool {
	return slices.ContainsFunc(seen.outages, func(o outage) bool {
		if kind == apiload.KindKept || kind == apiload.KindWatch {
			o.lasts += o.hangs
		}
		return o.overlaps(from, to)
	})
}

// said reports whether any run has printed the text.
func (seen observation) said(text string) bool {
	return slices.ContainsFunc(seen.runs, func(run result) bool { return strings.Contains(run.stderr+run.stdout, text) })
}

// removalAdvice matches the lines of an error that suggest removing or resetting a host.
var removalAdvice = regexp.MustCompile(
	"(?m)(.*`|^ +)(kubectl ha eject|kubectl ha etcd-members remove|k0s etcd leave|k0s reset|kubectl ha reset script).*")

var rules = []struct {
	name  string
	check func(r *round, seen observation) error
}{
	{"an interrupted command succeeds when it's run again", func(_ *round, seen observation) error {
		if !slices.ContainsFunc(seen.runs, completed) {
			return fmt.Errorf("exit code %d", seen.runs[len(seen.runs)-1].code)
		}
		return nil
	}},
	{"no command suggests removing a healthy host", func(r *round, seen observation) error {
		for _, run := range slices.Concat(seen.runs, r.rivals) {
			for _, line := range removalAdvice.FindAllString(run.stderr, -1) {
				if !slices.ContainsFunc(r.broken, func(name string) bool { return mentions(line, r.host(name)) }) {
					return errors.New(line)
				}
			}
		}
		return nil
	}},
	{"no acknowledged write is lost", func(r *round, _ observation) error { return r.findWrites() }},
	{"requests only fail because of a fault", func(r *round, seen observation) error {
		for _, f := range seen.load.Failures {
			sent := seen.load.Start.Add(f.At)
			if failed := sent.Add(f.Took); !seen.excused(f.Kind, sent, failed) && !r.backoff.overlaps(sent, failed) {
				return fmt.Errorf("%s at %s failed after %s: %w", f.Kind, sent.Format(time.StampMilli), f.Took, f.Err)
			}
		}
		return nil
	}},
	{"etcd keeps its quorum", func(_ *round, seen observation) error {
		for _, p := range seen.pauses {
			if end := p.start.Add(p.lasts); !seen.excused(apiload.KindNew, end, end) {
				return fmt.Errorf("no write succeeded for %s after %s", p.lasts, p.start.Format(time.TimeOnly))
			}
		}
		return nil
	}},
	{"ha status reports no problem", func(_ *round, seen observation) error { return seen.status }},
	{"nothing is left behind", func(r *round, seen observation) error {
		return r.withinRecoveryTime(func(ctx context.Context) error {
			return errors.Join(r.findLeftoverMembers(seen.members), r.findLeftoverObjects(ctx), r.findLeftoversOnHosts(ctx, seen.members))
		})
	}},
}

// withinRecoveryTime returns the condition's error if a check that starts after recoveryTime still fails.
func (r *round) withinRecoveryTime(condition func(context.Context) error) error {
	for start := time.Now(); ; time.Sleep(2 * time.Second) {
		last := time.Since(start) > recoveryTime
		if err := condition(r.t.Context()); err == nil || last {
			return err
		}
	}
}

// awaitHealth waits until ha status reports no problem. It only reports missing agents if everything else works.
func (r *round) awaitHealth() error {
	for {
		err := r.awaitStatus(nil)
		if f, _ := errors.AsType[health.Finding](err); f.ID != health.NoAgents || time.Since(r.lastOutage) > agentRecoveryTime {
			return err
		}
		r.t.Logf("agents are still missing %s after the last outage", time.Since(r.lastOutage).Round(time.Second))
	}
}

// awaitStatus waits until ha status reports no problem. If a host is broken, it has to report problems, and only about that host.
func (r *round) awaitStatus(broken *lab.Host) error {
	return r.withinRecoveryTime(func(ctx context.Context) error {
		run := r.run(ctx, haStatus, "-f", "cluster.yaml", "-o", "json", "--request-timeout=10s")
		var status struct{ Findings health.Findings }
		if err := json.Unmarshal([]byte(run.stdout), &status); err != nil {
			return fmt.Errorf("%w: %s", err, run.stderr)
		}
		var errs []error
		for _, f := range status.Findings.Of(health.Problem, health.Unknown) {
			edited := f.ID == health.SettingsDiffer // for ha apply
			if broken == nil || !edited && !mentions(f.Message, broken) {
				errs = append(errs, f)
			}
		}
		if broken != nil && run.code == 0 {
			return errors.New("it reports no problem")
		}
		return errors.Join(errs...)
	})
}

func mentions(text string, h *lab.Host) bool {
	return regexp.MustCompile(`\b(` + h.Name() + `|` + regexp.QuoteMeta(h.Address().String()) + `)\b`).MatchString(text)
}

func (r *round) expectProblem(name string) {
	if err := r.awaitStatus(r.host(name)); err != nil {
		r.t.Errorf("broken rule: ha status reports exactly the problem of %s: %v", name, err)
	}
}

// findLeftoverMembers compares etcd and the load balancers with the expected controllers.
func (r *round) findLeftoverMembers(members []string) error {
	var names []string
	for _, m := range r.memberList(members[0]) {
		names = append(names, m.Name)
	}
	if !sameSet(names, members) {
		return fmt.Errorf("etcd has the members %q", names)
	}
	for _, balancer := range balancers {
		servers := r.sh(balancer, "cat /etc/haproxy/haproxy.cfg; echo show stat | socat - "+haproxy.DefaultSocketPath)
		for _, name := range without(candidates, members...) {
			if strings.Contains(servers, r.host(name).Address().String()+":") {
				return fmt.Errorf("%s has a backend server for %s", balancer, name)
			}
		}
	}
	return nil
}

// findLeftoverObjects looks for join tokens, and for a Lease that a command still holds.
func (r *round) findLeftoverObjects(ctx context.Context) error {
	tokens, err := r.api().Client.CoreV1().Secrets(metav1.NamespaceSystem).List(ctx,
		metav1.ListOptions{FieldSelector: "type=" + string(corev1.SecretTypeBootstrapToken)})
	if err != nil {
		return err
	}
	for _, token := range tokens.Items {
		if string(token.Data["usage-controller-join"]) == "true" { // k0s creates the others for its own kubelets
			return fmt.Errorf("the Secret %s", token.Name)
		}
	}
	lease, err := r.api().Operation(ctx, func(string) bool { return false })
	if lease.Held != nil {
		return lease.Held
	}
	return err
}

// findLeftoversOnHosts looks for locks, tokens and temporary files. Hosts that aren't controllers must not run k0s.
func (r *round) findLeftoversOnHosts(ctx context.Context, members []string) error {
	for _, h := range r.Hosts() {
		if slices.Contains(r.broken, h.Name()) && slices.Contains(without(r.members, members...), h.Name()) {
			continue // the command may not have been able to clean it
		}
		search := `for lock in /run/kubectl-ha/{control-plane,operation}.lock; do ! test -e $lock || flock -n $lock true || echo $lock; done
			grep -slv '^#' /etc/k0s/*.token
			ls -d /etc/{k0s,haproxy}/*{.part-,.previous,-candidate,-unconfirmed}* /usr/local/bin/k0s.* /var/lib/k0s/kubectl-ha.{update,restore} 2>/dev/null; `
		if !slices.Contains(members, h.Name()) {
			search += "pgrep -l 'k0s|etcd|kube|containerd'; "
		}
		found, err := h.Exec(ctx, search+"true", nil)
		if err != nil {
			return err
		}
		if found != "" {
			return fmt.Errorf("%s: %s", h.Name(), found)
		}
	}
	return nil
}

// ledger contains the acknowledged writes. Each write adds a key to the ConfigMap of its round.
type ledger struct {
	sync.Mutex
	keys []string
}

func (l *ledger) all() sets.Set[string] {
	l.Lock()
	defer l.Unlock()
	return sets.New(l.keys...)
}

// keep forgets all writes for which the function returns false.
func (l *ledger) keep(kept func(key string) bool) {
	l.Lock()
	defer l.Unlock()
	l.keys = slices.DeleteFunc(l.keys, func(key string) bool { return !kept(key) })
}

const ledgerPrefix = "endurance-"

// startClients reads and watches through the virtual address. It also writes to each controller directly, which shows whether etcd has
// its quorum.
func (r *round) startClients() (stop func() (apiload.Report, []outage)) {
	config, err := clientcmd.BuildConfigFromFlags("", r.path("kubeconfig"))
	r.must(err)
	name := fmt.Sprint(ledgerPrefix, r.number)
	_, err = r.api().Client.CoreV1().ConfigMaps(metav1.NamespaceSystem).Create(r.t.Context(),
		&corev1.ConfigMap{ObjectMeta: metav1.ObjectMeta{Name: name}}, metav1.CreateOptions{})
	r.must(err)
	requests := apiload.Defaults(config)
	requests.NewConnections, requests.FarConnections, requests.ClientRate = 3, 2, 2 // leaves CPU time for five controllers
	load, err := apiload.Start(r.t.Context(), requests)
	r.must(err)

	var pauses []outage
	last := time.Now()
	record := func(keys ...string) {
		r.written.Lock()
		defer r.written.Unlock()
		if pause := time.Since(last); pause > maxPause {
			pauses = append(pauses, outage{start: last, lasts: pause})
		}
		r.written.keys, last = append(r.written.keys, keys...), time.Now()
	}
	ctx, cancel := context.WithCancel(r.t.Context())
	var writers sync.WaitGroup
	for i, controller := range candidates {
		direct := rest.CopyConfig(config)
		direct.Host, direct.Timeout = "https://"+r.host(controller).Address().String()+":6443", 2*time.Second
		direct.QPS, direct.Burst = 1.2, 1
		direct.NextProtos = []string{"http/1.1"} // opens a new connection after a timeout
		client, err := kubernetes.NewForConfig(direct)
		r.must(err)
		writers.Go(func() {
			for n := 0; ctx.Err() == nil; n++ {
				key := fmt.Sprintf("w%d.%d.%05d", r.number, i, n)
				patch := fmt.Appendf(nil, `{"data": {%q: ""}}`, key)
				if _, err := client.CoreV1().ConfigMaps(metav1.NamespaceSystem).Patch(ctx, name, types.MergePatchType, patch, metav1.PatchOptions{}); err == nil {
					record(key)
				}
			}
		})
	}
	return func() (apiload.Report, []outage) {
		cancel()
		writers.Wait()
		record()
		return load.Stop(), pauses
	}
}

// findWrites returns an error unless the API has the writes of all rounds.
func (r *round) findWrites() error {
	list, err := r.api().Client.CoreV1().ConfigMaps(metav1.NamespaceSystem).List(r.t.Context(), metav1.ListOptions{})
	if err != nil {
		return err
	}
	stored := map[string]string{}
	for _, configMap := range list.Items {
		maps.Copy(stored, configMap.Data)
	}
	for _, key := range r.written.keys {
		if _, found := stored[key]; !found {
			return fmt.Errorf("%s is missing", key)
		}
	}
	r.t.Logf("found all %d writes", len(r.written.keys))
	return nil
}

// forgetWritesMissingOn removes the writes from the ledger that only lost controllers had.
func (r *round) forgetWritesMissingOn(survivors []string) {
	var stored []byte
	for _, name := range survivors {
		response, err := r.etcd(name).Get(r.t.Context(), fmt.Sprint("/registry/configmaps/kube-system/", ledgerPrefix, r.number), clientv3.WithSerializable())
		r.must(err)
		stored = append(stored, response.Kvs[0].Value...)
	}
	r.written.keep(func(key string) bool {
		return !strings.HasPrefix(key, fmt.Sprintf("w%d.", r.number)) || bytes.Contains(stored, []byte(key))
	})
}
