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
		if disk := worstDisk(h); disk != nil && disk.Free < lowDiskSpace && !diskFailed(h) {
			f := finding(DiskFull, Warning, h.Name, "less than 1 GB is free for %s on "+theHosts, disk.Path)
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
	case d.HasRetiredKeys(w) && !h.Leaving:
		return d.retiredKubelet(h), true
	case d.KubeletExpired(h) && !h.Leaving:
		return d.expiredKubelet(h), true
	case len(h.Checkup.Missing) > 0:
		return d.missingFiles(h), true
	case h.LostCertificate && !h.Leaving:
		return lostCertificate(h, d.command("", "apply")), true
	case !h.Starts():
		return stopped(h, k0s.WorkerService), true
	case !w.Joined() && (d.lacksNode(h) || d.nodeIsDown(h.Node)) && d.kubeletsCanReport() && !d.busy():
		return finding(JoinUnfinished, Problem, h.Name, "the worker %s hasn't finished joining", h.Name).
			fix(d.command("To finish that", "join", h.Target)), true
	case !w.Joined() && d.node(h.Node).Ready && !d.busy():
		return finding(FileMissing, Problem, h.Name, "k0s can't start again on "+theHosts+", because kubelet.conf is missing").
			fix(d.command("To join it again", "apply")), true
	case h.Renamed != "" && !d.node(h.Node).Ready && d.kubeletsCanReport():
		return renamed(h, Problem), true
	case w.Bypasses && (d.nodeIsDown(h.Node) || d.lacksNode(h)) && d.kubeletsCanReport():
		return d.bypassing(h, NodeNotReady, Problem), true
	case d.WorkerLacksNode(w) && d.kubeletsCanReport() && !d.busy():
		return d.missingNode(h), true
	}
	return Finding{}, false
}

func (d *diagnosis) bypassing(h Host, id ID, severity Severity) Finding {
	return finding(id, severity, h.Name, "the kubelet doesn't use the load balancer on "+theHosts).
		fix(d.command("To change that", "apply"))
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

func (d *diagnosis) missingFiles(h Host) Finding {
	return finding(FileMissing, Problem, h.Name, "k0s can't start again on "+theHosts+" without %s", List(h.Checkup.Missing)).
		fix(byHand("Copy what's missing from another host. Don't reboot before that.")).
		otherwise(d.command("If the cluster file provides it", "apply"))
}

// disksOf returns the disks that a host's services write to. Several of them can be the same.
func disksOf(h Host) []k0s.Disk {
	if h.Disk == nil {
		return h.Checkup.Disks
	}
	return append([]k0s.Disk{*h.Disk}, h.Checkup.Disks...)
}

func hasFailed(disk k0s.Disk) bool { return disk.ReadOnly || disk.NoInodes || disk.Free < noDiskSpace }

func diskFailed(h Host) bool { return slices.ContainsFunc(disksOf(h), hasFailed) }

// worstDisk returns the first disk that has failed, or else the first one that's almost full, or else the first one. It's
// nil if none is known.
func worstDisk(h Host) *k0s.Disk {
	disks := disksOf(h)
	for _, isWorst := range []func(k0s.Disk) bool{
		hasFailed, func(disk k0s.Disk) bool { return disk.Free < lowDiskSpace }, func(k0s.Disk) bool { return true },
	} {
		if i := slices.IndexFunc(disks, isWorst); i >= 0 {
			return &disks[i]
		}
	}
	return nil
}

func diskFinding(h Host, service string) Finding {
	state, repair, disk := "is full", "Delete files that you don't need, or make the disk larger.", worstDisk(h)
	if service == k0s.ControllerService {
		repair += " Don't delete etcd's files."
	}
	switch {
	case disk.ReadOnly:
		state, repair = "is read-only", "Check the disk with dmesg and fsck, and mount it again."
	case disk.NoInodes:
		state = "has no free inodes"
	}
	return finding(DiskFull, Problem, h.Name, "the disk for %s %s on "+theHosts, disk.Path, state).
		fix(byHand("%s", repair)).otherwise(h.serviceAction("If it doesn't recover by itself", "restart", service))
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
		for _, disk := range disksOf(h) {
			free = append(free, disk.Free)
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
		if d.Route.OnControllers && slices.Contains(c.NotAtBoot, "keepalived") {
			d.findings.add(NotEnabled(c.Host, "keepalived"))
		}
	}
	for _, h := range d.Workers {
		if h.Disabled && !d.isExplained(h.Name) {
			d.findings.add(NotEnabled(h.Host, k0s.WorkerService))
		}
		if h.Bypasses && h.Joined() && !d.isExplained(h.Name) && d.node(h.Node).Ready {
			d.findings.add(d.bypassing(h.Host, SettingsDiffer, Warning))
		}
	}
	for _, h := range d.Hosts() {
		if !d.isExplained(h.Name) {
			d.checkNextBoot(h)
		}
	}
	d.checkZones()
	d.checkPerformance()
}

// checkNextBoot warns of what a reboot changes on any host.
func (d *diagnosis) checkNextBoot(h Host) {
	if h.NeedsReboot {
		d.findings.add(finding(RebootNeeded, Warning, h.Name, "updates are waiting for a reboot on "+theHosts).
			fix(d.command("To reboot one host after the other", "reboot", "--if-needed")))
	}
	if h.Renamed != "" {
		d.findings.add(renamed(h, Warning))
	}
	disks := disksOf(h)
	if i := slices.IndexFunc(disks, func(disk k0s.Disk) bool { return disk.InMemory }); i >= 0 {
		d.findings.add(finding(DataInMemory, Warning, h.Name, "a reboot deletes %s on "+theHosts, disks[i].Path).
			fix(byHand("It's on a tmpfs. Move it to a disk while k0s is stopped.")))
	}
}

// NotEnabled returns the finding for a service that doesn't start at boot.
func NotEnabled(h Host, service string) Finding {
	id := ServiceDisabled
	if service == k0s.ControllerService || service == k0s.WorkerService {
		id = K0sDisabled
	}
	return finding(id, Warning, h.Name, "%s doesn't start at boot on "+theHosts, service).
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
