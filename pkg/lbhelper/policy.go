package lbhelper

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/netip"
	"slices"
	"strings"

	"github.com/kubectl-ha/kubectl-ha/pkg/haproxy"
	"github.com/kubectl-ha/kubectl-ha/pkg/lbhelper/wire"
)

// DefaultPolicyPath is the path of the policy.
const DefaultPolicyPath = "/etc/kubectl-ha/lb-helper.json"

// Defaults of a Policy.
const (
	DefaultMaxServers        = 16
	DefaultMaxRemovalPercent = 34
)

// Policy limits what the syncer can do on this host. It also has the settings of HAProxy's managed block, which the
// syncer can't change. Only root can write it.
type Policy struct {
	// Name is the load balancer's name in the cluster file and in the block's markers.
	Name        string            `json:"name"`
	Bind        netip.Addr        `json:"bind"`
	Ports       Ports             `json:"ports"`
	Balance     string            `json:"balance,omitempty"`
	Check       haproxy.CheckMode `json:"check,omitempty"`
	StatsListen string            `json:"statsListen,omitempty"`
	Spares      int               `json:"spares"`
	ConfigPath  string            `json:"configPath,omitempty"`
	SocketPath  string            `json:"socketPath,omitempty"`
	CAFile      string            `json:"caFile,omitempty"`
	ClientFile  string            `json:"clientFile,omitempty"`

	// VirtualAddress moves between the load balancers. The helper reports whether this host has it. It's invalid if
	// there's none.
	VirtualAddress netip.Addr `json:"virtualAddress,omitzero"`
	// Networks can contain the addresses of new servers. There's no default.
	Networks []netip.Prefix `json:"networks"`
	// MaxServers is the maximum number of servers in a backend.
	MaxServers int `json:"maxServers,omitempty"`
	// MaxRemovalPercent is the percentage of healthy servers that one request can remove. One server is always allowed.
	MaxRemovalPercent int `json:"maxRemovalPercent"`
}

// Ports are the ports of the frontends and of every server. Konnectivity is 0 if the controllers run without it.
type Ports struct {
	KubeAPI        int `json:"kubeAPI"`
	Konnectivity   int `json:"konnectivity"`
	ControllerJoin int `json:"controllerJoin"`
}

// ParsePolicy parses a policy. It must be a single JSON object without unknown fields.
func ParsePolicy(data []byte) (*Policy, error) {
	policy := &Policy{
		Ports: Ports(haproxy.Spec{}.WithDefaults().Ports), MaxServers: DefaultMaxServers,
		MaxRemovalPercent: DefaultMaxRemovalPercent,
	}
	decoder := json.NewDecoder(bytes.NewReader(data))
	decoder.DisallowUnknownFields()
	if err := decoder.Decode(policy); err != nil {
		return nil, err
	}
	if _, err := decoder.Token(); !errors.Is(err, io.EOF) {
		return nil, errors.New("unexpected data after the JSON object")
	}
	return policy, policy.validate()
}

func (p *Policy) validate() error {
	errs := []error{p.Spec().Validate()}
	if len(p.Networks) == 0 {
		errs = append(errs, errors.New("networks: add the controllers' networks, such as 10.10.0.0/16"))
	}
	for _, network := range p.Networks {
		if network != network.Masked() {
			errs = append(errs, fmt.Errorf("networks: %s isn't a network: use %s", network, network.Masked()))
		}
	}
	if p.MaxServers < 1 || p.MaxServers > wire.MaxServers {
		errs = append(errs, fmt.Errorf("maxServers: %d isn't between 1 and %d", p.MaxServers, wire.MaxServers))
	}
	if p.MaxRemovalPercent < 0 || p.MaxRemovalPercent > 100 {
		errs = append(errs, fmt.Errorf("maxRemovalPercent: %d isn't between 0 and 100", p.MaxRemovalPercent))
	}
	return errors.Join(errs...)
}

// Spec returns the settings of the managed block.
func (p *Policy) Spec() haproxy.Spec {
	return haproxy.Spec{
		Name: p.Name, Bind: p.Bind, Ports: haproxy.Ports(p.Ports), Balance: p.Balance, Check: p.Check,
		StatsListen: p.StatsListen, Spares: p.Spares, ConfigPath: p.ConfigPath, SocketPath: p.SocketPath,
		CAFile: p.CAFile, ClientFile: p.ClientFile,
	}.WithDefaults()
}

// check returns everything about the new servers that the policy doesn't allow, given the current state of HAProxy.
func (p *Policy) check(current *haproxy.Current, servers []haproxy.BackendServer) error {
	var errs []error
	if len(servers) > p.MaxServers {
		errs = append(errs, fmt.Errorf("%d servers exceed the limit of %d: raise maxServers in lb-helper.json on "+
			"this host", len(servers), p.MaxServers))
	}
	for _, s := range servers {
		allowed := slices.ContainsFunc(p.Networks, func(n netip.Prefix) bool { return n.Contains(s.Address) })
		if !allowed && !hasServer(current, s.Address) {
			errs = append(errs, fmt.Errorf("server %s: this host's policy doesn't allow the address %s: "+
				"add its network to spec.syncer.networks in the cluster file, and run kubectl ha apply",
				s.Name, s.Address))
		}
	}
	if !slices.ContainsFunc(servers, func(s haproxy.BackendServer) bool { return s.Active }) {
		errs = append(errs, haproxy.ErrNoActiveServer)
	}
	up, gone := removed(current, servers)
	if limit := wire.Removable(p.MaxRemovalPercent, up); len(gone) > limit {
		errs = append(errs, fmt.Errorf("can't remove %s at once: this host's policy allows removing %d of %d healthy "+
			"servers", strings.Join(gone, ", "), limit, up))
	}
	return errors.Join(errs...)
}

// hasServer says whether HAProxy already has a server with this address, in its file or its process. Such an address is
// always allowed.
func hasServer(current *haproxy.Current, address netip.Addr) bool {
	if slices.ContainsFunc(current.Slots, func(s haproxy.Slot) bool { return s.Used() && s.Address == address }) {
		return true
	}
	return current.Runtime != nil && slices.ContainsFunc(current.Spec.Backends(), func(b haproxy.Backend) bool {
		return slices.ContainsFunc(current.Runtime.Backend(b.Name), func(s haproxy.ServerState) bool {
			return s.Port == b.Port && s.Address == address
		})
	})
}

// removed returns how many addresses receive traffic now, and lists those that no longer will. Unhealthy servers don't
// count. If HAProxy is running but can't be queried, the enabled servers in its file count as healthy.
func removed(current *haproxy.Current, servers []haproxy.BackendServer) (up int, gone []string) {
	serving := map[netip.Addr]bool{}
	if current.Running && current.Runtime == nil {
		for _, s := range current.Slots {
			serving[s.Address] = serving[s.Address] || s.Enabled
		}
	}
	for _, backend := range current.Spec.Backends() {
		for _, s := range current.Runtime.Backend(backend.Name) {
			serving[s.Address] = serving[s.Address] || s.Up()
		}
	}
	for address, serves := range serving {
		if !serves {
			continue
		}
		up++
		keeps := func(want haproxy.BackendServer) bool { return want.Active && want.Address == address }
		if !slices.ContainsFunc(servers, keeps) {
			gone = append(gone, address.String())
		}
	}
	slices.Sort(gone)
	return up, gone
}
