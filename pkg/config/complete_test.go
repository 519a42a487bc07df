package config

import (
	"fmt"
	"slices"
	"strings"
	"testing"
)

const oneController = `apiVersion: k0sctl.k0sproject.io/v1beta1
kind: Cluster
spec:
  hosts:
    - {role: controller, ssh: {address: 10.10.0.2}}
`

func parse(t *testing.T, text string) *File {
	t.Helper()
	f, err := source("f").Parse([]byte(text))
	if err != nil {
		t.Fatal(err)
	}
	return f
}

func TestSetLoadBalancer(t *testing.T) {
	for spec, want := range map[string]string{
		"10.10.4.10":            "root@10.10.4.10:22",
		"admin@10.10.4.10":      "admin@10.10.4.10:22",
		"admin@lb.example:2222": "admin@lb.example:2222",
		"a@b@lb":                "a@b@lb:22",
		"fd00::1":               "root@[fd00::1]:22",
		"[fd00::1]":             "root@[fd00::1]:22",
		"admin@[fd00::1]:2222":  "admin@[fd00::1]:2222",
		"fe80::1%eth0":          "root@[fe80::1%eth0]:22",
	} {
		f := parse(t, oneController)
		if err := f.SetLoadBalancer(spec); err != nil {
			t.Errorf("%s: %v", spec, err)
			continue
		}
		if got := f.flags[0].host.Conn.String(); got != want {
			t.Errorf("%s: got %s, want %s", spec, got, want)
		}
	}
}

func TestSetLoadBalancerErrors(t *testing.T) {
	const useFormat = ". Use the format [USER@]HOST[:PORT]"
	for spec, want := range map[string]string{
		"":           `load balancer "": "" isn't a valid IP address or hostname` + useFormat,
		"@lb":        `load balancer "@lb": there's no user before the @: add one, or remove the @`,
		"-x@lb":      `load balancer "-x@lb": "-x" isn't a valid user name`,
		"lb:0":       `load balancer "lb:0": port 0 is out of range: use a number from 1 to 65535`,
		"lb:70000":   `load balancer "lb:70000": "lb:70000" isn't a valid IP address or hostname` + useFormat,
		"lb:":        `load balancer "lb:": "lb:" isn't a valid IP address or hostname` + useFormat,
		"10.0.0.300": `load balancer "10.0.0.300": "10.0.0.300" isn't a valid IP address or hostname` + useFormat,
		"0.0.0.0":    `load balancer "0.0.0.0": "0.0.0.0" isn't the address of a machine: use its own IP address or name` + useFormat,
	} {
		if err := parse(t, oneController).SetLoadBalancer(spec); err == nil || err.Error() != want {
			t.Errorf("%q: got %v, want %s", spec, err, want)
		}
	}
}

func TestCompleteUsesAddressAndPortsFromCluster(t *testing.T) {
	const k0s = `  k0s: {config: {spec: {api: {externalAddress: API.example., port: 7443, k0sApiPort: 9444}, konnectivity: {agentPort: 8133}}}}
`
	f := parse(t, oneController+k0s)
	for _, spec := range []string{"lb1", "lb2"} {
		if err := f.SetLoadBalancer(spec); err != nil {
			t.Fatal(err)
		}
	}
	if err := f.Complete(); err != nil {
		t.Fatal(err)
	}
	lb := f.LoadBalancer
	if lb.Address != "api.example" || lb.Ports != (Ports{7443, 8133, 9444}) || len(lb.Hosts) != 2 || lb.Line != 0 {
		t.Errorf("got %+v", lb)
	}
	if lb.Name != DefaultLoadBalancerName || lb.Balance != DefaultBalance || lb.Check != CheckReadyz {
		t.Errorf("got defaults %+v", lb)
	}
}

