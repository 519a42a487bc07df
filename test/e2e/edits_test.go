//go:build e2e

package e2e

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/kubectl-ha/kubectl-ha/test/lab/k0sbin"
)

// TestEdits changes a controller's role and dynamicConfig in both directions, and tries other fields in dry runs.
func TestEdits(t *testing.T) {
	if k0sKind == k0sbin.StandIn {
		t.Skip("the stand-in for k0s has no dynamic configuration")
	}
	s := newSite(t, "guide", "worker-1")
	first, last := guide[0], guide[2]
	withPods := append(controller(guide[:2]...), controllerWorker(last)...)
	const syncer = "syncer: {enabled: true, image: registry.example/ha-syncer}"
	writeDynamic := func(s *site, more ...string) {
		s.write(clusterFile{members: controller(guide...), more: more})
		s.editFile("  k0s:\n", "  k0s:\n    dynamicConfig: true\n")
	}
	run := func(name string, test func(*site)) { t.Run(name, func(t *testing.T) { test(s.in(t)) }) }
	s.write(clusterFile{members: withPods})
	s.mustInit()

	run("a new role is refused", func(s *site) {
		writeDynamic(s, syncer)
		s.says(s.apply(3, "--dry-run"), "the syncer would have no Node")
		s.awaitCommand(first, `k0s kubectl run bare --image=none --overrides='{"spec":{"nodeName":"`+last+`"}}'`)
		defer s.sh(first, "k0s kubectl delete pod bare --force")
		writeDynamic(s)
		s.says(s.apply(3, "--dry-run"), "default/bare", "--force")
	})
	run("a failed change is rolled back", func(s *site) {
		broken := controller(guide...)
		broken[2].more = []string{"environment: {GOMEMLIMIT: invalid}"} // k0s doesn't start
		s.write(clusterFile{members: broken})
		s.says(s.apply(1), "drained", "previous settings again")
		s.sh(last, "pgrep kubelet")
		s.checkSchedulable()
	})
	run("an interrupted change is taken back", func(s *site) {
		s.write(clusterFile{members: controller(guide...)})
		s.killedAt("update-controllers: waiting for", haApply, "--yes")
		s.sh(first, "k0s kubectl get nodes | grep SchedulingDisabled")
		s.write(clusterFile{members: withPods})
		s.apply(0)
		s.sh(last, "pgrep kubelet")
		s.checkSchedulable()
	})
	run("an interruption leaves no ClusterConfig object", func(s *site) {
		writeDynamic(s)
		s.killedAt("update-controllers: making it", haApply, "--yes")
	})
	run("to controller, with dynamic configuration", func(s *site) {
		s.awaitCommand(last, "pgrep containerd-shim")
		s.sh(last, "mkdir -p /srv/data /var/lib/k0s/kubelet/volume && touch /srv/data/kept && "+
			"mount --bind /srv/data /var/lib/k0s/kubelet/volume")
		writeDynamic(s)
		s.underLoad(func() { s.says(s.apply(0), "drains "+last, "Remove the Node "+last) })
		s.sh(last, "! pgrep 'kubelet|containerd' && test ! -e /var/lib/k0s/kubelet.conf && test -e /srv/data/kept")
		s.sh(first, `test -z "$(k0s kubectl get nodes -o name)" && k0s kubectl -n kube-system get clusterconfig k0s`)
		s.apply(0, "--dry-run", "--exit-code")
	})
	run("a leftover Node is deleted without a restart", func(s *site) {
		before := s.apiServers()
		s.sh(first, fmt.Sprintf(`echo '{"apiVersion": "v1", "kind": "Node", "metadata": {"name": %q, "labels":
			{"node.k0sproject.io/role": "control-plane"}}, "status": {"addresses": [{"type": "InternalIP", "address": "%s"}]}}' |
			k0s kubectl create -f -`, last, s.host(last).Address()))
		s.says(s.status(1, "-f", "cluster.yaml"), "kubectl ha apply")
		s.says(s.apply(0), "deleted its Node")
		if !slices.Equal(s.apiServers(), before) {
			s.t.Error("k0s was restarted")
		}
	})
	run("the syncer is turned on and off", func(s *site) {
		writeDynamic(s, syncer)
		s.apply(0)
		writeDynamic(s, strings.Replace(syncer, "}", ", user: ops}", 1))
		s.apply(0)
		s.sh(loadBalancer, "grep ha-syncer /home/ops/.ssh/authorized_keys && ! grep ha-syncer /root/.ssh/authorized_keys")
		writeDynamic(s)
		s.says(s.apply(0), "Remove the syncer")
		s.apply(0, "--dry-run", "--exit-code")
		s.sh(loadBalancer, "test ! -e "+helperPath+" && ! grep ha-syncer /root/.ssh/authorized_keys")
		s.awaitCommand(first, "! k0s kubectl get namespaces,clusterroles -o name | grep 'kubectl-ha\\|ha-syncer'")
	})
	final := clusterFile{members: append(withPods, worker("worker-1")...)}
	run("back to controller+worker, with static configuration", func(s *site) {
		s.write(final)
		s.underLoad(func() { s.apply(0) })
		s.sh(first, "k0s kubectl get node "+last+" | grep ' Ready ' && ! k0s status -o json | grep enable-dynamic-config")
		s.awaitCommand(last, "pgrep containerd-shim")
		s.apply(0, "--dry-run", "--exit-code")
		s.checkUpdated(guide...)
	})
	run("a removed SAN", func(s *site) {
		s.sh(last, `sed -i 's/^\( *\)- '`+s.lbAddress()+`'$/&\n\1- old.example/' /etc/k0s/k0s.yaml`)
		s.says(s.apply(0, "--dry-run"), "--release-address old.example")
		s.says(s.apply(0, "--release-address", "old.example"), "restart on "+last)
		s.sh(last, "! grep old.example /etc/k0s/k0s.yaml")
	})
	run("an interruption loses no restart of a kubelet", func(s *site) {
		s.write(final)
		s.apply(0)
		s.editFile("failCgroupV1: false", "failCgroupV1: false, maxPods: 77")
		s.killedAt("restart-controllers", haApply, "--yes")
		s.apply(0)
		for _, name := range []string{last, "worker-1"} {
			s.awaitCommand(first, "k0s kubectl get node "+name+" -o jsonpath={.status.capacity.pods} | grep -x 77")
		}
		s.apply(0, "--dry-run", "--exit-code")
		s.write(final)
		s.apply(0)
	})
	run("another URL for the same file", func(s *site) {
		for _, content := range []string{"first", "second"} {
			s.sh("worker-1", "echo "+content+" >/root/"+content)
			s.write(final)
			s.editFile("role: worker\n", "role: worker\n      files: [{src: 'file:///root/"+content+"', dst: /etc/downloaded}]\n")
			s.apply(0)
			s.sh("worker-1", "grep -x "+content+" /etc/downloaded")
			s.apply(0, "--dry-run", "--exit-code")
		}
	})
	for _, e := range s.edits() {
		run(e.name, func(s *site) {
			s.write(final)
			text, err := os.ReadFile(s.path("cluster.yaml"))
			s.must(err)
			edited := strings.Replace(string(text), e.before, e.after, 1)
			s.must(os.WriteFile(s.path("cluster.yaml"), []byte(edited), 0o600))
			s.says(s.apply(e.code, "--dry-run", "--exit-code"), e.says)
		})
	}
}

