package config

import (
	"fmt"
	"testing"
)

func TestForPeers(t *testing.T) {
	const multicast = "[{virtualIPs: [10.10.4.100/16], authPass: a}]"
	for name, c := range map[string]struct {
		instances string
		others    []string
		want      string
	}{
		"multicast":      {multicast, []string{"10.10.1.2"}, "<nil> <nil>"},
		"unicast":        {"[{virtualIPs: [10.10.4.100/16], unicastSourceIP: 10.10.2.2, unicastPeers: [10.10.0.2]}]", []string{"10.10.2.2", "10.10.1.2"}, "10.10.0.2 [10.10.1.2 10.10.2.2]"},
		"no peers yet":   {"[{virtualIPs: [10.10.4.100/16], unicastSourceIP: 10.10.0.2}]", []string{"10.10.1.2"}, "10.10.0.2 [10.10.1.2]"},
		"in other order": {"[{virtualIPs: [10.10.4.100/16], unicastPeers: [10.10.2.2, 10.10.1.2]}]", []string{"10.10.1.2", "10.10.2.2"}, "10.10.0.2 [10.10.2.2 10.10.1.2]"},
	} {
		o, err := ParseObject([]byte("spec: {network: {controlPlaneLoadBalancing: {enabled: false, keepalived: {vrrpInstances: " + c.instances + "}}}}"))
		if err != nil {
			t.Fatal(err)
		}
		changed := o.ForPeers("10.10.0.2", c.others)
		instance := changed.vrrpInstances()[0]
		if got := fmt.Sprint(instance["unicastSourceIP"], " ", instance["unicastPeers"]); got != c.want || !changed.CPLB() || o.CPLB() {
			t.Errorf("%s: got %s, want %s; enabled: %v", name, got, c.want, changed.CPLB())
		}
		if changed.VirtualAddress() != "10.10.4.100" || !changed.HasPeer(c.others[0]) || changed.HasPeer("10.10.9.9") != (name == "multicast") {
			t.Errorf("%s: the address is %s", name, changed.VirtualAddress())
		}
	}
}

func TestCheckVRRP(t *testing.T) {
	const a, b = "{virtualIPs: [10.0.0.1/24]}", "{virtualIPs: [10.0.0.2/24]}"
	parse := func(instances string) Object {
		o, err := ParseObject([]byte("spec: {network: {controlPlaneLoadBalancing: {keepalived: {vrrpInstances: [" + instances + "]}}}}"))
		if err != nil {
			t.Fatal(err)
		}
		return o
	}
	for name, c := range map[string]struct {
		before, after string
		splits        bool
	}{
		"another instance":                {a, a + ", " + b, false},
		"the second one keeps its ID":     {a + ", " + b, "{virtualIPs: [10.0.0.2/24], virtualRouterID: 52}", false},
		"the second one gets the first's": {a + ", " + b, b, true},
		"another address in the instance": {a, "{virtualIPs: [10.0.0.1/24, 10.0.0.2/24]}", true},
	} {
		if err := parse(c.after).CheckVRRP(parse(c.before)); (err != nil) != c.splits {
			t.Errorf("%s: got %v", name, err)
		}
	}
}
