package haproxy

import (
	"bytes"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"github.com/kubectl-ha/kubectl-ha/test/golden"
)

func defaultPorts() Ports { return Spec{}.WithDefaults().Ports }

// current returns the state of a stopped HAProxy with this configuration.
func current(t testing.TB, cfg []byte, others Others) *Current {
	t.Helper()
	cur := &Current{Path: worldPath, Config: cfg, Others: others}
	if err := cur.parse(testSpec()); err != nil {
		t.Fatal(err)
	}
	return cur
}

// adopt adopts the sections for a cluster that has all servers in the configuration, except for the given ones.
func adopt(t testing.TB, cur *Current, unrelated ...string) (*Adoption, error) {
	t.Helper()
	servers, err := cur.UserServers(defaultPorts())
	if err != nil {
		t.Fatal(err)
	}
	return Adopt(cur, Cluster{
		Ports: defaultPorts(), Addresses: []netip.Addr{addr("10.10.4.10")}, Unrelated: unrelated,
		Controllers: slices.DeleteFunc(servers, func(s string) bool { return slices.Contains(unrelated, s) }),
	})
}

// adoptSections replaces the sections like a caller would: adopt, fit the spec, render, replace.
func adoptSections(t *testing.T, cfg []byte, spec Spec, servers []BackendServer) (*Adoption, []byte) {
	t.Helper()
	adoption, err := adopt(t, current(t, cfg, Others{}))
	if err != nil {
		t.Fatal(err)
	}
	if !adoption.Found() {
		t.Fatal("found no sections to replace")
	}
	replaced, err := adoption.Replace(Render(adoption.Fit(spec), NewSlots(servers, 2)))
	if err != nil {
		t.Fatal(err)
	}
	return adoption, replaced
}

func TestAdoptReplacesGuide(t *testing.T) {
	cfg := fixture(t, "user/guide.cfg")
	adoption, replaced := adoptSections(t, cfg, testSpec(), guideServers())
	golden.File(t, "testdata/adopt/guide.cfg", string(replaced))
	golden.File(t, "testdata/adopt/guide.diff", Diff("/etc/haproxy/haproxy.cfg", cfg, replaced))
	if adoption.Bind.IsValid() || len(adoption.Lost) > 0 || len(adoption.Warnings) > 0 {
		t.Errorf("bind %v, lost %v, warnings %v", adoption.Bind, adoption.Lost, adoption.Warnings)
	}
	want := []AdoptedSection{
		{"frontend", "kubeAPI", 30, 33}, {"frontend", "konnectivity", 34, 37}, {"frontend", "controllerJoinAPI", 38, 41},
		{"backend", "kubeAPI_backend", 44, 49}, {"backend", "konnectivity_backend", 50, 55},
		{"backend", "controllerJoinAPI_backend", 56, 61},
	}
	if !slices.Equal(adoption.Sections, want) {
		t.Errorf("sections %+v", adoption.Sections)
	}
	for _, kept := range []string{"# Fronends\n# BEGIN", "# Backends\n", "# Listen\nlisten stats\n    bind *:9000\n"} {
		if !strings.Contains(string(replaced), kept) {
			t.Errorf("%q is missing", kept)
		}
	}
	if strings.Contains(string(replaced), StatsSection) {
		t.Error("there are two statistics pages")
	}
	if conflicts := adoption.Conflicts(testSpec()); len(conflicts) > 0 {
		t.Errorf("conflicts %v", conflicts)
	}
}

func TestAdoptFindsNothingTheSecondTime(t *testing.T) {
	_, replaced := adoptSections(t, fixture(t, "user/guide.cfg"), testSpec(), guideServers())
	adoption, err := adopt(t, current(t, replaced, Others{}))
	if err != nil || adoption.Found() {
		t.Errorf("found %v, error %v", adoption, err)
	}
}

