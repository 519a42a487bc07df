package plan

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/kubectl-ha/kubectl-ha/pkg/health"
)

// Reset is the goal of ha reset: nothing of the cluster is left on the hosts and load balancers in the cluster file.
type Reset struct {
	Began      time.Time // when the command began
	SkipBackup bool
	Backups    Backups
}

// Backups says which backups exist before a reset.
type Backups struct {
	Next    string        // path for a new backup; no file has it
	Earlier EarlierBackup // zero if there's none
	OnHosts bool          // a reachable controller has backups, or etcd data that a recovery has kept
}

// EarlierBackup is the latest backup of this cluster that an earlier run has written to this machine.
type EarlierBackup struct {
	Path  string
	CA    string // fingerprint
	Taken time.Time
}

// next has one stage. No data is deleted until k0s has stopped everywhere, so the next run never backs up a partly
// deleted cluster. The controllers are reset last: their CA shows the next run which workers and load balancers belong
// to this cluster.
func (g Reset) next(s *health.Snapshot) Stage {
	var (
		controllers = inspected(s)
		workers     = filter(s.Workers, func(w worker) bool { return w.SSH == nil }) // also if they're out of service
		balancers   = filter(s.Endpoint.Balancers, func(b health.LoadBalancer) bool { return b.Setup != nil })
	)
	if len(controllers) == 0 { // then nothing shows which cluster the other hosts belong to
		return refuse(sshProblems(unreachable(s))...)
	}
	stage := Stage{
		Last: true, Scope: Scope{Seed: HostOf(chooseSeed(s, controllers).Host), WithoutAPI: true},
		Checks: []Check{
			RolesMatch, HostsCanBeReset, WorkersUseOurServers, BalancerFilesAreOurs, ClusterHasItsName, NothingStaysBehind,
		},
	}
	id := s.Identity()
	if !id.Exists() && g.Backups.Earlier.CA != "" { // the controllers are reset already
		id = id.OfBackup(g.Backups.Earlier.CA)
	}
	stage.refuse(slices.Concat(id.CheckControllers(health.Unproven, controllers...), checkAllMembersListed(s),
		checkWorkersAreOurs(id, workers), checkBalancersAreOurs(id, balancers))...)
	stage.leaveOutUnreachable(s)
	backup, err := g.chooseBackup(s, controllers)
	stage.refuse(err)

	all, proxies := on(controllers, workers...), On{}
	for _, b := range balancers {
		proxies.Hosts = append(proxies.Hosts, HostOf(b.Host))
	}
	// On a host without a k0s binary, /etc/cni and /opt/cni may belong to other software.
	stage.add(
		backup,
		StopHosts{all},
		RevokeSyncer{On: proxies},
		ReleaseAddress{On: proxies},
		RemoveBlock{proxies},
		RemoveCheckCertificate{proxies},
		WipeWorkers{on(nil, filter(workers, func(w worker) bool { return w.HasBinary })...)},
		DeleteHostBackups{On: all},
		WipeControllers{on(filter(controllers, func(c controller) bool { return c.HasBinary }))},
		UninstallK0s{all},
	)
	return stage
}

// chooseBackup decides which backup the user gets. It returns an error if the run would delete data without one.
func (g Reset) chooseBackup(s *health.Snapshot, controllers []controller) (TakeLastBackup, error) {
	var (
		a = TakeLastBackup{ // with kine, the data isn't in etcd
			WithData: on(filter(controllers, func(c controller) bool { return c.EtcdData || hasCA(c) })).Hosts,
		}
		data    = len(a.WithData) > 0 || g.Backups.OnHosts
		unknown = len(uninspected(s)) > 0
		working = s.Etcd.HasQuorum() &&
			!slices.ContainsFunc(controllers, func(c controller) bool { return c.Service == "deactivating" })
		earlier = g.Backups.Earlier
		// An older backup doesn't count: since then, the cluster may have been used again, or restored from it.
		recent = g.Began.Sub(earlier.Taken).Abs() < resumeWithin
		repair = s.Selection.Suggest("kubectl ha status")
	)
	source, err := BackupSource(s)
	// The survivor of a recovery is stopped, and the previous members have their quorum back.
	diverged := filter(controllers, func(c controller) bool {
		_, isMember := s.Etcd.Member(c.OwnID())
		return isMember && c.HasOtherHistory(s.Etcd)
	})
	switch {
	case g.SkipBackup:
		a.Skipped = "disabled by --skip-backup"
	case earlier.Path != "" && !working && (recent || !data):
		a.Path, a.Skipped = earlier.Path, "an earlier run has taken it"
	case len(health.UnfinishedRestore(s)) > 0:
		return a, fmt.Errorf("can't take a backup, because a restore hasn't finished: to finish it, run `%s`. If its "+
			"backup is all you need, rerun with --skip-backup", s.Selection.Suggest("kubectl ha recover --from-backup BACKUP"))
	case len(diverged) > 0:
		return a, fmt.Errorf("can't take a complete backup, because %s has etcd data that the other members lack: see "+
			"`%s`. To delete all data for good, rerun with --skip-backup", diverged[0].Name, repair)
	case err == nil:
		a.Path, a.From = g.Backups.Next, source
	case !data && !unknown:
		a.Skipped = "the hosts have no data"
	case earlier.Path != "":
		return a, fmt.Errorf("can't take a backup, because k0s isn't running, and %s is from %s: if that's recent "+
			"enough, rerun with --skip-backup. Otherwise, start the cluster first: see `%s`", earlier.Path,
			earlier.Taken.Local().Format(time.DateTime), repair)
	default:
		return a, fmt.Errorf("can't take a backup, because k0s works on no controller with the most recent data: to "+
			"repair that, see `%s`. To delete the data and the backups on the hosts for good, rerun with --skip-backup",
			repair)
	}
	return a, nil
}

