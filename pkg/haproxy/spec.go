// Package haproxy manages the part of an HAProxy configuration that serves a k0s control plane. This is a marked block
// in haproxy.cfg. Its servers are added and removed through HAProxy's runtime API, without a reload.
//
// The file functions (render, block, adopt, diff) are pure functions on bytes. They never change anything outside the
// block. The runtime functions read HAProxy's state, plan the changes, and apply them.
package haproxy

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"github.com/kubectl-ha/kubectl-ha/pkg/ipaddr"
)

// CheckMode says how HAProxy checks the health of an API server.
type CheckMode string

const (
	// CheckReadyz requests /readyz with a client certificate. It detects a server that hangs, is still starting or has
	// lost etcd.
	CheckReadyz CheckMode = "readyz"
	// CheckTLS only does a TLS handshake, which proves that the process accepts connections.
	CheckTLS CheckMode = "tls"
)

// Defaults of a Spec.
const (
	DefaultKubeAPIPort        = 6443
	DefaultKonnectivityPort   = 8132
	DefaultControllerJoinPort = 9443
	DefaultBalance            = "leastconn"
	DefaultStatsListen        = ":9000"
	DefaultConfigPath         = "/etc/haproxy/haproxy.cfg"
	// DefaultSocketPath is in the home directory of the haproxy user, which the packages of Debian, RHEL, SUSE and Arch
	// all create. /run/haproxy only exists on Debian. HAProxy opens the socket as root before it enters its chroot.
	// This folder often is the chroot, but mode 600 prevents the unprivileged worker from connecting to the socket. On
	// RHEL, the folder's SELinux type lets HAProxy create sockets. The distribution's own stats socket is there too.
	DefaultSocketPath = "/var/lib/haproxy/kubectl-ha.sock"
	DefaultCAFile     = "/etc/kubectl-ha/ca.crt"
	DefaultClientFile = "/etc/kubectl-ha/client.pem"
)

// ClientUser is the user in the client certificate for health checks. It has no groups. By default, Kubernetes lets
// every authenticated user read /readyz.
const ClientUser = "kubectl-ha-haproxy"

// Ports are the TCP ports of a control plane. They're the same on the load balancer and on every controller.
// Konnectivity is 0 if the controllers run without it.
type Ports struct {
	KubeAPI        int
	Konnectivity   int
	ControllerJoin int
}

// Spec has the settings of the managed block, without its servers.
type Spec struct {
	// Name is the load balancer's name in the cluster file and in the markers.
	Name string
	// Bind is the address that the frontends listen on. The zero Addr means all IPv4 addresses, like `bind :6443`. The
	// unspecified IPv6 address (::) means all IPv4 and IPv6 addresses.
	Bind    netip.Addr
	Ports   Ports
	Balance string
	Check   CheckMode
	// StatsListen is the address of the statistics page ("host:port" or ":port"). If it's empty, there's no such page.
	StatsListen string
	// Spares is the number of unused server lines in a new block. Controllers can take them later without a reload.
	Spares     int
	ConfigPath string
	// SocketPath is our own socket for the runtime API on the HAProxy host.
	SocketPath string
	// CAFile (the cluster's CA) and ClientFile (certificate and key) are PEM files on the HAProxy host for CheckReadyz.
	// If CAFile is empty, HAProxy doesn't verify the API servers' certificates.
	CAFile     string
	ClientFile string
	// NoLog leaves out log formats, for a file without log targets. FitTo sets it.
	NoLog bool
}

// BackendServer is a controller as HAProxy sees it. It has one server line in each backend.
type BackendServer struct {
	Name    string
	Address netip.Addr
	// Active says that the server should receive traffic.
	Active bool
}

// Slot is one server line of the block. It's the same in every backend. HAProxy can't rename servers at run time, so a
// slot is identified by its address. Its name is only for people who read the statistics page.
type Slot struct {
	// Index counts the server lines of a backend from 0.
	Index int
	Name  string
	// Address is the controller's address. The zero Addr means that the slot is unused.
	Address netip.Addr
	// Enabled is false for a line with the word `disabled`. HAProxy starts with this server in maintenance.
	Enabled bool
}

// Backend is a section of the block that contains the slots.
type Backend struct {
	Name string
	// Port is the port of the servers.
	Port int
}

// Names of the sections in the block, which are the same as in k0s's HAProxy guide. KubeAPIOpenBackend has the same
// servers as KubeAPIBackend, but only checks TLS. It's used while no API server is ready.
const (
	KubeAPIFrontend        = "kubeAPI"
	KonnectivityFrontend   = "konnectivity"
	ControllerJoinFrontend = "controllerJoinAPI"
	KubeAPIBackend         = "kubeAPI_backend"
	KubeAPIOpenBackend     = "kubeAPI_open"
	KonnectivityBackend    = "konnectivity_backend"
	ControllerJoinBackend  = "controllerJoinAPI_backend"
	StatsSection           = "kubectl_ha_stats"
)

// WithDefaults sets empty fields to their defaults, except for StatsListen, Bind and Spares, whose zero values have a
// meaning.
func (s Spec) WithDefaults() Spec {
	setString := func(p *string, v string) {
		if *p == "" {
			*p = v
		}
	}
	if s.Ports == (Ports{}) {
		s.Ports = Ports{DefaultKubeAPIPort, DefaultKonnectivityPort, DefaultControllerJoinPort}
	}
	setString(&s.Balance, DefaultBalance)
	setString(&s.ConfigPath, DefaultConfigPath)
	setString(&s.SocketPath, DefaultSocketPath)
	if s.Check == "" {
		s.Check = CheckReadyz
	}
	if s.Check == CheckReadyz {
		setString(&s.ClientFile, DefaultClientFile)
	}
	return s
}

