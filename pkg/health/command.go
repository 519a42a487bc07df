package health

import (
	"slices"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/kubectl-ha/kubectl-ha/pkg/etcd"
	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
)

// EjectMark is the value of kube.DrainAnnotation while ha eject removes a controller.
const EjectMark = "kubectl ha eject"

// busy reports whether a command is changing the control plane.
func (d *diagnosis) busy() bool {
	return slices.ContainsFunc(d.Controllers, func(c Controller) bool { return c.LockedBy != "" })
}

// checkCommands reports a command that runs, or that has ended before it was done.
func (d *diagnosis) checkCommands() {
	for _, c := range d.Controllers {
		if c.LockedBy != "" {
			f := finding(CommandRunning, Warning, "", "a command is changing the control plane").
				detail("It's run by " + c.LockedBy)
			d.findings.add(f.fix(byHand("Wait until it's done before you fix anything.")))
		}
	}
	if d.busy() {
		return
	}
	objects := d.objects()
	for _, o := range objects.EtcdMembers {
		if o.DrainedBy == EjectMark {
			d.findings.add(d.unfinishedRemoval(o.Name))
			d.explain(o.Name, o.Node())
		}
	}
}

// checkLease reports an interrupted command that has left nothing else behind that's known to be its work.
func (d *diagnosis) checkLease() {
	objects := d.objects()
	if d.busy() || len(d.findings.With(Interrupted, JoinUnfinished, Maintenance)) > 0 ||
		objects.Interrupted == "rotate" && d.rotates() {
		return
	}
	if objects.Maintenance.Reboot.Unfinished(d.Taken) {
		f := finding(Interrupted, Warning, "", "kubectl ha reboot hasn't finished")
		d.findings.add(f.fix(byHand("To finish it, run the same command again.")))
		return
	}
	f := finding(Interrupted, Warning, "", "kubectl ha %s was interrupted", objects.Interrupted)
	switch objects.Interrupted {
	case "init", "apply", "restart", "recover":
		d.findings.add(f.fix(d.command("To finish it", objects.Interrupted)))
	case "join", "eject", "backup", "reboot", "maintenance", "rotate": // an object mustn't decide which host they get
		forget := d.Selection.kubectl("-n", metav1.NamespaceSystem, "delete", "lease", kube.OperationLease)
		d.findings.add(f.fix(byHand("To finish it, run the same command again.")).
			otherwise(run("If nothing is left to do", forget...)))
	}
}

func (d *diagnosis) interrupted(host, command string) Finding {
	return finding(Interrupted, Problem, host, "kubectl ha %s hasn't finished on "+theHosts, command).
		fix(d.command("To finish it", command))
}

func (d *diagnosis) unfinishedRemoval(name string) Finding {
	f := finding(Interrupted, Problem, name, "kubectl ha eject hasn't finished removing %s", name).
		fix(d.command("To finish it", "eject", name))
	if d.isMember(name) && etcd.Voters(d.Etcd.Members) == 1 { // a recovery has continued with this controller
		f = f.otherwise(run("If it's the only controller now, and has to stay",
			d.Selection.kubectl("annotate", "etcdmember", name, kube.DrainAnnotation+"-")...))
	}
	return f
}

func (d *diagnosis) unfinishedCommand(c Controller) *Finding {
	if c.Unfinished.Command() == "" || d.busy() || d.isUnlistedMember(c) {
		return nil
	}
	f := d.interrupted(c.Name, c.Unfinished.Command()).detail(logged(c))
	if !d.Etcd.HasQuorum() && c.AwaitsPeers {
		f = f.otherwise(d.command("If the other members are lost for good", "recover"))
	}
	return &f
}

// unfinishedRestore explains the controllers while a restore still needs its backup. ha init would skip the remaining
// steps, such as deleting a syncer that has the key for another cluster's load balancers.
func (d *diagnosis) unfinishedRestore(c Controller) *Finding {
	if c.SSH != nil || d.otherCluster(c) != nil || !d.anyIn(PhaseRestoring) {
		return nil
	}
	return new(finding(RestoreUnfinished, Problem, c.Name, "a restore hasn't finished on "+theHosts).
		fix(d.command("To finish it with the same backup", "recover", "--from-backup", "BACKUP")))
}

