package health

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/kubectl-ha/kubectl-ha/pkg/etcd"
	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
)

// LostData reports whether the host is a voter without that member's data. Such a member can't start again.
func (c Controller) LostData(s etcd.State) bool {
	member, found := c.Member(s.Members)
	return found && !member.Idle() && c.SSH == nil && (!c.EtcdData || c.HasOtherHistory(s))
}

// View returns what the controller's etcd reports, or else what its files say. It's zero if neither is known.
func (c Controller) View(s etcd.State) etcd.View {
	if c.MemberID == 0 && c.Stored != nil {
		return *c.Stored
	}
	return s.Views[c.MemberID]
}

// hasVoted reports whether the host's data is that of a voter. Even if its join hasn't finished, such data can have
// changes that no other host has.
func (c Controller) hasVoted(s etcd.State) bool { return c.EtcdData && c.View(s).IsVoter() }

// HasOtherHistory reports whether etcd has a quorum that the host's data isn't a part of. Either its member was removed,
// or a recovery or restore has separated the two. Starting k0s there isn't safe: the survivor of a recovery tells the
// previous members that they were removed, and they stop.
func (c Controller) HasOtherHistory(s etcd.State) bool {
	own := c.View(s)
	if !s.HasQuorum() || own.Status.ID == 0 {
		return false
	}
	if len(own.Members) == 0 { // a learner has no list
		return !etcd.Member{ID: own.Status.ID}.In(s.Members)
	}
	for _, other := range s.Views {
		if other.HasQuorum() && etcd.SameHistory(own, other) {
			return false
		}
	}
	return true
}

// notMember finds a host that isn't a voter with its own data.
func (d *diagnosis) notMember(c Controller) *Finding {
	member, found := c.Member(d.Etcd.Members)
	voter := found && !member.Idle()
	joining := c.Token && (found || !c.hasVoted(d.Etcd)) || c.CA != "" && !c.EtcdData && !voter
	switch {
	case d.markedForRemoval(c.Name) && !d.busy() && !c.LostData(d.Etcd): // other commands have to know that
		return new(d.unfinishedRemoval(c.Name))
	case len(d.Etcd.Members) == 0 && c.CA != "" && c.API == nil && !c.EtcdData:
		return new(finding(NotChecked, Unknown, c.Name, "k0s doesn't run its own etcd on "+theHosts))
	case d.CA() == "" && !c.EtcdData: // only an unreachable host could tell whether there's a control plane
		return new(finding(NotJoined, Warning, c.Name, "there's no controller on "+theHosts+" yet").
			fix(d.command("Once all hosts are reachable", "apply")))
	case c.LostData(d.Etcd) && c.EtcdData:
		return new(d.removed(c))
	case c.LostData(d.Etcd):
		f := finding(DataLost, Problem, c.Name, "etcd's data is missing on "+theHosts+"%s", d.quorumLoss())
		return new(f.detail("If it's on another disk, mount that, or correct dataDir.").
			fix(d.rebuild("To add it again", c)...))
	case c.EtcdData && !d.Etcd.HasQuorum(): // the member list may be outdated, and no join can finish
		return nil
	case found && member.Idle(), joining && (!voter || c.API != nil || !c.Listed):
		return new(d.unfinishedJoin(c))
	case voter:
		return nil
	case d.hasObject(c.Name) && !c.EtcdData:
		return new(d.unfinishedRemoval(c.Name))
	case c.EtcdData:
		return new(d.removed(c))
	}
	f := finding(NotJoined, Problem, c.Name, "%s lists "+theHosts+", but etcd doesn't", d.Selection.file())
	return new(f.fix(d.join("To add what's missing", c)).
		otherwise(byHand("If you've removed a controller, delete its entry.")))
}

func (d *diagnosis) removed(c Controller) Finding {
	return finding(MemberRemoved, Problem, c.Name, "there's still data of a removed etcd member on "+theHosts).
		detail("After a recovery or restore, it can have changes that the cluster lacks.").
		fix(d.replace("To reset it and add it again", c)...)
}

