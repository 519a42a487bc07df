package health

import (
	"fmt"
	"net/netip"
	"slices"
	"time"

	"github.com/kubectl-ha/kubectl-ha/pkg/etcd"
	"github.com/kubectl-ha/kubectl-ha/pkg/haproxy"
	"github.com/kubectl-ha/kubectl-ha/pkg/ipaddr"
	"github.com/kubectl-ha/kubectl-ha/pkg/keepalived"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
)

// LoadBalancer is the state of HAProxy on one host.
type LoadBalancer struct {
	Host
	Running  bool
	Backends []string              // the managed ones; nil if HAProxy hasn't loaded them
	Servers  []haproxy.ServerState // of the running process
	Expires  time.Time             `json:",omitzero"` // end of the health checks' client certificate
	// KeepalivedStopped says that the host should run keepalived for the virtual address, but doesn't.
	KeepalivedStopped bool `json:",omitempty"`
	// NotIncluded says that keepalived's own configuration no longer includes the file with the virtual address.
	NotIncluded bool `json:",omitempty"`
	// Invalid says why HAProxy rejects the configuration that it would load now. It's only observed for ha status.
	Invalid *Cause `json:",omitempty"`
	// Setup is nil if the host couldn't be inspected.
	Setup *BalancerSetup `json:",omitempty"`

	// Only observed for reboots and maintenance.
	Active bool   `json:",omitempty"` // clients use it now
	Worker string `json:",omitempty"` // ID of the worker on the same host
}

// BalancerSetup is what kubectl-ha's files on a load balancer say about their cluster.
type BalancerSetup struct {
	Issuer     string        `json:",omitempty"` // fingerprint of the CA next to the health checks' client certificate
	Block      *ManagedBlock `json:",omitempty"` // nil if HAProxy's file has no valid one
	Unreadable bool          `json:",omitempty"` // HAProxy's file has an invalid managed block
}

// ManagedBlock is kubectl-ha's part of HAProxy's file.
type ManagedBlock struct {
	Name    string
	UsesCA  bool // for its health checks
	Servers []netip.Addr
}

// endpointRows checks what's in front of the controllers.
func (d *diagnosis) endpointRows() []Row {
	e := d.Endpoint
	if e == nil {
		return nil
	}
	var rows []Row
	switch {
	case e.URL == "":
		const summary = "none; kubectl connects to a single controller"
		return []Row{{ID: "load-balancers", Title: "Load balancers", Summary: summary}}
	case e.Forwarding != nil:
		rows = append(rows, e.Forwarding.Row())
	case len(e.Balancers) > 0:
		rows = append(rows, d.balancerRow())
	}
	if e.VirtualAddress != nil {
		rows = append(rows, e.VirtualAddress.Row(d.Selection))
	}
	if len(rows) == 0 || len(d.findings.With(NoControlPlane)) > 0 {
		return withoutFindings(rows)
	}
	if last := len(rows) - 1; last > 0 && rows[0].Err() != nil && len(e.VirtualAddress.Holders) == 0 {
		rows[last].Findings = nil // keepalived follows HAProxy
	}
	explained := slices.ContainsFunc(rows, func(r Row) bool { return len(r.Findings.Of(Problem)) > 0 })
	expired := len(d.findings.With(CertificateExpired, CAExpired)) > 0 // such a controller may still receive traffic
	if e.Reach != nil && !explained && !expired {
		rows[0].add(finding(APIUnreachable, Problem, "", "this machine can't reach the API at %s", e.URL).
			detail(e.Reach.Text).
			fix(byHand("Check the load balancer, and the firewalls between it and this machine.")).
			otherwise(e.VirtualAddress.resetRemoved()...))
	}
	if e.Detour != nil && !e.Detour.Unneeded && !explained && !expired {
		rows[0].add(onlyThroughSSH(e.URL, *e.Detour))
	}
	return rows
}

