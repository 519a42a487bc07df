package join

import (
	"bytes"
	"compress/gzip"
	"context"
	"encoding/base64"
	"errors"
	"io"
	"regexp"
	"strings"
	"testing"

	"github.com/kubectl-ha/kubectl-ha/pkg/etcd"
	"github.com/kubectl-ha/kubectl-ha/pkg/etcd/etcdtest"
	"github.com/kubectl-ha/kubectl-ha/pkg/host"
	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/controlplane"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/controlplane/controlplanetest"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/k0sconfig"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine/machinetest"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/observe/observetest"
)

// encodedToken returns a join token in k0s's format, with the ID abc123.
func encodedToken(t *testing.T) string {
	t.Helper()
	var b bytes.Buffer
	zip := gzip.NewWriter(&b)
	_, err := zip.Write([]byte("clusters:\n- cluster:\n    server: https://10.10.4.10:9443\nusers:\n- user:\n    token: abc123.0123456789abcdef\n"))
	if err = errors.Join(err, zip.Close()); err != nil {
		t.Fatal(err)
	}
	return base64.StdEncoding.EncodeToString(b.Bytes())
}

// joinWorld returns a control plane with the single controller cp1. Its etcd also has the given members.
func joinWorld(t *testing.T, members ...etcd.Member) (*machinetest.World, *controlplane.Scope, *etcdtest.Cluster) {
	t.Helper()
	w := machinetest.New(t, machinetest.ClusterFile)
	w.ControlPlane("10.10.0.2")
	status := w.Hosts["10.10.0.2"].Answer
	w.Hosts["10.10.0.2"].Answer = func(command string) (string, error) {
		if strings.Contains(command, " token create ") {
			return encodedToken(t), w.Hosts["10.10.0.2"].WriteFile(t.Context(), "/var/lib/k0s/kubectl-ha.tokens", []byte(encodedToken(t)), 0o600)
		}
		return status(command)
	}
	e := etcdtest.New(append([]etcd.Member{etcdtest.Member(1, "cp1", "10.10.0.2")}, members...)...)
	return w, compared(t, w, e), e
}

// compared observes the hosts again, and returns a stage with etcd's members.
func compared(t *testing.T, w *machinetest.World, e *etcdtest.Cluster) *controlplane.Scope {
	t.Helper()
	cp := observetest.New(t, w, e, controlplanetest.API()).Scope()
	if err := cp.ReadMembers(t.Context()); err != nil {
		t.Fatal(err)
	}
	return cp
}

// prepare does everything that comes before k0s starts on the hosts.
func prepare(ctx context.Context, cp *controlplane.Scope, hosts []*controlplane.Controller) (*k0s.Token, error) {
	newcomers, err := stopNewcomers(ctx, cp, hosts)
	if err != nil {
		return nil, err
	}
	return prepareJoin(ctx, cp, newcomers, len(hosts))
}

func TestPrepareJoin(t *testing.T) {
	w, c, _ := joinWorld(t)
	hosts := joining(t.Context(), c, c.Controllers())
	if got := controlplanetest.Names(hosts); got != "cp2 cp3" {
		t.Fatalf("joining: got %s", got)
	}
	token, err := prepare(t.Context(), c, hosts)
	if err != nil || token.ID() != "abc123" {
		t.Fatalf("got %v, %v", token, err)
	}
	h := w.Hosts["10.10.1.2"]
	const did = `run mkdir -p /etc/k0s
write /etc/k0s/kubectl-ha.token
run mkdir -p /etc/k0s
write /etc/k0s/k0s.yaml
run rm -f /etc/k0s/kubectl-ha.env /etc/systemd/system/k0scontroller.service.d/kubectl-ha.conf
run /usr/local/bin/k0s install controller --config /etc/k0s/k0s.yaml --enable-worker --no-taints --token-file /etc/k0s/kubectl-ha.token --force`
	if got := h.Did(); got != did {
		t.Errorf("did:\n%s", got)
	}
	if h.Modes[k0s.TokenPath] != 0o600 || h.Modes[k0s.ConfigPath] != 0o600 {
		t.Errorf("modes: %v", h.Modes)
	}
	for _, want := range []string{"address: 10.10.1.2\n", "peerAddress: 10.10.1.2\n", "externalAddress: 10.10.4.10\n", "- 10.10.4.10\n"} {
		if !strings.Contains(h.Files[k0s.ConfigPath], want) {
			t.Errorf("k0s.yaml lacks %q:\n%s", want, h.Files[k0s.ConfigPath])
		}
	}

	if err := withdrawToken(t.Context(), c, controlplane.Machines(hosts), token); err != nil {
		t.Error(err)
	}
	if got := h.Files[k0s.TokenPath]; got != k0s.UsedToken {
		t.Errorf("the token file is %q", got)
	}
	if got := w.Hosts["10.10.0.2"].Did(); !strings.Contains(got, "token invalidate abc123") {
		t.Errorf("the seed did: %s", got)
	}
}

