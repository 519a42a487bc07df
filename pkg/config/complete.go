package config

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/kubectl-ha/kubectl-ha/pkg/ipaddr"
)

// Complete adds the load balancer hosts from SetLoadBalancer, gets the load balancer's ports and address from the
// Cluster document, and checks both documents against each other. Call it once before you use the file. The error has
// the type Problems. Complete adds its warnings to Warnings.
func (f *File) Complete() error {
	if problems := f.complete(); len(problems) > 0 {
		return f.layout.locate(problems)
	}
	return nil
}

// completion is the state of a Complete call.
type completion struct {
	*File
	lb                 *LoadBalancer
	problems, warnings Problems
}

func (f *File) complete() Problems {
	c := completion{File: f}
	if f.LoadBalancer == nil {
		f.LoadBalancer = newLoadBalancer()
		own := len(f.flags) == 0
		f.LoadBalancer.CPLB = own && f.Cluster.K0s.Config.CPLB()
		f.LoadBalancer.None = own && !f.LoadBalancer.CPLB && f.Cluster.K0s.Config.ExternalAddress() == ""
	}
	c.lb = f.LoadBalancer
	c.ownBalancing()
	c.hosts()
	c.forwarded()
	c.Cluster.ShareKeys(c.lb.Hosts)
	c.ports()
	c.address()
	c.machines()
	c.proxies()
	f.addWarnings(c.warnings)
	return c.problems
}

func (c *completion) fail(line int, field, format string, args ...any) {
	c.problems = append(c.problems, Problem{c.Name, line, field, fmt.Sprintf(format, args...)})
}

func (c *completion) warn(line int, field, format string, args ...any) {
	c.warnings = append(c.warnings, Problem{c.Name, line, field, fmt.Sprintf(format, args...)})
}

// ownBalancing checks k0s's own load balancing, and gets the control plane's address from it if there's no other load
// balancer.
func (c *completion) ownBalancing() {
	const network = "spec.k0s.config.spec.network."
	config := c.Cluster.K0s.Config
	switch {
	case c.lb.None:
		if len(c.Cluster.Workers()) > 0 && len(c.Cluster.Controllers()) > 1 && !config.NodeLocalLB() {
			c.warn(c.Cluster.Line, network+"nodeLocalLoadBalancing.enabled",
				"without a load balancer, workers depend on a single controller: set it to true")
		}
		return
	case !c.lb.CPLB && config.NodeLocalLB():
		c.fail(c.lines["k0s nllb"], network+"nodeLocalLoadBalancing.enabled", "node-local load balancing doesn't "+
			"work with an external load balancer: set it to false, or remove it")
	case !c.lb.CPLB && config.CPLB():
		c.warn(c.lines["k0s cplb"], network+"controlPlaneLoadBalancing.enabled", "with k0s's own control plane load "+
			"balancing, k0s doesn't update the endpoints of kubernetes.default: set it to false, unless you need its "+
			"virtual IP address")
	case !c.lb.CPLB:
		return
	case config.VirtualAddress() == "":
		c.fail(c.lines["k0s cplb"], network+"controlPlaneLoadBalancing",
			"no virtual address: set keepalived.vrrpInstances[0].virtualIPs")
	case isIP(config.ExternalAddress()) &&
		!slices.Contains(config.VirtualAddresses(), ipaddr.Canonical(config.ExternalAddress())):
		c.warn(c.lines["k0s externalAddress"], "spec.k0s.config.spec.api.externalAddress", "this isn't the virtual "+
			"address %s of k0s's own load balancing: correct it, unless something forwards its connections there",
			config.VirtualAddress())
	case len(c.Cluster.Workers()) > 0 && !config.NodeLocalLB() && config.ExternalAddress() == "":
		c.warn(c.lines["k0s cplb"], network+"nodeLocalLoadBalancing.enabled",
			"workers would depend on a single controller: set it to true")
	}
	if c.lb.CPLB {
		c.lb.Address = config.VirtualAddress()
		if external := config.ExternalAddress(); external != "" {
			c.lb.ForWorkers = append(config.VirtualAddresses(), external)
		}
	}
}

// hosts adds the hosts from the flags.
func (c *completion) hosts() {
	switch {
	case len(c.flags) > 0 && len(c.lb.Hosts) > 0:
		c.fail(c.lines["lb hosts"], "spec.hosts", "load balancer hosts are set here and with --lb: remove one of the two")
	case len(c.flags) > 0:
		for _, flag := range c.flags {
			c.lb.Hosts = append(c.lb.Hosts, flag.host)
		}
		c.flags = nil
	case c.lb.External() && c.lb.Address == "" && c.Cluster.K0s.Config.ExternalAddress() == "":
		c.fail(c.lines["lb hosts"], "spec.hosts", "no load balancer host: add at least one, pass --lb [USER@]HOST, or set "+
			"spec.address if you manage the load balancer yourself")
	}
	switch {
	case c.lb.Command != "" && !c.lb.External():
		c.fail(c.lines["lb command"], "spec.command", "this is only for load balancers without hosts: remove it, or "+
			"the hosts")
	case c.lb.Syncer.Enabled && c.lb.External():
		c.warn(c.lines["lb syncer"], "spec.syncer", "ignored: the syncer only updates HAProxy hosts, and there are none")
		c.lb.Syncer.Enabled = false
	}
}

