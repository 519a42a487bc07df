package config

import (
	"fmt"
	"net"
	"net/netip"
	"regexp"
	"strconv"

	"github.com/kubectl-ha/kubectl-ha/pkg/ipaddr"
)

// SameAddress reports whether two addresses are the same, whatever their form. Empty ones never are.
func SameAddress(a, b string) bool { return ipaddr.Same(a, b) }

func isIP(s string) bool {
	_, err := netip.ParseAddr(ipaddr.WithoutBrackets(s))
	return err == nil
}

// IsHostName reports whether s is a valid hostname (RFC 1123). It can also contain underscores, like names in
// /etc/hosts.
func IsHostName(s string) bool {
	const label = `[A-Za-z0-9_]([-A-Za-z0-9_]{0,61}[A-Za-z0-9_])?`
	return len(s) <= 253 && regexp.MustCompile(`^`+label+`(\.`+label+`)*\.?$`).MatchString(s)
}

// looksLikeIPv4 recognizes mistyped addresses such as 10.10.0.256, which would be valid names.
func looksLikeIPv4(s string) bool { return regexp.MustCompile(`^[0-9.]+$`).MatchString(s) }

// checkHost returns an error if the address isn't an IP address or name of a machine, or if it has a port.
func checkHost(address string) error {
	if ip, err := netip.ParseAddr(address); err == nil {
		if ip.IsUnspecified() || ip.IsMulticast() || ip.Zone() != "" && !IsHostName(ip.Zone()) {
			return fmt.Errorf("%q isn't the address of a machine: use its own IP address or name", address)
		}
		return nil
	}
	if host, port, ok := hostPort(address); ok {
		return fmt.Errorf("%q contains a port: write %s here, and %s in the field for the port", address, host, port)
	}
	if !IsHostName(address) || looksLikeIPv4(address) {
		return fmt.Errorf("%q isn't a valid IP address or hostname", address)
	}
	return nil
}

// checkPeer returns an error if other machines can't reach a host at this IP address.
func checkPeer(address string) error {
	ip, err := netip.ParseAddr(address)
	switch {
	case err != nil:
		return fmt.Errorf("%q isn't an IP address: use the one that the other hosts connect to", address)
	case ip.Zone() != "", ip.IsLinkLocalUnicast():
		return fmt.Errorf("%q is a link-local address: use one that all hosts can reach", address)
	case ip.IsUnspecified(), ip.IsMulticast(), ip.IsLoopback():
		return fmt.Errorf("other hosts can't reach %q: use the host's address in the cluster's network", address)
	}
	return nil
}

// hostPort splits "host:port" and "[host]:port". An IPv6 address without brackets can't have a port.
func hostPort(s string) (host, port string, ok bool) {
	host, port, err := net.SplitHostPort(s)
	if err != nil || host == "" {
		return "", "", false
	}
	if n, err := strconv.Atoi(port); err != nil || n < 0 || n > 65535 {
		return "", "", false
	}
	return host, port, true
}
