// Package keepalived generates the configuration with which keepalived assigns a virtual address to one of several load
// balancers. The configuration is in a file of its own, so the user's instances stay as they are.
package keepalived

import (
	"bytes"
	_ "embed"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"text/template"

	"github.com/kubectl-ha/kubectl-ha/pkg/shell"
)

const (
	// IncludedPath is the file with the instance for the virtual address. keepalived's own configuration file includes
	// it.
	IncludedPath = "/etc/kubectl-ha/keepalived.conf"
	// StatePath is a file that contains 0 while HAProxy is running, and 1 otherwise. keepalived reacts immediately if
	// it changes.
	StatePath = "/run/kubectl-ha-haproxy"
	// LeaveCommand is what users run on a host, so that it no longer takes the virtual address. Their own instances keep
	// running. The file stays, because keepalived's own configuration includes it.
	LeaveCommand = "truncate -s 0 " + IncludedPath + " && systemctl try-reload-or-restart keepalived"
)

// Router is a load balancer that takes part in VRRP.
type Router struct {
	Name string // for errors
	// Address is its own address, which is preferred to others in the same network. It may be invalid.
	Address    netip.Addr
	Interfaces map[string][]netip.Prefix // the addresses of each interface
	Included   []byte                    // the file at IncludedPath; nil if there's none
	Others     []byte                    // all other configuration files of keepalived
}

// Instance is a host's part of the VRRP instance that assigns the virtual address.
type Instance struct {
	Address   netip.Prefix   // the virtual address, with the prefix length of the host's network
	Previous  []netip.Prefix // virtual addresses that clients may still use
	Interface string         // has Source, and gets the virtual address
	Source    netip.Addr     // the host's own address
	Peers     []netip.Addr   // the sources of the other hosts
	RouterID  int            // the same on all hosts
	Priority  int            // the highest one becomes the first holder
}

// The instances have the priorities 250, 240, … in the order of the hosts. High priorities shorten the time until
// another host takes over. Different ones make sure that only one does.
const (
	firstPriority = 250
	priorityStep  = 10
	maxHosts      = 10
)

// Plan returns the instance of each host, in the same order. The virtual address must be in a network that all hosts
// have in common, and so must the previous ones.
func Plan(address netip.Addr, hosts []Router, previous ...netip.Addr) ([]Instance, error) {
	if len(hosts) > maxHosts {
		return nil, fmt.Errorf("a virtual address supports up to %d load balancers", maxHosts)
	}
	id, err := routerID(hosts)
	if err != nil {
		return nil, err
	}
	var instances []Instance
	var outside []string
	for i, h := range hosts {
		instance := Instance{RouterID: id, Priority: firstPriority - i*priorityStep}
		for _, name := range slices.Sorted(maps.Keys(h.Interfaces)) {
			for _, own := range h.Interfaces[name] {
				// An interface can also have other virtual addresses, which may move.
				preferred := !instance.Source.IsValid() || own.Addr() == h.Address
				if own.Addr() != address && !slices.Contains(previous, own.Addr()) && own.Contains(address) && preferred {
					instance.Interface, instance.Source = name, own.Addr()
					instance.Address = netip.PrefixFrom(address, own.Bits())
				}
			}
		}
		if !instance.Source.IsValid() {
			outside = append(outside, h.Name)
		}
		instances = append(instances, instance)
	}
	if len(outside) > 0 {
		return nil, fmt.Errorf("the virtual address %s isn't in a network of %s: choose an address in a network that "+
			"all load balancers have in common", address, strings.Join(outside, ", "))
	}
	for i := range instances {
		for _, a := range previous {
			if !instances[i].Address.Contains(a) {
				return nil, fmt.Errorf("the virtual address %s isn't in the same network as the previous one, %s, which "+
					"has to keep working: choose an address in that network", address, a)
			}
			instances[i].Previous = append(instances[i].Previous, netip.PrefixFrom(a, instances[i].Address.Bits()))
		}
		for j, other := range instances {
			if i != j {
				instances[i].Peers = append(instances[i].Peers, other.Source)
			}
		}
	}
	return instances, nil
}

var idPattern = regexp.MustCompile(`(?m)^[^#!\n]*\bvirtual_router_id\s+(\d+)`)

// routerIDs lists the router IDs in a configuration file.
func routerIDs(config []byte) []int {
	var ids []int
	for _, match := range idPattern.FindAllSubmatch(config, -1) {
		if id, err := strconv.Atoi(string(match[1])); err == nil {
			ids = append(ids, id)
		}
	}
	return ids
}

