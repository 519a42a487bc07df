//go:build e2e

package e2e

import (
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/kubectl-ha/kubectl-ha/pkg/lbclient"
	"github.com/kubectl-ha/kubectl-ha/pkg/lbhelper/wire"
	"github.com/kubectl-ha/kubectl-ha/pkg/shell"
)

// TestHardenedHosts runs the commands on hosts with settings from the CIS benchmarks. One user's login shell is tcsh.
func TestHardenedHosts(t *testing.T) {
	s := variantSite(t, "hardened")
	file := clusterFile{members: controller(guide...)}
	file.members[0].user, file.members[1].user, file.members[2].user = "ops", "csh", "ops"

	// The errors say how to open the controllers' ports. ha init opens those of the load balancer itself.
	s.write(file)
	fixes := regexp.MustCompile("on (\\S+), run `(ufw [^`]+)`").FindAllStringSubmatch(s.haInit().stderr, -1)
	if len(fixes) == 0 {
		t.Fatal("ha init must name the commands for ufw")
	}
	for _, fix := range fixes {
		s.sh(fix[1], fix[2])
	}
	s.runAllCommands(file)
}

// TestAlpineHosts runs the commands on hosts with OpenRC, BusyBox and doas.
func TestAlpineHosts(t *testing.T) {
	s := variantSite(t, "alpine")
	file := clusterFile{members: controller(guide...), lbUser: "ops"}
	file.members[0].user, file.members[2].user = "ops", "ops"
	s.runAllCommands(file)
}

// TestAlpineLoadBalancerWithSyncer lets the syncer log in as its own user, with the rule for doas from
// docs/how-to/syncer.md.
func TestAlpineLoadBalancerWithSyncer(t *testing.T) {
	s := newSite(t, guide[0], loadBalancer+":alpine")
	s.sh(loadBalancer, "echo 'permit nopass nosudo cmd "+helperPath+" args' >>/etc/doas.conf")
	s.write(clusterFile{members: controllerWorker(guide[0]), more: []string{s.askForSyncer(", user: nosudo")}})
	s.mustInit()
	key := s.syncerKey()
	s.checkKey("nosudo", key)
	client := lbclient.Client{Client: s.login("nosudo", key)}
	_, err := client.Apply(t.Context(), []wire.BackendServer{{Name: guide[0], Address: s.host(guide[0]).Address(), Active: true}})
	s.must(err)
}

// variantSite creates the guide's four hosts with a flavour.
func variantSite(t *testing.T, flavour string) *site {
	t.Helper()
	var hosts []string
	for _, name := range append(slices.Clone(guide), loadBalancer) {
		hosts = append(hosts, name+":"+flavour)
	}
	return bareSite(t, hosts...)
}

// runAllCommands creates a control plane with two of the file's three controllers. It adds the third, updates all, takes a
// backup, removes the third again, and then the cluster.
func (s *site) runAllCommands(file clusterFile) {
	two := file
	two.members = file.members[:2]
	s.write(two)
	s.mustInit()
	if r := s.mustInit(); !strings.Contains(r.stdout, "Nothing changed") {
		s.t.Error("a second run must change nothing")
	}
	s.write(file)
	s.haJoin(0)
	s.checkControlPlane(3)
	s.checkServers(loadBalancer, guide...)

	// The API server isn't root, and has to read this file.
	const policy = `{name: audit.yaml, dstDir: /etc/k0s, perm: "0644", ` +
		`data: "apiVersion: audit.k8s.io/v1\nkind: Policy\nrules: [{level: None}]\n"}`
	s.editFile("      installFlags:", "      environment: {UPDATED: 'yes'}\n      files: ["+policy+"]\n      installFlags:")
	s.editFile("api: {", "api: {extraArgs: {audit-policy-file: /etc/k0s/audit.yaml}, ")
	s.underLoad(func() { s.apply(0) })
	for _, name := range guide {
		s.sh(name, "grep -q audit.yaml /proc/$(cat /run/k0s/kube-apiserver.pid)/cmdline")
		s.sh(name, `tr '\0' '\n' </proc/$(pgrep -f '^/usr/local/bin/k0s controller')/environ | grep -x UPDATED=yes`)
	}
	s.checkUpdated(guide...)

	s.backup(0, "--output-file", "backup.tar.gz")
	s.checkBackup(s.path("backup.tar.gz"))
	s.backup(0, "verify", "backup.tar.gz")

	s.ejectUnderLoad(guide[2])
	s.checkEjected(guide[2], guide[:2]...)
	s.checkClean(guide[2])
	s.status(0, "-f", "cluster.yaml", "--wait=1m")

	s.reset(0, confirmed)
	s.checkClean(guide[0])
}

// TestUnusualHostsOverSSH tests the connections to such hosts, without k0s.
func TestUnusualHostsOverSSH(t *testing.T) {
	s := bareSite(t, "hardened=7.2:hardened", "alpine=7.3:alpine")
	for _, login := range []string{"root@hardened", "ops@hardened", "csh@hardened", "root@alpine", "ops@alpine"} {
		t.Run(login, func(t *testing.T) {
			user, name, _ := strings.Cut(login, "@")
			h := s.connect(s.connector(), s.ssh(user, name))
			s.checkRoot(t, h)
			_, err := h.DialContext(t.Context(), "tcp", "127.0.0.1:1")
			wantWords(t, err, "Connection refused")
			if out, err := h.Output(t.Context(), shell.Script("umask"), nil); err != nil || out != "0022" {
				t.Errorf("umask %q, %v", out, err)
			}
		})
	}
}