// edit replaces the first occurrence of a text in the cluster file.
type edit struct {
	name, before, after string
	code                int // of a dry run
	says                string
}

func (s *site) edits() []edit {
	const refused, pending = 3, 5
	below := func(name, line, added string, code int, says string) edit {
		return edit{name, line + "\n", line + "\n" + added + "\n", code, says}
	}
	of := func(role, field string, code int, says string) edit {
		return below(role+" "+field, "role: "+role, "      "+field, code, says)
	}
	balancer := func(field string, code int, says string) edit {
		return below(field, "{name: control-plane}\nspec:", "  "+field, code, says)
	}
	k0s := func(section, field string, code int, says string) edit {
		return edit{section + " " + field, section + ": {", section + ": {" + field + ", ", code, says}
	}
	s.sh(guide[0], "ip link add spare type bridge && ip address add 192.0.2.1/24 dev spare")
	return []edit{
		{"controller to worker", "role: controller\n", "role: worker\n", refused, "reset: true"},
		{"worker to controller", "role: worker", "role: controller", refused, "reset: true"},
		{"noTaints", "noTaints: true", "noTaints: false", pending, "NoSchedule"},
		{"the cluster's name", "name: lab", "name: other", pending, "ConfigMap"},
		{"the load balancer's name", "name: control-plane", "name: other", refused, `"control-plane"`},
		{"a new SAN", "sans: [", "sans: [api.example, ", pending, "api.example"},
		{"network provider", "provider: custom", "provider: calico", refused, "can't change"},
		of("controller", "k0sInstallPath: /opt/bin/k0s", refused, "k0sInstallPath can't change"),
		of("controller", "dataDir: /srv/k0s", refused, "correct dataDir"),
		of("controller", "privateInterface: spare", refused, "set privateAddress"),
		of("controller+worker", "hostname: other", refused, "can't be renamed"),
		of("worker", "dataDir: /srv/k0s", refused, "change dataDir to /var/lib/k0s"),
		of("worker", "kubeletRootDir: /srv/kubelet", refused, "kubeletRootDir can't change"),
		of("worker", "files: [{data: text, dst: /etc/example}]", pending, "/etc/example"),
		k0s("api", "port: 7443", refused, "write 6443"),
		k0s("network", "serviceCIDR: 10.97.0.0/16", refused, "can't change"),
		k0s("network", "clusterDomain: example.local", pending, "restart with the new configuration"),
		below("konnectivity's port", "{enabled: false}", "        konnectivity: {agentPort: 9132}", refused, "write 8132"),
		{"dynamicConfig with an outdated object", "  k0s:\n    config:\n      spec:\n",
			"  k0s:\n    dynamicConfig: true\n    config:\n      spec:\n        scheduler: {extraArgs: {v: '2'}}\n", pending,
			"the ClusterConfig object"},
		balancer("configPath: /etc/haproxy/other.cfg", refused, "set configPath"),
		balancer("balance: roundrobin", pending, "roundrobin"),
		balancer("check: tls", pending, "Configure the load balancer"),
		balancer("stats: {disabled: true}", pending, "Configure the load balancer"),
	}
}