func TestCompleteWithoutDocument(t *testing.T) {
	const second = "    - {role: controller, ssh: {address: 10.10.0.3}}\n"
	const worker = "    - {role: worker, ssh: {address: 10.10.0.9}}\n"
	const nodeLocal = "  k0s: {config: {spec: {network: {nodeLocalLoadBalancing: {enabled: true}}}}}\n"
	external := func(address string) string {
		return "  k0s: {config: {spec: {api: {externalAddress: " + address + "}}}}\n"
	}
	for name, c := range map[string]struct {
		text    string
		address string // empty without any load balancer
		warning string
	}{
		"node-local load balancing":         {oneController + second + worker + nodeLocal, "", ""},
		"workers depend on one controller":  {oneController + second + worker, "", "workers depend on a single controller"},
		"no workers":                        {oneController + second, "", ""},
		"one controller":                    {oneController, "", ""},
		"virtual address":                   {oneController + second + external("10.10.0.100"), "10.10.0.100", ""},
		"address of one of the controllers": {oneController + second + external("10.10.0.3"), "10.10.0.3", "belongs to a single controller (spec.hosts[1] in line 6)"},
		"address of the only controller":    {oneController + external("10.10.0.2"), "10.10.0.2", ""},
	} {
		t.Run(name, func(t *testing.T) {
			f := parse(t, c.text)
			if err := f.Complete(); err != nil {
				t.Fatal(err)
			}
			if lb := f.LoadBalancer; lb.Address != c.address || lb.None != (c.address == "") || lb.External() == lb.None {
				t.Errorf("got %+v", lb)
			}
			if all := strings.Join(f.Warnings, "\n"); !strings.Contains(all, c.warning) || (all == "") != (c.warning == "") {
				t.Errorf("got warnings %q, want %q", all, c.warning)
			}
		})
	}
}

func TestCompleteUsesAddressOfOnlyHost(t *testing.T) {
	for spec, want := range map[string]string{"lb.Example": "lb.example", "10.10.4.10": "10.10.4.10"} {
		f := parse(t, oneController)
		if err := f.SetLoadBalancer(spec); err != nil {
			t.Fatal(err)
		}
		if err := f.Complete(); err != nil || f.LoadBalancer.Address != want {
			t.Errorf("%s: %v, %+v", spec, err, f.LoadBalancer)
		}
	}
}

// A cluster with a single controller often has that controller's own address as externalAddress.
func TestLoadBalancerReplacesControllersAddress(t *testing.T) {
	const k0s, document = "  k0s: {config: {spec: {api: {externalAddress: %s}}}}\n",
		"---\napiVersion: kubectl-ha.io/v1alpha1\nkind: LoadBalancer\nspec: {address: 10.10.4.9}\n"
	for name, c := range map[string]struct{ external, document, flag, want string }{
		"--lb":                  {"10.10.0.2", "", "10.10.4.10", "10.10.4.10"},
		"external":              {"10.10.0.2", document, "", "10.10.4.9"},
		"virtual address":       {"10.10.0.2", document, "10.10.4.10", "10.10.4.9"},
		"not a controller's":    {"10.10.4.99", "", "10.10.4.10", "10.10.4.99"},
		"address in two places": {"10.10.4.9", document, "", "10.10.4.9"},
	} {
		t.Run(name, func(t *testing.T) {
			f := parse(t, oneController+fmt.Sprintf(k0s, c.external)+c.document)
			if c.flag != "" {
				if err := f.SetLoadBalancer(c.flag); err != nil {
					t.Fatal(err)
				}
			}
			if err := f.Complete(); err != nil || f.LoadBalancer.Address != c.want {
				t.Errorf("got %v, %+v", err, f.LoadBalancer)
			}
			if warned := strings.Contains(strings.Join(f.Warnings, "\n"), "externalAddress"); warned != (c.external == "10.10.0.2") {
				t.Errorf("got warnings %q", f.Warnings)
			}
		})
	}
}

func TestLoadBalancerHostsTryKeysOfClusterHosts(t *testing.T) {
	f := parse(t, oneController+`    - {role: controller, ssh: {address: 10.10.0.3, keyPath: /keys/a}}
    - {role: worker, ssh: {address: 10.10.0.4, keyPath: /keys/a}}
    - {role: worker, ssh: {address: 10.10.0.5, keyPath: /keys/b}}
`)
	if err := f.SetLoadBalancer("root@10.10.4.10"); err != nil {
		t.Fatal(err)
	}
	if err := f.Complete(); err != nil {
		t.Fatal(err)
	}
	if got := f.LoadBalancer.Hosts[0].Conn.SSH.OtherKeys; !slices.Equal(got, []string{"/keys/a", "/keys/b"}) {
		t.Errorf("got %q", got)
	}
}