// forwarded finds load balancer hosts whose address belongs to a gateway.
func (c *completion) forwarded() {
	for i, lb := range c.lb.Hosts {
		for _, other := range c.lb.Hosts[:i] {
			findForwarded(&lb.Conn, &other.Conn)
		}
		for _, h := range c.Cluster.Hosts {
			findForwarded(&lb.Conn, &h.Conn)
		}
	}
}

// ShareKeys makes load balancer hosts without a keyPath, such as those from --lb, try the keys of the cluster's hosts.
func (c *Cluster) ShareKeys(balancers []*HAProxyEntry) {
	var keys []string
	for _, h := range c.Hosts {
		if s := h.Conn.SSH; s != nil && s.KeyPath != "" && !slices.Contains(keys, s.KeyPath) {
			keys = append(keys, s.KeyPath)
		}
	}
	for _, h := range balancers {
		if s := h.Conn.SSH; s != nil && s.KeyPath == "" {
			s.OtherKeys = keys
		}
	}
}

// ports gets the ports from k0s's configuration. k0s uses the same ports for the controllers and the load balancer.
func (c *completion) ports() {
	config := c.Cluster.K0s.Config
	for _, port := range []struct {
		name        string
		balancer    *int
		controllers int
		k0sField    string
	}{
		{"kubeAPI", &c.lb.Ports.KubeAPI, config.APIPort(), "spec.api.port"},
		{"konnectivity", &c.lb.Ports.Konnectivity, config.KonnectivityPort(), "spec.konnectivity.agentPort"},
		{"controllerJoin", &c.lb.Ports.ControllerJoin, config.K0sAPIPort(), "spec.api.k0sApiPort"},
	} {
		if *port.balancer != 0 && *port.balancer != port.controllers {
			c.fail(c.lines["lb "+port.name], "spec.ports."+port.name,
				"%d has to be the same as spec.k0s.config.%s, which is %d: correct it, or remove it here",
				*port.balancer, port.k0sField, port.controllers)
		}
		*port.balancer = port.controllers
	}
	used := map[int]string{}
	for _, port := range []struct {
		number int
		name   string
		line   int
	}{
		{c.lb.Ports.KubeAPI, "spec.k0s.config.spec.api.port", c.lines["k0s port"]},
		{c.lb.Ports.ControllerJoin, "spec.k0s.config.spec.api.k0sApiPort", c.lines["k0s k0sApiPort"]},
		{c.lb.Ports.Konnectivity, "spec.k0s.config.spec.konnectivity.agentPort", c.lines["k0s agentPort"]},
		{c.statsPort(), "spec.stats.listen", c.lines["lb stats"]},
	} {
		if other, ok := used[port.number]; ok && port.number != 0 {
			c.fail(port.line, port.name, "%s also uses port %d: use another port", other, port.number)
		}
		used[port.number] = port.name
	}
}

func (c *completion) statsPort() int {
	if c.lb.Stats.Disabled || len(c.lb.Hosts) == 0 {
		return 0
	}
	n, err := strconv.Atoi(c.lb.Stats.Listen[strings.LastIndex(c.lb.Stats.Listen, ":")+1:])
	if err != nil {
		return 0 // Parse only accepts valid ports
	}
	return n
}

