package health

import (
	"fmt"
	"net/netip"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/kubectl-ha/kubectl-ha/pkg/etcd"
	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
)

// A cause returns the finding that explains what's wrong with a controller, or nil if it doesn't apply.
type cause func(Controller) *Finding

// checkControllers finds the first cause that applies to each controller.
func (d *diagnosis) checkControllers() {
	if d.isNew() {
		f := d.noControlPlane()
		for _, c := range d.Controllers {
			d.blame(c, f)
		}
		return
	}
	causes := []cause{
		d.unfinishedRestore, d.upgrading, d.inMaintenance, d.unreachable, d.otherCluster, d.failedDisk,
		d.unfinishedRecovery, d.moved, d.notMember, d.unfinishedKeys, d.missingKey, d.expired, d.unfinishedCommand,
		d.invalidConfig, d.expiredOwnKubelet, d.missingFile, d.notRunning, d.failedEtcd, d.failedAPIServer, d.failedKubelet,
	}
	for _, c := range d.Controllers {
		for _, applies := range causes {
			if f := applies(c); f != nil {
				d.blame(c, *f)
				break
			}
		}
	}
}

func (d *diagnosis) noControlPlane() Finding {
	setUp := d.command("To set up a new one", "apply")
	restore := d.command("To restore a backup", "recover", "--from-backup", "BACKUP")
	if d.CA() == "" {
		return finding(NoControlPlane, Problem, "", "there's no control plane yet").fix(setUp).otherwise(restore)
	}
	f := finding(NoControlPlane, Problem, "", "no controller has etcd data")
	var resets []Action
	for _, c := range d.Controllers {
		if c.EtcdData {
			f = finding(NoControlPlane, Problem, "", "no controller has the etcd data of a voter")
		}
		if c.EtcdData || c.CA != "" && c.Starts() && !c.Starting() { // unless it waits to join, k0s creates a cluster
			resets = append(resets, byHand("If you have no backup, reset %s with `%s`.", c.Name, c.Folders.ResetCommand()))
		}
	}
	return f.detail("If it's on another disk, mount that.").fix(restore).otherwise(append(resets, setUp)...)
}

// isNew reports whether no controller has a voter's data, or works without it.
func (d *diagnosis) isNew() bool {
	return len(d.Controllers) > 0 && !slices.ContainsFunc(d.Controllers, func(c Controller) bool {
		return c.SSH != nil || d.mayHaveVotersData(c) || c.CA != "" && c.API == nil
	})
}

func (d *diagnosis) unreachable(c Controller) *Finding {
	if c.SSH == nil {
		return nil
	}
	member, isMember := c.Member(d.Etcd.Members)
	anyResponds := slices.ContainsFunc(d.Controllers, func(c Controller) bool { return c.SSH == nil })
	switch {
	case isMember && member.Name == "":
		return new(d.unstarted(member))
	case c.SSH.Kind != Unreachable || c.Serves || !anyResponds:
		return new(sshFailed(c.Host))
	}
	name := c.Name
	if isMember {
		name = member.Argument()
	}
	f := finding(HostDown, Problem, name, "there's no response from "+theHosts+"%s", d.quorumLoss()).detail(c.SSH.Text)
	remove := d.replace("If it's lost for good", c)[0]
	switch {
	case !isMember && d.Etcd.HasQuorum() && !d.hasObject(c.Name) && d.everyMemberHasHost():
		f = finding(HostDown, Problem, name, "there's no response from "+theHosts+", which etcd doesn't list").detail(f.Detail)
		remove = byHand("If you no longer need it, delete its entry from %s.", d.Selection.file())
	case !d.hasDataToRecover(): // ha init and a restore need every controller in the file
		remove = d.deleteEntry()
	}
	return new(f.fix(powerOn()).otherwise(remove))
}

// hasDataToRecover reports whether a reachable controller has data that ha recover can continue with.
func (d *diagnosis) hasDataToRecover() bool {
	return slices.ContainsFunc(d.Controllers, d.mayHaveVotersData) && !d.anyIn(PhaseRestoring)
}

func (d *diagnosis) mayHaveVotersData(c Controller) bool {
	view := c.View(d.Etcd)
	return c.EtcdData && (view.Status.ID == 0 || view.IsVoter())
}

// quorumLoss returns the end of a sentence about a failed member, if etcd has no quorum.
func (d *diagnosis) quorumLoss() string {
	if d.Etcd.HasQuorum() || d.CA() == "" { // without a CA, there may never have been one
		return ""
	}
	return ", and etcd has lost its quorum"
}

// replace returns the actions that remove a failed controller, and then add it again.
func (d *diagnosis) replace(purpose string, c Controller) []Action {
	if !d.Etcd.HasQuorum() {
		return []Action{d.command(purpose, "recover")}
	}
	name := c.Target
	if member, found := c.Member(d.Etcd.Members); found {
		name = member.Argument()
	}
	args := []string{name}
	if strength := d.Etcd.Strength(); strength.Voters-strength.Healthy > 1 {
		args = append(args, "--allow-unhealthy")
	}
	if c.SSH == nil {
		args = append(args, "--edit-file=false") // its entry may have settings
	}
	return []Action{d.command(purpose, "eject", args...), d.join("", c)}
}

