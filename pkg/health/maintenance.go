package health

import (
	"slices"
	"time"
)

// Values of kube.DrainAnnotation while ha maintenance or ha reboot has taken a host out of service.
const (
	MaintenanceMark = "kubectl ha maintenance start"
	RebootMark      = "kubectl ha reboot"
)

// BootTime is how long a server may take to reboot.
const BootTime = 20 * time.Minute

// OutOfService reports whether a value of kube.DrainAnnotation is from ha maintenance or ha reboot.
func OutOfService(mark string) bool { return mark == MaintenanceMark || mark == RebootMark }

// MemberMark returns a controller's value of kube.DrainAnnotation. Without an EtcdMember, found is false.
func (s *Snapshot) MemberMark(c Controller) (mark string, found bool) {
	member, found := c.Member(s.Etcd.Members)
	if !found {
		return "", false
	}
	o := (&diagnosis{Snapshot: s}).object(member.Name)
	return o.DrainedBy, o.Name != ""
}

// checkMaintenance explains the workers and load balancers that are out of service.
func (d *diagnosis) checkMaintenance() {
	for _, n := range d.objects().Nodes {
		if OutOfService(n.DrainedBy) && !d.isControllerNode(n.Name) { // any kubelet can annotate its Node
			eject := d.command("If it's lost for good", "eject", n.Name)
			d.findings.add(d.maintenance(n.Name, n.DrainedBy).otherwise(eject))
			d.explain(n.Name)
		}
	}
	if d.Endpoint == nil {
		return
	}
	for _, b := range d.Endpoint.Balancers {
		if mark := d.objects().Maintenance.Balancers[b.Target]; OutOfService(mark) {
			d.findings.add(d.maintenance(b.Name, mark))
			d.explain(b.Name)
		}
	}
}

// inMaintenance explains a controller that's out of service, unless etcd needs it for its quorum.
func (d *diagnosis) inMaintenance(c Controller) *Finding {
	mark, _ := d.MemberMark(c)
	if !OutOfService(mark) || !d.Etcd.HasQuorum() {
		return nil
	}
	member, _ := c.Member(d.Etcd.Members)
	f := d.maintenance(member.Argument(), mark)
	if !c.Listed && d.Selection.File != "" {
		f.Fix = append([]Action{byHand("Add its entry to %s.", d.Selection.File)}, f.Fix...)
	}
	mayBeBooting := mark == RebootMark && d.Taken.Sub(d.objects().Maintenance.Reboot.Updated) < BootTime
	if c.SSH != nil && !mayBeBooting {
		f.Otherwise = d.replace("If it's lost for good", c)[:1]
	}
	return &f
}

func (d *diagnosis) maintenance(name, mark string) Finding {
	end := d.command("To put it back in service", "maintenance", "end", name)
	switch {
	case mark == MaintenanceMark:
		return finding(Maintenance, Warning, name, "%s is out of service for maintenance", name).fix(end)
	case d.busy():
		return finding(Maintenance, Warning, name, "%s is rebooting", name).fix(byHand("Wait until it's back."))
	}
	return finding(Maintenance, Problem, name, "an unfinished reboot has left %s out of service", name).
		detail("To continue with the other hosts, too, run that command again.").fix(end)
}

// InMaintenance returns the findings about controllers that are out of service.
func InMaintenance(s *Snapshot) Findings {
	d := &diagnosis{Snapshot: s}
	var findings Findings
	for _, c := range s.Controllers {
		if f := d.inMaintenance(c); f != nil {
			f.Severity = Problem
			findings.add(*f)
		}
	}
	return findings
}

// BalancersInMaintenance is like InMaintenance, for the load balancers with these addresses.
func BalancersInMaintenance(s *Snapshot, addresses []string) Findings {
	d := &diagnosis{Snapshot: s}
	var findings Findings
	for address, mark := range d.objects().Maintenance.Balancers {
		if OutOfService(mark) && slices.Contains(addresses, address) {
			f := d.maintenance(address, mark)
			f.Severity = Problem
			findings.add(f)
		}
	}
	return findings
}

// ControllerOutOfService reports whether ha maintenance or ha reboot has taken the controller out of service.
func (s *Snapshot) ControllerOutOfService(c Controller) bool {
	mark, _ := s.MemberMark(c)
	return OutOfService(mark)
}

// WorkerOutOfService reports whether ha maintenance or ha reboot has taken the worker out of service.
func (s *Snapshot) WorkerOutOfService(w Worker) bool {
	n, _ := s.NodeOf(w.Host)
	return OutOfService(n.DrainedBy)
}