// Backends lists the sections that contain the slots, in the order of the file. Each change of the servers has to be
// made in all of them.
func (s Spec) Backends() []Backend {
	backends := []Backend{{KubeAPIBackend, s.Ports.KubeAPI}}
	if s.Check == CheckReadyz {
		backends = append(backends, Backend{KubeAPIOpenBackend, s.Ports.KubeAPI})
	}
	if s.Ports.Konnectivity != 0 {
		backends = append(backends, Backend{KonnectivityBackend, s.Ports.Konnectivity})
	}
	return append(backends, Backend{ControllerJoinBackend, s.Ports.ControllerJoin})
}

// BackendNames returns the names of the managed backends.
func (s Spec) BackendNames() []string {
	var names []string
	for _, backend := range s.Backends() {
		names = append(names, backend.Name)
	}
	return names
}

// SpareHost and SparePort are the address of unused server lines. Nothing listens on that port. It can't be the port of
// a frontend, because HAProxy would then connect to itself.
const (
	SpareHost = "127.0.0.1"
	SparePort = 1
)

// Used says whether the slot belongs to a controller.
func (s Slot) Used() bool { return s.Address.IsValid() }

// SpareName returns the neutral name for the slot with this index.
func SpareName(index int) string { return "slot" + strconv.Itoa(index+1) }

// neutral says whether it's the name of an unused slot (see SpareName and distinct).
func neutral(name string) bool {
	number, found := strings.CutPrefix(name, "slot")
	return found && strings.Trim(number, "0123456789-") == ""
}

// NewSlots returns the slots of a new block: first the servers in their order, then unused ones.
func NewSlots(servers []BackendServer, spares int) []Slot {
	slots := make([]Slot, 0, len(servers)+spares)
	names := map[string]bool{}
	for i, server := range servers {
		slots = append(slots, Slot{Index: i, Name: server.Name, Address: server.Address, Enabled: server.Active})
		names[server.Name] = true
	}
	for i := len(servers); i < len(servers)+spares; i++ {
		number := i
		for names[SpareName(number)] {
			number++
		}
		names[SpareName(number)] = true
		slots = append(slots, Slot{Index: i, Name: SpareName(number)})
	}
	return slots
}

// ValidName says whether HAProxy accepts the name for a section or server (see invalid_char in its source).
func ValidName(name string) bool {
	return name != "" && !strings.ContainsFunc(name, func(r rune) bool {
		return (r < 'A' || r > 'Z') && (r < 'a' || r > 'z') && (r < '0' || r > '9') && !strings.ContainsRune("-_.:", r)
	})
}

// Validate returns everything that's wrong with the spec. Balance must distribute connections over all servers. With
// `source`, each konnectivity agent would only reach one of them, but it has to reach all.
func (s Spec) Validate() error {
	var errs []error
	problem := func(format string, args ...any) { errs = append(errs, fmt.Errorf(format, args...)) }
	if !ValidName(s.Name) {
		problem("load balancer name %q: can only have letters, digits and .:-_", s.Name)
	}
	seen := map[int]bool{}
	ports := []int{s.Ports.KubeAPI, s.Ports.ControllerJoin}
	if s.Ports.Konnectivity != 0 {
		ports = append(ports, s.Ports.Konnectivity)
	}
	if s.StatsListen != "" {
		host, text, err := net.SplitHostPort(s.StatsListen)
		port, portErr := strconv.Atoi(text)
		_, hostErr := ipaddr.Parse(host)
		if err != nil || portErr != nil || host != "" && host != "*" && hostErr != nil {
			problem("stats listen %q: must be ADDRESS:PORT or :PORT", s.StatsListen)
		} else {
			ports = append(ports, port)
		}
	}
	for _, p := range ports {
		if p < 1 || p > 65535 {
			problem("port %d: must be 1 to 65535", p)
		}
		if seen[p] {
			problem("port %d: used twice", p)
		}
		seen[p] = true
	}
	balances := []string{"leastconn", "roundrobin", "static-rr", "first", "random"}
	if !slices.Contains(balances, s.Balance) {
		problem("balance %q: must be one of %s", s.Balance, strings.Join(balances, ", "))
	}
	if s.Check != CheckReadyz && s.Check != CheckTLS {
		problem("check %q: must be %s or %s", s.Check, CheckReadyz, CheckTLS)
	}
	if s.Spares < 0 {
		problem("spare servers %d: must not be negative", s.Spares)
	}
	path := func(what, path string, needed bool) {
		special := func(r rune) bool { return r <= ' ' || strings.ContainsRune(`"'\#$`, r) }
		if path == "" && !needed {
			return
		}
		if !strings.HasPrefix(path, "/") || strings.ContainsFunc(path, special) {
			problem("%s %q: must be an absolute path without spaces, quotes, backslashes, # or $", what, path)
		}
	}
	path("runtime socket", s.SocketPath, true)
	path("CA file", s.CAFile, false)
	path("client certificate file", s.ClientFile, s.Check == CheckReadyz)
	return errors.Join(errs...)
}
