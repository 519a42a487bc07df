//go:build e2e && endurance

package e2e

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/kubectl-ha/kubectl-ha/pkg/etcd"
	"github.com/kubectl-ha/kubectl-ha/pkg/haproxy"
	"github.com/kubectl-ha/kubectl-ha/test/lab"
)

// fault is something that goes wrong during an operation. It either disturbs the command, or breaks a host.
type fault struct {
	name string
	// disturb runs the command, and returns its results.
	disturb func(r *round, c command) []result

	on         []string // the hosts that can break
	begin, end action   // without end, the host recovers by itself
	harmless   bool     // clients and ha status needn't notice it
	endsEtcd   bool     // etcd exits, while the host's API server keeps running
}

type action func(*lab.Host, context.Context) error

var anyHost = slices.Concat(candidates, balancers)

const twoCommands = "two commands"

var faults = []fault{
	{name: "no fault", disturb: func(*round, command) []result { return nil }},
	{name: "killed", disturb: killed(1)},
	{name: "killed twice", disturb: killed(2)},
	{name: "killed five times", disturb: killed(5)},
	{name: "killed, then started by hand", disturb: byHand((*round).startHosts)},
	{name: "killed, then reset by hand", disturb: byHand((*round).resetHosts)},
	{name: twoCommands, disturb: (*round).race},
	{name: "power loss", on: anyHost, begin: (*lab.Host).Kill, end: (*lab.Host).Start},
	{name: "freeze", on: anyHost, begin: (*lab.Host).Freeze, end: (*lab.Host).Thaw},
	{name: "disconnected", on: anyHost, begin: func(h *lab.Host, ctx context.Context) error { return h.Cut(ctx) }, end: (*lab.Host).Heal},
	{name: "reboot", on: anyHost, begin: (*lab.Host).Reboot},
	{name: "full disk", on: anyHost, begin: script(fillDisk), end: script(freeDisk), harmless: true},
	{name: "etcd can't write", on: candidates, begin: limitFileSize("0", "-x 'k0s|etcd'"), end: limitFileSize("unlimited", "."), endsEtcd: true},
	{name: "etcd is disconnected", on: candidates, begin: peerFirewall("-I"), end: peerFirewall("-D")},
	{name: "wrong clock", on: anyHost, begin: clock(time.Hour), end: clock(0), harmless: true},
	{name: "HAProxy restarts", on: balancers, begin: script("systemctl restart haproxy")},
	{name: "keepalived restarts", on: balancers, begin: script("systemctl restart keepalived")},
	{name: "k0s restarts", on: candidates, begin: script("systemctl try-restart k0scontroller || true")}, // the command may stop it meanwhile
}

// The hosts share a disk. So these scripts move only the configuration of HAProxy or k0s to a file system that's full, and back.
const (
	configFolder = `set -e; d=/etc/haproxy; test -d $d || d=/etc/k0s; mkdir -p $d /run/full /run/kubectl-ha; exec 9>>` + haproxy.ChangeLock + `; flock 9; `
	fillDisk     = configFolder + `mount -t tmpfs -o size=1m full /run/full; cp -a $d /run/full/config; cat /dev/zero >/run/full/zero || true; mount --bind /run/full/config $d`
	freeDisk     = configFolder + `umount -l $d; cp -a /run/full/config/. $d; cd $d; for f in *; do test -e /run/full/config/$f || rm -rf $f; done; umount -l /run/full`
)

func script(text string) action {
	return func(h *lab.Host, ctx context.Context) error {
		_, err := h.Exec(ctx, text, nil)
		return err
	}
}

// limitFileSize limits the files of processes and their new children. With 0, their writes fail as if the disk were full.
func limitFileSize(bytes, processes string) action {
	return script("for p in $(pgrep " + processes + "); do setpriv $(stat -c '--reuid=%u --regid=%g' /proc/$p) --clear-groups " +
		"prlimit --pid $p --fsize=" + bytes + ":; done; true")
}

// peerFirewall inserts or deletes rules that only block the traffic between etcd members.
func peerFirewall(flag string) action {
	return script("for port in --sport --dport; do iptables -w " + flag + " INPUT -p tcp $port 2380 -j DROP; done")
}

func clock(offset time.Duration) action {
	return func(h *lab.Host, ctx context.Context) error { return h.ShiftClock(ctx, offset) }
}

