package config

import (
	"fmt"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"
)

const zoneLabel = "topology.kubernetes.io/zone"

// checkHosts checks the hosts against each other.
func (c *Cluster) checkHosts(spec value) {
	if !spec.present() {
		spec.fail("missing: list the hosts in spec.hosts")
		return
	}
	v := spec.find("hosts")
	if v.present() && v.node.Kind != yaml.SequenceNode {
		return // already reported
	}
	if len(c.Hosts) == 0 {
		v.fail("no hosts: add at least one with the role controller or controller+worker")
		return
	}
	for i, h := range c.Hosts {
		for _, other := range c.Hosts[:i] {
			findForwarded(&h.Conn, &other.Conn)
		}
	}
	for i, h := range c.Hosts {
		for j, other := range c.Hosts[:i] {
			checkPair(v.r, i, h, j, other)
		}
	}
	controllers := slices.DeleteFunc(c.Controllers(), func(h *HostEntry) bool { return h.Reset })
	rolesKnown := !slices.ContainsFunc(c.Hosts, func(h *HostEntry) bool { return h.Role == "" })
	switch {
	case len(controllers) > 0 || !rolesKnown:
	case len(c.Controllers()) > 0:
		v.fail("all controllers have `reset: true`: keep one, or delete the cluster with `kubectl ha reset`")
	default:
		v.fail("no controller: give at least one host the role controller or controller+worker")
	}
	if zone := commonZone(controllers); zone != "" && len(controllers) >= 3 {
		v.warn("all %d controllers have the label %s=%s, so the control plane fails with that zone: use several zones",
			len(controllers), zoneLabel, zone)
	}
}

// checkPair reports two entries with the same connection, address or hostname.
func checkPair(r *reader, i int, h *HostEntry, j int, other *HostEntry) {
	field := fmt.Sprintf("spec.hosts[%d]", i)
	first := fmt.Sprintf("spec.hosts[%d] in %s", j, r.layout.describe(other.Line))
	switch {
	case h.Conn.Address() != "" && h.Conn.key() == other.Conn.key():
		r.fail(h.Line, field, "%s is the same host as %s: remove one of the two", h.Conn, first)
	case h.Address() != "" && h.Address() == other.Address():
		r.fail(h.Line, field, "%s is also the address of %s: set a different privateAddress for each host", h.Address(),
			first)
	}
	if h.Hostname != "" && strings.EqualFold(h.Hostname, other.Hostname) {
		r.fail(h.Line, field+".hostname", "%s is also the name of %s: use a different name", h.Hostname, first)
	}
}

// commonZone returns the topology zone in the labels of all hosts, or "" if they're different.
func commonZone(hosts []*HostEntry) string {
	zone := ""
	for i, h := range hosts {
		z := h.Labels()[zoneLabel]
		if z == "" || i > 0 && z != zone {
			return ""
		}
		zone = z
	}
	return zone
}
