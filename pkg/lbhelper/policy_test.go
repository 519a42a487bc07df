package lbhelper

import (
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/kubectl-ha/kubectl-ha/pkg/haproxy"
)

const minimal = `{"name": "control-plane", "spares": 2, "networks": ["10.10.0.0/16"]}`

func testPolicy(t *testing.T) *Policy {
	t.Helper()
	policy, err := ParsePolicy([]byte(minimal))
	if err != nil {
		t.Fatal(err)
	}
	return policy
}

func TestLoadPolicyRequiresOwnerAndMode(t *testing.T) {
	path := filepath.Join(t.TempDir(), "policy.json")
	if err := os.WriteFile(path, []byte(minimal), 0o644); err != nil {
		t.Fatal(err)
	}
	self := uint32(os.Getuid())
	policy, err := loadPolicy(path, self)
	if err != nil {
		t.Fatal(err)
	}
	if policy.MaxServers != DefaultMaxServers || policy.MaxRemovalPercent != DefaultMaxRemovalPercent {
		t.Errorf("%+v", policy)
	}
	if _, err := loadPolicy(path, self+1); err == nil {
		t.Error("accepted a policy that belongs to another user")
	}
	for _, mode := range []os.FileMode{0o664, 0o646, 0o666} {
		if err := os.Chmod(path, mode); err != nil {
			t.Fatal(err)
		}
		if _, err := loadPolicy(path, self); err == nil {
			t.Errorf("accepted a policy with mode %v", mode)
		}
	}
	if _, err := loadPolicy(filepath.Dir(path), self); err == nil {
		t.Error("accepted a folder")
	}
	if _, err := LoadPolicy(path + ".missing"); err == nil || !strings.Contains(err.Error(), path) {
		t.Errorf("a missing policy: %v", err)
	}
}

func TestParsePolicyReportsErrors(t *testing.T) {
	for name, c := range map[string]struct{ policy, want string }{
		"unknown field":      {`{"name":"a","networks":["10.0.0.0/8"],"shell":true}`, `unknown field "shell"`},
		"no networks":        {`{"name":"a"}`, "networks"},
		"an address":         {`{"name":"a","networks":["10.0.0.1/8"]}`, "isn't a network: use 10.0.0.0/8"},
		"invalid percentage": {`{"name":"a","networks":["10.0.0.0/8"],"maxRemovalPercent":101}`, "maxRemovalPercent"},
		"too many servers":   {`{"name":"a","networks":["10.0.0.0/8"],"maxServers":10000}`, "maxServers"},
		"newline in a path":  {`{"name":"a","networks":["10.0.0.0/8"],"caFile":"/a\nb"}`, "CA file"},
		"space in the name":  {`{"name":"a b","networks":["10.0.0.0/8"]}`, "load balancer name"},
		"two objects":        {minimal + minimal, "unexpected data"},
	} {
		if _, err := ParsePolicy([]byte(c.policy)); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: %v; want an error with %q", name, err, c.want)
		}
	}
}

func server(n byte, active bool) haproxy.BackendServer {
	address := netip.AddrFrom4([4]byte{10, 10, n, 2})
	return haproxy.BackendServer{Name: "cp-" + string('0'+rune(n)), Address: address, Active: active}
}

// running returns a running HAProxy that has these servers and an unused line in every backend.
func running(policy *Policy, status string, servers ...haproxy.BackendServer) *haproxy.Current {
	current := &haproxy.Current{Spec: policy.Spec(), Running: true, HasBlock: true, Runtime: &haproxy.Runtime{PID: 1}}
	for _, backend := range current.Spec.Backends() {
		for i, s := range servers {
			current.Runtime.Servers = append(current.Runtime.Servers, haproxy.ServerState{
				Backend: backend.Name, Slot: s.Name, ID: i + 1, Address: s.Address, Port: backend.Port, Admin: haproxy.Ready, Status: status,
			})
		}
		current.Runtime.Servers = append(current.Runtime.Servers, haproxy.ServerState{
			Backend: backend.Name, Slot: "spare", ID: len(servers) + 1, Address: netip.MustParseAddr(haproxy.SpareHost), Port: haproxy.SparePort,
			Admin: haproxy.Maint, Status: "MAINT",
		})
	}
	return current
}

func TestPolicyCheck(t *testing.T) {
	policy := testPolicy(t)
	policy.MaxServers = 4
	three := []haproxy.BackendServer{server(1, true), server(2, true), server(3, true)}
	outside := haproxy.BackendServer{Name: "evil", Address: netip.MustParseAddr("192.0.2.1"), Active: true}
	unresponsive := &haproxy.Current{Spec: policy.Spec(), Running: true, Slots: haproxy.NewSlots(three, 1)}
	with := func(servers ...haproxy.BackendServer) []haproxy.BackendServer { return append(servers, three...) }
	up, down := running(policy, "UP", three...), running(policy, "DOWN", three...)
	localhost := haproxy.BackendServer{Name: "a", Address: netip.MustParseAddr("127.0.0.1"), Active: true}
	const removal, network = "at once", "doesn't allow the address"
	for name, c := range map[string]struct {
		current *haproxy.Current
		want    []haproxy.BackendServer
		refused string
	}{
		"no change":                        {up, three, ""},
		"add one":                          {up, with(server(4, true)), ""},
		"remove one":                       {up, three[:2], ""},
		"disable one":                      {up, []haproxy.BackendServer{server(1, false), server(2, true), server(3, true)}, ""},
		"remove two":                       {up, three[:1], "can't remove 10.10.2.2, 10.10.3.2 at once"},
		"remove one and disable one":       {up, []haproxy.BackendServer{server(1, true), server(2, false)}, removal},
		"replace all":                      {up, []haproxy.BackendServer{server(4, true)}, removal},
		"replace all unhealthy servers":    {down, []haproxy.BackendServer{server(4, true)}, ""},
		"remove the last one":              {running(policy, "UP", three[0]), nil, "no active server"},
		"keep only a disabled one":         {down, []haproxy.BackendServer{server(1, false)}, "no active server"},
		"add one outside the networks":     {up, with(outside), network},
		"add HAProxy itself":               {running(policy, "UP"), []haproxy.BackendServer{localhost}, network},
		"add a disabled one outside":       {up, with(haproxy.BackendServer{Name: "x", Address: outside.Address}), network},
		"keep one outside the networks":    {running(policy, "UP", with(outside)...), with(outside), ""},
		"add too many":                     {up, with(server(4, true), server(5, true)), "exceed the limit of 4"},
		"HAProxy hasn't started":           {&haproxy.Current{Spec: policy.Spec()}, three, ""},
		"remove one, HAProxy unresponsive": {unresponsive, three[:2], ""},
		"remove two, HAProxy unresponsive": {unresponsive, three[:1], removal},
	} {
		t.Run(name, func(t *testing.T) {
			err := policy.check(c.current, c.want)
			if (err != nil) != (c.refused != "") || err != nil && !strings.Contains(err.Error(), c.refused) {
				t.Errorf("%v; want an error with %q", err, c.refused)
			}
		})
	}
}