// unfinishedRecovery explains every controller that doesn't work while a recovery or restore hasn't finished. Their
// usual fixes could start a second control plane.
func (d *diagnosis) unfinishedRecovery(c Controller) *Finding {
	if !slices.ContainsFunc(d.Controllers, Controller.Recovers) || c.Unfinished.Command() == "" && c.CA != "" && c.API == nil {
		return nil
	}
	f := finding(Interrupted, Problem, c.Name, "kubectl ha recover hasn't finished on "+theHosts)
	quorum, restored := d.Etcd.HasQuorum(), d.anyIn(PhaseRestored)
	lostData := func(c Controller) bool { return c.LostData(d.Etcd) }
	switch {
	case quorum && lostData(c) && !c.Isolated(): // nothing can finish until it's replaced
		return nil
	case quorum && (d.hasReturned(c) || d.isUnlistedMember(c) || c.joinsWithPreviousAddress()),
		quorum && restored && d.hasMoved(c):
		return nil
	case quorum && c.Unfinished.Phase() == PhaseIsolated && c.MemberID == 0:
		f = finding(Interrupted, Problem, c.Name, "an interrupted recovery has made %s the only member of its etcd", c.Name)
		return new(f.detail("The others have their quorum back. If you start k0s there, you have two control planes.").
			fix(d.replace("To remove it", c)...))
	case quorum && restored && slices.ContainsFunc(d.Controllers, lostData):
		return new(f.fix(byHand("First, replace the controller whose data is missing.")))
	case restored && (quorum || len(d.Etcd.Members) < 2 && !slices.ContainsFunc(d.Controllers, d.cannotStart)):
		return new(f.fix(d.command("To finish the restore", "apply")))
	case !quorum:
		return new(f.fix(d.command("To finish it", "recover")))
	case slices.ContainsFunc(d.Controllers, d.awaitsJoins) || d.anyIn(PhaseIsolated) && d.hasLoneMember():
		return new(f.fix(d.command("To finish it", "recover")).
			otherwise(d.command("If that fails, because clients can't reach the API", "apply")))
	}
	if _, isMember := c.Member(d.Etcd.Members); isMember && c.EtcdData && c.Installed() && !c.Starts() {
		f = f.otherwise(c.serviceAction("If that refuses, start k0s first", "start", k0s.ControllerService))
	}
	return new(f.fix(d.command("etcd has its quorum again. To repair the rest", "apply")))
}

// hasReturned reports whether a controller has the data of a removed member, and the recovery hasn't stopped it. Neither
// ha recover nor ha init touches such a controller.
func (d *diagnosis) hasReturned(c Controller) bool {
	_, isMember := c.Member(d.Etcd.Members)
	checkpoint := c.Unfinished.Checkpoint
	wasStopped := checkpoint != nil && (checkpoint.Isolated || checkpoint.Unchanged && checkpoint.Survivor != 0)
	return c.EtcdData && !isMember && !wasStopped
}

// isUnlistedMember reports whether a controller works, but has to be in the cluster file before a command can finish
// its work there.
func (d *diagnosis) isUnlistedMember(c Controller) bool {
	return !c.Listed && d.Selection.File != "" && c.Serving()
}

// awaitsJoins reports whether the survivor of a recovery still runs, and the cluster file still has a controller that
// was joining it. Otherwise, ha recover has nothing left to do.
func (d *diagnosis) awaitsJoins(survivor Controller) bool {
	record := survivor.Unfinished
	isJoining := func(c Controller) bool { return c.Listed && slices.Contains(record.Checkpoint.Joining, c.Target) }
	return record.Phase() == PhaseJoining && survivor.MemberID != 0 && slices.ContainsFunc(d.Controllers, isJoining)
}

// cannotStart reports whether starting k0s won't bring a controller's etcd back: it already waits for a quorum, or its
// host has a new address.
func (d *diagnosis) cannotStart(c Controller) bool { return c.AwaitsPeers || d.hasMoved(c) }

func (d *diagnosis) hasMoved(c Controller) bool {
	f := d.moved(c)
	return f != nil && f.ID == AddressChanged
}

// hasLoneMember reports whether a member knows no other one.
func (d *diagnosis) hasLoneMember() bool {
	for _, view := range d.Etcd.Views {
		if len(view.Members) == 1 {
			return true
		}
	}
	return false
}

// upgrading explains a controller on which autopilot is upgrading k0s.
func (d *diagnosis) upgrading(c Controller) *Finding {
	upgrade := d.objects().Upgrade
	isOwn := func(n kube.ControlNode) bool { return n.Upgrading && n.Name == c.Name }
	if upgrade == nil || c.API == nil || !slices.ContainsFunc(upgrade.Controllers, isOwn) {
		return nil
	}
	return new(finding(Upgrading, Problem, c.Name, "k0s is being upgraded on "+theHosts).
		fix(d.command("To wait until it's done", "status", "--wait=10m")))
}