// killed kills the command at a random moment, and runs it again at once. Later runs get more time, so that they reach later steps.
func killed(times int) func(*round, command) []result {
	return func(r *round, c command) (runs []result) {
		for len(runs) < times && !slices.ContainsFunc(runs, completed) {
			ctx, cancel := context.WithTimeout(r.t.Context(), r.moment(c)*time.Duration(len(runs)+1)/time.Duration(times))
			run := r.execute(ctx, c)
			cancel()
			if runs = append(runs, run); run.code > 0 {
				r.t.Fatal("broken rule: an interrupted command succeeds when it's run again")
			}
		}
		return runs
	}
}

// race starts a second command while the first one runs. Either may fail, but they must not harm each other.
func (r *round) race(c command) []result {
	rival := pick(r.random, []command{c, {plugin: haInit, args: []string{"--timeout=30s"}}, {plugin: etcdMembers, args: []string{"defrag", "--yes"}}})
	after := pick(r.random, []time.Duration{0, r.moment(c)})
	var running sync.WaitGroup
	defer running.Wait()
	running.Go(func() {
		time.Sleep(after)
		r.rivals = append(r.rivals, r.execute(r.t.Context(), rival))
	})
	return []result{r.execute(r.t.Context(), c)}
}

// breakHost runs the command, and breaks a host for a while. If etcd tolerates that in addition to the command, it happens at a random
// moment. Otherwise, it happens first, and the command has to notice it.
func (r *round) breakHost(f fault, c command) ([]result, []outage) {
	unused := without(candidates, slices.Concat(r.members, c.joining)...)
	h := r.host(pick(r.random, without(f.on, unused...)))
	if !f.harmless {
		r.broken = append(r.broken, h.Name())
	}
	after, lasts := r.moment(c), time.Duration(5+r.random.IntN(20))*time.Second
	stays := slices.Contains(without(r.members, c.leaving...), h.Name())
	needed := stays && !f.harmless && etcd.Tolerates(len(r.members)) <= c.stops
	first := needed || r.random.IntN(4) == 0

	var run result
	var running sync.WaitGroup
	defer running.Wait()
	start := sync.OnceFunc(func() { running.Go(func() { run = r.execute(r.t.Context(), c) }) })
	if !first {
		start()
		time.Sleep(after)
	}
	began := time.Now()
	r.t.Logf("%s %s: %s", began.Format(time.TimeOnly), h.Name(), f.name)
	r.must(f.begin(h, r.t.Context()))
	if first && f.end != nil && !f.harmless && !slices.Contains(c.joining, h.Name()) {
		r.expectProblem(h.Name())
	}
	start()
	if f.end != nil {
		time.Sleep(lasts)
		r.must(f.end(h, r.t.Context()))
	}
	ended := time.Now()
	r.t.Logf("%s %s: the fault has ended", ended.Format(time.TimeOnly), h.Name())
	if f.endsEtcd {
		r.backoff = backoffAfter(began, ended)
	}
	running.Wait()
	if stays { // the fault isn't over until k0s has started
		r.sh(h.Name(), "timeout 90 sh -c 'until ss -Hltn sport 9443 | grep -q .; do sleep 1; done' || true")
	}
	if !completed(run) { // like an administrator, give the host time before the next run
		time.Sleep(time.Until(ended.Add(recoveryTime)))
	}
	return []result{run}, f.cost(h.Name(), began, ended)
}

// backoffAfter returns the time in which requests can hang on an API server whose etcd has returned. /readyz and each resource have their
// own connection to etcd (k8s.io/apiserver v0.36.3, pkg/storage/storagebackend/factory/etcd3.go). With gRPC's default backoff, each one
// can wait for as long again as etcd was down.
func backoffAfter(began, ended time.Time) outage {
	back := ended.Add(etcdRestartTime)
	return outage{start: ended, lasts: etcdRestartTime + back.Sub(began)}
}

// cost returns the outages that the fault may cause.
func (f fault) cost(host string, began, ended time.Time) []outage {
	switch balancer := slices.Contains(balancers, host); {
	case f.harmless:
		return nil
	case f.end == nil && balancer:
		return []outage{{began, balancerCost, 0}}
	case f.end == nil:
		return []outage{{began, controllerCost, shutdownCost}}
	case balancer: // when it returns, the address can move back
		return []outage{{began, balancerCost, openConnectionCost}, {ended.Add(-time.Second), balancerCost, 0}}
	}
	return []outage{{began, controllerCost, openConnectionCost}}
}
