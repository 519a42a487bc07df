package syncer

import (
	"fmt"
	"net/netip"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/kubectl-ha/kubectl-ha/pkg/lbhelper/wire"
)

func member(n int) Controller {
	return Controller{Name: fmt.Sprint("cp", n), Address: netip.AddrFrom4([4]byte{10, 0, 0, byte(n)})}
}

func leavingMember(n int) Controller {
	c := member(n)
	c.Leaving = true
	return c
}

func members(numbers ...int) []Controller {
	controllers := make([]Controller, len(numbers))
	for i, n := range numbers {
		controllers[i] = member(n)
	}
	return controllers
}

// haproxyWith returns a report of servers in the states up, down, drain or maint. The file matches the process. The
// policy allows all addresses.
func haproxyWith(states map[int]string) *wire.Report {
	report := &wire.Report{
		Managed: true, Running: true, Process: &wire.Process{PID: 1, Version: "2.6.12"},
		Networks: []netip.Prefix{netip.MustParsePrefix("0.0.0.0/0")},
	}
	for n := range 10 {
		state, ok := states[n]
		if !ok {
			continue
		}
		c := member(n)
		admin := map[string]string{"up": "ready", "down": "ready"}[state]
		if admin == "" {
			admin = state
		}
		report.Slots = append(report.Slots, wire.Slot{Name: c.Name, Address: c.Address, Enabled: admin == "ready"})
		for _, backend := range []string{"kubeAPI_backend", "konnectivity_backend"} {
			report.Servers = append(report.Servers, wire.ServerState{
				Backend: backend, Slot: c.Name, Address: c.Address, Admin: admin, Status: strings.ToUpper(state), Up: state == "up",
			})
		}
	}
	report.Slots = append(report.Slots, wire.Slot{Name: "slot9"})
	report.Servers = append(report.Servers, wire.ServerState{
		Backend: "kubeAPI_backend", Slot: "slot9", Address: ip("127.0.0.1"), Port: 1, Admin: "maint", Unused: true,
	})
	return report
}

func TestDecide(t *testing.T) {
	active := func(n int) wire.BackendServer {
		return wire.BackendServer{Name: member(n).Name, Address: member(n).Address, Active: true}
	}
	inactive := func(n int) wire.BackendServer {
		return wire.BackendServer{Name: member(n).Name, Address: member(n).Address}
	}
	type haproxy = map[int]string
	both := []wire.BackendServer{active(1), active(2)}
	for name, c := range map[string]struct {
		controllers []Controller
		haproxy     map[int]string
		ready       []int
		want        []wire.BackendServer
		waiting     []Controller
	}{
		"up to date":          {members(1, 2), haproxy{1: "up", 2: "up"}, nil, both, nil},
		"unhealthy server":    {members(1, 2), haproxy{1: "up", 2: "down"}, nil, both, nil},
		"new and ready":       {members(1, 2), haproxy{1: "up"}, []int{2}, both, nil},
		"new, not ready":      {members(1, 2), haproxy{1: "up"}, nil, []wire.BackendServer{active(1)}, members(2)},
		"inactive, not ready": {members(1, 2), haproxy{1: "up", 2: "maint"}, nil, []wire.BackendServer{active(1), inactive(2)}, members(2)},
		"inactive and ready":  {members(1, 2), haproxy{1: "up", 2: "maint"}, []int{2}, both, nil},
		"drained by hand":     {members(1, 2), haproxy{1: "up", 2: "drain"}, []int{2}, both, nil},
		"leaving": {
			[]Controller{member(1), leavingMember(2)}, haproxy{1: "up", 2: "up"}, []int{2}, []wire.BackendServer{active(1), inactive(2)}, nil,
		},
		"leaving, no server": {
			[]Controller{member(1), leavingMember(2)}, haproxy{1: "up"}, []int{2}, []wire.BackendServer{active(1)}, nil,
		},
		"unknown server":       {members(1), haproxy{1: "up", 2: "up"}, []int{2}, []wire.BackendServer{active(1)}, nil},
		"no servers yet":       {members(1, 2), nil, []int{1}, []wire.BackendServer{active(1)}, members(2)},
		"only unknown servers": {members(1, 2), haproxy{8: "down", 9: "down"}, []int{1, 2}, both, nil},
	} {
		t.Run(name, func(t *testing.T) {
			checked := candidates(c.controllers, haproxyWith(c.haproxy))
			got := decide(c.controllers, haproxyWith(c.haproxy), func(address netip.Addr) bool {
				if !containsAddress(checked, address) {
					t.Errorf("%s wasn't a candidate", address)
				}
				for _, n := range c.ready {
					if member(n).Address == address {
						return true
					}
				}
				return false
			})
			if !reflect.DeepEqual(got.servers, c.want) || !reflect.DeepEqual(got.waiting, c.waiting) {
				t.Errorf("got %+v", got)
			}
		})
	}
}

func containsAddress(addresses []netip.Addr, address netip.Addr) bool {
	for _, a := range addresses {
		if a == address {
			return true
		}
	}
	return false
}