func (d *diagnosis) unfinishedJoin(c Controller) Finding {
	f := finding(JoinUnfinished, Problem, c.Name, "%s hasn't finished joining", c.Name).detail(logged(c))
	purpose := "To finish that"
	if c.Crashing {
		purpose = "Solve the cause. To finish the join"
	}
	actions := []Action{d.command(purpose, "join", c.Target)}
	if c.joinsWithPreviousAddress() {
		stop := c.serviceAction("It tries to join with a previous address. To end that", "stop", k0s.ControllerService)
		actions = append([]Action{stop}, actions...)
	}
	return f.fix(actions...).otherwise(d.command("To remove it instead", "eject", c.Name))
}

// joinsWithPreviousAddress reports whether k0s keeps adding a learner for an address that its host no longer has.
func (c Controller) joinsWithPreviousAddress() bool {
	return c.Starts() && !c.HasJoined() && c.PeerAddress.IsValid() && c.PeerAddress != c.Address
}

func (d *diagnosis) unstarted(member etcd.Member) Finding {
	const message = "the etcd member %x was added for %s, but never started"
	return finding(MemberUnstarted, Problem, "", message, member.ID, member.PeerHost()).
		fix(d.command("Unless a controller is joining now", "etcd-members", "remove", member.Argument()))
}

func (d *diagnosis) isMember(name string) bool {
	return slices.ContainsFunc(d.Etcd.Members, func(m etcd.Member) bool {
		return strings.EqualFold(m.Name, name) || m.PeerHost() == name || fmt.Sprintf("%x", m.ID) == name
	})
}

// object returns the EtcdMember with this name, or the zero value.
func (d *diagnosis) object(name string) kube.EtcdMember {
	for _, o := range d.objects().EtcdMembers {
		if strings.EqualFold(o.Name, name) {
			return o
		}
	}
	return kube.EtcdMember{}
}

func (d *diagnosis) hasObject(name string) bool { return d.object(name).Name != "" }

func (d *diagnosis) markedForRemoval(name string) bool { return d.object(name).DrainedBy == EjectMark }

// everyMemberHasHost reports whether it's known for each member which controller runs it.
func (d *diagnosis) everyMemberHasHost() bool {
	return !slices.ContainsFunc(d.Etcd.Members, func(m etcd.Member) bool {
		c, found := d.ControllerOf(m)
		return !found || !c.Listed
	})
}

// checkMembers checks the members for which their hosts have no explanation.
func (d *diagnosis) checkMembers() {
	for _, member := range d.Etcd.Members {
		if d.isExplained(member.Argument()) {
			continue
		}
		c, _ := d.ControllerOf(member)
		if f := d.memberCause(member, c); f != nil {
			d.blame(c, *f)
			d.explain(member.Argument())
		}
	}
	if len(d.findings.Of(Problem)) == 0 {
		for _, disagreement := range d.Etcd.Disagreements() {
			d.findings.add(finding(EtcdDisagrees, Problem, "", "%s", disagreement).fix(checkPeerPort()))
		}
	}
	d.checkStoredMembers()
	d.checkObjects()
}

// checkStoredMembers finds voters that aren't in the cluster file, while no etcd responds that could list them.
func (d *diagnosis) checkStoredMembers() {
	if len(d.Etcd.Members) > 0 || d.Selection.File == "" {
		return
	}
	var views []etcd.View
	for _, c := range d.Controllers {
		views = append(views, c.View(d.Etcd))
	}
	members := etcd.MembersIn(views...)
	for _, m := range members {
		if !m.Idle() && !slices.ContainsFunc(d.Controllers, func(c Controller) bool {
			own, _ := c.Member(members)
			return own.ID == m.ID || c.Runs(m)
		}) {
			f := finding(MemberUnlisted, Warning, m.Name, "etcd's files list %s (%s), but %s doesn't", m.Name, m.PeerHost(),
				d.Selection.File)
			d.findings.add(f.fix(byHand("If that controller still exists, add its entry. It may have the most recent data.")))
		}
	}
}

