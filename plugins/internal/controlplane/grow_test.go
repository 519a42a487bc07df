package controlplane

import (
	"context"
	"encoding/base64"
	"encoding/pem"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/kubectl-ha/kubectl-ha/pkg/config"
	"github.com/kubectl-ha/kubectl-ha/pkg/etcd"
	"github.com/kubectl-ha/kubectl-ha/pkg/etcd/etcdtest"
	"github.com/kubectl-ha/kubectl-ha/pkg/health"
	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine/machinetest"
)

func TestCheckGrowth(t *testing.T) {
	taken := kube.Node{Name: "cp2", Addresses: []netip.Addr{netip.MustParseAddr("10.10.30.2")}}
	for name, c := range map[string]struct {
		members []etcd.Member
		objects health.Objects
		change  func(cp *ControlPlane, e *etcdtest.Cluster)
		want    []string
	}{
		"healthy":          {},
		"interrupted join": {members: []etcd.Member{etcdtest.Learner(2, "", "10.10.1.2")}},
		"learner that isn't in the file": {
			members: []etcd.Member{etcdtest.Learner(9, "x", "10.10.9.2")},
			want:    []string{"x (9) is unreachable", "x (9) is still a learner"},
		},
		"member with an error": {
			change: func(_ *ControlPlane, e *etcdtest.Cluster) { e.Complaints = []string{"database space exceeded"} },
			want:   []string{"cp1 (1) reports: database space exceeded"},
		},
		"API server that isn't ready": {
			change: func(cp *ControlPlane, _ *etcdtest.Cluster) { cp.Seed.connect.API = ConnectThrough(nil).API },
			want:   []string{"the API server isn't ready on cp1"},
		},
		"another operation": {
			objects: health.Objects{Held: &kube.OperationHeldError{Holder: "anna@elsewhere"}},
			want:    []string{"anna@elsewhere"},
		},
		"upgrade":            {objects: health.Objects{Upgrade: &health.Upgrade{}}, want: []string{"upgrade"}},
		"unreadable objects": {objects: health.Objects{Unknown: &health.Cause{Text: "forbidden"}}, want: []string{"forbidden"}},
		"Node with a joining host's name": {
			objects: health.Objects{Nodes: []kube.Node{taken}},
			want:    []string{`root@10.10.1.2:22: Node "cp2" already exists for another host (10.10.30.2)`},
		},
		"no externalAddress": {
			change: func(cp *ControlPlane, _ *etcdtest.Cluster) { cp.Seed.Config = config.Object{} },
			want:   []string{"root@10.10.0.2:22: its externalAddress"},
		},
	} {
		t.Run(name, func(t *testing.T) {
			_, cp, e := joinWorld(t, c.members...)
			if c.change != nil {
				c.change(cp, e)
			}
			joining, problems := cp.CheckGrowth(observe(t, cp, c.objects), e.List())
			machinetest.ExpectProblems(t, problems, c.want...)
			if got := names(joining); got != "cp2 cp3" {
				t.Errorf("joining: got %s", got)
			}
		})
	}
}

func TestCheckVersions(t *testing.T) {
	w, _, e := joinWorld(t, etcdtest.Member(2, "cp2", "10.10.1.2"))
	w.ControlPlane("10.10.1.2")
	w.Hosts["10.10.1.2"].State.K0sVersion = "v1.35.0+k0s.0"
	w.Hosts["10.10.2.2"].State.K0sVersion = "v1.30.0+k0s.0" // a new host, which gets another version
	machinetest.ExpectProblems(t, compared(t, w, e).checkVersions(),
		"root@10.10.1.2:22: it runs k0s v1.35.0+k0s.0")
}

func TestLeaveOut(t *testing.T) {
	w, _, e := joinWorld(t, etcdtest.Member(3, "cp3", "10.10.2.2"))
	delete(w.Hosts, "10.10.2.2")
	for name, c := range map[string]struct {
		wanted      []int // indexes of controllers in the file
		gone        string
		controllers string
		problems    []string
	}{
		"all hosts":   {nil, "", "cp1 cp2", []string{"10.10.2.2"}},
		"one host":    {[]int{1}, "", "cp1 cp2", []string{"10.10.2.2"}}, // the other one is a member
		"no new host": {[]int{0}, "", "cp1", []string{"10.10.2.2"}},
		"one host, and the other one isn't a member": {[]int{1}, "cp3", "cp1 cp2", nil},
	} {
		t.Run(name, func(t *testing.T) {
			members := slices.DeleteFunc(e.List(), func(m etcd.Member) bool { return m.Name == c.gone })
			cp := inspect(t, w, e, apiWith())
			var wanted []*config.HostEntry
			for _, i := range c.wanted {
				wanted = append(wanted, w.File.Cluster.Controllers()[i])
			}
			cp.LeaveOut(members, wanted)
			if got := names(cp.Controllers()); got != c.controllers {
				t.Errorf("got %s", got)
			}
			machinetest.ExpectProblems(t, cp.Problems(), c.problems...)
		})
	}
}

