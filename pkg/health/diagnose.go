package health

import (
	"slices"
	"strings"
)

// Diagnosis is what's wrong with a control plane.
type Diagnosis struct {
	Findings Findings // problems first, and among them, causes before what they may have caused
	Rows     []Row
}

// Diagnose returns the causes why a control plane isn't healthy, but not their consequences. It looks at the hosts
// first, then at certificates, etcd, the API servers, the load balancers, and everything that needs them.
func Diagnose(s *Snapshot) Diagnosis {
	d := &diagnosis{Snapshot: s, explained: map[string]bool{}}
	for _, rule := range []func(){
		d.checkCommands, d.checkLeaving, d.checkMaintenance, d.checkHosts, d.checkControllers, d.checkSplit, d.checkMembers,
		d.checkDatabase, d.checkComponents, d.checkVersions, d.checkWorkloads, d.checkRisks, d.checkLease,
		d.checkKubeconfigs,
	} {
		rule()
	}
	var rows []Row
	for _, part := range []func() []Row{
		d.endpointRows, d.controllerRows, d.nodeRows, d.hostRows, d.syncerRows, d.settingsRows, d.backupRows, d.upgradeRows,
		d.rotationRows,
	} {
		for _, row := range part() {
			d.findings.add(row.Findings...)
			rows = append(rows, row)
		}
	}
	d.checkNodeServices()
	d.checkUnknown()
	switch {
	case len(d.findings.With(RestoreUnfinished)) > 0: // the objects are still the backup's, and may be about another cluster
		d.findings = d.findings.With(RestoreUnfinished, CommandRunning, SSHFailed, HostDown, BalancerDown, DiskFull,
			ClockSkew, OtherCluster)
	case len(d.findings.With(EtcdSplit)) > 0: // the other findings mix up two control planes
		d.findings = d.findings.With(EtcdSplit, CommandRunning, OtherCluster)
	}
	return Diagnosis{
		Findings: slices.Concat(d.findings.Of(Problem), d.findings.Of(Unknown), d.findings.Of(Warning)),
		Rows:     rows,
	}
}

// diagnosis is a snapshot with the findings so far.
type diagnosis struct {
	*Snapshot
	findings Findings
	// explained has the lower-case names of the hosts, members and Nodes for which there's a cause. Later rules don't
	// report what else fails there.
	explained map[string]bool
}

// blame adds a finding that explains everything that's wrong with a controller.
func (d *diagnosis) blame(c Controller, f Finding) {
	d.findings.add(f)
	d.explain(c.Name, c.Node)
	if member, found := c.Member(d.Etcd.Members); found {
		d.explain(member.Argument())
	}
}

func (d *diagnosis) explain(names ...string) {
	for _, name := range names {
		d.explained[strings.ToLower(name)] = name != ""
	}
}

func (d *diagnosis) isExplained(name string) bool { return d.explained[strings.ToLower(name)] }

// unexplained returns the controllers of this cluster for which there's no cause yet.
func (d *diagnosis) unexplained() []Controller {
	return slices.DeleteFunc(slices.Clone(d.Controllers), func(c Controller) bool {
		return c.SSH != nil || c.CA == "" || d.isExplained(c.Name)
	})
}

// writable reports whether etcd accepts changes. If it doesn't, most other parts fail, too.
func (d *diagnosis) writable() bool { return d.Etcd.HasQuorum() && len(d.Etcd.Alarms()) == 0 }

// objects returns what the API knows, which may be nothing.
func (d *diagnosis) objects() *Objects {
	if d.Objects == nil {
		return &Objects{}
	}
	return d.Objects
}

// command returns the action that runs one of our commands.
func (d *diagnosis) command(purpose, name string, args ...string) Action {
	return run(purpose, d.Selection.Command(name, args...)...)
}

// checkUnknown reports what couldn't be checked, unless another finding says why.
func (d *diagnosis) checkUnknown() {
	if len(d.findings.Errors()) > 0 {
		return
	}
	if cause := d.objects().Unknown; cause != nil {
		d.findings.add(finding(NotChecked, Unknown, "", "the objects in the cluster couldn't be read").detail(cause.Text))
	}
	for _, h := range d.Hosts() {
		if h.Unchecked != nil && !d.isExplained(h.Name) {
			d.findings.add(finding(NotChecked, Unknown, h.Name, "the files on "+theHosts+" couldn't be checked").
				detail(h.Unchecked.Text).fix(byHand("Look for a mount that hangs. For a slow host, raise --request-timeout.")))
		}
	}
	if d.Settings != nil && len(d.Settings.Unknown) > 0 {
		f := finding(NotChecked, Unknown, "", "the settings couldn't be compared with the cluster file")
		d.findings.add(f.detail(strings.Join(d.Settings.Unknown, "\n")))
	}
}

// withoutExplained returns the findings that aren't only about hosts for which there's a cause already.
func (d *diagnosis) withoutExplained(findings Findings) Findings {
	return slices.DeleteFunc(findings, func(f Finding) bool {
		return len(f.Hosts) > 0 && !slices.ContainsFunc(f.Hosts, func(name string) bool { return !d.isExplained(name) })
	})
}