// rebuild returns the actions that give a controller a new etcd member. If possible, the host keeps everything else.
func (d *diagnosis) rebuild(purpose string, c Controller) []Action {
	if d.CanRebuild(c) {
		return []Action{d.command(purpose, "apply")}
	}
	return d.replace(purpose, c)
}

// CanRebuild reports whether ha apply can replace the etcd member of a controller whose data is damaged or missing. All
// other members have to be healthy, and no other command may have unfinished work.
func (s *Snapshot) CanRebuild(c Controller) bool {
	id := s.Identity()
	member, isMember := etcd.ByAddress(s.Etcd.Members, c.Address)
	isBusy := func(other Controller) bool {
		mark, _ := s.MemberMark(other)
		return mark != "" || other.Unfinished.Command() != "" || other.ID != c.ID && other.SSH != nil
	}
	return isMember && !member.Idle() && c.Listed && !c.Leaving && c.Installed() && c.MemberID == 0 &&
		id.HasCA(c.CA) && id.Controller(c).Ownership == Ours && etcd.CanRemove(s.Etcd, member.ID) == nil &&
		!slices.ContainsFunc(s.Controllers, isBusy)
}

// join returns the action that adds a controller. With a cluster file, it's the same for all controllers.
func (d *diagnosis) join(purpose string, c Controller) Action {
	if d.Selection.File != "" && c.Listed {
		return d.command(purpose, "join")
	}
	return d.command(purpose, "join", c.Target)
}

func (d *diagnosis) otherCluster(c Controller) *Finding {
	ours, found := d.Identity().rival(c)
	if !found {
		return nil
	}
	return new(finding(OtherCluster, Problem, c.Name, "%s belongs to a different cluster than %s", c.Name, ours.Name).
		fix(byHand("Correct the addresses in %s.", d.Selection.file())))
}

func (*diagnosis) failedDisk(c Controller) *Finding {
	if !diskFailed(c.Host) {
		return nil
	}
	return new(diskFinding(c.Host, k0s.ControllerService))
}

func (d *diagnosis) missingFile(c Controller) *Finding {
	switch {
	case len(c.Checkup.Missing) > 0:
		return new(d.missingFiles(c.Host))
	case c.LostCertificate:
		return new(lostCertificate(c.Host, d.command("", "restart")))
	}
	return nil
}

func (d *diagnosis) failedKubelet(c Controller) *Finding {
	switch {
	case !d.kubeletsCanReport() || d.busy():
	case c.Renamed != "" && !d.node(c.Kubelet.Node).Ready:
		d.explain(c.Kubelet.Node)
		return new(renamed(c.Host, Problem))
	case d.ControllerLacksNode(c):
		return new(d.missingNode(c.Host))
	}
	return nil
}

// moved finds a controller whose address isn't the one that etcd has for it.
func (d *diagnosis) moved(c Controller) *Finding {
	if !c.Address.IsValid() {
		return nil
	}
	correct := byHand("Correct its privateAddress in %s.", d.Selection.file())
	if !slices.Contains(c.Addresses, c.Address) {
		return new(finding(AddressWrong, Problem, c.Name, "no interface of %s has the address %s", c.Name, c.Address).
			fix(correct))
	}
	previous := c.PeerAddress.String()
	member, found := c.Member(d.Etcd.Members)
	switch {
	case !c.EtcdData || c.HasOtherHistory(d.Etcd) || found && member.Idle(): // only a voter can move
		return nil
	case found && !member.HasAddress(c.Address):
		previous = member.PeerHost()
	case !c.PeerAddress.IsValid() || c.PeerAddress == c.Address:
		return nil
	}
	if slices.ContainsFunc(c.Addresses, func(a netip.Addr) bool { return a.String() == previous }) {
		f := finding(AddressWrong, Problem, c.Name, "etcd uses the address %s for %s, not %s", previous, c.Name, c.Address)
		return new(f.fix(correct))
	}
	f := finding(AddressChanged, Problem, c.Name, "the IP address has changed on "+theHosts+"%s", d.quorumLoss()).
		detail(fmt.Sprintf("%s has %s now, but its etcd member has %s.", c.Name, c.Address, previous))
	if !d.Etcd.HasQuorum() {
		return new(f.fix(d.command("To continue with the most recent data", "recover")))
	}
	return new(f.fix(d.command("To use the new address", "apply")))
}

func (d *diagnosis) invalidConfig(c Controller) *Finding {
	if c.Config == nil {
		return nil
	}
	return new(finding(ConfigInvalid, Problem, c.Name, "%s is invalid on "+theHosts, k0s.ConfigPath).
		detail(c.Config.Text).fix(d.command("To replace it with the one in the cluster file", "apply")))
}

