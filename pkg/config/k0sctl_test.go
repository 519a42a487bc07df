package config

import (
	"errors"
	"reflect"
	"slices"
	"strings"
	"testing"
)

// clusterWith returns a cluster file with a controller, more hosts and k0s's settings, each in a line of YAML.
func clusterWith(hosts, k0s string) string {
	return oneController + hosts + "  k0s: " + k0s + "\n"
}

// TestFilesThatK0sctlApplies checks whether we accept files that k0sctl applies. A warning or an error has to be about the field.
func TestFilesThatK0sctlApplies(t *testing.T) {
	const worker, controller = "    - {role: worker, ssh: {address: 10.10.0.21}, ", "    - {role: controller, ssh: {address: 10.10.0.3}, "
	for name, c := range map[string]struct {
		text    string
		warns   string // the field of the only warning
		refuses string // the field of the only error, and a word from the reason
	}{
		"kind Cluster in k0s's configuration":     {clusterWith("", "{config: {apiVersion: k0s.k0sproject.io/v1beta1, kind: Cluster}}"), "", ""},
		"another apiVersion there":                {clusterWith("", "{config: {apiVersion: k0sctl.k0sproject.io/v1beta1, kind: x}}"), "", ""},
		"k0s 0.x":                                 {clusterWith("", "{version: v0.13.1}"), "", ""},
		"a version without +k0s":                  {clusterWith("", "{version: 1.30.2}"), "", "spec.k0s.version complete"},
		"an empty version":                        {clusterWith("", `{version: ""}`), "", ""},
		"a version from an unset variable":        {clusterWith("", "{version: $UNSET}"), "UNSET", ""},
		"nothing but the version":                 {clusterWith("", "{version: v1.36.3+k0s.2, config: }"), "", ""},
		"variables in braces and brackets":        {clusterWith("    - {role: worker, ssh: {address: w, port: ${PORT}}}\n", "{config: {spec: {api: {sans: [${SITE}]}}}}"), "", ""},
		"an empty SAN":                            {clusterWith("", "{config: {spec: {api: {sans: ['${EMPTY}', null]}}}}"), "", ""},
		"an underscore in a name":                 {clusterWith("    - {role: worker, ssh: {address: node_1}}\n", "{}"), "", ""},
		"SQLite":                                  {clusterWith("", "{config: {spec: {storage: {type: kine}}}}"), "", "spec.k0s.config.spec.storage.type SQLite"},
		"a shared database":                       {clusterWith("", "{config: {spec: {storage: {type: kine, kine: {dataSource: 'mysql://x'}}}}}"), "", "spec.k0s.config.spec.storage.type database"},
		"a single node":                           {strings.Replace(oneController, "controller,", "single,", 1), "", "spec.hosts[0].role SQLite"},
		"a Windows worker":                        {clusterWith("    - {role: worker, winRM: {address: 10.10.0.31, password: x, useHTTPS: true}}\n", "{}"), "spec.hosts[1].winRM", ""},
		"a Windows worker with SSH":               {clusterWith(worker+"os: windows}\n", "{}"), "spec.hosts[1].os", ""},
		"a Windows controller":                    {clusterWith(controller+"os: windows}\n", "{}"), "", "spec.hosts[1].os workers"},
		"a host that k0sctl removes":              {clusterWith(controller+"reset: true}\n", "{}"), "", ""},
		"hooks":                                   {clusterWith(worker+"hooks: {connect: {after: [a]}, install: {before: [b, ], after: [c]}}}\n", "{}"), "spec.hosts[1].hooks.connect.after", ""},
		"hooks for a backup":                      {clusterWith(worker+"hooks: {backup: {before: [a]}}}\n", "{}"), "spec.hosts[1].hooks.backup.before", ""},
		"k0s from a file on the host":             {clusterWith(worker+"k0sDownloadURL: 'file:///opt/k0s-%v'}\n", "{}"), "", ""},
		"an empty flag":                           {clusterWith(worker+"installFlags: ['${EMPTY}', ]}\n", "{}"), "", ""},
		"another configuration file":              {clusterWith(controller+"installFlags: [--config /etc/k0s.yaml]}\n", "{}"), "spec.hosts[1].installFlags[0]", ""},
		"data and a local file":                   {clusterWith(worker+"files: [{src: a, data: b, dst: /c}]}\n", "{}"), "", ""},
		"a decimal file mode":                     {clusterWith(worker+"files: [{src: a, dst: /c, perm: 420}]}\n", "{}"), "", ""},
		"options of ssh_config":                   {clusterWith("    - {role: worker, ssh: {address: w, options: {ForwardAgent: yes}}}\n", "{}"), "", ""},
		"a manifest":                              {oneController + "---\n{apiVersion: v1, kind: Namespace, metadata: {name: a}}\n", "", ""},
		"a Cluster of another API":                {oneController + "---\n{apiVersion: cluster.x-k8s.io/v1beta1, kind: Cluster, metadata: {name: a}}\n", "", ""},
		"a setting in two documents":              {clusterWith("", "{config: {spec: {api: {port: 6443}}}}") + "---\n{apiVersion: k0s.k0sproject.io/v1beta1, kind: ClusterConfig, spec: {api: {port: 7443}}}\n", "spec.k0s.config.spec.api.port", ""},
		"a name and k0s's own load balancing":     {clusterWith("", virtualAddress("externalAddress: api.example")), "", ""},
		"an address and k0s's own load balancing": {clusterWith("", virtualAddress("externalAddress: 192.0.2.1")), "spec.k0s.config.spec.api.externalAddress", ""},
	} {
		t.Run(name, func(t *testing.T) {
			f, err := source("f").Parse([]byte(c.text))
			if err == nil {
				if !f.Cluster.K0s.Config.CPLB() {
					f.LoadBalancer = NewLoadBalancer("10.10.4.10")
				}
				err = f.Complete()
			}
			var problems Problems
			switch field, reason, _ := strings.Cut(c.refuses, " "); {
			case c.refuses != "":
				if !errors.As(err, &problems) || len(problems) != 1 || problems[0].Field != field || !strings.Contains(problems[0].Message, reason) {
					t.Errorf("got %v, want one error about %s", err, c.refuses)
				}
			case err != nil:
				t.Error(err)
			case c.warns == "" && len(f.Warnings) > 0 || c.warns != "" && (len(f.Warnings) != 1 || !strings.Contains(f.Warnings[0], c.warns)):
				t.Errorf("got warnings %q, want one about %q", f.Warnings, c.warns)
			}
		})
	}
}

