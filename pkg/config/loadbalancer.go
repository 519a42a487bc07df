package config

import (
	"cmp"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"time"
)

// LoadBalancer is the document of kind LoadBalancer. It describes HAProxy in front of the control plane, or a load
// balancer that the user manages. If there's no such document, Complete creates a LoadBalancer with what follows from
// k0s's configuration.
type LoadBalancer struct {
	Name         string
	Address      string // the address that clients and hosts connect to, which is also k0s's spec.api.externalAddress
	Hosts        []*HAProxyEntry
	Command      string // path of a program on the user's machine that changes the load balancer; only without Hosts
	Ports        Ports
	Balance      string
	Check        CheckMode
	ConfigPath   string // path of haproxy.cfg on the hosts
	Stats        Stats
	DrainTimeout time.Duration // how long open connections to a removed controller can continue
	Syncer       Syncer
	CPLB         bool // k0s's own control plane load balancing assigns the address to one of the controllers
	None         bool // there's no load balancer; commands set Address to the controller that they use
	Line         int  // line number in the file, or 0 if there's no document

	// ForWorkers has the addresses that kubelets may use with CPLB. Without an externalAddress, they may use any.
	ForWorkers []string `json:",omitempty"`
}

// fields declares the fields of the document.
func (lb *LoadBalancer) fields(m mapping) {
	documentFields(m, APIVersionLoadBalancer, KindLoadBalancer)
	nestedField(m, "metadata", func(m mapping) { textField(m, "name", &lb.Name, value.loadBalancerName) })
	nestedField(m, "spec", func(m mapping) {
		textField(m, "address", &lb.Address, value.loadBalancerAddress)
		listField(m, "hosts", &lb.Hosts, (*HAProxyEntry).fields)
		textField(m, "command", &lb.Command, value.local)
		nestedField(m, "ports", lb.Ports.fields)
		textField(m, "balance", &lb.Balance, value.balance)
		textField(m, "check", &lb.Check, func(v value) CheckMode { return oneOf(v, CheckReadyz, CheckTLS) })
		textField(m, "configPath", &lb.ConfigPath, value.configPath)
		nestedField(m, "stats", lb.Stats.fields)
		m.field("drainTimeout", func(v value) { lb.DrainTimeout = v.duration(DefaultDrainTimeout) }, func() any {
			if lb.DrainTimeout == 0 {
				return nil
			}
			return lb.DrainTimeout
		})
		nestedField(m, "syncer", lb.Syncer.fields)
	})
}

// APIServer returns the URL of the Kubernetes API at the load balancer.
func (lb *LoadBalancer) APIServer() string {
	return "https://" + net.JoinHostPort(lb.Address, strconv.Itoa(lb.Ports.KubeAPI))
}

// External reports whether the user manages the load balancer, so that we can't change it over SSH.
func (lb *LoadBalancer) External() bool { return len(lb.Hosts) == 0 && !lb.Internal() }

// Internal reports whether k0s works without an externalAddress, because there's no load balancer or only k0s's own.
func (lb *LoadBalancer) Internal() bool { return lb.CPLB || lb.None }

// HasHost reports whether one of the hosts has this address.
func (lb *LoadBalancer) HasHost(address string) bool {
	return slices.ContainsFunc(lb.Hosts, func(h *HAProxyEntry) bool { return SameAddress(h.Address(), address) })
}

// Staying returns the hosts without `reset: true`.
func (lb *LoadBalancer) Staying() []*HAProxyEntry {
	return slices.DeleteFunc(slices.Clone(lb.Hosts), func(h *HAProxyEntry) bool { return h.Reset })
}

// HAProxyEntry is an item of spec.hosts in the LoadBalancer document.
type HAProxyEntry struct {
	Conn           Connection
	PrivateAddress string
	Reset          bool // ha apply removes the host
	Line           int  // line number in the file, or 0 if it comes from a flag
}

func (h *HAProxyEntry) fields(m mapping) {
	h.Conn.fields(m)
	textField(m, "privateAddress", &h.PrivateAddress, value.peerAddress)
	boolField(m, "reset", &h.Reset, value.boolean)
	m.check(func(f fields) { h.Line = f.line })
}

// Address returns the address that the controllers use for the host, like Host.Address.
func (h *HAProxyEntry) Address() string { return addressOf(h.PrivateAddress, h.Conn) }

// SSHPort returns the host's SSH port. If the file has none, it returns the default.
func (h *HAProxyEntry) SSHPort() int { return cmp.Or(h.Conn.port(), defaultSSHPort) }

// Ports are the ports of a k0s control plane. They're the same on load balancers and controllers.
type Ports struct {
	KubeAPI        int
	Konnectivity   int // 0 if the controllers run without konnectivity
	ControllerJoin int
}

// List returns the ports that controllers and load balancers listen on.
func (p Ports) List() []int { return append(p.ForWorkers(), p.ControllerJoin) }

// ForWorkers returns the ports that workers connect to.
func (p Ports) ForWorkers() []int {
	if p.Konnectivity == 0 {
		return []int{p.KubeAPI}
	}
	return []int{p.KubeAPI, p.Konnectivity}
}

func (p *Ports) fields(m mapping) {
	portField(m, "kubeAPI", &p.KubeAPI, 0)
	portField(m, "konnectivity", &p.Konnectivity, 0)
	portField(m, "controllerJoin", &p.ControllerJoin, 0)
}

// CheckMode is the type of HAProxy's health checks for API servers.
type CheckMode string

// CheckReadyz checks each API server's /readyz with a client certificate. CheckTLS only checks the TLS handshake.
const (
	CheckReadyz CheckMode = "readyz"
	CheckTLS    CheckMode = "tls"
)

// Stats is HAProxy's statistics page.
type Stats struct {
	Listen   string // "[address]:port"
	Disabled bool
}

func (s *Stats) fields(m mapping) {
	textField(m, "listen", &s.Listen, value.listen)
	boolField(m, "disabled", &s.Disabled, value.boolean)
}

// Syncer has the settings for installing the syncer.
type Syncer struct {
	Enabled bool
	// Image is the image's name in a registry. ImageArchive is an OCI archive on the user's machine, which is copied to
	// the hosts. At most one of them is set. Default: the archive of the plugin's release.
	Image        string
	ImageArchive string
	Helper       string // path of ha-lb-helper on the user's machine; default: the plugin finds it
	User         string // SSH user of the syncer on the load balancer hosts; default: the user of their connection
	// Networks are the networks that the syncer can send traffic to. Default: the controllers' own addresses.
	Networks []netip.Prefix
	// MaxRemovalPercent limits how many healthy servers the syncer can remove at once. It can always remove one.
	MaxRemovalPercent int
}

func (s *Syncer) fields(m mapping) {
	boolField(m, "enabled", &s.Enabled, value.boolean)
	textField(m, "image", &s.Image, value.image)
	textField(m, "imageArchive", &s.ImageArchive, value.local)
	textField(m, "helper", &s.Helper, value.local)
	textField(m, "user", &s.User, value.hostUser)
	m.field("networks", func(v value) { s.Networks = v.networks() }, func() any { return s.Networks })
	numberField(m, "maxRemovalPercent", &s.MaxRemovalPercent, DefaultMaxRemovalPercent, 0, 100)
	m.check(s.checkImage)
}