// startTime is how long k0s may take to start. It gives up if one of its components takes longer (k0s v1.36.3,
// pkg/component/manager).
const startTime = 2 * time.Minute

// Starting reports whether k0s has just started, and may still get ready by itself.
func (c Controller) Starting() bool {
	return c.Starts() && c.Uptime > 0 && c.Uptime < startTime && !c.Crashing && (c.API != nil || len(c.Missing) > 0)
}

func (d *diagnosis) notRunning(c Controller) *Finding {
	switch {
	case c.Service == "":
		return new(finding(ServiceMissing, Problem, c.Name, "k0s has data, but no service on "+theHosts).
			fix(d.command("To install it again", "apply")))
	case !c.Starts():
		return new(stopped(c.Host, k0s.ControllerService))
	case c.Starting() && (c.MemberID == 0 || d.Etcd.HasQuorum()): // without a quorum, it waits for the others
		return new(finding(K0sStarting, Problem, c.Name, "k0s is still starting on "+theHosts).
			fix(d.command("To wait for it", "status", "--wait=3m")))
	}
	return nil
}

// damagedData matches the errors with which etcd v3.5 to v3.7 refuses its own data. otherCause matches those of them that
// new data wouldn't solve.
var (
	damagedData = regexp.MustCompile(`(?i)\bwal(pb)?\b|bbolt|(invalid|open) database|corrupt|crc mismatch`)
	otherCause  = regexp.MustCompile(`(?i)\bflag\b|denied|no space|too many open|read-only|timeout|locked|memory`)
)

// RejectsData reports whether the last error in k0s's log says that etcd's data is damaged.
func (c Controller) RejectsData() bool {
	return damagedData.MatchString(c.LastError) && !otherCause.MatchString(c.LastError)
}

func (d *diagnosis) failedEtcd(c Controller) *Finding {
	view, responds := d.Etcd.Views[c.MemberID]
	if responds && len(view.Status.Errors) == 0 || responds && view.Status.Leader == 0 {
		return nil // checkMembers compares it with the others
	}
	f := finding(EtcdDown, Problem, c.Name, "etcd doesn't work on "+theHosts+"%s", d.quorumLoss()).detail(logged(c))
	switch member, _ := c.Member(d.Etcd.Members); {
	case responds:
		f.Detail = strings.Join(view.Status.Errors, "; ")
	case f.Detail == "" && d.Etcd.Unreachable[member.ID] != nil:
		f.Detail = d.Etcd.Unreachable[member.ID].Error()
	}
	switch {
	case !responds && c.API == nil: // an API server is only ready with its etcd, so a restart could cost the quorum
		f = finding(EtcdDown, Unknown, c.Name, "etcd seems to work on "+theHosts+", but didn't respond").detail(f.Detail)
		return new(f.fix(byHand("Try again. For a slow host, raise --request-timeout.")))
	case !responds && c.RejectsData():
		f = finding(EtcdDamaged, Problem, c.Name, "etcd's data is damaged on "+theHosts+"%s", d.quorumLoss()).detail(f.Detail)
		return new(f.fix(d.rebuild("To get a new copy from the others", c)...))
	case d.differs(c):
		return new(f.fix(d.restoreSettings()).otherwise(d.replace("If that doesn't help", c)...))
	}
	return new(f.fix(c.serviceAction("Solve the cause. To restart k0s", "restart", k0s.ControllerService)).
		otherwise(d.replace("If its data is damaged", c)...))
}

func (d *diagnosis) failedAPIServer(c Controller) *Finding {
	view := d.Etcd.Views[c.MemberID]
	if c.API == nil || view.Status.Leader == 0 || view.ReadErr != nil || d.isCorrupt() {
		return nil
	}
	f := finding(APIServerDown, Problem, c.Name, "the API server isn't ready on "+theHosts).detail(c.API.Text)
	if c.LastError != "" {
		f.Detail = logged(c)
	}
	return new(f.fix(d.restart(c)))
}

// restart returns the action that restarts k0s on a controller whose etcd member may be needed for the quorum.
func (d *diagnosis) restart(c Controller) Action {
	if d.differs(c) {
		return d.restoreSettings()
	}
	return d.command("Solve the cause. To restart k0s safely", "restart")
}

// differs reports whether a controller has other settings than the cluster file.
func (d *diagnosis) differs(c Controller) bool {
	return d.Settings != nil && slices.Contains(d.Settings.Hosts, c.Name)
}

func (d *diagnosis) restoreSettings() Action {
	return d.command("Its settings differ from the cluster file. To apply the file", "apply")
}

// logged returns the last error in k0s's log as a sentence, or "".
func logged(c Controller) string {
	if c.LastError == "" {
		return ""
	}
	return fmt.Sprintf("k0s's log on %s says: %s", c.Name, c.LastError)
}
