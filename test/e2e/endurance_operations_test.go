//go:build e2e && endurance

package e2e

import (
	"fmt"
	"strings"
	"time"

	"github.com/kubectl-ha/kubectl-ha/pkg/haproxy"
)

// operation is something that an administrator does.
type operation struct {
	name     string
	from, to int // the number of controllers with which it's possible
	prepare  func(r *round) command
	// notWithHostFaults says why no host may fail during the operation.
	notWithHostFaults string
}

// command is a plugin with its arguments, and what to expect from it.
type command struct {
	plugin           string
	args             []string
	takes            time.Duration // usually
	joining, leaving []string
	stops            int      // how many voters it stops at a time
	outages          []outage // that the command has to repair
}

const noTolerance = "the control plane tolerates no further failure"

var operations = []operation{
	{name: "ha-init", from: 3, to: 5, prepare: always(command{plugin: haInit, takes: 3 * time.Second})},
	{name: "ha-join", from: 3, to: 4, prepare: func(r *round) command {
		joiner := r.spare()
		return command{plugin: haJoin, args: []string{r.target(joiner)}, takes: 30 * time.Second, joining: []string{joiner}, stops: 1}
	}},
	{name: "ha-eject", from: 4, to: 5, prepare: func(r *round) command { return ejecting(pick(r.random, r.members)) }},
	{name: "ha-eject --replace-with", from: 3, to: 4, prepare: func(r *round) command { return r.replacing(pick(r.random, r.members)) }},
	{name: "replace a dead controller", from: 3, to: 4, notWithHostFaults: noTolerance, prepare: func(r *round) command {
		dead := pick(r.random, r.members)
		c := r.replacing(dead)
		c.outages = []outage{{time.Now(), controllerCost}}
		r.must(r.host(dead).Kill(r.t.Context()))
		r.expectProblem(dead)
		return c
	}},
	{name: "ha-update", from: 3, to: 5, prepare: func(r *round) command {
		r.editFile("event-ttl: 1h", "event-ttl: 1h1s") // Go adds up the seconds
		return command{plugin: haUpdate, args: []string{"--yes"}, takes: time.Minute, stops: 1}
	}},
	{name: "ha-backup", from: 3, to: 5, prepare: always(command{plugin: haBackup, args: []string{"-o", "backup.tar.gz", "--yes"}, takes: 2 * time.Second})},
	{name: "etcd-members", from: 3, to: 5, prepare: func(r *round) command {
		return command{plugin: etcdMembers, takes: time.Second, stops: 1, args: pick(r.random, [][]string{
			nil, {"defrag", "--yes"}, {"move-leader", "--yes"}, {"snapshot", fmt.Sprint(r.number, ".db")}, {"alarms", "disarm", "--yes"},
		})}
	}},
	{name: "the syncer", from: 3, to: 5, prepare: func(r *round) command {
		for server, fields := range r.stats(loadBalancer, "kubeAPI_backend") {
			if fields["addr"] == r.host(r.members[0]).Address().String()+":6443" {
				r.sh(loadBalancer, "echo set server kubeAPI_backend/"+server+" state drain | socat - "+haproxy.DefaultSocketPath)
			}
		}
		return command{plugin: haStatus, args: []string{"--wait=30s"}, takes: 5 * time.Second}
	}},
	{name: "ha-recover", from: 3, to: 5, notWithHostFaults: noTolerance, prepare: func(r *round) command {
		survivor, start := pick(r.random, r.members), time.Now()
		lost := r.loseQuorum(r.members, survivor)
		r.forgetWritesMissingOn(survivor)
		return command{
			plugin: haRecover, args: []string{"--yes", "--powered-off=" + strings.Join(lost, ",")}, takes: 25 * time.Second,
			leaving: lost, outages: []outage{{start, recoveryCost}},
		}
	}},
	{name: "add controllers after a recovery", from: 1, to: 1, notWithHostFaults: noTolerance, prepare: func(r *round) command {
		joiners := without(candidates, r.members...)[:2]
		for _, name := range joiners {
			r.editFile("  k0s:\n", r.entry(controllerWorker(name)[0], true)+"  k0s:\n")
		}
		return command{plugin: pick(r.random, []string{haInit, haJoin}), takes: 45 * time.Second, joining: joiners}
	}},
}

func always(c command) func(*round) command { return func(*round) command { return c } }

// spare returns a random host that isn't a controller.
func (r *round) spare() string { return pick(r.random, without(candidates, r.members...)) }

func ejecting(name string) command {
	return command{plugin: haEject, args: []string{name, "--yes", "--snapshot=etcd.db"}, takes: 20 * time.Second, leaving: []string{name}, stops: 1}
}

func (r *round) replacing(name string) command {
	c, joiner := ejecting(name), r.spare()
	c.args, c.joining, c.takes = append(c.args, "--replace-with", r.target(joiner)), []string{joiner}, 50*time.Second
	return c
}
