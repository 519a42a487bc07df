package health

import (
	"fmt"
	"slices"
	"strings"

	"github.com/kubectl-ha/kubectl-ha/pkg/etcd"
	"github.com/kubectl-ha/kubectl-ha/pkg/shell"
)

// Obstacles returns the findings because of which a command that changes the control plane has to refuse, such as
// "join". A finding never prevents the command that its fix begins with. Commands have more checks of their own.
func Obstacles(s *Snapshot, command string) Findings {
	if command == "init" && s.CA() == "" { // there's no quorum to lose, and its own checks list all problems at once
		return nil
	}
	// These keep any command from working on all controllers. ha eject can still remove one of them.
	ids := []ID{
		CertificateExpired, CAExpired, AddressChanged, AddressWrong, ConfigInvalid, ServiceMissing, DataLost,
		RestoreUnfinished,
	}
	switch command {
	case "eject":
		ids = []ID{RestoreUnfinished}
	case "init", "apply", "restart", "reboot", "rotate":
		ids = append(ids, HostDown, MemberRemoved)
	}
	// Without a quorum, everything that has caused that is in the way.
	if !s.Etcd.HasQuorum() {
		ids = append(ids, HostDown, DiskFull, CertificateExpired, CAExpired, AddressChanged, DataLost, EtcdDown, EtcdDamaged,
			EtcdIsolated)
	}
	if !s.Etcd.HasQuorum() && command != "init" { // it starts k0s
		ids = append(ids, NoControlPlane, K0sStopped, Interrupted)
	}
	if ids = append(ids, EtcdCorrupt, EtcdSplit); command != "apply" { // it raises the quota
		ids = append(ids, EtcdFull)
	}
	return slices.DeleteFunc(controllerFindings(s).Of(Problem).With(ids...), func(f Finding) bool {
		return firstCommand(f.Fix) == command || firstCommand(f.Otherwise) == command
	})
}

// NeedsRepair reports whether a controller has a problem that one of the commands below can solve. These commands
// need a load balancer that's set up, unless they restore a backup.
func NeedsRepair(s *Snapshot) bool {
	repairs := []string{"eject", "recover", "apply", "restart", "maintenance"}
	findings := append(controllerFindings(s).Of(Problem), InMaintenance(s)...)
	return len(findings.With(RestoreUnfinished)) == 0 && slices.ContainsFunc(findings, func(f Finding) bool {
		return slices.Contains(repairs, firstCommand(f.Fix)) || slices.Contains(repairs, firstCommand(f.Otherwise))
	})
}

// UnfinishedRestore returns a finding while the cluster's objects are still those in a backup. A new backup would
// combine them with this cluster's address, so a restore couldn't tell that its syncer is another cluster's.
func UnfinishedRestore(s *Snapshot) Findings {
	hasBackupsData := func(c Controller) bool {
		return c.Unfinished.Phase() == PhaseRestoring && c.Unfinished.Checkpoint.Backup != nil
	}
	if !slices.ContainsFunc(s.Controllers, hasBackupsData) {
		return nil // a restore that has only stopped k0s leaves the cluster's own data
	}
	return controllerFindings(s).With(RestoreUnfinished)
}

// controllerFindings leaves out workers and load balancers, because commands can continue without some of those.
func controllerFindings(s *Snapshot) Findings {
	controllers := *s
	controllers.Workers, controllers.Endpoint = nil, nil
	return Diagnose(&controllers).Findings.Of(Problem, Unknown)
}

// NoQuorum returns why etcd has no quorum. The result isn't empty.
func NoQuorum(s *Snapshot) []error {
	if causes := controllerFindings(s).Without(NotJoined).Errors(); len(causes) > 0 {
		return causes
	}
	return []error{fmt.Errorf("etcd has no quorum: to see why, run `%s`", shell.Join(s.Selection.Command("status")))}
}

// NotServing returns why the API servers of these members don't serve clients. It's empty if all of them do.
func NotServing(s *Snapshot, members ...etcd.Member) []error {
	var problems []error
	findings := controllerFindings(s)
	for _, member := range members {
		c, _ := s.ControllerOf(member)
		causes := findings.About(c.Name, member.Argument()).Errors()
		switch {
		case c.Serving():
		case len(causes) > 0:
			problems = append(problems, causes...)
		default:
			problems = append(problems, fmt.Errorf("the API server of %s isn't ready: to see why, run `%s`", member,
				shell.Join(s.Selection.Command("status"))))
		}
	}
	return problems
}

// firstCommand returns the name of the first of our commands among the actions, or "".
func firstCommand(actions []Action) string {
	for _, a := range actions {
		if name := a.name(); name != "" {
			return name
		}
	}
	return ""
}

// Misplaced returns an error for each of these reachable controllers that doesn't match etcd's members: etcd has
// another address for it, or has removed its member.
func Misplaced(s *Snapshot, controllers []Controller, members []etcd.Member) []error {
	var problems []error
	selection := s.Selection
	for _, c := range controllers {
		if _, found := etcd.ByAddress(members, c.Address); found {
			continue
		}
		i := slices.IndexFunc(members, func(m etcd.Member) bool {
			return strings.EqualFold(m.Name, c.Name) || c.EtcdData && c.Runs(m) // the host may have been renamed
		})
		switch {
		case i >= 0 && members[i].Idle():
			problems = append(problems, fmt.Errorf("%s: it began to join with the address %s: to start over, run `%s`",
				c.ID, members[i].PeerHost(), selection.Suggest("kubectl ha eject "+c.Name+" --edit-file=false")))
		case i >= 0:
			problems = append(problems, fmt.Errorf("%s: etcd lists it at %s, not at %s: if its address has changed, "+
				"run `%s`. Otherwise, correct privateAddress in the cluster file",
				c.ID, strings.Join(members[i].PeerURLs, ", "), c.Address, selection.Suggest("kubectl ha apply")))
		case c.HasJoined() || c.hasVoted(s.Etcd): // k0s can't join with old data
			eject := selection.Suggest(fmt.Sprintf("kubectl ha eject %s --edit-file=false", c.Address))
			problems = append(problems, fmt.Errorf("%s: found the data of an etcd member that the cluster no longer has: "+
				"run `%s` first", c.ID, eject))
		}
	}
	return problems
}

// name returns the name of our command that the action runs, such as "join". For other actions, it's empty.
func (a Action) name() string {
	if len(a.Command) < 3 || a.Command[0] != "kubectl" || a.Command[1] != "ha" {
		return ""
	}
	return a.Command[2]
}