func TestAdoptKeepsLineEndings(t *testing.T) {
	cfg := fixture(t, "user/guide.cfg")
	_, want := adoptSections(t, cfg, testSpec(), guideServers())
	_, got := adoptSections(t, toCRLF(cfg), testSpec(), guideServers())
	if !bytes.Equal(got, toCRLF(want)) {
		t.Error(Diff("haproxy.cfg", toCRLF(want), got))
	}
}

func TestAdoptIgnoresUnrelatedSections(t *testing.T) {
	for name, cfg := range userFiles(t) {
		if strings.HasPrefix(name, "guide") {
			continue
		}
		adoption, err := adopt(t, current(t, cfg, Others{}))
		if err != nil {
			t.Errorf("%s: %v", name, err)
			continue
		}
		if adoption.Found() {
			t.Errorf("%s: found %v", name, adoption.Sections)
		}
		if !bytes.Equal(adoption.Remaining(), cfg) {
			t.Errorf("%s: bytes are missing", name)
		}
		replaced, err := adoption.Replace(testBlock())
		if err != nil || !bytes.HasPrefix(replaced, cfg) {
			t.Errorf("%s: the block wasn't appended: %v", name, err)
		}
	}
}

// handMade is a load balancer configured in a different style than the guide's.
const handMade = `defaults
  timeout connect 5s
# the API
listen api # all of it
	bind	*:6443 name api
	bind [::]:6443 v6only

	# the servers
	balance roundrobin
	option tcp-check
	default-server inter 3s rise 1 weight 10
	server cp1 10.0.0.1:6443 check
	server cp2 10.0.0.2:6443 check disabled
	# a comment at the end

# a site
frontend web
	bind :80
	mode http
	default_backend pages
backend pages
	server a 10.0.0.1:80
# joining
frontend join
	bind :::9443 v4v6
	default_backend join_servers
backend join_servers
	stick-table type ip size 1k
	stick on src
	timeout server 1h
	server one 10.0.0.1 weight 5
	server three [fd00::3]:9443 check weight 0`

func TestAdoptReplacesHandMadeSections(t *testing.T) {
	adoption, replaced := adoptSections(t, []byte(handMade), testSpec(), []BackendServer{
		{"cp1", addr("10.0.0.1"), true}, {"cp2", addr("10.0.0.2"), false}, {"three", addr("fd00::3"), false},
	})
	golden.File(t, "testdata/adopt/hand-made.cfg", string(replaced))
	if adoption.Bind != netip.IPv6Unspecified() {
		t.Errorf("bind %v", adoption.Bind)
	}
	var lost []string
	for _, l := range adoption.Lost {
		lost = append(lost, l.String())
	}
	wantLost := []string{
		"line 5: bind option name api",
		"line 9: balance roundrobin (the cluster file sets this)",
		"line 11: server option weight 10",
		"line 13: server option disabled",
		"line 28: stick-table type ip size 1k",
		"line 29: stick on src",
		"line 30: timeout server 1h",
		"line 31: server option weight 5",
		"line 32: server option weight 0",
	}
	if !slices.Equal(lost, wantLost) {
		t.Errorf("lost\n%s\nwant\n%s", strings.Join(lost, "\n"), strings.Join(wantLost, "\n"))
	}
}

func TestAdoptSupportsSeveralPortsPerSection(t *testing.T) {
	cfg := "listen k0s\n bind :6443,:8132\n bind :9443\n server cp1 10.0.0.1 check port 6443\n"
	adoption, _ := adoptSections(t, []byte(cfg), testSpec(), guideServers())
	if len(adoption.Sections) != 1 {
		t.Errorf("got %+v", adoption)
	}
}

func TestAdoptKeepsBindAddress(t *testing.T) {
	cfg := "listen k0s\n bind 10.10.4.10:6443\n server cp1 10.0.0.1:6443\n"
	_, replaced := adoptSections(t, []byte(cfg), testSpec(), guideServers())
	if !strings.Contains(string(replaced), "    bind 10.10.4.10:9443\n") {
		t.Errorf("got\n%s", replaced)
	}
}