// onlyThroughSSH is only a warning without a proxy, because the user may know that kubectl needs a VPN or a bastion.
func onlyThroughSSH(url string, detour Detour) Finding {
	f := finding(OnlyThroughSSH, Warning, "", "this machine only reaches the API at %s through SSH to %s, so kubectl fails",
		url, detour.Via)
	if detour.Proxy == "" {
		return f.detail(detour.Text).fix(byHand("Check the routes and firewalls between this machine and the load balancer."))
	}
	host, _ := kube.ServerHost(url)
	f.Severity = Problem
	return f.detail(fmt.Sprintf("HTTPS_PROXY sends its requests to %s: %s", detour.Proxy, detour.Text)).
		fix(byHand("Add %s to NO_PROXY in your shell.", host))
}

func withoutFindings(rows []Row) []Row {
	for i := range rows {
		rows[i].Findings = nil
	}
	return rows
}

// balancerRow doesn't blame HAProxy for the servers of controllers that have a finding of their own.
func (d *diagnosis) balancerRow() Row {
	servers := d.expectedServers()
	row := LoadBalancers(d.Endpoint.Balancers, servers, d.Now(), d.Selection)
	for _, b := range d.Endpoint.Balancers {
		if b.Setup != nil && !b.Expires.IsZero() && d.Retired(b.Setup.Issuer) {
			row.Findings = row.Findings.Without(BackendDown)
			row.add(finding(CheckCertificate, Problem, b.Name, "the health checks have a CA that the cluster no longer uses on "+
				theHosts).fix(d.command("To give them the present one", "apply")))
		}
		if b.SSH == nil && len(row.Findings.About(b.Name).Of(Problem)) == 0 {
			row.add(d.checkNextStart(b, servers)...)
		}
	}
	if d.Endpoint.Reach == nil { // otherwise, clients need the load balancer that's out of service
		row.Findings = d.withoutExplained(row.Findings)
	}
	updating := d.findings.With(Interrupted, AddressChanged, MemberRemoved, StaleObject, JoinUnfinished, CommandRunning)
	updating = slices.DeleteFunc(updating, func(f Finding) bool { // an update and a reboot need all servers
		isReboot := f.Severity == Warning && d.objects().Maintenance.Reboot.Unfinished(d.Taken)
		return f.ID == Interrupted && (isReboot || firstCommand(f.Fix) == "apply")
	})
	if len(updating) > 0 || !d.Etcd.HasQuorum() { // their fixes also update HAProxy
		row.Findings = row.Findings.Without(HAProxyOutdated)
	}
	if unreachable := row.Findings.With(SSHFailed); len(unreachable) > 0 && d.Endpoint.Reach != nil {
		row.Findings = row.Findings.Without(SSHFailed)
		for _, name := range unreachable[0].Hosts {
			row.add(finding(BalancerDown, Problem, name, "there's no response from the load balancer on "+theHosts).
				detail(unreachable[0].Detail).fix(powerOn()).
				otherwise(byHand("If it's lost for good, set up a host with the same address."), d.command("", "apply")))
		}
	}
	return row
}

// checkNextStart finds the reasons why a load balancer that works now wouldn't do so after a reboot.
func (d *diagnosis) checkNextStart(b LoadBalancer, servers []haproxy.BackendServer) (findings Findings) {
	for _, service := range b.NotAtBoot {
		findings.add(NotEnabled(b.Host, service))
	}
	if b.NotIncluded {
		findings.add(finding(AddressUnassigned, Problem, b.Name, "keepalived.conf has lost the virtual address on "+theHosts).
			detail("It lacks the line `include " + keepalived.IncludedPath + "`. If a tool writes the file, add it there, too.").
			fix(d.command("To repair it", "apply")))
	}
	if diskFailed(b.Host) {
		findings.add(diskFinding(b.Host, "haproxy"))
	}
	for _, s := range servers {
		if s.Active && b.Setup != nil && b.Setup.Block != nil && !slices.Contains(b.Setup.Block.Servers, s.Address) {
			findings.add(finding(HAProxyOutdated, Problem, b.Name, "HAProxy loses a backend server at its next start on "+theHosts).
				detail(fmt.Sprintf("The file on %s has no server for %s.", b.Name, s.Name)).fix(d.command("To repair it", "apply")))
		}
	}
	return findings
}

