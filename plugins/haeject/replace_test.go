package haeject

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/kubectl-ha/kubectl-ha/pkg/config"
	"github.com/kubectl-ha/kubectl-ha/pkg/etcd/etcdtest"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/cli"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/loadbalancer"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine/machinetest"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/operation"
	"github.com/kubectl-ha/kubectl-ha/test/golden"
)

// newReplacementWorld returns a control plane of three controllers, and a removal in which the new host cp4 replaces the given
// controller.
func newReplacementWorld(t *testing.T, controller string, change ...func(w *world)) (*world, removalOptions) {
	t.Helper()
	const third = "    - {role: controller, ssh: {address: 10.10.2.2, user: ops}}\n"
	w := newWorldOf(t, strings.Replace(machinetest.ClusterFile, third, third+"    - {role: controller, ssh: {address: 10.10.5.2, user: root}}\n", 1), change...)
	by := []*config.HostEntry{w.File.Cluster.Find("10.10.5.2")}
	return w, removalOptions{Name: controller, ReplacedBy: &Replacement{Growth: operation.Growth{Wanted: by}}}
}

// in makes cp4 a member.
func in(w *world) {
	w.ControlPlane("10.10.5.2")
	w.Add(etcdtest.Member(0xd4, "cp4", "10.10.5.2"))
}

// one removes all members except cp1.
func one(w *world) { w.Drop(0xb2); w.Drop(0xc3) }

func TestReplacementOrder(t *testing.T) {
	for name, c := range map[string]struct {
		controller string
		change     []func(w *world)
		first      bool
		expected   int
		says       []string
		hushes     []string
	}{
		"healthy":                        {"cp3", nil, false, 1, nil, []string{"cp3"}},
		"leader":                         {"cp1", nil, false, 1, nil, []string{"(a1)"}},
		"one of two":                     {"cp2", []func(*world){twoMembers}, false, 1, nil, []string{"--allow-single", "quorum"}},
		"only controller":                {"cp1", []func(*world){one}, false, 1, []string{"use --allow-single"}, []string{"last voting member"}},
		"replacement has already joined": {"cp3", []func(*world){in}, false, 0, nil, []string{"cp3"}},
		"unreachable":                    {"cp3", []func(*world){dead("10.10.2.2")}, true, 0, nil, []string{"cp3", "10.10.2.2"}},
		"stopped member":                 {"cp3", []func(*world){func(w *world) { w.Silent[0xc3] = true }}, true, 0, nil, []string{"(c3)"}},
		"unreachable one of two":         {"cp2", []func(*world){twoMembers, dead("10.10.1.2")}, true, 0, []string{"lost its quorum"}, nil},
		"already removed from etcd":      {"cp3", []func(*world){twoMembers}, true, 0, nil, []string{"(c3)"}},
		"already removed, and the replacement has joined": {"cp9", []func(*world){in}, true, 0, nil, []string{"cp9"}},
		"another host is unreachable":                     {"cp3", []func(*world){dead("10.10.1.2")}, false, 1, []string{"connecting to root@10.10.1.2:22"}, nil},
		"learner":                                         {"d4", []func(*world){func(w *world) { w.Add(etcdtest.Learner(0xd4, "x", "10.10.9.2")) }}, true, 0, nil, []string{"learner"}},
	} {
		t.Run(name, func(t *testing.T) {
			w, r := newReplacementWorld(t, c.controller, c.change...)
			l, err := checkReplacement(t.Context(), w.op, r) // fails, because the fake hosts have no API servers and no HAProxy
			if cli.ExitCode(err) != cli.ExitRefused {
				t.Fatal(err)
			}
			said := ""
			for line := range strings.Lines(err.Error()) {
				if !strings.Contains(line, "HAProxy") && !strings.Contains(line, "admin kubeconfig") {
					said += line
				}
			}
			if l.first != c.first || l.joinsBeforeRemoval() != c.expected || slices.Contains(w.cp().Controllers(), l.host) {
				t.Errorf("got first %v, expected %d, controllers %s", l.first, l.joinsBeforeRemoval(), names(w.cp().Controllers()))
			}
			for _, says := range c.says {
				if !strings.Contains(said, says) {
					t.Errorf("want %q in:\n%s", says, said)
				}
			}
			for _, hushes := range c.hushes {
				if strings.Contains(said, hushes) {
					t.Errorf("unexpected %q in:\n%s", hushes, said)
				}
			}
		})
	}
}

