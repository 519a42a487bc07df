package config

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/kubectl-ha/kubectl-ha/pkg/ipaddr"
)

// CPLB reports whether k0s's own control plane load balancing is enabled. keepalived on the controllers then assigns a
// virtual address.
func (o Object) CPLB() bool {
	return o.isTrue("spec", "network", "controlPlaneLoadBalancing", "enabled")
}

// vrrpInstances returns keepalived's VRRP instances in k0s's configuration. Most clusters have one.
func (o Object) vrrpInstances() []map[string]any {
	list, _ := o.get("spec", "network", "controlPlaneLoadBalancing", "keepalived", "vrrpInstances").([]any)
	var instances []map[string]any
	for _, item := range list {
		if instance, ok := item.(map[string]any); ok {
			instances = append(instances, instance)
		}
	}
	return instances
}

// VirtualAddresses returns the valid addresses that k0s's own load balancing assigns, in the form of ipaddr.Canonical.
func (o Object) VirtualAddresses() []string {
	var addresses []string
	for _, instance := range o.vrrpInstances() {
		addresses = append(addresses, addressesOf(instance)...)
	}
	return addresses
}

func addressesOf(instance map[string]any) []string {
	var addresses []string
	for _, prefix := range texts(instance["virtualIPs"]) {
		address, _, _ := strings.Cut(prefix, "/")
		if _, err := ipaddr.Parse(address); err == nil {
			addresses = append(addresses, ipaddr.Canonical(address))
		}
	}
	return addresses
}

// CheckVRRP returns an error if two controllers would have the same virtual address while one of them still runs with
// another configuration. keepalived ignores a peer whose instance has another router ID, or other addresses.
func (o Object) CheckVRRP(running Object) error {
	for i, before := range running.vrrpInstances() {
		for j, after := range o.vrrpInstances() {
			kept := addressesOf(before)
			if !slices.ContainsFunc(addressesOf(after), func(address string) bool { return slices.Contains(kept, address) }) {
				continue
			}
			if id := routerID(before, i); id != routerID(after, j) || !slices.Equal(kept, addressesOf(after)) {
				return fmt.Errorf("two controllers would have %s during the update: keep virtualRouterID: %s and the "+
					"virtualIPs of its item in vrrpInstances. Give other addresses an item of their own", kept[0], id)
			}
		}
	}
	return nil
}

// routerID returns the ID of the instance with this index (k0s v1.36.3, KeepalivedSpec.validateVRRPInstances).
func routerID(instance map[string]any, index int) string {
	const first = 51
	return fmt.Sprint(cmp.Or[any](instance["virtualRouterID"], first+index))
}

// VirtualAddress returns the first of the VirtualAddresses, which is the control plane's, or "".
func (o Object) VirtualAddress() string { return cmp.Or(o.VirtualAddresses()...) }

// Unicast reports whether keepalived sends its VRRP packets only to the other controllers. Each controller's
// configuration then lists all others. With multicast, which is k0s's default, all controllers have the same
// configuration.
func (o Object) Unicast() bool {
	return slices.ContainsFunc(o.vrrpInstances(), func(instance map[string]any) bool {
		return len(texts(instance["unicastPeers"])) > 0 || instance["unicastSourceIP"] != nil
	})
}

// Peers returns the addresses to which keepalived sends its VRRP packets. With multicast, there are none.
func (o Object) Peers() []string {
	var all []string
	for _, instance := range o.vrrpInstances() {
		all = append(all, texts(instance["unicastPeers"])...)
	}
	slices.Sort(all)
	return slices.Compact(all)
}

// HasPeer reports whether keepalived sends its VRRP packets to this address.
func (o Object) HasPeer(address string) bool {
	return !o.Unicast() || slices.Contains(o.Peers(), address)
}

// UnicastSource returns the address from which keepalived sends its VRRP packets, or "" with multicast.
func (o Object) UnicastSource() string {
	for _, instance := range o.vrrpInstances() {
		if address, ok := instance["unicastSourceIP"].(string); ok {
			return address
		}
	}
	return ""
}

// ForPeers returns the configuration for a controller whose keepalived exchanges VRRP packets with the other
// controllers. It also enables k0s's own load balancing. With multicast, the peers don't matter.
func (o Object) ForPeers(address string, others []string) Object {
	c := o.WithCPLB(true)
	if !c.Unicast() {
		return c
	}
	peers := slices.Sorted(slices.Values(others))
	for _, instance := range c.vrrpInstances() {
		instance["unicastSourceIP"] = address
		if !slices.Equal(slices.Sorted(slices.Values(texts(instance["unicastPeers"]))), peers) { // otherwise, keep their order
			instance["unicastPeers"] = clone(peers)
		}
	}
	return c
}

// WithCPLB returns the configuration with k0s's own load balancing turned on or off.
func (o Object) WithCPLB(enabled bool) Object {
	c := o.Clone()
	c.parent("spec", "network", "controlPlaneLoadBalancing", "enabled")["enabled"] = enabled
	return c
}

// WithoutNodeLocalLB returns the configuration with node-local load balancing turned off.
func (o Object) WithoutNodeLocalLB() Object {
	c := o.Clone()
	c.parent("spec", "network", "nodeLocalLoadBalancing", "enabled")["enabled"] = false
	return c
}

// texts returns the texts in a list.
func texts(list any) []string {
	var found []string
	items, _ := list.([]any)
	for _, item := range items {
		if text, ok := item.(string); ok {
			found = append(found, text)
		}
	}
	return found
}
