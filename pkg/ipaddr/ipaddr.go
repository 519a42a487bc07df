// Package ipaddr parses IP addresses that come from a host or from the cluster.
package ipaddr

import (
	"fmt"
	"net/netip"
)

// Parse is like netip.ParseAddr, but refuses an IPv6 zone, because a zone can contain any text.
func Parse(text string) (netip.Addr, error) {
	address, err := netip.ParseAddr(text)
	if err == nil && address.Zone() != "" {
		return netip.Addr{}, fmt.Errorf("the address %q has a zone", text)
	}
	return address, err
}