func TestAdoptRefusesToLoseSettings(t *testing.T) {
	guide := string(fixture(t, "user/guide.cfg"))
	change := func(old, replacement string) string {
		if !strings.Contains(guide, old) {
			t.Fatalf("the guide has no %q", old)
		}
		return strings.Replace(guide, old, replacement, 1)
	}
	tests := []struct{ name, cfg, want string }{
		{"another port", change("bind :8132\n", "bind :8132\n    bind :443\n"),
			"line 36: frontend konnectivity also listens on :443: move that address to its own section"},
		{
			"a port range", change("bind :6443\n", "bind :6440-6449\n"),
			"line 31: frontend kubeAPI also listens on :6440-6449",
		},
		{"a socket", change("bind :6443\n", "bind :6443\n    bind /run/k.sock\n"),
			"line 32: frontend kubeAPI also listens on /run/k.sock"},
		{"a shared backend", guide + "frontend more\n    bind :7443\n    mode tcp\n    default_backend kubeAPI_backend\n",
			`line 72: frontend more also uses backend kubeAPI_backend: "default_backend kubeAPI_backend"`},
		{"a conditional use_backend", guide + "frontend more\n    use_backend kubeAPI_backend if TRUE\n",
			"line 70: frontend more also uses backend kubeAPI_backend"},
		{"an ACL about a backend", guide + "frontend more\n    acl dead nbsrv(kubeAPI_backend) lt 1\n",
			"line 70: frontend more also uses backend kubeAPI_backend"},
		{"a tracked server", guide + "backend more\n    server a 10.0.0.1:1 track kubeAPI_backend/k0s-at-vie-1\n",
			"line 70: backend more also uses backend kubeAPI_backend"},
		{"a routing condition", change("bind :6443\n", "bind :6443\n    use_backend other if { src 10.0.0.0/8 }\n"),
			`line 32: frontend kubeAPI routes connections by a condition: "use_backend other`},
		{"an access list", change("bind :6443\n", "bind :6443\n    tcp-request connection reject if !{ src ::1 }\n"),
			"line 32: frontend kubeAPI has a directive that kubectl-ha doesn't support: \"tcp-request connection reject"},
		{
			"TLS termination", change("bind :6443\n", "bind :6443 ssl crt /etc/x.pem\n"),
			"line 31: frontend kubeAPI terminates TLS",
		},
		{
			"PROXY protocol accepted", change("bind :6443\n", "bind :6443 accept-proxy\n"),
			"line 31: frontend kubeAPI has the bind option accept-proxy",
		},
		{"PROXY protocol sent", change("10.10.1.2:6443 check", "10.10.1.2:6443 send-proxy check"),
			"line 48: backend kubeAPI_backend sends the PROXY protocol (send-proxy)"},
		{"PROXY protocol in defaults", change("    maxconn                 3000\n", "    default-server send-proxy-v2\n"),
			"line 27: backend kubeAPI_backend sends the PROXY protocol (send-proxy-v2)"},
		{
			"TLS to the servers", change("10.10.1.2:6443 check", "10.10.1.2:6443 ssl check"),
			"line 48: backend kubeAPI_backend encrypts",
		},
		{
			"unknown server option", change("10.10.1.2:6443 check", "10.10.1.2:6443 warp check"),
			"line 48: backend kubeAPI_backend has the server option warp",
		},
		{
			"unknown directive", change("bind :6443\n", "bind :6443\n    warp on\n"),
			`line 32: frontend kubeAPI has a directive that kubectl-ha doesn't support: "warp on"`,
		},
		{
			"another port on the servers", change("10.10.1.2:6443", "10.10.1.2:16443"),
			"line 48: server k0s-at-vie-1 receives connections for port 6443 on port 16443",
		},
		{
			"no backend", change("    default_backend kubeAPI_backend\n", ""),
			"line 31: frontend kubeAPI listens on port 6443, which the control plane needs",
		},
		{
			"a missing backend", change("default_backend kubeAPI_backend\n", "default_backend other\n"),
			"line 31: frontend kubeAPI listens on port 6443, which the control plane needs",
		},
		{
			"http mode", change("    bind :6443\n    mode tcp\n", "    bind :6443\n"),
			"line 30: frontend kubeAPI uses mode http: use mode tcp",
		},
		{
			"http mode inherited through two defaults sections",
			"defaults a\n mode http\ndefaults b from a\n timeout client 1s\nlisten k0s\n bind :6443\n server a 10.0.0.1:6443\n",
			"line 5: listen k0s uses mode http: use mode tcp",
		},
		{
			"a section inside an .if", change("frontend kubeAPI\n", ".if defined(X)\nfrontend kubeAPI\n") + ".endif\n",
			"line 31: frontend kubeAPI is inside an .if",
		},
		{
			"an .if inside a section", change("    bind :8132\n", "    .if defined(X)\n    bind :8132\n    .endif\n"),
			"line 34: frontend konnectivity is inside an .if, or contains one",
		},
		{
			"an environment variable", change("10.10.1.2:6443", `"${CP2}:6443"`),
			"line 48: backend kubeAPI_backend uses an environment variable",
		},
		{
			"a variable in bind", change("bind :6443", `bind "${ADDRESS}:6443"`),
			"line 31: frontend kubeAPI uses an environment variable",
		},
		{
			"disabled", change("bind :9443\n", "bind :9443\n    disabled\n"),
			"line 40: frontend controllerJoinAPI is disabled",
		},
		{"peers on our port", guide + "peers p\n    bind :6443\n", "line 70: peers p listens on port 6443, which the control plane needs: bind it to"},
		{
			"an existing block", guide + string(testBlock()),
			"line 31: frontend kubeAPI listens on port 6443, which the control plane needs: bind it to",
		},
	}
	for _, test := range tests {
		t.Run(test.name, func(t *testing.T) {
			adoption, err := adopt(t, current(t, []byte(test.cfg), Others{}))
			var refused *RefusedError
			if !errors.As(err, &refused) || adoption != nil {
				t.Fatalf("not refused: %v", err)
			}
			if !strings.Contains(err.Error(), "\n"+test.want) {
				t.Errorf("got  %v\nwant %s", err, test.want)
			}
		})
	}
}