// checkAllMembersListed returns an error for each etcd member that isn't in the cluster file. Its host would keep the
// cluster's keys and data, and the file may describe another cluster.
func checkAllMembersListed(s *health.Snapshot) []error {
	var problems []error
	for _, member := range s.Etcd.Members {
		if !slices.ContainsFunc(s.Controllers, func(c controller) bool {
			target, err := netip.ParseAddr(c.Target) // after its reset, a host may prefer another of its addresses
			return c.Listed && (c.Runs(member) || err == nil && member.HasAddress(target))
		}) {
			problems = append(problems, fmt.Errorf("the etcd member %s isn't in the cluster file: check that it's the "+
				"right file, and add that host", member))
		}
	}
	return problems
}

// checkWorkersAreOurs returns an error for each worker that isn't known to belong to this cluster, or to none.
func checkWorkersAreOurs(id health.Identity, workers []worker) []error {
	var problems []error
	for _, w := range workers {
		switch v := id.Worker(w); {
		case v.Ownership == health.Ours:
		case id.Exists():
			problems = append(problems, fmt.Errorf("%s: %s: remove it from the cluster file", w.ID, v.Reason))
		default:
			problems = append(problems, fmt.Errorf("%s: it's a worker of the cluster at %s, and neither a controller nor "+
				"a backup in this directory shows that this is the same one: if it is, clean it with: %s", w.ID, w.Server,
				w.Folders.ResetCommand("--all")))
		}
	}
	return problems
}

// checkBalancersAreOurs returns an error for each load balancer that may be configured for another cluster.
func checkBalancersAreOurs(id health.Identity, balancers []health.LoadBalancer) []error {
	var problems []error
	for _, b := range balancers {
		if v := id.Balancer(*b.Setup); v.Ownership != health.Ours {
			problems = append(problems, fmt.Errorf("%s: %s", b.ID, v.Reason))
		}
	}
	return problems
}

// leaveOutUnreachable continues without the hosts that couldn't be inspected.
func (stage *Stage) leaveOutUnreachable(s *health.Snapshot) {
	var causes []string
	for _, b := range filter(s.Endpoint.Balancers, func(b health.LoadBalancer) bool { return b.Setup == nil }) {
		causes = append(causes, b.SSH.Text)
	}
	for _, c := range uninspected(s) {
		causes = append(causes, c.SSH.Text)
	}
	for _, w := range filter(s.Workers, func(w worker) bool { return w.SSH != nil }) {
		causes = append(causes, w.SSH.Text)
	}
	for _, cause := range causes {
		stage.warn(cause + ": continuing without this host")
	}
	if len(causes) > 0 {
		stage.Incomplete = []error{&NotResetError{Causes: causes}}
	}
}

// NotResetError means that a reset has left out unreachable hosts.
type NotResetError struct {
	Causes []string // one for each host
}

func (e *NotResetError) Error() string {
	noun := "hosts"
	if len(e.Causes) == 1 {
		noun = "host"
	}
	return fmt.Sprintf("couldn't reset %d %s:\n  - %s\nOnce that's fixed, run the same command again in this directory",
		len(e.Causes), noun, strings.Join(e.Causes, "\n  - "))
}