// virtualAddress returns k0s's settings with its own load balancing.
func virtualAddress(api string) string {
	return "{config: {spec: {api: {" + api + "}, network: {controlPlaneLoadBalancing: {enabled: true, keepalived: " +
		"{vrrpInstances: [{virtualIPs: [10.10.4.100/16], authPass: x}]}}}}}}"
}

// TestInstallFlags checks that `k0s install` gets the same flags as from k0sctl.
func TestInstallFlags(t *testing.T) {
	for _, c := range []struct{ items, want []string }{
		{[]string{"--kubelet-extra-args=--v=2 --max-pods=200"}, []string{"--kubelet-extra-args=--v=2 --max-pods=200"}},
		{[]string{`--kubelet-extra-args="--v=2 --max-pods=200"`}, []string{"--kubelet-extra-args=--v=2 --max-pods=200"}},
		{[]string{`--kubelet-extra-args=--node-labels="a=b,c=d" --v=2`}, []string{"--kubelet-extra-args=--node-labels=a=b,c=d --v=2"}},
		{[]string{"--kubelet-extra-args --v=2 --max-pods=200"}, []string{"--kubelet-extra-args=--v=2 --max-pods=200"}},
		{[]string{"--kubelet-extra-args", "--v=2"}, []string{"--kubelet-extra-args", "--v=2"}},
		{[]string{"--kubelet-extra-args=--eviction-hard=memory.available<500Mi"}, []string{"--kubelet-extra-args=--eviction-hard=memory.available<500Mi"}},
		{[]string{"--labels=a=$(b)", "--taints='a=b:NoSchedule'"}, []string{"--labels=a=$(b)", "--taints=a=b:NoSchedule"}},
		{[]string{"--disable-components coredns"}, []string{"--disable-components", "coredns"}},
		{[]string{`--debug --kubelet-extra-args="--v=2" --verbose`}, []string{"--debug", "--kubelet-extra-args=--v=2", "--verbose"}},
	} {
		host := HostEntry{Conn: Connection{SSH: &SSH{Address: "10.10.0.2"}}, Role: RoleController}
		read := func(items []string) []string {
			text, err := Write(&Cluster{Hosts: []*HostEntry{&host}}, nil)
			if err != nil {
				t.Fatal(err)
			}
			text = append(text, "      installFlags:\n"...)
			for _, item := range items {
				text = append(text, "        - '"+strings.ReplaceAll(strings.ReplaceAll(item, "$", "$$"), "'", "''")+"'\n"...)
			}
			return parse(t, string(text)).Cluster.Hosts[0].InstallFlags
		}
		got := read(c.items)
		if !slices.Equal(got, c.want) {
			t.Errorf("%q: got %q, want %q", c.items, got, c.want)
		}
		if again := read(quotedFlags(got)); !slices.Equal(again, got) {
			t.Errorf("%q: writing and reading them returns %q", got, again)
		}
	}
}

// Flags for k0s take precedence over the fields of the host's entry, as in k0sctl.
func TestFlagsWithTheirOwnField(t *testing.T) {
	f := parse(t, clusterWith("    - {role: worker, ssh: {address: w}, dataDir: /a, installFlags: [--no-taints, --enable-worker, --data-dir=/b]}\n", "{}"))
	want := &HostEntry{Conn: f.Cluster.Hosts[1].Conn, Role: RoleControllerWorker, NoTaints: true, DataDir: "/b", Line: 6}
	if got := f.Cluster.Hosts[1]; !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v", got)
	}
}