// routerID returns the router ID that the hosts already have, or the first one that none of their other instances uses.
func routerID(hosts []Router) (int, error) {
	var own, others []int
	for _, h := range hosts {
		own, others = append(own, routerIDs(h.Included)...), append(others, routerIDs(h.Others)...)
	}
	const first, last = 51, 255
	// A single host's invalid ID must not break the others.
	candidates := slices.DeleteFunc(own, func(id int) bool { return id < 1 || id > last })
	for id := first; id <= last; id++ {
		candidates = append(candidates, id)
	}
	for _, id := range candidates {
		if !slices.Contains(others, id) {
			return id, nil
		}
	}
	return 0, errors.New("keepalived's other instances use all router IDs")
}

//go:embed keepalived.conf.template
var configTemplate string

// Config returns the content of the file at IncludedPath.
func (i Instance) Config() []byte { return i.config(true) }

// TestConfig returns the same without the virtual address. Then the active host only has the address in Loopback, which
// shows whether VRRP works without affecting the network.
func (i Instance) TestConfig() []byte { return i.config(false) }

// Loopback returns a loopback address that only the active host has. It's in the advertisements instead of the virtual
// address, because keepalived ignores those with other addresses than its own. So the hosts can change the virtual
// address one after another.
func (i Instance) Loopback() netip.Addr {
	if i.Address.Addr().Is6() {
		return netip.MustParseAddr("100::112") // from the discard prefix (RFC 6666)
	}
	return netip.MustParseAddr("127.112.0.1")
}

func (i Instance) config(complete bool) []byte {
	var b bytes.Buffer
	// The template only fails if it doesn't fit the type, which the tests would notice.
	_ = template.Must(template.New("").Parse(configTemplate)).Execute(&b, struct {
		Instance
		Complete  bool
		StatePath string
	}{i, complete, StatePath})
	return b.Bytes()
}

//go:embed apply.sh
var applyScript string

//go:embed remove.sh
var removeScript string

// Apply returns a script that makes keepalived use the file at IncludedPath. It also makes HAProxy's service update
// StatePath.
func Apply() shell.Command { return shell.Trusted(applyScript) } //nolint:forbidigo // an embedded script

// Remove returns a script that reverts Apply.
func Remove() shell.Command { return shell.Trusted(removeScript) } //nolint:forbidigo // an embedded script

//go:embed handover.sh
var handOverScript string

// HandOver returns a script that moves the host's virtual addresses to another host, before HAProxy stops listening.
func HandOver(addresses []netip.Addr) shell.Command {
	var texts []string
	for _, address := range addresses {
		texts = append(texts, address.String())
	}
	return shell.Trusted(handOverScript).With("addresses", strings.Join(texts, " ")) //nolint:forbidigo // an embedded script
}

var includePattern = regexp.MustCompile(`(?m)^[ \t]*include[ \t]+` + regexp.QuoteMeta(IncludedPath) + `\b`)

// Includes reports whether a configuration file includes the one at IncludedPath.
func Includes(config []byte) bool { return includePattern.Match(config) }

// Assigns reports whether a configuration file contains the address.
func Assigns(config []byte, address netip.Addr) bool {
	fields := bytes.FieldsFunc(config, func(r rune) bool { return strings.ContainsRune(" \t\r\n\"/", r) })
	return slices.ContainsFunc(fields, func(field []byte) bool {
		found, err := netip.ParseAddr(string(field))
		return err == nil && found == address
	})
}

// addressPattern matches the lines with virtual addresses. Unlike the loopback address, they have a prefix length.
var addressPattern = regexp.MustCompile(`(?m)^[ \t]*([0-9a-fA-F.:]+)/\d+ dev .*\n`)

// Addresses returns the virtual addresses in the file at IncludedPath. A TestConfig has none.
func Addresses(config []byte) []netip.Addr {
	var addresses []netip.Addr
	for _, match := range addressPattern.FindAllSubmatch(config, -1) {
		if address, err := netip.ParseAddr(string(match[1])); err == nil {
			addresses = append(addresses, address)
		}
	}
	return addresses
}

// Without returns the file at IncludedPath without a virtual address.
func Without(config []byte, address netip.Addr) []byte {
	return addressPattern.ReplaceAllFunc(config, func(line []byte) []byte {
		if Assigns(line, address) {
			return nil
		}
		return line
	})
}

var password = regexp.MustCompile(`(\bauth_pass[ \t]+)[^\r\n]+`)

// Redact hides the passwords in a configuration file.
func Redact(config []byte) []byte { return password.ReplaceAll(config, []byte("${1}***")) }