// expectedServers returns a server for each member. It's active if nothing explains why it would receive no traffic.
func (d *diagnosis) expectedServers() []haproxy.BackendServer {
	var servers []haproxy.BackendServer
	working := d.Etcd.HasQuorum() && !d.isCorrupt() && !d.busy()
	for _, m := range d.Etcd.Members {
		address, err := ipaddr.Parse(m.PeerHost())
		if err != nil {
			continue
		}
		active := working && !m.Idle() && !d.isExplained(m.Argument())
		if object := d.object(m.Name); active && object.DrainedBy != "" {
			active = false
			const name = kube.DrainAnnotation
			d.findings.add(finding(BackendDrained, Warning, m.Name, "the annotation %s keeps traffic away from "+theHosts, name).
				fix(run("To end that", d.Selection.kubectl("annotate", "etcdmember", object.Name, name+"-")...)))
		}
		servers = append(servers, haproxy.BackendServer{Name: m.Name, Address: address.Unmap(), Active: active})
	}
	return servers
}

// StaysDrained reports whether a command that leaves a member alone must not enable its servers. Either it's out of
// service, or HAProxy would wait in vain for its health checks.
func (s *Snapshot) StaysDrained(member etcd.Member) bool {
	leavesItOut := func(b LoadBalancer) bool {
		own := b.serversAt(member.HasAddress)
		return len(own) == 0 && len(b.EnabledAddresses()) > 0 || slices.ContainsFunc(own, isDisabled)
	}
	c, _ := s.ControllerOf(member)
	isDown := !c.Serving() && !s.Etcd.Healthy(member)
	return OutOfService((&diagnosis{Snapshot: s}).object(member.Name).DrainedBy) ||
		isDown && s.Etcd.HasQuorum() && s.Endpoint != nil && slices.ContainsFunc(s.Endpoint.Balancers, leavesItOut)
}

// LoadBalancers returns the health of all HAProxy hosts. They should have a server for each controller, and no others.
// Servers that aren't active can be down or missing. Without controllers, it only checks whether HAProxy is running.
func LoadBalancers(balancers []LoadBalancer, controllers []haproxy.BackendServer, now time.Time,
	selection Selection) Row {
	row := Row{ID: "load-balancers", Title: "Load balancers"}
	repair := run("To repair it", selection.Command("apply")...)
	healthy, unchecked := 0, 0
	for _, b := range balancers {
		findings := b.check(controllers, now, repair)
		switch {
		case b.SSH != nil:
			unchecked++
		case len(findings.Errors()) == 0:
			healthy++
		}
		row.add(findings...)
	}
	row.count(healthy, unchecked, len(balancers), "healthy")
	return row
}