func TestAdoptReportsAllProblemsTogether(t *testing.T) {
	cfg := strings.NewReplacer(
		":9443\n", ":9443 ssl\n", "10.10.1.2:6443", "10.10.1.2:443", "bind :8132\n", "bind :8132\n    tcp-request content reject\n",
	).Replace(string(fixture(t, "user/guide.cfg")))
	_, err := adopt(t, current(t, []byte(cfg), Others{}))
	var refused *RefusedError
	if !errors.As(err, &refused) || len(refused.Refusals) != 3 {
		t.Fatalf("got %v", err)
	}
	lines := []int{refused.Refusals[0].Line, refused.Refusals[1].Line, refused.Refusals[2].Line}
	if !slices.IsSorted(lines) {
		t.Errorf("lines %v are out of order", lines)
	}
}

func TestAdoptExistingConfigurations(t *testing.T) {
	staging := []string{"127.0.0.51:6443", "127.0.0.52:6443", "127.0.0.53:6443"}
	for _, test := range []struct {
		name      string
		unrelated []string
		sections  int
		bind      string // of the new frontend
		lost      []string
		warns     bool
	}{
		{name: "another-cluster", unrelated: staging, bind: ":6443"},
		{name: "defaults-with-rules", bind: ":6443"},
		{name: "ansible", sections: 3, bind: ":6443", warns: true},
		{name: "names", sections: 2, bind: ":6443"},
		{
			name: "inspect-delay", sections: 2, bind: ":6443",
			lost: []string{"line 9: tcp-request inspect-delay 5s", "line 13: balance roundrobin (the cluster file sets this)"},
		},
		{name: "no-newline", sections: 1, bind: ":6443"},
		{name: "local", sections: 2, bind: ":6443", lost: []string{"line 11: bind 127.0.0.1: kubectl-ha listens on all addresses"}},
	} {
		t.Run(test.name, func(t *testing.T) {
			cfg := fixture(t, "existing/"+test.name+".cfg")
			adoption, err := adopt(t, current(t, cfg, Others{}), test.unrelated...)
			if err != nil {
				t.Fatal(err)
			}
			var lost []string
			for _, l := range adoption.Lost {
				lost = append(lost, l.String())
			}
			if len(adoption.Sections) != test.sections || !slices.Equal(lost, test.lost) || (len(adoption.Warnings) > 0) != test.warns {
				t.Errorf("replaced %v, lost %q, warnings %q", adoption.Sections, lost, adoption.Warnings)
			}
			replaced, err := adoption.Replace(Render(adoption.Fit(testSpec()), nil))
			if err != nil {
				t.Fatal(err)
			}
			if !strings.Contains(string(replaced), "frontend kubeAPI\n    bind "+test.bind+"\n") {
				t.Errorf("got\n%s", replaced)
			}
			removed, err := RemoveBlock(replaced)
			if err != nil || !bytes.Equal(removed, completeLine(adoption.Remaining())) {
				t.Errorf("the user's part changed: %v\n%s", err, Diff("haproxy.cfg", adoption.Remaining(), removed))
			}
		})
	}
}

