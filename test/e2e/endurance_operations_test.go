//go:build e2e && endurance

package e2e

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/kubectl-ha/kubectl-ha/pkg/config"
	"github.com/kubectl-ha/kubectl-ha/pkg/etcd"
	"github.com/kubectl-ha/kubectl-ha/pkg/haproxy"
)

// operation is something that an administrator does.
type operation struct {
	name     string
	from, to int // the number of controllers with which it's possible
	prepare  func(r *round) command
	notWith  func(fault) bool // the faults that it isn't ready for
}

// command is a plugin with its arguments, and what to expect from it.
type command struct {
	plugin           string
	args             []string
	takes            time.Duration // usually
	joining, leaving []string
	survivors        []string  // of a recovery
	reset            func()    // resets hosts by hand after the command was killed; nil if the cluster needs them all
	stops            int       // how many voters it stops at a time
	outages          []outage  // that the preparation has caused
	downSince        time.Time // when the API stopped working, if the command has to repair it
	then             func()    // what the administrator does afterwards
}

// hostFaults is for operations during which the control plane tolerates no further failure.
func hostFaults(f fault) bool { return f.on != nil }

var operations = []operation{
	{name: "ha init", from: 3, to: 5, prepare: always(command{plugin: haInit, takes: 3 * time.Second})},
	{name: "ha join", from: 3, to: 4, prepare: func(r *round) command {
		joiner := r.spare()
		return command{
			plugin: haJoin, args: []string{r.target(joiner)}, takes: 30 * time.Second, joining: []string{joiner},
			reset: func() { r.resetJoiner(joiner) },
		}
	}},
	{name: "ha eject", from: 4, to: 5, prepare: func(r *round) command {
		c := ejecting(pick(r.random, r.members))
		c.reset = func() { r.resetByHand(c.leaving[0]) }
		return c
	}},
	{name: "ha eject --replace-with", from: 3, to: 4, prepare: func(r *round) command { return r.replacing(pick(r.random, r.members)) }},
	{name: "replace a dead controller", from: 3, to: 4, notWith: hostFaults, prepare: func(r *round) command {
		dead := pick(r.random, r.members)
		c := r.replacing(dead)
		c.outages, r.broken = []outage{{time.Now(), controllerCost, openConnectionCost}}, []string{dead}
		r.must(r.host(dead).Kill(r.t.Context()))
		r.expectProblem(dead)
		return c
	}},
	{name: "ha apply", from: 3, to: 5, prepare: func(r *round) command {
		r.editFile("event-ttl: 1h", "event-ttl: 1h1s") // Go adds up the seconds
		return command{plugin: haApply, args: []string{"--yes"}, takes: time.Minute, stops: 1}
	}},
	{name: "ha reboot", from: 3, to: 5, prepare: (*round).rebooting, notWith: hostFaults},
	{name: "ha rotate", from: 3, to: 5, prepare: func(r *round) command { return r.rotating("start") }},
	{name: "ha rotate abort", from: 3, to: 5, prepare: func(r *round) command { return r.rotating("abort") }},
	{name: "ha backup", from: 3, to: 5, prepare: always(backingUp)},
	{name: "etcd-members", from: 3, to: 5, prepare: func(r *round) command {
		return command{plugin: etcdMembers, takes: 3 * time.Second, stops: 1, args: pick(r.random, [][]string{
			nil, {"defrag", "--yes"}, {"move-leader", "--yes"}, {"snapshot", fmt.Sprint(r.number, ".db")}, {"alarms", "disarm", "--yes"},
		})}
	}},
	{name: "etcd-members remove", from: 3, to: 4, notWith: hostFaults, prepare: (*round).removingLearner}, // ha status would find two problems
	{name: "etcd-members promote", from: 3, to: 4, notWith: hostFaults, prepare: (*round).promotingLearner},
	{name: "the syncer", from: 3, to: 5, prepare: func(r *round) command {
		for server, fields := range r.stats(loadBalancer, "kubeAPI_backend") {
			if fields["addr"] == r.host(r.members[0]).Address().String()+":6443" {
				r.sh(loadBalancer, "echo set server kubeAPI_backend/"+server+" state drain | socat - "+haproxy.DefaultSocketPath)
			}
		}
		return command{plugin: haStatus, args: []string{"--wait=30s"}, takes: 5 * time.Second}
	}},
	{name: "ha recover", from: 3, to: 5, notWith: hostFaults, prepare: func(r *round) command { return r.recovering(pick(r.random, r.members)) }},
	{name: "ha recover with two survivors", from: 4, to: 5, notWith: hostFaults, prepare: func(r *round) command {
		first := pick(r.random, r.members)
		return r.recovering(first, pick(r.random, without(r.members, first)))
	}},
	{name: "abandon a recovery", from: 3, to: 5, notWith: hostFaults, prepare: (*round).abandoningRecovery},
	{name: "ha recover --from-backup", from: 1, to: 5, prepare: (*round).restoring, notWith: func(f fault) bool {
		return hostFaults(f) || f.name == twoCommands // ha init would create a new cluster on the empty hosts
	}},
	{name: "restore in place", from: 3, to: 5, prepare: (*round).restoringInPlace, notWith: hostFaults},
	{name: "add controllers after a recovery", from: 1, to: 2, notWith: hostFaults, prepare: func(r *round) command {
		joiners := without(candidates, r.members...)[:3-len(r.members)]
		r.changeEntries(nil, joiners)
		return command{plugin: pick(r.random, []string{haInit, haJoin}), takes: 45 * time.Second, joining: joiners}
	}},
}