// address gets the load balancer's address from k0s's configuration, or from its only host.
func (c *completion) address() {
	external := ipaddr.Canonical(c.Cluster.K0s.Config.ExternalAddress())
	line := c.lines["lb address"]
	previous := "" // the address of a single controller, which the load balancer's address replaces
	if (c.lb.Address != "" || len(c.lb.Hosts) > 0) && c.lb.Address != external && c.isControllers(external) {
		previous, external = external, ""
	}
	staying := c.lb.Staying()
	switch {
	case c.lb.Address == "" && external != "":
		c.lb.Address, line = external, c.lines["k0s externalAddress"]
	case c.lb.Address == "" && len(staying) == 1 && staying[0].ownAddress() != "":
		c.lb.Address = staying[0].ownAddress()
	case c.lb.Address == "" && len(c.lb.Hosts) == 0:
		return // hosts or ownBalancing has reported it
	case c.lb.Address == "":
		c.fail(line, "spec.address", "the load balancer's address is unknown: set it here, or set "+
			"spec.k0s.config.spec.api.externalAddress")
		return
	case external != "" && external != c.lb.Address && !c.lb.CPLB:
		c.fail(line, "spec.address", "%s has to be the same as spec.k0s.config.spec.api.externalAddress in %s, "+
			"which is %s: correct or remove one of them", c.lb.Address,
			c.layout.describe(c.lines["k0s externalAddress"]), external)
	}
	if previous != "" {
		c.warn(c.lines["k0s externalAddress"], "spec.k0s.config.spec.api.externalAddress", "%s belongs to a "+
			"controller, so k0s gets the load balancer's address %s instead: write that here, too", previous, c.lb.Address)
	}
	for i, h := range c.Cluster.Hosts {
		switch {
		case h.Address() != c.lb.Address || c.isBalancer(h):
		case c.lb.External() && h.IsController() && len(c.Cluster.Controllers()) > 1:
			c.warn(line, "spec.address", "%s belongs to a single controller (spec.hosts[%d] in %s), so the "+
				"others don't help if it fails: use a load balancer, or a virtual IP address that moves between them",
				c.lb.Address, i, c.layout.describe(h.Line))
		case !c.lb.External():
			c.fail(line, "spec.address", "%s is the address of the cluster's spec.hosts[%d] in %s: "+
				"use the load balancer's own address", c.lb.Address, i, c.layout.describe(h.Line))
		}
	}
	konnectivity := ipaddr.WithoutBrackets(c.Cluster.K0s.Config.text("spec", "konnectivity", "externalAddress"))
	if konnectivity != "" && !SameAddress(konnectivity, c.lb.Address) {
		c.warn(c.lines["k0s konnectivity"], "spec.k0s.config.spec.konnectivity.externalAddress",
			"konnectivity agents connect to %s instead of the load balancer %s: remove this, unless it's intended",
			konnectivity, c.lb.Address)
	}
	for i, h := range c.lb.Hosts {
		switch {
		case h.ownAddress() != c.lb.Address:
		case h.Reset:
			c.fail(line, "spec.address", "%s belongs to a load balancer host with `reset: true` (spec.hosts[%d]): "+
				"choose another address, or keep that host", c.lb.Address, i)
		case len(staying) > 1:
			c.warn(line, "spec.address", "%s belongs to a single load balancer host (spec.hosts[%d]), so the others "+
				"don't help if that host fails: use a virtual IP address that moves between them", c.lb.Address, i)
		}
	}
}

// isControllers reports whether the address belongs to one of the controllers, as it often does in a cluster with a
// single controller.
func (c *completion) isControllers(address string) bool {
	return !c.lb.CPLB && slices.ContainsFunc(c.Cluster.Controllers(), func(h *HostEntry) bool {
		return SameAddress(h.Address(), address) && !c.isBalancer(h)
	})
}

// ownAddress returns the host's address like Address, but it can also be a name.
func (h *HAProxyEntry) ownAddress() string {
	if address := h.Address(); address != "" {
		return address
	}
	address := ipaddr.Canonical(h.Conn.Address())
	if IsHostName(address) && !looksLikeIPv4(address) && address != "localhost" {
		return address
	}
	return ""
}

// machines checks that each load balancer host is a separate machine, and not a controller.
func (c *completion) machines() {
	for i, lb := range c.lb.Hosts {
		field := fmt.Sprintf("spec.hosts[%d]", i)
		if lb.Line == 0 {
			field = "--lb"
		}
		for j, other := range c.lb.Hosts[:i] {
			if sameMachine(lb.Conn, lb.Address(), other.Conn, other.Address()) {
				c.fail(lb.Line, field, "%s is also load balancer host %d: remove one of the two", lb.Conn, j+1)
			}
		}
		for j, h := range c.Cluster.Hosts {
			if h.IsController() && sameMachine(lb.Conn, lb.Address(), h.Conn, h.Address()) {
				c.fail(lb.Line, field, "%s is also a controller (spec.hosts[%d] in %s), and HAProxy and k0s "+
					"would both need the ports %d, %d and %d: use another machine", lb.Conn, j, c.layout.describe(h.Line),
					c.lb.Ports.KubeAPI, c.lb.Ports.Konnectivity, c.lb.Ports.ControllerJoin)
			}
		}
	}
}

func (c *completion) isBalancer(h *HostEntry) bool {
	return slices.ContainsFunc(c.lb.Hosts, func(lb *HAProxyEntry) bool {
		return sameMachine(lb.Conn, lb.Address(), h.Conn, h.Address())
	})
}

func sameMachine(a Connection, aAddress string, b Connection, bAddress string) bool {
	return a.Address() != "" && a.key() == b.key() || aAddress != "" && aAddress == bAddress
}