func TestNameTaken(t *testing.T) {
	_, c, _ := joinWorld(t)
	m := c.Controllers()[1]
	node := func(name string, addresses ...string) []kube.Node {
		n := kube.Node{Name: name}
		for _, a := range addresses {
			n.Addresses = append(n.Addresses, netip.MustParseAddr(a))
		}
		return []kube.Node{n}
	}
	for name, c := range map[string]struct {
		nodes []kube.Node
		taken bool
	}{
		"no Node":                {nil, false},
		"another name":           {node("cp9", "10.10.9.2"), false},
		"its own Node":           {node("cp2", "10.10.1.2"), false},
		"another host's Node":    {node("cp2", "10.10.9.2"), true},
		"Node without addresses": {node("cp2"), false},
	} {
		if err := m.CheckNodeName(c.nodes); (err != nil) != c.taken {
			t.Errorf("%s: got %v", name, err)
		}
	}
}

// apiServer starts a controller's fake API server. The seed reaches it at every address.
func apiServer(t *testing.T, seed *machinetest.Conn, ready, version string) {
	t.Helper()
	server := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch {
		case r.URL.Path == "/version":
			fmt.Fprintf(w, `{"gitVersion":%q}`, version)
		case r.URL.Path == "/readyz" && ready == "ok":
			fmt.Fprint(w, ready)
		case r.URL.Path == "/readyz":
			http.Error(w, ready, http.StatusInternalServerError)
		default:
			http.NotFound(w, r)
		}
	}))
	t.Cleanup(server.Close)
	authority := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw})
	seed.Files["/var/lib/k0s/pki/admin.conf"] = fmt.Sprintf(`apiVersion: v1
kind: Config
clusters: [{name: k, cluster: {server: "https://127.0.0.1:6443", certificate-authority-data: %s}}]
contexts: [{name: k, context: {cluster: k, user: k}}]
current-context: k
users: [{name: k, user: {token: x}}]
`, base64.StdEncoding.EncodeToString(authority))
	seed.Dial = func(network, address string) (net.Conn, error) {
		if err := seed.Log("dial %s", address); err != nil {
			return nil, err
		}
		return net.Dial("tcp", server.Listener.Addr().String())
	}
}

func TestUnreachableMemberNeedsReadyAPIServer(t *testing.T) {
	const version, lost = "v1.36.3+k0s", "no route to host"
	voter := []etcd.Member{etcdtest.Member(2, "cp2", "10.10.1.2")}
	left := []kube.EtcdMember{{Name: "cp2", PeerAddress: netip.MustParseAddr("10.10.1.2")}}
	for name, c := range map[string]struct {
		members        []etcd.Member
		objects        []kube.EtcdMember
		ready, version string // of its API server; empty if it doesn't respond
		problems       []string
	}{
		"ready":           {voter, nil, "ok", version, nil},
		"not ready":       {voter, nil, "etcd failed", version, []string{lost, "/readyz"}},
		"no response":     {voter, nil, "", "", []string{lost, "doesn't respond"}},
		"another version": {voter, nil, "ok", "v1.35.1+k0s", []string{lost, "v1.35.1+k0s"}},
		"it has left":     {voter, left, "ok", version, []string{lost, "isn't Joined"}},
		"learner":         {[]etcd.Member{etcdtest.Learner(2, "cp2", "10.10.1.2")}, nil, "ok", version, []string{lost}},
		"not a member":    {nil, nil, "ok", version, []string{lost}},
	} {
		t.Run(name, func(t *testing.T) {
			w, _, e := joinWorld(t, c.members...)
			seed, other := w.Hosts["10.10.0.2"], w.Hosts["10.10.1.2"]
			delete(w.Hosts, "10.10.1.2")
			if c.ready != "" {
				apiServer(t, other, c.ready, c.version)
			}
			apiServer(t, seed, "ok", version)
			local := seed.Dial
			seed.Dial = func(network, address string) (net.Conn, error) {
				if address == "10.10.1.2:6443" {
					return other.DialContext(t.Context(), network, address)
				}
				return local(network, address)
			}
			cp := inspect(t, w, e, nil)
			cp.TolerateReady(observe(t, cp, health.Objects{EtcdMembers: c.objects}), e.List())
			machinetest.ExpectProblems(t, cp.Problems(), c.problems...)
			if len(c.problems) > 0 {
				return
			}
			machinetest.ExpectProblems(t, cp.CompareMembers(e.List()))
			if len(cp.Unlisted) != 1 || cp.Unlisted[0].Name != "cp2" {
				t.Errorf("got unlisted members %v, want cp2", cp.Unlisted)
			}
			if said := w.Output.String(); !strings.Contains(said, "its API server reports ready") {
				t.Errorf("got output %q", said)
			}
		})
	}
}

