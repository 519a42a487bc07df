package loadbalancer

import (
	"net/netip"
	"strings"
	"testing"

	"github.com/kubectl-ha/kubectl-ha/pkg/keepalived"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine/machinetest"
)

// twoBalancers returns two load balancers in the same network. The address is that of the control plane.
func twoBalancers(t *testing.T, address string) *machinetest.World {
	t.Helper()
	w := machinetest.New(t, machinetest.ClusterFile+"    - ssh: {address: 10.10.4.11, user: root}\n  address: "+address+"\n")
	for _, own := range []string{"10.10.4.10", "10.10.4.11"} {
		w.Hosts[own].State.Interfaces = map[string][]netip.Prefix{"eth0": {netip.MustParsePrefix(own + "/24")}}
	}
	return w
}

// TestCheckVirtualAddress checks which addresses kubectl-ha assigns, and which it refuses or leaves alone.
func TestCheckVirtualAddress(t *testing.T) {
	const free = "10.10.4.100"
	answer := func(prefix, output string) func(w *machinetest.World) {
		return func(w *machinetest.World) {
			w.Hosts["10.10.4.10"].Answer = func(command string) (string, error) {
				if strings.HasPrefix(command, prefix) {
					return output, nil
				}
				return "", nil
			}
		}
	}
	for name, c := range map[string]struct {
		address  string
		change   func(w *machinetest.World)
		assigned bool
		want     []string
	}{
		"unused address":               {free, nil, true, nil},
		"address of a load balancer":   {"10.10.4.11", nil, false, nil},
		"NAT":                          {"192.0.2.1", nil, false, nil},
		"hostname":                     {"lb.example", nil, false, nil},
		"assigned by another instance": {free, answer("find -L /etc/keepalived", "virtual_ipaddress {\n  "+free+"/24\n}"), false, nil},
		"assigned by hand": {free, func(w *machinetest.World) {
			state := &w.Hosts["10.10.4.10"].State
			state.Addresses = append(state.Addresses, netip.MustParseAddr(free))
		}, false, nil},
		"used by another machine": {free, answer("ip neigh", free+" dev eth0 lladdr 02:42:0a:0a:00:02 REACHABLE"), true,
			[]string{"10.10.4.100 is in use by another machine (02:42:0a:0a:00:02)"}},
		"different networks": {free, func(w *machinetest.World) {
			w.Hosts["10.10.4.11"].State.Interfaces = map[string][]netip.Prefix{"eth0": {netip.MustParsePrefix("10.10.5.11/24")}}
		}, true, []string{"the virtual address 10.10.4.100 isn't in a network of root@10.10.4.11:22"}},
		"no package": {free, func(w *machinetest.World) { w.Hosts["10.10.4.11"].NoPackages = true }, true, []string{`package "keepalived" isn't available`}},
		"OpenRC":     {free, func(w *machinetest.World) { w.Hosts["10.10.4.11"].State.InitSystem = "openrc" }, true, []string{"needs systemd"}},
	} {
		t.Run(name, func(t *testing.T) {
			w := twoBalancers(t, c.address)
			if c.change != nil {
				c.change(w)
			}
			assigned, problems := balanced(t, w).checkVirtualAddress(t.Context())
			if assigned != c.assigned {
				t.Errorf("assigned: %t", assigned)
			}
			machinetest.ExpectProblems(t, problems, c.want...)
		})
	}
}

func TestDryRunShowsKeepalivedsConfigurationWithoutThePassword(t *testing.T) {
	w := twoBalancers(t, "10.10.4.100")
	w.Hosts["10.10.4.11"].Files[keepalived.IncludedPath] = "authentication {\n  auth_type PASS\n  auth_pass hunter2\n}\n"
	lines, err := AssignAddress(balanced(t, w)).Detail(t.Context())
	text := strings.Join(lines, "\n")
	if err != nil || strings.Count(text, "\n+vrrp_instance kubectl_ha {\n") != 2 || !strings.Contains(text, "\n-  auth_pass ***\n") {
		t.Errorf("got %v,\n%s", err, text)
	}
}

// TestVRRPIsTestedFirst checks that new hosts don't get the virtual address before VRRP was tested, and that a failed
// test leaves nothing.
func TestVRRPIsTestedFirst(t *testing.T) {
	w := twoBalancers(t, "10.10.4.100")
	for _, address := range []string{"10.10.4.10", "10.10.4.11"} {
		w.Hosts[address].Answer = func(command string) (string, error) {
			if strings.HasPrefix(command, "ip -o addr show to 127.112.0.1") {
				return "1: lo    inet 127.112.0.1/32 scope global lo", nil // both think that they're alone
			}
			return "", nil
		}
	}
	err := AssignAddress(balanced(t, w)).Run(t.Context())
	if err == nil || !strings.Contains(err.Error(), "don't receive each other's VRRP packets") {
		t.Errorf("got %v", err)
	}
	for _, address := range []string{"10.10.4.10", "10.10.4.11"} {
		h := w.Hosts[address]
		if strings.Contains(h.Files[keepalived.IncludedPath], "10.10.4.100") || !strings.HasSuffix(h.Did(), strings.TrimSuffix(keepalived.Remove().String(), "\n")) &&
			!strings.HasSuffix(h.Did(), keepalived.Remove().String()) {
			t.Errorf("%s: %s", address, h.Did())
		}
	}
}

func TestStandbyNeedsAVirtualAddress(t *testing.T) {
	for address, want := range map[string]bool{"10.10.4.100": true, "api.example.com": false} {
		w := twoBalancers(t, address)
		answers(w.Hosts["10.10.4.10"], "ip -o addr show to 10.10.4.100", "2: eth0 inet 10.10.4.100/24")
		lb := balanced(t, w)
		if first, second := lb.isStandby(t.Context(), lb.Hosts[0]), lb.isStandby(t.Context(), lb.Hosts[1]); first || second != want {
			t.Errorf("%s: got %v and %v", address, first, second)
		}
	}
}
