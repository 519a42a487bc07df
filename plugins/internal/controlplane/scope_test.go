package controlplane_test

import (
	"strings"
	"testing"

	"github.com/kubectl-ha/kubectl-ha/pkg/config"
	"github.com/kubectl-ha/kubectl-ha/pkg/etcd"
	"github.com/kubectl-ha/kubectl-ha/pkg/etcd/etcdtest"
	"github.com/kubectl-ha/kubectl-ha/pkg/haproxy"
	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
	"github.com/kubectl-ha/kubectl-ha/pkg/plan"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/controlplane/controlplanetest"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine/machinetest"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/observe/observetest"
)

func TestReadMembers(t *testing.T) {
	w := machinetest.New(t, machinetest.ClusterFile)
	w.ControlPlane("10.10.0.2")
	for name, c := range map[string]struct {
		members  []etcd.Member
		voters   string
		unlisted string
		want     []string
	}{
		"only the seed": {[]etcd.Member{etcdtest.Member(1, "cp1", "10.10.0.2")}, "cp1", "", nil},
		"learner and unstarted member": {
			[]etcd.Member{etcdtest.Member(1, "cp1", "10.10.0.2"), etcdtest.Learner(2, "cp2", "10.10.1.2"), etcdtest.Member(3, "", "10.10.2.2")}, "cp1", "", nil,
		},
		"controller not in the file": {
			[]etcd.Member{etcdtest.Member(1, "cp1", "10.10.0.2"), etcdtest.Member(9, "CP9", "10.10.9.2")}, "cp1", "cp9 10.10.9.2", nil,
		},
		"controller with IPv6 not in the file": {
			[]etcd.Member{etcdtest.Member(1, "cp1", "10.10.0.2"), etcdtest.Member(9, "cp9", "fd00::9")}, "cp1", "cp9 fd00::9", nil,
		},
		"learners not in the file": {
			[]etcd.Member{etcdtest.Member(1, "cp1", "10.10.0.2"), etcdtest.Learner(9, "cp9", "10.10.9.2"), etcdtest.Member(8, "", "10.10.8.2")}, "cp1", "", nil,
		},
		"controller with a hostname not in the file": {
			[]etcd.Member{etcdtest.Member(1, "cp1", "10.10.0.2"), etcdtest.Member(9, "cp9", "cp9.example")}, "cp1", "",
			[]string{"etcd member cp9 (9) isn't in the cluster file, and its peer URL contains a hostname"},
		},
		"different address": {
			[]etcd.Member{etcdtest.Member(1, "cp1", "10.10.0.2"), etcdtest.Member(2, "CP2", "192.0.2.2")}, "", "",
			[]string{"root@10.10.1.2:22: etcd lists it at https://192.0.2.2:2380, not at 10.10.1.2"},
		},
	} {
		t.Run(name, func(t *testing.T) {
			e := etcdtest.New()
			s := observetest.New(t, w, e, nil).Scope()
			for _, member := range c.members {
				e.Add(member)
			}
			machinetest.ExpectProblems(t, machine.Problems(s.ReadMembers(t.Context())), c.want...)
			var voters, unlisted []string
			for _, m := range s.Controllers() {
				if s.IsVoter(m) {
					voters = append(voters, m.Name())
				}
			}
			for _, o := range s.OtherVoters() {
				unlisted = append(unlisted, o.Name+" "+o.Address.String())
			}
			if got := strings.Join(voters, ", "); got != c.voters {
				t.Errorf("got voters %s, want %s", got, c.voters)
			}
			if got := strings.Join(unlisted, ", "); got != c.unlisted {
				t.Errorf("got unlisted members %s, want %s", got, c.unlisted)
			}
		})
	}

	t.Run("data of a removed member", func(t *testing.T) {
		w := machinetest.New(t, machinetest.ClusterFile)
		w.ControlPlane("10.10.0.2", "10.10.1.2")
		cp := observetest.New(t, w, etcdtest.New(etcdtest.Member(1, "cp1", "10.10.0.2")), nil).Scope()
		machinetest.ExpectProblems(t, machine.Problems(cp.ReadMembers(t.Context())),
			"root@10.10.1.2:22: found the data of an etcd member that the cluster no longer has")
	})
}