func TestSaveHosts(t *testing.T) {
	w, _, e := joinWorld(t, etcdtest.Member(2, "cp2", "10.10.1.2"), etcdtest.Member(4, "cp4", "10.10.3.2"))
	api := apiWith()
	cp := inspect(t, w, e, api)
	only(cp, cp.Controllers()[:2]...)
	before, err := config.Write(w.File.Portable([]*config.HostEntry{
		{Conn: config.Connection{SSH: &config.SSH{Address: "192.0.2.4", User: "ops", Port: 2222}}, Role: config.RoleController, PrivateAddress: "10.10.3.2"},
		{Conn: config.Connection{SSH: &config.SSH{Address: "10.10.8.2"}}, Role: config.RoleController}, // no longer a member
		{Conn: config.Connection{SSH: &config.SSH{Address: "10.10.0.2", User: "old"}}, Role: config.RoleController},
	}, ""))
	if err == nil {
		err = api.WriteConfigMap(t.Context(), kube.ConfigMap{File: string(before)})
	}
	if err != nil {
		t.Fatal(err)
	}
	save := func(leaving ...etcd.Member) string {
		t.Helper()
		s := SaveHosts("", cp, leaving...)
		if reason, err := s.Skip(t.Context()); reason != "" || err != nil {
			t.Errorf("got %q, %v", reason, err)
		}
		if err := s.Run(t.Context()); err != nil {
			t.Fatal(err)
		}
		if reason, err := s.Skip(t.Context()); reason != "already up to date" || err != nil {
			t.Errorf("got %q, %v", reason, err)
		}
		text, err := api.SavedFile(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		f, err := config.LoadText("ConfigMap", []byte(text))
		if err != nil {
			t.Fatal(err)
		}
		var hosts []string
		for _, h := range f.Cluster.Hosts {
			hosts = append(hosts, h.Conn.String())
		}
		return strings.Join(hosts, " ")
	}
	if got := save(); got != "root@10.10.0.2:22 root@10.10.1.2:22 ops@192.0.2.4:2222" {
		t.Errorf("got %s", got)
	}
	if got := save(e.List()[2]); got != "root@10.10.0.2:22 root@10.10.1.2:22" {
		t.Errorf("while cp4 leaves: got %s", got)
	}
	if err := api.WriteConfigMap(t.Context(), kube.ConfigMap{File: "{"}); err != nil {
		t.Fatal(err)
	}
	if got := save(); got != "root@10.10.0.2:22 root@10.10.1.2:22" {
		t.Errorf("after an invalid ConfigMap: got %s", got)
	}
	storage := map[string]any{"etcd": map[string]any{"extraArgs": map[string]any{"quota-backend-bytes": "8000000000"}}}
	cp.Seed.Config = config.Object{"spec": map[string]any{"storage": storage}}
	save()
	if note, err := kube.ReadConfigMap(t.Context(), api.ConfigMaps()); err != nil || note.EtcdQuota != 8e9 {
		t.Errorf("after etcd's quota was raised: got %d, %v", note.EtcdQuota, err)
	}
}

func TestObserveDoesNotWaitForAnAPIServerThatHangs(t *testing.T) {
	w := machinetest.New(t, machinetest.ClusterFile)
	w.ControlPlane("10.10.0.2", "10.10.1.2")
	hanging, healthy := w.Hosts["10.10.0.2"], w.Hosts["10.10.1.2"]
	apiServer(t, hanging, "ok", "")
	apiServer(t, healthy, "ok", "")
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
	defer cancel()
	hanging.Dial = func(string, string) (net.Conn, error) { <-ctx.Done(); return nil, ctx.Err() }
	err := errors.New("no API server was used")
	cp := inspect(t, w, etcdtest.New(), nil)
	cp.Observe(ctx, func(k *kube.Cluster) { err = k.Ready(ctx); cancel() })
	if err != nil {
		t.Error(err)
	}
}

func TestControllerThatCreatedATokenIsNotJoining(t *testing.T) {
	w := machinetest.New(t, machinetest.ClusterFile)
	w.ControlPlane("10.10.0.2", "10.10.1.2")
	w.Hosts["10.10.0.2"].Files[k0s.TokenPath] = "token"
	w.Hosts["10.10.1.2"].Files["/var/lib/k0s/kubectl-ha.tokens"] = "token"
	if seed := inspect(t, w, etcdtest.New(), nil).Seed.Name(); seed != "cp2" {
		t.Errorf("the seed is %s", seed)
	}
}
