package keepalived

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"github.com/kubectl-ha/kubectl-ha/test/golden"
)

// host returns a load balancer with these addresses on eth0, eth1, …
func host(name string, addresses ...string) Router {
	h := Router{Name: name, Interfaces: map[string][]netip.Prefix{}}
	for i, address := range addresses {
		h.Interfaces[fmt.Sprintf("eth%d", i)] = []netip.Prefix{netip.MustParsePrefix(address)}
	}
	return h
}

func TestConfig(t *testing.T) {
	for name, c := range map[string]struct {
		address string
		hosts   []Router
	}{
		"three-hosts": {"10.10.4.100", []Router{
			host("lb1", "192.168.0.1/24", "10.10.4.10/16"), host("lb2", "10.10.4.11/16"), host("lb3", "10.10.4.12/16"),
		}},
		"other-virtual-address": {"10.10.4.100", []Router{
			{Name: "lb1", Address: netip.MustParseAddr("10.10.4.10"), Interfaces: map[string][]netip.Prefix{
				"eth0": {netip.MustParsePrefix("10.10.4.1/16"), netip.MustParsePrefix("10.10.4.10/16"), netip.MustParsePrefix("10.10.4.100/16")},
			}},
			host("lb2", "10.10.4.11/16"),
		}},
		"ipv6": {"fd00:4::100", []Router{host("lb1", "10.10.4.10/16", "fd00:4::10/64"), host("lb2", "fd00:4::11/64")}},
	} {
		t.Run(name, func(t *testing.T) {
			instances, err := Plan(netip.MustParseAddr(c.address), c.hosts)
			if err != nil {
				t.Fatal(err)
			}
			var text strings.Builder
			for i, instance := range instances {
				fmt.Fprintf(&text, "--- %s\n%s", c.hosts[i].Name, instance.Config())
			}
			fmt.Fprintf(&text, "--- %s, for the test\n%s", c.hosts[0].Name, instances[0].TestConfig())
			golden.Compare(t, name, text.String())
		})
	}
}

func TestPreviousAddress(t *testing.T) {
	previous, address := netip.MustParseAddr("10.10.4.100"), netip.MustParseAddr("10.10.4.101")
	hosts := []Router{host("lb1", "10.10.4.10/24"), host("lb2", "10.10.4.11/24")}
	both, _ := Plan(address, hosts, previous)
	if found := Addresses(both[0].Config()); !slices.Equal(found, []netip.Addr{address, previous}) {
		t.Errorf("the file has the addresses %s", found)
	}
	only, _ := Plan(address, hosts)
	if released := string(Without(both[0].Config(), previous)); released != string(only[0].Config()) {
		t.Errorf("after the release, the file is:\n%s", released)
	}
	if _, err := Plan(address, hosts, netip.MustParseAddr("10.10.5.100")); err == nil {
		t.Error("a previous address in another network must be an error")
	}
}

func TestAddressOutsideTheNetwork(t *testing.T) {
	_, err := Plan(netip.MustParseAddr("10.10.4.100"), []Router{host("lb1", "10.10.4.10/24"), host("lb2", "10.10.5.10/24")})
	if err == nil || !strings.Contains(err.Error(), "isn't in a network of lb2") {
		t.Error(err)
	}
}

// TestRouterID checks that the ID stays the same, and differs from those of the user's instances.
func TestRouterID(t *testing.T) {
	const others = "vrrp_instance web {\n  virtual_router_id 51 # not 52\n}\nvrrp_instance db { virtual_router_id 52 }\n! virtual_router_id 53\n"
	for name, c := range map[string]struct {
		included, others string
		want             int
	}{
		"first":                        {"", "", 51},
		"used by the user":             {"", others, 53},
		"kept":                         {"virtual_router_id 77", "", 77},
		"kept, but now used by others": {"virtual_router_id 52", others, 53},
	} {
		t.Run(name, func(t *testing.T) {
			one, two := host("lb1", "10.10.4.10/16"), host("lb2", "10.10.4.11/16")
			one.Included, two.Others = []byte(c.included), []byte(c.others)
			instances, err := Plan(netip.MustParseAddr("10.10.4.100"), []Router{one, two})
			if err != nil || instances[0].RouterID != c.want || instances[1].RouterID != c.want {
				t.Errorf("got %+v, %v, want ID %d", instances, err, c.want)
			}
		})
	}
}

func TestAssigns(t *testing.T) {
	for config, want := range map[string]bool{
		"virtual_ipaddress { 10.10.4.100/16 dev eth0 }": true,
		"virtual_ipaddress {\n\t10.10.4.100\n}":         true,
		"virtual_ipaddress { 10.10.4.10 }":              false,
		"":                                              false,
	} {
		if got := Assigns([]byte(config), netip.MustParseAddr("10.10.4.100")); got != want {
			t.Errorf("%q: got %t", config, got)
		}
	}
}

func TestInvalidRouterIDIsNotCopied(t *testing.T) {
	id, err := routerID([]Router{
		{Included: []byte("virtual_router_id 999")}, {Included: []byte("virtual_router_id 60")},
	})
	if id != 60 || err != nil {
		t.Errorf("got %d, %v", id, err)
	}
}