// checkSplit finds two controllers that have a quorum in different etcd clusters. No command repairs that.
func (d *diagnosis) checkSplit() {
	serving := slices.DeleteFunc(slices.Clone(d.Controllers), func(c Controller) bool {
		return !d.Etcd.Views[c.MemberID].HasQuorum() || d.otherCluster(c) != nil
	})
	for _, c := range serving {
		if !etcd.SameHistory(d.Etcd.Views[serving[0].MemberID], d.Etcd.Views[c.MemberID]) {
			f := finding(EtcdSplit, Problem, "", "%s and %s run separate control planes with different data",
				serving[0].Name, c.Name)
			d.findings.add(f.fix(byHand("Decide which data you want to keep. Power off the controllers that have the " +
				"other data, and clean them before they join again.")))
			return
		}
	}
}

func (d *diagnosis) memberCause(member etcd.Member, c Controller) *Finding {
	view, responds := d.Etcd.Views[member.ID]
	// Without a quorum, members have no leader. That's only a cause if enough of them are running.
	connectable := d.Etcd.HasQuorum() || len(d.Etcd.Views) >= etcd.Quorum(etcd.Voters(d.Etcd.Members))
	switch {
	case !responds && member.Name == "":
		return new(d.unstarted(member))
	case !responds:
		return d.unreachable(Controller{Host: Host{Name: member.Name, SSH: &Cause{Kind: Unreachable}}})
	case (view.Status.Leader == 0 || view.ReadErr != nil) && connectable && !d.isCorrupt():
		f := finding(EtcdIsolated, Problem, member.Name, "etcd can't reach its peers on "+theHosts+"%s", d.quorumLoss())
		return new(f.fix(checkPeerPort()))
	case !c.Listed && !member.Idle() && d.Selection.File != "":
		return new(finding(MemberUnlisted, Problem, member.Name, "%s (%s) is a controller, but isn't in %s", member.Name,
			member.PeerHost(), d.Selection.File).fix(d.command("To add it to the file", "join", member.PeerHost())).
			otherwise(byHand("If that fails, add its entry yourself.")))
	}
	return nil
}

func checkPeerPort() Action {
	return byHand("Repair the network between the controllers, and allow port 2380 in their firewalls.")
}

// checkObjects compares the EtcdMember objects with etcd's members. k0s updates an object when it starts.
func (d *diagnosis) checkObjects() {
	objects := d.objects().EtcdMembers
	if len(objects) == 0 || !d.Etcd.HasQuorum() || d.busy() {
		return
	}
	if !slices.ContainsFunc(objects, func(o kube.EtcdMember) bool { _, found := d.memberOf(o); return found }) {
		d.findings.add(finding(OtherCluster, Problem, "", "the kubeconfig and the hosts belong to different clusters").
			fix(byHand("Check --kubeconfig and --context.")))
		return
	}
	for _, o := range objects {
		member, found := d.memberOf(o)
		stale := finding(StaleObject, Problem, o.Name, "the EtcdMember %s doesn't match etcd", o.Name)
		remove := run("To delete it", d.Selection.kubectl("delete", "etcdmember", o.Name)...)
		switch {
		case d.isExplained(o.Name) || o.MemberID == "":
		case !found && !d.isMember(o.Name):
			f := finding(StaleObject, Problem, o.Name, "%s is no longer an etcd member, but its objects still exist", o.Name)
			if !o.Joined {
				f.Severity = Warning
			}
			d.findings.add(f.fix(d.command("To delete them", "eject", o.Name)))
			d.explain(o.Node())
		case found && member.Name != "" && !strings.EqualFold(member.Name, o.Name):
			d.findings.add(stale.detail("Its member has another name now: " + member.String()).fix(remove))
		case !found || !o.Joined || o.PeerAddress.IsValid() && !member.HasAddress(o.PeerAddress):
			d.findings.add(stale.detail("k0s updates it when it starts.").
				fix(d.command("To restart k0s safely", "restart")))
		}
	}
}

func (d *diagnosis) memberOf(o kube.EtcdMember) (etcd.Member, bool) {
	id, err := strconv.ParseUint(o.MemberID, 16, 64)
	if err != nil {
		return etcd.Member{}, false
	}
	return d.Etcd.Member(id)
}

// leave returns the action that removes a member without the API.
func leave(from Controller, member etcd.Member) Action {
	return runOn(from.Name, "To remove it from etcd", "k0s", "etcd", "leave", "--peer-address", member.PeerHost())
}