// The address in k0s's token may belong to a controller that's down, or to none yet.
func TestHostsJoinThroughTheSeed(t *testing.T) {
	const original = "https://10.10.4.10:9443"
	for name, c := range map[string]struct {
		change             func(*controlplane.Scope)
		controller, worker string
	}{
		"load balancer":              {func(*controlplane.Scope) {}, original, original},
		"no load balancer":           {func(cp *controlplane.Scope) { cp.File.LoadBalancer.None = true }, "https://10.10.0.2:9443", "https://10.10.0.2:6443"},
		"address on the controllers": {func(cp *controlplane.Scope) { cp.State.Route.OnControllers = true }, "https://10.10.0.2:9443", original},
	} {
		t.Run(name, func(t *testing.T) {
			w, cp, _ := joinWorld(t)
			c.change(cp)
			for role, want := range map[string]string{"controller": c.controller, "worker": c.worker} {
				token, err := createToken(t.Context(), cp, role, 1)
				if err == nil {
					err = cp.Controllers()[1].K0s.WriteToken(t.Context(), *token)
				}
				if err != nil {
					t.Fatal(err)
				}
				if got := unpackToken(t, w.Hosts["10.10.1.2"].Files[k0s.TokenPath]); !strings.Contains(got, "server: "+want+"\n") ||
					!strings.Contains(got, "token: abc123.") {
					t.Errorf("%s: got %s, want the server %s", role, got, want)
				}
			}
		})
	}
}