func TestInvalidReplacement(t *testing.T) {
	for name, c := range map[string]struct {
		controller string
		change     func(w *world)
		code       int
		says       string
	}{
		"same host":          {"10.10.5.2", in, cli.ExitUsage, "root@10.10.5.2:22 is the controller to remove"},
		"same hostname":      {"10.10.2.2", func(w *world) { w.Hosts["10.10.5.2"].State.Hostname = "cp3" }, cli.ExitUsage, `root@10.10.5.2:22 has the same name as the controller it replaces ("cp3")`},
		"unknown controller": {"cp9", func(*world) {}, cli.ExitError, "kubectl ha-join root@10.10.5.2:22"},
	} {
		w, r := newReplacementWorld(t, c.controller, c.change)
		if _, err := checkReplacement(t.Context(), w.op, r); cli.ExitCode(err) != c.code || !strings.Contains(err.Error(), c.says) {
			t.Errorf("%s: got %v, want %s", name, err, c.says)
		}
	}
}

// If the old controller is removed last, it receives traffic until then.
func TestReplacedControllerKeepsReceivingTraffic(t *testing.T) {
	for name, c := range map[string]struct {
		change       []func(w *world)
		members, all string
	}{
		"healthy":     {nil, "cp1, cp2, cp3", "cp1, cp2, cp4, cp3"},
		"unreachable": {[]func(*world){dead("10.10.2.2")}, "cp1, cp2", "cp1, cp2, cp4"},
	} {
		w, r := newReplacementWorld(t, "cp3", c.change...)
		l, _ := checkReplacement(t.Context(), w.op, r) // fails, because the fake hosts have no API servers and no HAProxy
		list := func(servers loadbalancer.Servers) string {
			var names []string
			all, _ := loadbalancer.With(servers, l.stillServing()...)()
			for _, s := range all {
				names = append(names, s.Name)
			}
			return strings.Join(names, ", ")
		}
		if members, all := list(w.cp().MemberServers), list(w.cp().AllServers); members != c.members || all != c.all {
			t.Errorf("%s: got members %s; all %s", name, members, all)
		}
	}
}

// With three voters, k0s stops before its member is removed. A dry run has to count the new controller, although it hasn't
// joined.
func TestDryRunCountsTheReplacement(t *testing.T) {
	for controller, c := range map[string]struct {
		change func(w *world)
		want   map[string]string
	}{
		"cp1": {one, map[string]string{
			"remove-member":             "remove cp1 (a1) from etcd; root@10.10.0.2:22: stop and disable k0s",
			"move-leader":               "from cp1 (a1) to the new member",
			"remove-from-load-balancer": "root@10.10.4.10:22: remove cp1",
		}},
		"cp2": {twoMembers, map[string]string{"remove-member": "root@10.10.1.2:22: stop and disable k0s; remove cp2 (b2) from etcd"}},
	} {
		w, r := newReplacementWorld(t, controller, c.change)
		l, _ := checkReplacement(t.Context(), w.op, r) // fails, because the fake hosts have no API servers and no HAProxy
		for _, s := range l.withJoin(w.op, steps(w.op, l)) {
			want := c.want[s.ID]
			if want == "" {
				continue
			}
			reason, err := s.Skip(t.Context())
			lines, err2 := s.Detail(t.Context())
			if err := errors.Join(err, err2); err != nil || reason != "" || strings.Join(lines, "; ") != want {
				t.Errorf("%s: got %q, %q, %v", s.ID, reason, lines, err)
			}
		}
	}
}

func TestExchange(t *testing.T) {
	var all strings.Builder
	for _, k := range []struct {
		title, controller string
		change            []func(w *world)
	}{
		{"alive", "cp3", nil},
		{"dead", "cp3", []func(*world){dead("10.10.2.2")}},
		{"the new one has joined", "cp3", []func(*world){in}},
		{"the old one is removed, too", "cp9", []func(*world){in}},
	} {
		w, r := newReplacementWorld(t, k.controller, k.change...)
		l, _ := checkReplacement(t.Context(), w.op, r) // fails, because the fake hosts have no API servers and no HAProxy
		fmt.Fprintf(&all, "# %s\n%s\n", k.title, strings.Join(l.exchange(w.cp()), "\n"))
		for _, m := range l.join.Controllers {
			m.Voter = true
		}
		all.WriteString(summaryOf(w, l))
	}
	golden.Compare(t, "replacement", all.String())
}