func TestWriteConfigKeepsFirstBackup(t *testing.T) {
	w := machinetest.New(t, machinetest.ClusterFile)
	h := w.Hosts["10.10.0.2"]
	m := observetest.New(t, w, nil, nil).Scope().Seed
	if err := m.WriteConfig(t.Context(), config.Object{"a": "new"}); err != nil {
		t.Fatal(err)
	}
	if got := h.Did(); got != "run mkdir -p /etc/k0s\nwrite /etc/k0s/k0s.yaml" || h.Modes[k0s.ConfigPath] != 0o600 {
		t.Errorf("new file: did %s", got)
	}
	h.Forget()
	if err := m.WriteConfig(t.Context(), config.Object{"a": "new"}); err != nil || h.Did() != "" {
		t.Errorf("unchanged file: %v, did %s", err, h.Did())
	}
	if err := m.WriteConfig(t.Context(), config.Object{"a": "other"}); err != nil {
		t.Fatal(err)
	}
	const backup = "/etc/k0s/k0s.yaml.kubectl-ha-backup"
	if got := h.Did(); !strings.HasPrefix(got, "run [ -e "+backup+" ] || cp -p /etc/k0s/k0s.yaml "+backup+"\n") {
		t.Errorf("changed file: did %s", got)
	}
}

func list(servers []haproxy.BackendServer, complete bool) string {
	var texts []string
	for _, s := range servers {
		text := s.Name
		if !s.Active {
			text += " disabled"
		}
		texts = append(texts, text)
	}
	if !complete {
		texts = append(texts, "...")
	}
	return strings.Join(texts, ", ")
}

func TestServers(t *testing.T) {
	for name, c := range map[string]struct {
		members                []etcd.Member
		change                 func(w *machinetest.World)
		member, reserved, want string
	}{
		"new hosts": {nil, func(*machinetest.World) {}, "cp1", "cp1, cp2 disabled, cp3 disabled", "cp1, cp2, cp3"},
		"member that isn't in the file": {
			[]etcd.Member{etcdtest.Member(2, "cp2", "10.10.1.2"), etcdtest.Member(3, "cp3", "10.10.2.2"), etcdtest.Member(9, "cp9", "10.10.9.2")},
			func(w *machinetest.World) { w.ControlPlane("10.10.1.2", "10.10.2.2") },
			"cp2, cp3, cp9", "cp1 disabled, cp2, cp3, cp9", "cp1, cp2, cp3, cp9",
		},
		"control plane is down": {
			nil, func(w *machinetest.World) {
				w.ControlPlane("10.10.1.2", "10.10.2.2")
				w.Stop("10.10.1.2")
				w.Stop("10.10.2.2")
			},
			"cp2, cp3, ...", "cp1 disabled, cp2, cp3, ...", "cp1, cp2, cp3, ...",
		},
	} {
		t.Run(name, func(t *testing.T) {
			w := machinetest.New(t, machinetest.ClusterFile)
			c.change(w)
			cp := observetest.Stage(t, observetest.New(t, w, etcdtest.New(), nil), c.members)
			if member, reserved, all := list(cp.MemberServers()), list(cp.ReservedServers()), list(cp.AllServers()); member != c.member || reserved != c.reserved || all != c.want {
				t.Errorf("got members %s; reserved %s; all %s", member, reserved, all)
			}
		})
	}
}

// k0s can hang while it stops. keepalived would then keep the address, although the API server has already stopped.
func TestControllerReleasesTheAddressBeforeItStops(t *testing.T) {
	w := controlplanetest.UnicastWorld(t, map[string]string{"10.10.0.2": "10.10.1.2"})
	m := observetest.New(t, w, nil, nil).Scope().Seed
	h := w.Hosts["10.10.0.2"]
	for balances, want := range map[bool]int{true: 2, false: 1} {
		h.Forget()
		m.Config = m.Config.WithCPLB(balances)
		if err := m.Stop(t.Context()); err != nil {
			t.Fatal(err)
		}
		did := strings.Split(h.Did(), "\nstop ")
		if len(did) != want || balances && !strings.Contains(did[0], "keepalived") {
			t.Errorf("balances: %v: got\n%s", balances, h.Did())
		}
	}
}

// Without a load balancer, clients use the seed. That must not change the cluster file for later stages.
func TestTheAddressFollowsTheSeedWithoutALoadBalancer(t *testing.T) {
	w := machinetest.New(t, machinetest.ClusterFile)
	w.File.LoadBalancer = &config.LoadBalancer{None: true}
	hosts := observetest.New(t, w, nil, nil)
	for _, c := range hosts.State().Controllers {
		cp, err := hosts.ScopeOf(plan.Scope{Seed: plan.HostOf(c.Host)})
		if err != nil || cp.File.LoadBalancer.Address != c.Target || w.File.LoadBalancer.Address != "" {
			t.Errorf("%s: got %s, %v", c.Name, cp.File.LoadBalancer.Address, err)
		}
	}
}