func (b LoadBalancer) check(controllers []haproxy.BackendServer, now time.Time, repair Action) Findings {
	left := b.Expires.Sub(now)
	certificate := finding(CheckCertificate, Warning, b.Name, "the client certificate for health checks %s on "+theHosts,
		Expiry(left)).fix(run("To renew it", repair.Command...))
	switch {
	case b.SSH != nil:
		return Findings{sshFailed(b.Host)}
	case b.Service == "absent":
		return Findings{finding(HAProxyStopped, Problem, b.Name, "HAProxy isn't installed on "+theHosts).fix(repair)}
	case b.Invalid != nil && (b.Running || b.Setup != nil && b.Setup.Block != nil): // otherwise, ha apply writes the file
		f := finding(HAProxyInvalid, Problem, b.Name, "HAProxy can't reload or start on "+theHosts+", because it rejects "+
			"its configuration").detail(b.Invalid.Text).fix(byHand("Correct that line."))
		if !b.Running {
			f.Fix = append(f.Fix, b.serviceAction("", "start", "haproxy"))
		}
		return Findings{f.otherwise(run("If it's in kubectl-ha's block", repair.Command...))}
	case !b.Running:
		return Findings{finding(HAProxyStopped, Problem, b.Name, "HAProxy isn't running on "+theHosts).
			fix(b.serviceAction("To start it", "start", "haproxy")).
			otherwise(run("If it doesn't start", repair.Command...))}
	case len(b.Backends) == 0:
		f := finding(HAProxyOutdated, Problem, b.Name, "HAProxy isn't configured for this control plane on "+theHosts)
		return Findings{f.fix(repair)}
	case !b.Expires.IsZero() && left < 0:
		certificate.Severity = Problem
		return Findings{certificate}
	}
	findings := b.compareServers(controllers, repair)
	if b.KeepalivedStopped {
		findings.add(finding(AddressUnassigned, Problem, b.Name, "keepalived isn't running on "+theHosts).
			fix(b.serviceAction("To start it", "start", "keepalived")).
			otherwise(run("If it doesn't start", repair.Command...)))
	}
	if !b.Expires.IsZero() && left < RenewBefore {
		findings.add(certificate)
	}
	return findings
}

// compareServers finds controllers that receive no traffic, and servers that aren't controllers.
func (b LoadBalancer) compareServers(controllers []haproxy.BackendServer, repair Action) Findings {
	var findings Findings
	outdated := func(format string, args ...any) {
		findings.add(finding(HAProxyOutdated, Problem, b.Name, "HAProxy has the wrong backend servers on "+theHosts).
			detail(fmt.Sprintf(format, args...)).fix(repair))
	}
	for _, c := range controllers {
		own := b.serversAt(func(address netip.Addr) bool { return address == c.Address })
		switch lines := haproxy.NotUp(b.Backends, b.Servers, []haproxy.BackendServer{c}); {
		case len(lines) == 0:
		case len(own) < len(b.Backends):
			outdated("%s has no server for %s.", b.Name, c.Name)
		case slices.ContainsFunc(own, isDisabled):
			findings.add(finding(BackendDrained, Problem, c.Name, "HAProxy on %s sends no traffic to "+theHosts, b.Name).
				fix(run("Unless you're working on it", repair.Command...)))
		default:
			findings.add(finding(BackendDown, Problem, c.Name, "the health checks of HAProxy on %s fail for "+theHosts, b.Name).
				detail(lines[0]).fix(byHand("If k0s runs there, repair the network between them, and check the firewalls.")))
		}
	}
	for _, s := range b.Servers {
		known := slices.ContainsFunc(controllers, func(c haproxy.BackendServer) bool { return c.Address == s.Address })
		inUse := !s.Unused() && b.isEnabled(s)
		if len(controllers) > 0 && !known && inUse {
			outdated("%s has a server for %s, which isn't a controller.", b.Name, s.Address)
		}
	}
	return findings
}

// serversAt returns the servers in the control plane's backends whose address matches.
func (b LoadBalancer) serversAt(matches func(netip.Addr) bool) []haproxy.ServerState {
	return slices.DeleteFunc(slices.Clone(b.Servers), func(s haproxy.ServerState) bool {
		return !matches(s.Address) || !slices.Contains(b.Backends, s.Backend)
	})
}

func isDisabled(s haproxy.ServerState) bool { return s.Admin != haproxy.Ready }

// EnabledAddresses returns the address of each enabled server in the control plane's backends.
func (b LoadBalancer) EnabledAddresses() []netip.Addr {
	var addresses []netip.Addr
	for _, s := range b.Servers {
		if b.isEnabled(s) {
			addresses = append(addresses, s.Address)
		}
	}
	return addresses
}

func (b LoadBalancer) isEnabled(s haproxy.ServerState) bool {
	return s.Admin == haproxy.Ready && slices.Contains(b.Backends, s.Backend)
}