// A section stays if none of its servers is a controller of this cluster. It may not listen where this cluster's clients connect.
func TestAdoptNeverReplacesAnotherClustersSections(t *testing.T) {
	listen := func(name, bind, server string) string {
		return fmt.Sprintf("listen %s\n bind %s\n server x %s\n", name, bind, server)
	}
	const shared = "listen api\n bind :6443\n server a 10.0.0.1:6443\n server b "
	for name, test := range map[string]struct {
		cfg  string
		want string // the beginning of the reason to refuse; empty if there's none
	}{
		"another address":       {listen("other", "10.10.4.11:6443", "10.9.0.1:6443"), ""},
		"all addresses":         {listen("other", ":6443", "10.9.0.1:6443"), "line 2: listen other listens on port 6443"},
		"all IPv6 addresses":    {listen("other", "[::]:6443", "10.9.0.1:6443"), "line 2: listen other listens"},
		"our clients' address":  {listen("other", "10.10.4.10:6443", "10.9.0.1:6443"), "line 2: listen other listens"},
		"an unknown address":    {listen("other", "lb.example:6443", "10.9.0.1:6443"), "line 2: listen other listens"},
		"only the join port":    {listen("other", ":9443", "10.9.0.1:9443"), "line 2: listen other listens on port 9443"},
		"unreachable servers":   {listen("other", ":6443", "10.8.0.1:6443"), "line 2: listen other listens"},
		"another service":       {listen("other", ":9443", "10.0.0.1:30443"), "line 2: listen other listens"},
		"noreuseport":           {"global\n noreuseport\n" + listen("other", "10.10.4.11:6443", "10.9.0.1:6443"), "line 4: listen other"},
		"a shared section":      {shared + "10.9.0.1:6443\n", "line 1: listen api also forwards to 10.9.0.1:6443"},
		"a removed controller":  {shared + "10.8.0.1:6443\n", ""},
		"a loop":                {listen("api", ":6443", "localhost:6443"), ""},
		"a local cluster":       {listen("other", "10.10.4.10:6443", "127.0.0.1:6443"), "line 2: listen other listens"},
		"beside ours":           {listen("ours", "10.10.4.10:6443", "10.0.0.1:6443") + listen("other", ":6443", "10.9.0.1:6443"), ""},
		"ours has to move":      {listen("ours", "127.0.0.1:6443", "10.0.0.1:6443") + listen("other", ":6443", "10.9.0.1:6443"), "line 5: listen other"},
		"routed by server name": {string(fixture(t, "existing/sni.cfg")), "line 7: frontend apis also forwards to 127.0.0.51:6443"},
	} {
		t.Run(name, func(t *testing.T) {
			cur := current(t, []byte(test.cfg), Others{})
			adoption, err := Adopt(cur, Cluster{
				Ports: defaultPorts(), Addresses: []netip.Addr{addr("10.10.4.10")},
				Controllers: []string{"10.0.0.1:6443", "10.0.0.1:30443", "127.0.0.11:6443"},
				Unrelated:   []string{"10.9.0.1:6443", "10.9.0.1:9443", "127.0.0.51:6443"},
			})
			if err == nil {
				_, err = MakePlan(cur, Desired{Servers: guideServers(), Adoption: adoption})
			}
			if (err == nil) != (test.want == "") || err != nil && !strings.Contains(err.Error(), test.want) {
				t.Fatalf("got %v, want %q", err, test.want)
			}
			if err == nil && slices.ContainsFunc(adoption.Sections, func(s AdoptedSection) bool { return s.Name == "other" }) {
				t.Error("it replaces the other cluster's section")
			}
		})
	}
}