func TestFindServerInFile(t *testing.T) {
	report := haproxyWith(map[int]string{1: "up"})
	report.Slots = append(report.Slots, wire.Slot{Name: "cp2", Address: member(2).Address, Enabled: true})
	if active, present := findServer(report, member(2).Address); !active || !present {
		t.Error("a server that's only in the file doesn't count")
	}
}

func TestCheckRemovals(t *testing.T) {
	two, three := map[int]string{1: "up", 2: "up"}, map[int]string{1: "up", 2: "up", 3: "up"}
	five := map[int]string{1: "up", 2: "up", 3: "up", 4: "up", 5: "up"}
	for name, c := range map[string]struct {
		controllers []Controller
		haproxy     map[int]string
		percent     int
		refused     string
	}{
		"no change":                     {members(1, 2, 3), three, 34, ""},
		"no controllers":                {nil, map[int]string{1: "up"}, 34, "returned no controllers"},
		"all are leaving":               {[]Controller{leavingMember(1), leavingMember(2)}, two, 34, "no controller would receive traffic"},
		"remove one of three":           {members(1, 2), three, 34, ""},
		"remove two of three":           {members(1), three, 34, "can't remove 10.0.0.2, 10.0.0.3 at once"},
		"remove one of two":             {members(1), two, 34, ""},
		"one has no address":            {append(members(1, 2), Controller{Name: "cp3"}), three, 34, "can't remove 10.0.0.3, because it may be cp3"},
		"a new one has no address":      {append(members(1, 2), Controller{Name: "cp3"}), two, 34, ""},
		"remove one, limit 0%":          {members(1, 2), three, 0, ""},
		"remove one, drain one":         {append(members(1, 2, 3), leavingMember(4)), five, 34, "at once"},
		"remove two of five, limit 40%": {members(1, 2, 3), five, 40, ""},
		"remove unhealthy servers":      {members(1), map[int]string{1: "up", 2: "down", 3: "down"}, 34, ""},
		"remove inactive servers":       {members(1), map[int]string{1: "up", 2: "maint", 3: "drain"}, 34, ""},
		"replace unhealthy servers":     {members(1, 2), map[int]string{7: "down", 8: "down", 9: "down"}, 34, ""},
		"replace healthy servers":       {members(1, 2), map[int]string{7: "up", 8: "up", 9: "up"}, 34, "at once"},
	} {
		t.Run(name, func(t *testing.T) {
			report := haproxyWith(c.haproxy)
			d := decide(c.controllers, report, func(netip.Addr) bool { return true })
			report.MaxRemovalPercent = c.percent
			err := checkRemovals(c.controllers, d, report, nil)
			if (err != nil) != (c.refused != "") || err != nil && !strings.Contains(err.Error(), c.refused) {
				t.Errorf("%v; want an error with %q", err, c.refused)
			}
		})
	}
	unresponsive := &wire.Report{Running: true, MaxRemovalPercent: 34}
	for n := range 3 {
		unresponsive.Slots = append(unresponsive.Slots, wire.Slot{Address: member(n + 1).Address, Enabled: true})
	}
	if err := checkRemovals(members(1), decide(members(1), unresponsive, func(netip.Addr) bool { return true }), unresponsive, nil); err == nil {
		t.Error("two of three servers were removed although HAProxy doesn't respond")
	}
	report := haproxyWith(map[int]string{})
	if err := checkRemovals(members(1), decide(members(1), report, func(netip.Addr) bool { return false }), report, nil); err == nil {
		t.Error("HAProxy got no servers at all")
	}
}

// TestVanishingMembers removes five EtcdMembers within seconds.
func TestVanishingMembers(t *testing.T) {
	b, now := &balancer{}, time.Now()
	apply := func(up map[int]string, controllers []Controller) error {
		report := haproxyWith(up)
		report.MaxRemovalPercent = 40
		d := decide(controllers, report, func(netip.Addr) bool { return true })
		if err := checkRemovals(controllers, d, report, b.recentlyVanished(controllers, now)); err != nil {
			return err
		}
		b.record(d.vanished, now)
		return nil
	}
	five := map[int]string{1: "up", 2: "up", 3: "up", 4: "up", 5: "up"}
	if err := apply(five, members(1, 2, 3, 4)); err != nil {
		t.Errorf("first removal: %v", err)
	}
	now = now.Add(time.Second)
	if err := apply(five, members(1, 2, 3, 4)); err != nil {
		t.Errorf("first removal, repeated because HAProxy failed: %v", err)
	}
	delete(five, 5)
	if err := apply(five, members(1, 2, 3)); err != nil {
		t.Errorf("second removal: %v", err)
	}
	delete(five, 4)
	want := "can't remove 10.0.0.3 so soon after 10.0.0.4, 10.0.0.5: their EtcdMembers disappeared within 1m0s, and the limit is 2"
	if err := apply(five, members(1, 2)); err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("third removal: %v", err)
	}
	if err := apply(five, []Controller{member(1), member(2), leavingMember(3)}); err != nil {
		t.Errorf("a member that's leaving: %v", err)
	}
	now = now.Add(removalWindow)
	if err := apply(five, members(1, 2)); err != nil {
		t.Errorf("third removal, a minute later: %v", err)
	}
	if recent := b.recentlyVanished(members(1, 2, 3), now); len(recent) != 0 {
		t.Errorf("a member that came back still counts: %v", recent)
	}
}
