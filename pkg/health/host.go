package health

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/kubectl-ha/kubectl-ha/pkg/etcd"
	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
)

// Limits for the free space on the disk with k0s's data. The kubelet already evicts pods when 10% are left.
const (
	lowDiskSpace = 1 << 30
	noDiskSpace  = 100 << 20 // etcd needs 64 MB for each file of its log
)

// checkHosts checks what all hosts have in common.
func (d *diagnosis) checkHosts() {
	d.findings.add(CheckClocks(d.Hosts())...)
	for _, h := range d.Hosts() {
		if h.Disk != nil && h.Disk.Free < lowDiskSpace && !diskFailed(h) {
			f := finding(DiskFull, Warning, h.Name, "less than 1 GB is free for %s on "+theHosts, h.Disk.Path)
			d.findings.add(f.fix(byHand("Delete files that you don't need, or make the disk larger.")))
		}
	}
	for _, h := range d.Workers {
		if f, found := d.workerCause(h); found && !d.isExplained(h.Node) {
			d.findings.add(f)
			d.explain(h.Name, h.Node)
		}
	}
}

// workerCause returns why a worker doesn't work, or can't be checked.
func (d *diagnosis) workerCause(w Worker) (Finding, bool) {
	switch h, id := w.Host, d.Identity(); {
	case h.SSH != nil && d.nodeIsDown(h.Node):
		f := finding(HostDown, Problem, h.Name, "there's no response from the worker %s", h.Name).detail(h.SSH.Text)
		return f.fix(powerOn()).otherwise(d.command("If it's lost for good", "eject", h.Node)), true
	case h.SSH != nil && h.SSH.Kind == Unreachable && (d.lacksNode(h) || d.isNew()):
		return sshFailed(h).otherwise(d.deleteEntry()), true
	case h.SSH != nil:
		return sshFailed(h), true
	case id.Exists() && id.Worker(w).Ownership == Foreign:
		return finding(OtherCluster, Problem, h.Name, "the worker %s belongs to a different cluster", h.Name).
			fix(byHand("Correct its address in %s.", d.Selection.file())).
			otherwise(byHand("If that cluster no longer exists, reset the worker with `%s`.", h.Folders.ResetCommand())), true
	case diskFailed(h):
		return diskFinding(h, k0s.WorkerService), true
	case h.Service == "":
		return finding(NotJoined, Warning, h.Name, "there's no worker on "+theHosts+" yet").
			fix(d.command("To add it", "apply")), !d.isNew()
	case !h.Starts():
		return stopped(h, k0s.WorkerService), true
	case !w.Joined() && (d.lacksNode(h) || d.nodeIsDown(h.Node)) && d.kubeletsCanReport() && !d.busy():
		return finding(JoinUnfinished, Problem, h.Name, "the worker %s hasn't finished joining", h.Name).
			fix(d.command("To finish that", "join", h.Target)), true
	case w.Bypasses && (d.nodeIsDown(h.Node) || d.lacksNode(h)) && d.kubeletsCanReport():
		return finding(NodeNotReady, Problem, h.Name, "the kubelet doesn't use the load balancer on "+theHosts).
			fix(d.command("To change that", "apply")), true
	case w.Joined() && id.HasCA(w.CA) && d.lacksNode(h) && d.kubeletsCanReport() && !d.busy():
		return finding(NodeNotReady, Problem, h.Name, "k0s runs on "+theHosts+", but there's no Node").
			detail("A kubelet only registers when it starts, and a restore deletes Nodes that are newer than the backup.").
			fix(h.serviceAction("To register it again", "restart", k0s.WorkerService)), true
	}
	return Finding{}, false
}

// lacksNode reports whether a worker is known to have no Node.
func (d *diagnosis) lacksNode(h Host) bool {
	return h.Node == "" && d.Objects != nil && d.Objects.Unknown == nil
}

func (d *diagnosis) deleteEntry() Action {
	return byHand("If it's lost for good, delete its entry from %s.", d.Selection.file())
}

func sshFailed(h Host) Finding {
	return finding(SSHFailed, Unknown, h.Name, "SSH to "+theHosts+" fails").detail(h.SSH.Text).
		fix(byHand("Check that ssh works from this machine, with the same user and key. For a slow host, raise " +
			"--request-timeout."))
}

func powerOn() Action {
	return byHand("Power it on, or repair its network. If it has a new address, write that into the cluster file.")
}

func stopped(h Host, service string) Finding {
	return finding(K0sStopped, Problem, h.Name, "k0s isn't running on "+theHosts).
		fix(h.serviceAction("To start it", "start", service))
}

func diskFailed(h Host) bool {
	return h.Disk != nil && (h.Disk.ReadOnly || h.Disk.NoInodes || h.Disk.Free < noDiskSpace)
}

func diskFinding(h Host, service string) Finding {
	state, repair := "is full", "Delete files that you don't need, or make the disk larger. Don't delete etcd's files."
	switch {
	case h.Disk.ReadOnly:
		state, repair = "is read-only", "Check the disk with dmesg and fsck, and mount it again."
	case h.Disk.NoInodes:
		state = "has no free inodes"
	}
	return finding(DiskFull, Problem, h.Name, "the disk for %s %s on "+theHosts, h.Disk.Path, state).
		fix(byHand("%s", repair)).otherwise(h.serviceAction("If k0s doesn't recover by itself", "restart", service))
}

