//go:build e2e && endurance

package e2e

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"
)

var (
	seed     = flag.Uint64("seed", 0, "seed of the endurance test; 0 chooses one")
	duration = flag.Duration("duration", time.Hour, "how long the endurance test starts new rounds")
	only     = flag.String("only", "", "only play rounds whose \"OPERATION, FAULT\" matches this regular expression")
)

var (
	candidates = append(slices.Clone(guide), "cp4", "cp5") // the hosts that can be controllers
	balancers  = []string{loadBalancer, secondBalancer}
)

// TestEndurance runs rounds until a rule breaks. Each round combines a random operation with a random fault, while clients use the API.
// See docs/contributing/testing.md.
func TestEndurance(t *testing.T) {
	seed := cmp.Or(*seed, 1+rand.Uint64N(1e6))
	t.Logf("to repeat this run: make endurance SEED=%d", seed)
	s := newSite(t, "guide", "cp4", "cp5", secondBalancer)
	pods := seed%2 == 0 // without kubelets, the test needs less CPU time
	role := map[bool]func(...string) []member{true: controllerWorker, false: controller}[pods]
	s.write(clusterFile{members: role(guide...), balancers: balancers, address: s.virtualAddress(), more: []string{s.askForSyncer("")}})
	s.editFile("api: {", "api: {extraArgs: {event-ttl: 1h}, ")
	s.mustInit()
	s.checkUpdated()
	localSyncer := !pods || s.simulated() // otherwise, its pods are running
	if localSyncer {
		s.syncerKey()
		// Like a pod, it needs kubernetes.default if a restore replaces all controllers that it knows.
		t.Setenv("KUBERNETES_SERVICE_HOST", s.virtualAddress())
		t.Setenv("KUBERNETES_SERVICE_PORT", "6443")
	}
	stopSyncer, syncerCA := func() {}, ""
	available := slices.DeleteFunc(slices.Clone(operations), func(op operation) bool {
		return strings.HasPrefix(op.name, "ha rotate") && pods && s.simulated() // the stand-in's kubelets can't replace their keys
	})

	var lastOutage time.Time
	members, written, start := guide, &ledger{}, time.Now()
	for number := uint64(1); time.Since(start) < *duration && !t.Failed(); number++ {
		random := rand.New(rand.NewPCG(seed, number))
		op, f := choose(t, random, available, len(members))
		if localSyncer {
			folder := s.serviceAccount() // its token expires after an hour
			ca, err := os.ReadFile(folder + "/ca.crt")
			if s.must(err); string(ca) != syncerCA { // ha rotate only restarts pods
				stopSyncer()
				running := s.startSyncer(folder, "one", (&syncerRig{site: s}).balancersFlag(), "--resync=10s")
				stopSyncer, syncerCA = func() { running.stop() }, string(ca)
			}
		}
		t.Run(fmt.Sprintf("%d %s, %s", number, op.name, f.name), func(t *testing.T) {
			r := &round{site: s.in(t), random: random, number: number, members: members, role: role, written: written, lastOutage: lastOutage}
			members = r.play(op, f)
			lastOutage = r.lastOutage
		})
	}
	t.Logf("seed %d ran for %s", seed, time.Since(start).Round(time.Second))
}

// choose returns an operation that's possible with this many controllers, and a fault that it's ready for.
func choose(t *testing.T, random *rand.Rand, available []operation, controllers int) (operation, fault) {
	wanted := regexp.MustCompile(*only)
	for range 100 * len(available) * len(faults) {
		op, f := pick(random, available), pick(random, faults)
		possible := op.from <= controllers && controllers <= op.to && (op.notWith == nil || !op.notWith(f))
		if possible && wanted.MatchString(op.name+", "+f.name) {
			return op, f
		}
	}
	t.Fatalf("no round that matches %q is possible in this cluster", *only)
	return operation{}, fault{}
}

func pick[T any](random *rand.Rand, list []T) T { return list[random.IntN(len(list))] }

// round is one operation with one fault. Its choices only depend on the seed, not on what the hosts do.
type round struct {
	*site
	random  *rand.Rand
	number  uint64
	members []string // the controllers before the operation
	broken  []string // the hosts that it has broken
	rivals  []result // of the commands that ran beside the operation
	outages []outage // that repairs by hand have caused
	backoff outage   // of an API server that reconnects to etcd; it excuses failed requests, but not a lost quorum
	role    func(names ...string) []member
	written *ledger

	lastOutage time.Time // when it was over; that can be in an earlier round
}

// play runs the operation with the fault, and checks the rules. It returns the controllers that the cluster has then.
func (r *round) play(op operation, f fault) []string {
	if r.random.IntN(2) == 0 {
		r.delay(time.Duration(5+r.random.IntN(46)) * time.Millisecond)
	}
	stopClients := r.startClients()
	c := op.prepare(r)
	seen := observation{members: append(without(r.members, c.leaving...), c.joining...), outages: c.outages}
	if f.on == nil {
		seen.runs = f.disturb(r, c)
		seen.outages = append(seen.outages, r.outages...)
	} else {
		var outages []outage
		seen.runs, outages = r.breakHost(f, c)
		seen.outages = append(seen.outages, outages...)
	}
	if !slices.ContainsFunc(seen.runs, completed) {
		seen.runs = append(seen.runs, r.execute(r.t.Context(), c))
	}
	if !c.downSince.IsZero() {
		late := max(0, seen.runs[len(seen.runs)-1].took-quorumCost)
		seen.outages = append(seen.outages, outage{c.downSince, time.Since(c.downSince) - late, openConnectionCost})
	}
	if c.then != nil {
		c.then()
	}
	if seen.said("continuing without this load balancer") { // the warning asks for this
		r.succeed(command{plugin: haApply, args: []string{"--yes"}})
	}
	if len(seen.outages) > 0 {
		r.lastOutage = time.Now()
	}
	seen.status = r.awaitHealth()
	seen.load, seen.pauses = stopClients()
	r.t.Logf("controllers: %s; %s", seen.members, seen.load)

	for _, rule := range rules {
		if err := rule.check(r, seen); err != nil {
			r.t.Errorf("broken rule: %s: %v", rule.name, err)
		}
	}
	if gone := without(r.members, seen.members...); !r.t.Failed() && len(gone) > 0 {
		r.replace(gone...) // so that they can join again
	}
	return seen.members
}

// execute runs a command with the cluster file. When ctx ends, it kills the command.
func (r *round) execute(ctx context.Context, c command) result {
	start := time.Now()
	result := r.run(ctx, c.plugin, slices.Concat(c.args, []string{"-f", "cluster.yaml"})...)
	r.t.Logf("%s %s %s: exit code %d after %s\n%s%s", start.Format(time.TimeOnly), filepath.Base(c.plugin), strings.Join(c.args, " "),
		result.code, result.took.Round(time.Millisecond), result.stderr, result.stdout)
	return result
}

// succeed runs a command that has no reason to fail.
func (r *round) succeed(c command) {
	if !completed(r.execute(r.t.Context(), c)) {
		r.t.Fatal("broken rule: a command succeeds without a fault")
	}
}

func completed(run result) bool { return run.code == 0 }

// moment returns a random duration that's shorter than the command usually takes.
func (r *round) moment(c command) time.Duration {
	return 50*time.Millisecond + time.Duration(r.random.Int64N(int64(c.takes)))
}
