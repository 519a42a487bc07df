//go:build e2e && endurance

package e2e

import (
	"context"
	"slices"
	"strings"
	"time"
)

// byHand kills the command, and repairs the hosts like an administrator who doesn't run it again. Later, a different command
// runs. That one may refuse, but must do no harm. In the end, the first command has to succeed.
func byHand(repair func(*round, command)) func(*round, command) []result {
	return func(r *round, c command) []result {
		runs := killed(1)(r, c)
		if completed(runs[0]) {
			return runs
		}
		r.broken = slices.Concat(r.broken, c.joining, c.leaving, c.survivors)
		time.Sleep(3 * time.Second) // the administrator logs in
		repair(r, c)
		later := []command{
			{plugin: haBackup, args: []string{"--output-file", "later.tar.gz", "--yes", "--timeout=30s"}},
			{plugin: haRecover, args: []string{"--yes"}},
		}
		if !slices.Contains(c.args, fromBackup) { // these would create a new cluster on the empty hosts
			later = append(later, command{plugin: haInit, args: []string{"--timeout=1m"}},
				command{plugin: haApply, args: []string{"--yes", "--timeout=1m"}})
		}
		later = slices.DeleteFunc(later, func(other command) bool { return other.plugin == c.plugin })
		r.rivals = append(r.rivals, r.execute(r.t.Context(), pick(r.random, later)))
		return runs
	}
}

// startHosts starts k0s wherever it's installed, and waits a while for its etcd.
func (r *round) startHosts(c command) {
	for _, name := range slices.Concat(r.members, c.joining) {
		const start = `systemctl enable -q --now k0scontroller && timeout 20 sh -c 'until ss -Hltn sport 2379 | grep -q .; do sleep 1; done'`
		_, err := r.host(name).Exec(r.t.Context(), start, nil)
		r.t.Logf("%s started k0s on %s by hand: %v", time.Now().Format(time.TimeOnly), name, err)
	}
}

// resetHosts resets the hosts that the command was working on, if the cluster can do without them.
func (r *round) resetHosts(c command) {
	if c.reset == nil {
		r.startHosts(c)
		return
	}
	c.reset()
}

func (r *round) resetByHand(name string) {
	r.t.Logf("%s resetting %s by hand", time.Now().Format(time.TimeOnly), name)
	r.outages = append(r.outages, outage{time.Now(), controllerCost, shutdownCost})
	r.sh(name, stopNow+"k0s reset || true") // it fails if the killed command is doing the same
}

// resetJoiner resets a host that was joining, and removes its etcd member.
func (r *round) resetJoiner(name string) {
	r.resetByHand(name)
	r.eventually("etcd has removed "+name, func(ctx context.Context) error {
		for _, m := range r.memberList(r.members[0]) {
			if m.HasAddress(r.host(name).Address()) {
				_, err := r.etcd(r.members[0]).MemberRemove(ctx, m.ID)
				return err
			}
		}
		return nil
	})
}

// resetExcluded resets the hosts that a recovery has stopped, and hasn't chosen.
func (r *round) resetExcluded(survivors []string) {
	const isExcluded = `sed -nE '/"member":([0-9]+),.*"survivor":\1[,}]/d; /"survivor"/p' /var/lib/k0s/etcd/member/kubectl-ha.note 2>/dev/null || true`
	for _, name := range survivors {
		if r.sh(name, isExcluded) != "" {
			r.resetByHand(name)
		}
	}
}

// abandoningRecovery kills ha recover before it changes etcd's data, and brings all controllers back by hand. What the recovery has
// left on the hosts stays there for later rounds.
func (r *round) abandoningRecovery() command {
	start := time.Now()
	lost := r.loseQuorum(r.members, pick(r.random, r.members))
	r.killedAt(pick(r.random, []string{"stop-all", "route-to-survivor", "copy-data"}), haRecover, "--yes", "--powered-off="+strings.Join(lost, ","))
	for _, name := range lost {
		r.must(r.host(name).Start(r.t.Context()))
	}
	r.startHosts(command{})
	r.eventually("all members are healthy", r.membersAreWell)
	r.eventually("the API accepts writes", r.writes)
	c := backingUp
	c.outages = []outage{{start, time.Since(start) + controllerCost, openConnectionCost}}
	return c
}
