// Package ipaddr parses and compares addresses that come from a host, the cluster or the cluster file.
package ipaddr

import (
	"fmt"
	"net/netip"
	"strings"
)

// Parse is like netip.ParseAddr, but refuses an IPv6 zone, because a zone can contain any text.
func Parse(text string) (netip.Addr, error) {
	address, err := netip.ParseAddr(text)
	if err == nil && address.Zone() != "" {
		return netip.Addr{}, fmt.Errorf("the address %q has a zone", text)
	}
	return address, err
}

// WithoutBrackets removes the brackets around an IPv6 address. URLs need them, but k0s doesn't accept them.
func WithoutBrackets(s string) string {
	if strings.HasPrefix(s, "[") && strings.HasSuffix(s, "]") {
		if _, err := netip.ParseAddr(s[1 : len(s)-1]); err == nil {
			return s[1 : len(s)-1]
		}
	}
	return s
}

// Canonical returns the standard form of an address: the shortest one for IP addresses, and lower case for names.
func Canonical(address string) string {
	address = WithoutBrackets(address)
	if ip, err := netip.ParseAddr(address); err == nil {
		return ip.Unmap().String()
	}
	return strings.ToLower(strings.TrimSuffix(address, "."))
}

// Same reports whether two IP addresses or names are the same, whatever their form. Empty ones never are.
func Same(a, b string) bool { return a != "" && (a == b || Canonical(a) == Canonical(b)) }
