package config

import (
	"cmp"
	"fmt"
	"net"
	"net/netip"
	"net/url"
	"slices"
	"strings"

	"golang.org/x/net/http/httpproxy"
)

// proxies warns if k0s's components on a host would use a proxy for the cluster's own addresses. A proxy can rarely reach
// those. Hosts with the same problem get one warning.
func (c *completion) proxies() {
	var warned []string
	for i, h := range c.Cluster.Hosts {
		missing := strings.Join(proxied(h.Environment, c.ownAddresses()), ",")
		if missing != "" && !h.Reset && !slices.Contains(warned, missing) {
			warned = append(warned, missing)
			c.warn(h.Line, fmt.Sprintf("spec.hosts[%d].environment", i), "k0s would use HTTPS_PROXY to reach the cluster "+
				"itself: add %s to NO_PROXY on each host with a proxy", missing)
		}
	}
}

// ownAddresses returns the names, addresses and networks that k0s's components connect to.
func (c *completion) ownAddresses() []string {
	k0s := c.Cluster.K0s.Config
	addresses := []string{
		c.lb.Address,
		cmp.Or(k0s.text("spec", "network", "podCIDR"), "10.244.0.0/16"), // k0s's defaults
		cmp.Or(k0s.text("spec", "network", "serviceCIDR"), "10.96.0.0/12"),
	}
	for _, h := range c.Cluster.Controllers() { // etcd's peers. konnectivity's agents connect to the kubelets
		if _, err := netip.ParseAddr(h.Address()); err == nil { // k0s doesn't use the names for SSH
			addresses = append(addresses, h.Address())
		}
	}
	return addresses
}

// proxied returns those of the addresses for which Go programs use a proxy with these variables.
func proxied(environment map[string]string, addresses []string) []string {
	variable := func(name string) string { return cmp.Or(environment[name], environment[strings.ToLower(name)]) }
	proxyFor := (&httpproxy.Config{HTTPSProxy: variable("HTTPS_PROXY"), NoProxy: variable("NO_PROXY")}).ProxyFunc()
	var found []string
	for _, address := range addresses {
		host, _, _ := strings.Cut(address, "/") // a network's first address stands for all
		proxy, _ := proxyFor(&url.URL{Scheme: "https", Host: net.JoinHostPort(host, "6443")})
		if proxy != nil && host != "" && !slices.Contains(found, address) {
			found = append(found, address)
		}
	}
	return found
}
