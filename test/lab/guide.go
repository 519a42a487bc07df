package lab

import (
	"fmt"
	"strconv"
	"strings"
)

// GuideHosts returns the four hosts of the guide: three controllers in three zones, and the load balancer.
func GuideHosts() []HostSpec {
	return []HostSpec{
		{Name: "k0s-ch-sion-1", Octets: [2]byte{0, 2}},
		{Name: "k0s-at-vie-1", Octets: [2]byte{1, 2}},
		{Name: "k0s-de-fra-1", Octets: [2]byte{2, 2}},
		{Name: "haproxy", Octets: [2]byte{4, 10}},
	}
}

// SpareController returns the nth host for a controller that joins later, with n from 1 to 4: cp4 (3.2), cp5 (5.2), cp6 (6.2) or
// cp7 (7.2).
func SpareController(n int) HostSpec {
	octet := byte(3)
	if n > 1 {
		octet = byte(n + 3)
	}
	return HostSpec{Name: fmt.Sprintf("cp%d", n+3), Octets: [2]byte{octet, 2}}
}

// SecondLoadBalancer returns another HAProxy host, haproxy-2 (4.11).
func SecondLoadBalancer() HostSpec {
	return HostSpec{Name: "haproxy-2", Octets: [2]byte{4, 11}}
}

// Worker returns the nth worker, starting at 1: worker-1 (20.2), worker-2 (21.2) and so on.
func Worker(n int) HostSpec {
	return HostSpec{Name: fmt.Sprintf("worker-%d", n), Octets: [2]byte{byte(19 + n), 2}}
}

// ParseHost parses a host from a command line. The host is NAME=OCTET.OCTET, or only the name of one of the hosts above. The
// options ":bare", ":haproxy", ":rpm", ":hardened", ":alpine" and ":private" can follow.
func ParseHost(text string) (HostSpec, error) {
	parts := strings.Split(text, ":")
	name, octets, given := strings.Cut(parts[0], "=")
	host, known := knownHost(name)
	switch {
	case given:
		o, err := parseOctets(octets)
		if err != nil {
			return HostSpec{}, fmt.Errorf("host %q: %w", text, err)
		}
		host = HostSpec{Name: name, Octets: o}
	case !known:
		return HostSpec{}, fmt.Errorf("host %q: unknown name: use NAME=OCTET.OCTET", text)
	}
	for _, option := range parts[1:] {
		switch option {
		case "private":
			host.Private = true
		case string(Bare), string(HAProxy), string(RPM), string(Hardened), string(Alpine):
			host.Flavour = Flavour(option)
		default:
			return HostSpec{}, fmt.Errorf("host %q: option %q: use %s, %s, %s, %s, %s or private", text, option,
				Bare, HAProxy, RPM, Hardened, Alpine)
		}
	}
	return host, host.validate()
}

func knownHost(name string) (HostSpec, bool) {
	hosts := append(GuideHosts(), SecondLoadBalancer())
	for n := 1; n <= 4; n++ {
		hosts = append(hosts, SpareController(n))
	}
	for n := 1; n <= 9; n++ {
		hosts = append(hosts, Worker(n))
	}
	for _, h := range hosts {
		if h.Name == name {
			return h, true
		}
	}
	return HostSpec{}, false
}

func parseOctets(text string) ([2]byte, error) {
	third, fourth, ok := strings.Cut(text, ".")
	a, errA := strconv.ParseUint(third, 10, 8)
	b, errB := strconv.ParseUint(fourth, 10, 8)
	if !ok || errA != nil || errB != nil {
		return [2]byte{}, fmt.Errorf("octets %q: use the last two octets of the address, such as 7.2", text)
	}
	return [2]byte{byte(a), byte(b)}, nil
}