func TestFlagsAddHostsToDocumentWithoutHosts(t *testing.T) {
	f := parse(t, oneController+"---\napiVersion: kubectl-ha.io/v1alpha1\nkind: LoadBalancer\nspec: {address: 10.10.4.9, check: tls}\n")
	if err := f.SetLoadBalancer("lb1"); err != nil {
		t.Fatal(err)
	}
	if err := f.Complete(); err != nil {
		t.Fatal(err)
	}
	if lb := f.LoadBalancer; lb.Address != "10.10.4.9" || lb.Check != CheckTLS || len(lb.Hosts) != 1 || lb.Line != 7 {
		t.Errorf("got %+v", lb)
	}
}

func TestCompleteReportsProblemsWithFlags(t *testing.T) {
	balancer := "---\napiVersion: kubectl-ha.io/v1alpha1\nkind: LoadBalancer\nspec:\n  hosts:\n    - ssh: {address: lb0}\n"
	for _, test := range []struct {
		name, file string
		flags      []string
		want       string
	}{
		{"hosts in both", oneController + balancer, []string{"lb1"},
			"f:10: spec.hosts: load balancer hosts are set here and with --lb: remove one of the two"},
		{"controller", oneController, []string{"10.10.0.2"},
			"f: --lb: root@10.10.0.2:22 is also a controller (spec.hosts[0] in line 5), and HAProxy and k0s would both need the ports " +
				"6443, 8132 and 9443: use another machine"},
		{"duplicate", oneController + "  k0s: {config: {spec: {api: {externalAddress: x}}}}\n", []string{"lb1", "admin@LB1"},
			"f: --lb: admin@LB1:22 is also load balancer host 1: remove one of the two"},
		{"no address", oneController, []string{"lb1", "lb2"},
			"f: spec.address: the load balancer's address is unknown: set it here, or set spec.k0s.config.spec.api.externalAddress"},
		{"localhost without an address", oneController, []string{"localhost"},
			"f: spec.address: the load balancer's address is unknown: set it here, or set spec.k0s.config.spec.api.externalAddress"},
		{"statistics page on k0s's port", oneController + "  k0s: {config: {spec: {api: {port: 9000}}}}\n", []string{"lb1"},
			"f: spec.stats.listen: spec.k0s.config.spec.api.port also uses port 9000: use another port"},
	} {
		t.Run(test.name, func(t *testing.T) {
			f := parse(t, test.file)
			for _, flag := range test.flags {
				if err := f.SetLoadBalancer(flag); err != nil {
					t.Fatal(err)
				}
			}
			if err := f.Complete(); err == nil || err.Error() != test.want {
				t.Errorf("got  %v\nwant %s", err, test.want)
			}
		})
	}
}

func TestWorkerCanBeLoadBalancer(t *testing.T) {
	f := parse(t, oneController+"    - {role: worker, ssh: {address: 10.10.0.3}}\n")
	if err := f.SetLoadBalancer("10.10.0.3"); err != nil {
		t.Fatal(err)
	}
	if err := f.Complete(); err != nil {
		t.Error(err)
	}
}

func TestNoWarningForOddNumberOfControllersInSeveralZones(t *testing.T) {
	host := func(n, zone string) string {
		return "    - {role: controller, ssh: {address: 10.10.0." + n + "}, installFlags: ['--labels=topology.kubernetes.io/zone=" + zone + "']}\n"
	}
	head := strings.TrimSuffix(oneController, "    - {role: controller, ssh: {address: 10.10.0.2}}\n")
	for _, text := range []string{
		head + host("1", "a"),
		head + host("1", "a") + host("2", "a") + host("3", "b"),
		oneController + host("1", "a") + host("3", "a"),
	} {
		if f := parse(t, text); len(f.Warnings) > 0 {
			t.Errorf("%s\ngot warnings %q", text, f.Warnings)
		}
	}
}

func TestLabels(t *testing.T) {
	h := HostEntry{InstallFlags: []string{"--debug", "--labels=a=b, c=d=e,broken", "--labels", "x/y=z", "--labels"}}
	got := h.Labels()
	var pairs []string
	for name, label := range got {
		pairs = append(pairs, name+"="+label)
	}
	slices.Sort(pairs)
	if want := []string{"a=b", "c=d=e", "x/y=z"}; !slices.Equal(pairs, want) {
		t.Errorf("got %q, want %q", pairs, want)
	}
}