const fromBackup = "--from-backup=backup.tar.gz"

var backingUp = command{plugin: haBackup, args: []string{"--output-file", "backup.tar.gz", "--yes"}, takes: 6 * time.Second}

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

// rebooting reboots two controllers and the load balancer that doesn't have the virtual address.
func (r *round) rebooting() command {
	first := pick(r.random, r.members)
	hosts := []string{first, pick(r.random, without(r.members, first)), without(balancers, r.activeBalancer())[0]}
	before := r.bootIDs(hosts...)
	check := func() {
		for name, id := range r.bootIDs(hosts...) {
			if id == before[name] {
				r.t.Errorf("broken rule: a command does what it says: %s hasn't rebooted", name)
			}
		}
	}
	return command{plugin: haReboot, args: append([]string{"--yes"}, hosts...), takes: time.Minute, stops: 1, then: check}
}

// rotating finishes the rotation that an earlier round has started, so the rounds in between run during it. Otherwise, it
// starts one. It only aborts that in the same round, because then the clients still have the old keys.
func (r *round) rotating(subcommand string) command {
	rotate := func(args ...string) command {
		return command{plugin: haRotate, args: append(args, "--yes"), takes: time.Duration(len(r.members)) * time.Minute, stops: 1}
	}
	if r.sh(r.members[0], "ls /var/lib/k0s/pki | grep -x rotation || :") != "" {
		return rotate("finish", "--restart-workloads")
	}
	if subcommand == "abort" {
		if moment := pick(r.random, []string{"", "", "publish-cas", "reconnect"}); moment != "" {
			r.killedAt(moment, haRotate, "start", "--yes")
		} else {
			r.succeed(rotate("start"))
		}
	}
	return rotate(subcommand)
}

// removingLearner adds a learner that never starts, like a failed join.
func (r *round) removingLearner() command {
	c := command{plugin: etcdMembers, takes: 4 * time.Second}
	r.broken = []string{r.spare()}
	client, peer := r.etcd(r.members[0]), "https://"+r.host(r.broken[0]).Address().String()+":2380"
	r.eventually("etcd accepts a learner", func(ctx context.Context) error {
		added, err := client.MemberAddAsLearner(ctx, []string{peer})
		if err == nil {
			c.args = []string{"remove", fmt.Sprintf("%x", added.Member.ID), "--yes"}
		}
		return err
	})
	return c
}