// serviceAction returns the action that starts, restarts or enables a service.
func (h Host) serviceAction(purpose, verb, service string) Action {
	switch {
	case h.InitSystem != "openrc":
		return runOn(h.Name, purpose, "systemctl", verb, service)
	case verb == "enable":
		return runOn(h.Name, purpose, "rc-update", "add", service)
	}
	return runOn(h.Name, purpose, "rc-service", service, verb)
}

// maxClockOffset is the largest accepted difference between the clocks of two hosts. With a larger one, a new token or
// certificate isn't valid yet on another host. etcd already warns above 1 s.
const maxClockOffset = 5 * time.Second

// CheckClocks compares all clocks with the median one, so this machine's own clock doesn't matter.
func CheckClocks(hosts []Host) Findings {
	middle := medianClock(hosts)
	var findings Findings
	for _, h := range reachable(hosts) {
		apart := (h.ClockOffset - middle.ClockOffset).Abs()
		if apart-h.ClockOffsetError-middle.ClockOffsetError > maxClockOffset {
			f := finding(ClockSkew, Problem, h.Name, "the clock is wrong on "+theHosts).
				detail(fmt.Sprintf("%s is off by %s compared with %s.", h.Name, apart.Round(time.Second), middle.Name))
			findings.add(f.fix(byHand("Synchronize the clocks, for example with chrony or systemd-timesyncd.")))
		}
	}
	return findings
}

func reachable(hosts []Host) []Host {
	return slices.DeleteFunc(slices.Clone(hosts), func(h Host) bool { return h.SSH != nil })
}

// medianClock returns the host with the median clock, or the zero value if none is reachable. Between two such hosts,
// this machine's clock decides.
func medianClock(hosts []Host) Host {
	if hosts = reachable(hosts); len(hosts) == 0 {
		return Host{}
	}
	slices.SortStableFunc(hosts, func(a, b Host) int { return cmp.Compare(a.ClockOffset, b.ClockOffset) })
	earlier, later := hosts[(len(hosts)-1)/2], hosts[len(hosts)/2]
	if earlier.ClockOffset.Abs() < later.ClockOffset.Abs() {
		return earlier
	}
	return later
}

func (d *diagnosis) hostRows() []Row {
	row, hosts := Row{ID: "hosts", Title: "Hosts"}, d.Hosts()
	known := reachable(hosts)
	row.count(len(known), 0, len(hosts), "reachable")
	if len(CheckClocks(known)) > 0 {
		row.Degraded = true
	} else if len(known) > 1 {
		row.Summary += "; clocks in sync"
	}
	var free []int64
	for _, h := range known {
		if h.Disk != nil {
			free = append(free, h.Disk.Free)
		}
		row.Degraded = row.Degraded || diskFailed(h)
	}
	if len(free) > 0 {
		row.Summary += fmt.Sprintf("; at least %s of free disk space", gigabytes(slices.Min(free)))
	}
	return []Row{row}
}

// checkRisks warns of what works now, but not after the next reboot or failure.
func (d *diagnosis) checkRisks() {
	for _, c := range d.unexplained() {
		d.findings.add(d.expiring(c)...)
		if c.Disabled {
			d.findings.add(NotEnabled(c.Host, k0s.ControllerService))
		}
	}
	for _, h := range d.Workers {
		if h.Disabled && !d.isExplained(h.Name) {
			d.findings.add(NotEnabled(h.Host, k0s.WorkerService))
		}
	}
	for _, h := range d.Hosts() {
		if h.NeedsReboot && !d.isExplained(h.Name) {
			d.findings.add(finding(RebootNeeded, Warning, h.Name, "updates are waiting for a reboot on "+theHosts).
				fix(d.command("To reboot one host after the other", "reboot", "--if-needed")))
		}
	}
	d.checkZones()
	d.checkPerformance()
}

// NotEnabled returns the finding for a service that doesn't start at boot.
func NotEnabled(h Host, service string) Finding {
	return finding(K0sDisabled, Warning, h.Name, "%s doesn't start at boot on "+theHosts, service).
		fix(h.serviceAction("To change that", "enable", service))
}

// checkZones warns if etcd doesn't tolerate the loss of one zone. If all voters are in the same zone, the user doesn't
// expect that.
func (d *diagnosis) checkZones() {
	voters := etcd.Voters(d.Etcd.Members)
	inZone := map[string][]string{}
	for _, c := range d.Controllers {
		member, found := c.Member(d.Etcd.Members)
		if zone := cmp.Or(d.node(c.Node).Zone, c.Zone); found && !member.Learner && zone != "" {
			inZone[zone] = append(inZone[zone], c.Name)
		}
	}
	for _, zone := range slices.Sorted(maps.Keys(inZone)) {
		names := inZone[zone]
		if tolerated := etcd.Tolerates(voters); tolerated == 0 || len(names) <= tolerated || len(names) == voters {
			continue
		}
		for _, name := range names {
			f := finding(ZoneHasQuorum, Warning, name, theHosts+" are in the zone %s, so etcd loses its quorum with it", zone)
			d.findings.add(f.fix(byHand("Spread the controllers over three zones, with kubectl ha eject --replace-with.")))
		}
	}
}
