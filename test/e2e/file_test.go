//go:build e2e

package e2e

import (
	"cmp"
	"fmt"
	"os"
	"strings"
)

// member is a host in a cluster file.
type member struct {
	name   string // hostname in the lab
	role   string
	user   string   // default: root
	key    string   // path of the private key; default: the lab's key
	more   []string // more lines for the host's entry
	labels string   // for --labels
	flags  []string // more installFlags
	// alias lists the host by its name in the lab's ssh_config, so that the file doesn't contain its address.
	alias bool
}

func controllerWorker(names ...string) []member { return members("controller+worker", names...) }

func controller(names ...string) []member { return members("controller", names...) }

func worker(names ...string) []member { return members("worker", names...) }

func members(role string, names ...string) []member {
	list := make([]member, len(names))
	for i, n := range names {
		list[i] = member{name: n, role: role}
	}
	return list
}

// clusterFile is the content of a test's cluster.yaml.
type clusterFile struct {
	members   []member
	balancers []string // hostnames in the lab; default: the guide's load balancer
	lbUser    string   // default: root
	address   string   // of the control plane; default: that of the first load balancer
	more      []string // more lines for the LoadBalancer's spec
	noK0s     bool     // don't upload k0s
}

// write writes cluster.yaml.
func (s *site) write(f clusterFile) {
	s.t.Helper()
	if f.balancers == nil {
		f.balancers = []string{loadBalancer}
	}
	if err := os.WriteFile(s.path("cluster.yaml"), []byte(s.text(f)), 0o600); err != nil {
		s.t.Fatal(err)
	}
}

func (s *site) text(f clusterFile) string {
	s.t.Helper()
	var b strings.Builder
	line := func(format string, args ...any) { fmt.Fprintf(&b, format+"\n", args...) }
	line("apiVersion: k0sctl.k0sproject.io/v1beta1")
	line("kind: Cluster")
	line("metadata: {name: lab}")
	line("spec:")
	line("  hosts:")
	for _, m := range f.members {
		b.WriteString(s.entry(m, !f.noK0s))
	}
	line("  k0s:")
	line("    config:")
	line("      spec:")
	line("        api: {externalAddress: %[1]s, sans: [%[1]s]}", cmp.Or(f.address, s.host(f.balancers[0]).Address().String()))
	for _, more := range k0sConfig() {
		line("        %s", more)
	}
	line("---")
	line("apiVersion: kubectl-ha.io/v1alpha1")
	line("kind: LoadBalancer")
	line("metadata: {name: control-plane}")
	line("spec:")
	line("  hosts:")
	for _, name := range f.balancers {
		line("    - ssh: {address: %s, user: %s, keyPath: %s}", s.host(name).Address(), cmp.Or(f.lbUser, "root"), s.KeyPath())
	}
	for _, more := range f.more {
		line("  %s", more)
	}
	return b.String()
}

// entry returns the lines of a host in the cluster file.
func (s *site) entry(m member, upload bool) string {
	var b strings.Builder
	line := func(format string, args ...any) { fmt.Fprintf(&b, format+"\n", args...) }
	user := cmp.Or(m.user, "root")
	line("    - role: %s", m.role)
	if m.alias {
		line("      openSSH: {address: %s, configPath: %s}", m.name, s.SSHConfig())
	} else {
		line("      ssh: {address: %s, user: %s, keyPath: %s}", s.host(m.name).Address(), user, cmp.Or(m.key, s.KeyPath()))
	}
	if m.role == "controller+worker" {
		line("      noTaints: true")
	}
	if upload {
		line("      uploadBinary: true")
		line("      k0sBinaryPath: %s", k0sExecutable)
	}
	if flags := installFlags(m); len(flags) > 0 {
		line(`      installFlags: ["%s"]`, strings.Join(flags, `", "`))
	}
	for _, more := range m.more {
		line("      %s", more)
	}
	return b.String()
}