func TestAdoptConsidersOtherFiles(t *testing.T) {
	const listen = "listen api\n bind :6443\n server a 10.0.0.1:6443\n"
	const path = "/etc/haproxy/conf.d/x.cfg"
	file := func(content string) Others { return Others{After: []File{{path, []byte(content)}}} }
	httpDefaults := Others{Before: []File{{"/etc/haproxy/haproxy.cfg", []byte("defaults\n mode http\n")}}}
	for name, test := range map[string]struct {
		cfg    string
		others Others
		want   string
	}{
		"our section": {"", file(listen), path + ": line 1: listen api serves this control plane, but isn't in " + worldPath},
		"our backend": {
			"frontend api\n bind :6443\n default_backend b\n", file("backend b\n server a 10.0.0.1:6443\n"), path + ": line 1: backend b",
		},
		"a name":            {"", file("backend kubeAPI_backend\n"), path + ": line 1: backend kubeAPI_backend has a name"},
		"nothing important": {listen, file("listen web\n bind :80\n"), ""},
		"defaults above":    {listen, httpDefaults, "line 1: listen api uses mode http"},
	} {
		t.Run(name, func(t *testing.T) {
			cur := current(t, []byte(test.cfg), test.others)
			adoption, err := adopt(t, cur)
			if err == nil {
				_, err = MakePlan(cur, Desired{Servers: guideServers(), Adoption: adoption})
			}
			if (err == nil) != (test.want == "") || err != nil && !strings.Contains(err.Error(), test.want) {
				t.Errorf("got %v, want %q", err, test.want)
			}
		})
	}
}

func TestAdoptWarnsAboutOtherTools(t *testing.T) {
	const listen = "listen api\n bind :6443\n server a 10.0.0.1:6443\n"
	for name, test := range map[string]struct {
		cfg, want string
	}{
		"a marked block elsewhere": {"# BEGIN web\nlisten web\n bind :80\n# END web\n" + listen, ""},
		"a marked block":           {"# web BEGIN\r\n" + listen + "# web END\r\n", "lines 1 to 5"},
		"a generated file":         {"# Ansible managed\n" + listen, "Ansible managed"},
		"only some sections": {
			"# BEGIN x\n" + listen + "# END x\nlisten join\n bind :9443\n server a 10.0.0.1:9443\n", "but listen join isn't",
		},
	} {
		adoption, err := adopt(t, current(t, []byte(test.cfg), Others{}))
		got := fmt.Sprint(err)
		if err == nil {
			got = strings.Join(adoption.Warnings, "\n")
		}
		if (got == "") != (test.want == "") || !strings.Contains(got, test.want) {
			t.Errorf("%s: got %s", name, got)
		}
	}
}