// promotingLearner kills ha join before it promotes its learner. k0s does that too after a while, so it may be faster than the command.
func (r *round) promotingLearner() command {
	joiner := r.spare()
	r.broken = []string{joiner}
	join := command{plugin: haJoin, args: []string{r.target(joiner)}}
	r.killedAt("join: joining etcd", join.plugin, join.args...)
	r.eventually("the learner has started", func(context.Context) error {
		if !slices.ContainsFunc(r.memberList(r.members[0]), func(m etcd.Member) bool { return m.Name == joiner }) {
			return errors.New("etcd doesn't have its name")
		}
		return nil
	})
	return command{
		plugin: etcdMembers, args: []string{"promote", joiner, "--yes"}, takes: 4 * time.Second, joining: []string{joiner},
		then: func() { r.succeed(join) },
	}
}

// recovering kills all controllers except the survivors.
func (r *round) recovering(survivors ...string) command {
	start := time.Now()
	lost := r.loseQuorum(r.members, survivors...)
	r.broken = lost
	r.forgetWritesMissingOn(survivors)
	return command{
		plugin: haRecover, args: []string{"--yes", "--powered-off=" + strings.Join(lost, ",")},
		takes: time.Duration(len(survivors)) * 25 * time.Second, leaving: lost, downSince: start, then: func() { r.changeEntries(lost, nil) },
		survivors: survivors, reset: func() { r.resetExcluded(survivors) },
	}
}

// restoring takes a backup and destroys all controllers. Some of the three new hosts can have the name and address of an old one.
func (r *round) restoring() command {
	saved := r.written.all()
	r.succeed(backingUp)
	start, hosts := time.Now(), without(candidates, pick(r.random, candidates))
	hosts = without(hosts, pick(r.random, hosts))
	r.replace(r.members...)
	r.written.keep(saved.Has)
	r.changeEntries(without(r.members, hosts...), without(hosts, r.members...))
	return command{
		plugin: haRecover, args: []string{"--yes", fromBackup}, takes: time.Minute,
		leaving: r.members, joining: hosts, downSince: start,
		reset: func() {
			for _, name := range hosts {
				r.resetByHand(name)
			}
			r.written.keep(saved.Has)
		},
	}
}

// restoringInPlace takes a backup, creates an object, and takes the running cluster back to the backup.
func (r *round) restoringInPlace() command {
	const backup, mistake = "earlier.tar.gz", "after-the-backup"
	saved := r.written.all()
	r.succeed(command{plugin: haBackup, args: []string{"--output-file", backup, "--yes"}})
	configMaps := r.api().Client.CoreV1().ConfigMaps(metav1.NamespaceDefault)
	_, err := configMaps.Create(r.t.Context(), &corev1.ConfigMap{ObjectMeta: metav1.ObjectMeta{Name: mistake}}, metav1.CreateOptions{})
	r.must(err)
	victim := pick(r.random, r.members)
	return command{
		plugin: haRecover, args: []string{"--from-backup=" + backup, replaceLab}, takes: time.Minute,
		leaving: r.members, joining: r.members, downSince: time.Now(),
		reset: func() { r.resetByHand(victim) },
		then: func() {
			r.written.keep(saved.Has)
			r.eventually("the object from after the backup is gone", func(ctx context.Context) error {
				if _, err := configMaps.Get(ctx, mistake, metav1.GetOptions{}); !apierrors.IsNotFound(err) {
					return cmp.Or(err, errors.New("it exists"))
				}
				return nil
			})
		},
	}
}

// changeEntries edits the list of hosts in the cluster file.
func (r *round) changeEntries(remove, add []string) {
	for _, m := range r.role(add...) {
		r.editFile("  k0s:\n", r.entry(m, true)+"  k0s:\n")
	}
	for _, name := range remove {
		_, err := config.RemoveHost(r.path("cluster.yaml"), r.ssh("root", name))
		r.must(err)
	}
}