// unpackToken returns the kubeconfig in a join token.
func unpackToken(t *testing.T, encoded string) string {
	t.Helper()
	unzip, err := gzip.NewReader(base64.NewDecoder(base64.StdEncoding, strings.NewReader(encoded)))
	if err != nil {
		t.Fatal(err)
	}
	text, err := io.ReadAll(unzip)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

func TestInterruptedRunKeepsToken(t *testing.T) {
	w, c, _ := joinWorld(t)
	hosts := joining(t.Context(), c, c.Controllers())
	token, err := prepare(t.Context(), c, hosts)
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if err := withdrawToken(ctx, c, controlplane.Machines(hosts), token); err != nil {
		t.Error(err)
	}
	if w.Hosts["10.10.1.2"].Files[k0s.TokenPath] == k0s.UsedToken {
		t.Error("the token was overwritten, but the next run may need it")
	}
}

func TestInterruptedJoins(t *testing.T) {
	const address, data = "10.10.1.2", "/var/lib/k0s/etcd/member/snap/db"
	for name, c := range map[string]struct {
		members   []etcd.Member
		change    func(h *machinetest.Conn)
		newcomers string
		removed   string
		did       string
	}{
		"installed without data": {
			nil, func(h *machinetest.Conn) { h.State.Services[k0s.ControllerService] = "active" }, "cp2 cp3", "", "stop k0scontroller",
		},
		"installed, and gets its data before it stops": {
			nil, func(h *machinetest.Conn) {
				h.State.Services[k0s.ControllerService] = "active"
				h.OnStop = func() { h.Files[data] = "" }
			}, "cp3", "", "stop k0scontroller",
		},
		"data of an unknown member": {
			nil, func(h *machinetest.Conn) { h.Files[data] = "" }, "cp2 cp3", "", "",
		},
		"learner with data": {
			[]etcd.Member{etcdtest.Learner(2, "cp2", address)}, func(h *machinetest.Conn) { h.Files[data] = "" }, "cp3", "", "",
		},
		"voter": {
			[]etcd.Member{etcdtest.Member(2, "cp2", address)}, func(*machinetest.Conn) {}, "cp3", "", "",
		},
		"learner without data": {
			[]etcd.Member{etcdtest.Learner(2, "", address)}, func(h *machinetest.Conn) { h.State.Services[k0s.ControllerService] = "active" },
			"cp2 cp3", "1 removes idle 2", "stop k0scontroller",
		},
		"unstarted voter without data, added by k0s before v1.35.5": {
			[]etcd.Member{etcdtest.Member(2, "", address)}, func(h *machinetest.Conn) { h.State.Services[k0s.ControllerService] = "active" },
			"cp2 cp3", "1 removes idle 2", "stop k0scontroller",
		},
		"unstarted voter with data": {
			[]etcd.Member{etcdtest.Member(2, "", address)}, func(h *machinetest.Conn) { h.Files[data] = "" }, "cp3", "", "",
		},
		"learner that gets its data before it stops": {
			[]etcd.Member{etcdtest.Learner(2, "", address)}, func(h *machinetest.Conn) {
				h.State.Services[k0s.ControllerService] = "active"
				h.OnStop = func() { h.Files[data] = "" }
			}, "cp3", "", "stop k0scontroller",
		},
	} {
		t.Run(name, func(t *testing.T) {
			w, _, e := joinWorld(t, c.members...)
			h := w.Hosts[address]
			c.change(h)
			cluster := compared(t, w, e)
			newcomers, err := stopNewcomers(t.Context(), cluster, cluster.Controllers()[1:])
			if got := controlplanetest.Names(newcomers); err != nil || got != c.newcomers {
				t.Errorf("newcomers: got %s, %v", got, err)
			}
			if got := e.Did(); got != c.removed {
				t.Errorf("removed: %s", got)
			}
			if got := h.Did(); got != c.did {
				t.Errorf("did: %s", got)
			}
		})
	}

	t.Run("k0s stops before it gets a new token", func(t *testing.T) {
		w, _, e := joinWorld(t)
		w.Hosts[address].State.Services[k0s.ControllerService] = "activating"
		c := compared(t, w, e)
		if _, err := prepare(t.Context(), c, joining(t.Context(), c, c.Controllers())); err != nil {
			t.Fatal(err)
		}
		if got := w.Hosts[address].Did(); !strings.HasPrefix(got, "stop k0scontroller\n") {
			t.Errorf("did:\n%s", got)
		}
	})
}

func TestAbandon(t *testing.T) {
	for name, c := range map[string]struct {
		members []etcd.Member
		did     string
		removed string
	}{
		"not a member":    {nil, "stop k0scontroller\nrun /usr/local/bin/k0s reset", ""},
		"learner":         {[]etcd.Member{etcdtest.Learner(2, "cp2", "10.10.1.2")}, "stop k0scontroller\nrun /usr/local/bin/k0s reset", "1 removes idle 2"},
		"unstarted voter": {[]etcd.Member{etcdtest.Member(2, "", "10.10.1.2")}, "stop k0scontroller\nrun /usr/local/bin/k0s reset", "1 removes idle 2"},
		"voter stays":     {[]etcd.Member{etcdtest.Member(2, "cp2", "10.10.1.2")}, "", ""},
	} {
		t.Run(name, func(t *testing.T) {
			w, cluster, e := joinWorld(t, c.members...)
			if err := undoJoin(t.Context(), cluster, cluster.Controllers()[1], cluster.Observed(cluster.Controllers()[1]).Unused); err != nil {
				t.Error(err)
			}
			if got := w.Hosts["10.10.1.2"].Did(); got != c.did {
				t.Errorf("did:\n%s", got)
			}
			if got := e.Did(); got != c.removed {
				t.Errorf("removed: %s", got)
			}
		})
	}
	t.Run("interrupted run", func(t *testing.T) {
		w, cluster, _ := joinWorld(t)
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		if err := undoJoin(ctx, cluster, cluster.Controllers()[1], cluster.Observed(cluster.Controllers()[1]).Unused); err != nil || w.Hosts["10.10.1.2"].Did() != "" {
			t.Errorf("got %v after %s", err, w.Hosts["10.10.1.2"].Did())
		}
	})
	t.Run("k0s can't be stopped", func(t *testing.T) {
		w, cluster, _ := joinWorld(t)
		w.Hosts["10.10.1.2"].Fail["stop k0scontroller"] = machinetest.ErrBroken
		err := undoJoin(t.Context(), cluster, cluster.Controllers()[1], cluster.Observed(cluster.Controllers()[1]).Unused)
		if err == nil || !strings.HasPrefix(err.Error(), "root@10.10.1.2:22 is only partly joined: broken") {
			t.Errorf("got %v", err)
		}
	})
}

func TestEnter(t *testing.T) {
	for name, c := range map[string]struct {
		joiner etcd.Member
		behind bool
		fails  string
	}{
		"learner":                       {etcdtest.Learner(2, "cp2", "10.10.1.2"), false, ""},
		"voter":                         {etcdtest.Member(2, "cp2", "10.10.1.2"), true, ""},
		"learner that hasn't caught up": {etcdtest.Learner(2, "cp2", "10.10.1.2"), true, "cp2 (2) is no learner in step with the leader"},
		"unstarted learner":             {etcdtest.Learner(2, "", "10.10.1.2"), false, "unstarted member 2 hasn't started"},
	} {
		t.Run(name, func(t *testing.T) {
			_, cluster, e := joinWorld(t, c.joiner)
			e.Behind = c.behind
			m := cluster.Controllers()[1]
			err := enter(t.Context(), cluster, m, nil)
			if c.fails == "" && (err != nil || !cluster.IsVoter(m) || e.List()[1].Learner) {
				t.Errorf("got %v, members %v", err, e.List())
			}
			if c.fails != "" && (err == nil || !strings.Contains(err.Error(), c.fails) || cluster.IsVoter(m) || !e.List()[1].Learner) {
				t.Errorf("got %v, want %s, members %v", err, c.fails, e.List())
			}
		})
	}
}

// After a failed join, the learner is removed, the host is reset, the token is invalid, and the remaining hosts aren't started.
func TestFailedJoinIsUndone(t *testing.T) {
	w, c, e := joinWorld(t)
	e.Behind = true
	h := w.Hosts["10.10.1.2"]
	h.State.K0sPath = k0s.DefaultBinary
	h.Answer = func(command string) (string, error) {
		switch {
		case strings.HasSuffix(command, " status -o json"):
			return "", machinetest.ErrBroken
		case strings.HasSuffix(command, "/k0s start"):
			e.Add(etcdtest.Learner(2, "cp2", "10.10.1.2"))
		}
		return "", nil
	}
	err := joinControllers(t.Context(), c, joining(t.Context(), c, c.Controllers()), c.Controllers())
	if err == nil || !strings.Contains(err.Error(), "waiting until cp2 is an etcd voter: etcd refused: cp2 (2) is no learner in step with the leader (timed out") {
		t.Errorf("got %v", err)
	}
	if got := e.Did(); got != "1 removes idle 2" || len(e.List()) != 1 {
		t.Errorf("removed: %s, left: %v", got, e.List())
	}
	if got := h.Did(); !strings.Contains(got, "start\n") || !strings.Contains(got, "/k0s reset") {
		t.Errorf("did:\n%s", got)
	}
	if got := h.Files[k0s.TokenPath]; got != k0s.UsedToken {
		t.Errorf("the token file is %q", got)
	}
	if got := w.Hosts["10.10.2.2"].Did(); strings.Contains(got, "k0s start") {
		t.Errorf("the next host was started:\n%s", got)
	}
	if got := w.Hosts["10.10.0.2"].Did(); !strings.Contains(got, "token invalidate abc123") {
		t.Errorf("the seed did: %s", got)
	}
}

// k0s asks to join, and is stopped. Only then does etcd add the member.
func TestEnterRemovesMemberOfStoppedHost(t *testing.T) {
	w, c, e := joinWorld(t)
	e.Behind = true
	h := w.Hosts["10.10.1.2"]
	h.State.K0sPath = k0s.DefaultBinary
	started := false
	h.Answer = func(command string) (string, error) {
		if strings.HasSuffix(command, "/k0s start") {
			started = true
			return "", machinetest.ErrBroken
		}
		return "", map[bool]error{true: machinetest.ErrBroken}[strings.HasSuffix(command, " status -o json")]
	}
	if _, err := prepare(t.Context(), c, c.Controllers()[1:2]); err != nil {
		t.Fatal(err)
	}
	e.Add(etcdtest.Learner(2, "", "10.10.1.2"))
	if err := enter(t.Context(), c, c.Controllers()[1], c.Controllers()[1:2]); !errors.Is(err, machinetest.ErrBroken) || !started {
		t.Errorf("got %v", err)
	}
	if got := e.Did(); got != "1 removes idle 2" {
		t.Errorf("removed: %s", got)
	}
}

// A failed join leaves data behind if the host was unreachable. Only its etcd data moves before it joins again.
func TestLeftoversOfFailedJoinAreMovedAside(t *testing.T) {
	w, _, e := joinWorld(t)
	h := w.Hosts["10.10.1.2"]
	h.Files["/var/lib/k0s/pki/ca.crt"] = machinetest.CA
	h.Files["/var/lib/k0s/etcd/member/snap/db"] = ""
	h.Files[k0s.TokenPath] = "secret"
	h.State.Services[k0s.ControllerService] = "active"
	h.State.K0sPath, h.State.K0sVersion = k0s.DefaultBinary, "v1.36.3+k0s.2"
	c := compared(t, w, e) // finds no problems
	if _, err := prepare(t.Context(), c, c.Controllers()[1:2]); err != nil {
		t.Fatal(err)
	}
	order := regexp.MustCompile(`(?s)stop k0scontroller\n.*set -- /var/lib/kubectl-ha/etcd-.*write /etc/k0s/kubectl-ha.token\n`)
	if got := h.Did(); !order.MatchString(got) || strings.Contains(got, "k0s reset") {
		t.Errorf("did:\n%s", got)
	}
}

func TestFailedJoinDoesNotResetAHostThatHadData(t *testing.T) {
	for name, file := range map[string]string{
		"it rejoins after a restore": "/var/lib/k0s/pki/ca.crt",
		"it has an image bundle":     "/var/lib/k0s/images/bundle.tar",
	} {
		w, _, e := joinWorld(t)
		h := w.Hosts["10.10.1.2"]
		h.Files[file] = machinetest.CA
		c := compared(t, w, e)
		h.Files["/var/lib/k0s/etcd/member/snap/db"] = ""
		err := undoJoin(t.Context(), c, c.Controllers()[1], c.Observed(c.Controllers()[1]).Unused)
		order := regexp.MustCompile(`(?s)stop k0scontroller\ndisable k0scontroller\n.*set -- /var/lib/kubectl-ha/etcd-`)
		if did := h.Did(); err != nil || !order.MatchString(did) || strings.Contains(did, "k0s reset") {
			t.Errorf("%s: got %v after:\n%s", name, err, did)
		}
		if moved := strings.Contains(h.Did(), "remove /var/lib/k0s/pki"); moved == strings.Contains(file, "/pki/") {
			t.Errorf("%s: only certificates from this run may go, but moved is %v", name, moved)
		}
	}
}

func TestAbandonRemovesLearnerOfUnreachableHost(t *testing.T) {
	w, c, e := joinWorld(t, etcdtest.Learner(2, "cp2", "10.10.1.2"))
	w.Hosts["10.10.1.2"].Fail["stop k0scontroller"] = machinetest.ErrBroken
	err := undoJoin(t.Context(), c, c.Controllers()[1], c.Observed(c.Controllers()[1]).Unused)
	if err == nil || !strings.Contains(err.Error(), "is only partly joined: broken") {
		t.Errorf("got %v", err)
	}
	if got := e.Did(); got != "1 removes idle 2" {
		t.Errorf("removed: %s", got)
	}
}

func TestLostConnectionIsNotBlamedOnK0s(t *testing.T) {
	_, cluster, _ := joinWorld(t)
	lost := func(context.Context) error { return host.ErrDisconnected }
	if err := cluster.AwaitStart(t.Context(), cluster.Controllers()[1].Machine, "it's ready", lost); strings.Contains(err.Error(), "journalctl") {
		t.Errorf("got %v", err)
	}
}

func TestNewControllersDeployTheSameAsTheMembers(t *testing.T) {
	const manifest = "/var/lib/k0s/manifests/app/a.yaml"
	for _, dynamic := range []bool{false, true} {
		w, _, e := joinWorld(t)
		seed, joiner := w.Hosts["10.10.0.2"], w.Hosts["10.10.1.2"]
		w.File.Cluster.K0s.DynamicConfig, seed.State.K0sArgs = !dynamic, []string{"controller"}
		if dynamic {
			seed.State.K0sArgs = append(seed.State.K0sArgs, k0sconfig.DynamicConfig+"=true")
		}
		seed.Files[manifest] = "kind: List"
		answer := seed.Answer
		seed.Answer = func(command string) (string, error) {
			if strings.HasPrefix(command, "set -- /var/lib/k0s/manifests\n") {
				return "stack ./app\n" + strings.Repeat("0", 64) + "  ./app/a.yaml", nil
			}
			return answer(command)
		}
		cp := compared(t, w, e)
		if _, err := prepare(t.Context(), cp, joining(t.Context(), cp, cp.Controllers())); err != nil {
			t.Fatal(err)
		}
		if joiner.Files[manifest] != seed.Files[manifest] || joiner.Modes[manifest] != 0o600 {
			t.Errorf("the manifest is %q, with mode %o", joiner.Files[manifest], joiner.Modes[manifest])
		}
		if strings.Contains(joiner.Did(), k0sconfig.DynamicConfig) != dynamic {
			t.Errorf("dynamic is %v on the member, but the new controller did:\n%s", dynamic, joiner.Did())
		}
	}
}
