//go:build e2e

package e2e

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/kubectl-ha/kubectl-ha/pkg/health"
	"github.com/kubectl-ha/kubectl-ha/test/lab/k0sbin"
)

const manifestsDir = "/var/lib/k0s/manifests"

func configMap(name string) string {
	return "{apiVersion: v1, kind: ConfigMap, metadata: {name: " + name + ", namespace: default}}"
}

// putManifest writes a manifest with the ConfigMap of that name into the stack app.
func (s *site) putManifest(name string, hosts ...string) {
	for _, h := range hosts {
		s.sh(h, fmt.Sprintf("mkdir -p %[1]s/app && echo '%[2]s' >%[1]s/app/%[3]s.yaml", manifestsDir, configMap(name), name))
	}
}

// putCharts gives hosts two versions of a chart. Its only object is a ConfigMap with the name of the release.
func (s *site) putCharts(hosts ...string) {
	for _, h := range hosts {
		s.sh(h, `cd /opt && mkdir -p demo/templates && echo '`+configMap(`"{{ .Release.Name }}"`)+`' >demo/templates/map.yaml &&
for v in 1.0.0 2.0.0; do echo "{apiVersion: v2, name: demo, version: $v}" >demo/Chart.yaml && tar -czf demo-$v.tgz demo; done`)
	}
}

func chart(release, version string) string {
	return fmt.Sprintf(`{"name": %q, "chartname": "/opt/demo-%s.tgz", "namespace": "default"}`, release, version)
}

// writeCharts writes the cluster file with these charts.
func (s *site) writeCharts(hosts []member, dynamic bool, charts ...string) {
	s.write(clusterFile{members: hosts})
	s.editFile("  k0s:\n", fmt.Sprintf("  k0s:\n    dynamicConfig: %t\n", dynamic))
	s.editFile("telemetry:", "extensions: {helm: {charts: ["+strings.Join(charts, ", ")+"]}}\n        telemetry:")
}

// keeps waits for these ConfigMaps. The function that it returns checks that they were never deleted.
func (s *site) keeps(names ...string) (check func()) {
	s.t.Helper()
	get := "k0s kubectl get configmap -o custom-columns=:metadata.name,:metadata.uid " + strings.Join(names, " ")
	s.awaitCommand(guide[0], get)
	before := s.sh(guide[0], get)
	return func() {
		s.t.Helper()
		if after, err := s.host(guide[0]).Exec(context.WithoutCancel(s.t.Context()), get, nil); after != before {
			s.t.Errorf("objects were deleted: before:%s\nafter:%s\n%v", before, after, err)
		}
	}
}

// k0sLeader waits until one of these controllers is k0s's leader, and returns it.
func (s *site) k0sLeader(hosts ...string) (leader string) {
	const holder = "k0s kubectl -n kube-node-lease get lease -o 'jsonpath={.spec.holderIdentity}' "
	s.eventually("k0s has a leader", func(ctx context.Context) (err error) {
		for _, leader = range hosts {
			same := `id=$(` + holder + `k0s-endpoint-reconciler) && [ -n "$id" ] && [ "$id" = "$(` + holder + `k0s-ctrl-` + leader + `)" ]`
			if _, err = s.host(leader).Exec(ctx, same, nil); err == nil {
				break
			}
		}
		return err
	})
	return leader
}

// checkManifests checks that these controllers have the same files in the stack app as the first one of the guide.
func (s *site) checkManifests(hosts ...string) {
	s.t.Helper()
	const list = "sha256sum " + manifestsDir + "/app/*.yaml 2>&1 || :"
	for _, h := range hosts {
		if got, want := s.sh(h, list), s.sh(guide[0], list); got != want {
			s.t.Errorf("%s has\n%s\nwant\n%s", h, got, want)
		}
	}
}

// TestManifests changes a control plane whose controllers deploy manifests and a chart.
func TestManifests(t *testing.T) {
	if k0sKind == k0sbin.StandIn {
		t.Skip("the stand-in for k0s applies no manifests")
	}
	s := newSite(t, "guide")
	first, second, third := guide[0], guide[1], guide[2]
	s.putCharts(guide...)
	write := func(names []string, listed ...string) {
		hosts := controller(names...)
		for _, name := range listed {
			for i := range hosts {
				hosts[i].more = []string{fmt.Sprintf("files: [{dst: %s/app/%s.yaml, data: '%s'}]", manifestsDir, name, configMap(name))}
			}
		}
		s.writeCharts(hosts, false, chart("release", "1.0.0"))
	}
	write(guide[:2])
	s.mustInit()
	run := func(name string, test func(s *site)) { t.Run(name, func(t *testing.T) { test(s.in(t)) }) }

	run("different files", func(s *site) {
		s.putManifest(first, first)
		s.putManifest(second, second)
		leader := s.k0sLeader(first, second)
		defer s.keeps(leader)()
		s.says(s.status(1, "-f", "cluster.yaml", "-o", "json"), string(health.ManifestsDiffer), "app/"+first+".yaml")
		for _, args := range [][]string{
			{haReboot, leader}, {haMaintenance, "start", leader}, {haEject, leader, "--allow-single"},
		} {
			r := s.run(s.t.Context(), args[0], append(args[1:], "-f", "cluster.yaml", "--dry-run")...)
			if r.code != 3 || !strings.Contains(r.stderr, "app/"+first+".yaml") {
				s.t.Errorf("%v: exit code %d\n%s", args, r.code, r.stderr)
			}
		}
		s.ha(haRestart, 3)
	})
	run("a new controller", func(s *site) {
		s.putManifest(first, first, second)
		s.putManifest(second, first, second)
		for _, h := range guide[:2] { // larger than a command's output can be
			s.sh(h, "yes '# a comment' | head -c 17000000 >/var/lib/k0s/large && mkdir -p "+manifestsDir+"/large && "+
				"mv /var/lib/k0s/large "+manifestsDir+"/large/large.yaml")
		}
		write(guide)
		s.haJoin(0)
		s.checkManifests(third)
		s.checkUpdated()
	})
	for _, h := range guide {
		s.sh(h, "rm -rf "+manifestsDir+"/large")
	}
	run("an interrupted update", func(s *site) {
		defer s.keeps(first, second)()
		write(guide, "listed")
		begun := 0
		s.follow(haApply, func(moment string) bool {
			if moment == "update-controllers: saving its" {
				begun++
			}
			return begun == 2
		}, "--yes")
		s.ha(haMaintenance, 3, "start", first, "--dry-run")
		if r := s.status(1, "-f", "cluster.yaml", "-o", "json"); strings.Contains(r.stdout, string(health.ManifestsDiffer)) {
			s.t.Error("the update's own work must not look like the user's")
		}
		s.killedAt("update-controllers: restarting k0s", haApply, "--yes") // k0s is stopped then
		s.apply(0)
		s.checkManifests(second, third)
		s.keeps("listed")
	})
	run("a controller without a chart", func(s *site) {
		defer s.keeps("release")()
		leader := s.k0sLeader(guide...)
		for _, h := range without(guide, leader) {
			s.sh(h, "sed -i 's/name: release$/name: other/' /etc/k0s/k0s.yaml && systemctl restart k0scontroller")
			s.awaitCommand(h, "k0s kubectl get --raw /readyz && k0s status")
		}
		s.says(s.status(1, "-f", "cluster.yaml", "-o", "json"), string(health.ChartsDiffer))
		s.ha(haMaintenance, 3, "start", leader, "--dry-run")
		s.says(s.ha(haRestart, 3), "--confirm-releases=release") // a restart would keep the wrong charts
		s.apply(0)
		s.checkUpdated()
	})
	run("a dead controller", func(s *site) {
		s.must(s.host(third).Kill(s.t.Context()))
		s.putManifest("odd", second)
		s.says(s.eject(0, third, "--yes", "--skip-snapshot"), "app/odd.yaml")
	})
	run("a recovery", func(s *site) {
		s.sh(second, "systemctl stop k0scontroller && rm -r /var/lib/k0s/etcd/member")
		s.awaitCommand(first, "! k0s kubectl get --raw /readyz --request-timeout=3s")
		s.recover(0, "--yes")
		s.checkManifests(second)
	})
	run("a restore", func(s *site) {
		s.backup(0, "--output-file", "backup.tar.gz")
		for _, h := range guide[:2] {
			s.sh(h, "cd "+manifestsDir+"/app && rm -f "+first+".yaml && echo '# newer' >>"+second+".yaml")
		}
		s.recover(0, "--from-backup", "backup.tar.gz", replaceLab, "--yes")
		s.checkManifests(second)
		s.checkUpdated()
	})
}

// TestHelmReleases applies cluster files that lack charts, with static and dynamic configuration.
func TestHelmReleases(t *testing.T) {
	if k0sKind == k0sbin.StandIn {
		t.Skip("the stand-in for k0s installs no charts")
	}
	first, second := guide[0], guide[1]
	s := newSite(t, first, second, loadBalancer)
	s.putCharts(first, second)
	one, older := controller(first), chart("base", "1.0.0")
	s.writeCharts(one, false, chart("base", "2.0.0"), chart("spare", "1.0.0"))
	s.mustInit()
	run := func(name string, test func(s *site)) { t.Run(name, func(t *testing.T) { test(s.in(t)) }) }
	awaitVersion := func(s *site, release, version string) {
		s.awaitCommand(first, "k0s kubectl -n kube-system get chart k0s-addon-chart-"+release+" -o 'jsonpath={.status.version}' | grep "+version)
	}
	awaitUninstalled := func(s *site, release string) {
		s.awaitCommand(first, `[ -z "$(k0s kubectl get configmap `+release+` --ignore-not-found || echo failed)" ]`)
	}
	// install adds a chart to the ClusterConfig object, in place of the one from its last call. k0s can overlook a chart
	// that it's still uninstalling, so each call needs a new name.
	install := func(s *site, release string) {
		s.awaitCommand(first, `k0s kubectl -n kube-system patch clusterconfig k0s --type=merge -p '{"spec": {"extensions": {"helm": {"charts": [`+
			older+", "+chart(release, "1.0.0")+`]}}}}'`)
		awaitVersion(s, release, "1.0.0")
	}
	refused := func(s *site, words ...string) {
		s.t.Helper()
		plan := s.apply(0, "--dry-run")
		s.says(result{stdout: plan.stdout}, words...)
		s.says(s.apply(3), words...)
	}

	run("static configuration", func(s *site) {
		awaitVersion(s, "base", "2.0.0")
		awaitVersion(s, "spare", "1.0.0")
		check := s.keeps("spare")
		s.writeCharts(one, false, older)
		refused(s, "release spare", "base from 2.0.0 to 1.0.0")
		s.apply(3, "--confirm-releases=base")
		check()
		s.apply(0, "--confirm-releases=base,spare")
		awaitVersion(s, "base", "1.0.0")
		awaitUninstalled(s, "spare")
	})
	run("dynamic configuration", func(s *site) {
		s.writeCharts(one, true, older)
		s.apply(0)
		install(s, "added")
		defer s.keeps("added")()
		refused(s, "release added")
	})
	run("a restore", func(s *site) {
		install(s, "saved")
		defer s.keeps("saved")()
		s.writeCharts(one, false, older)
		s.backup(0, "--output-file", "backup.tar.gz")
		s.sh(first, "k0s stop && k0s reset")
		s.recover(0, "--from-backup", "backup.tar.gz", "--yes")
		s.sh(first, "k0s status -o json | grep enable-dynamic-config")
	})
	run("turning it off", func(s *site) {
		install(s, "dropped")
		s.writeCharts(one, false, older, chart("late", "1.0.0"))
		refused(s, "release dropped")
		s.apply(0, "--confirm-releases=dropped")
		awaitUninstalled(s, "dropped")
	})
	run("turning it on with an outdated object", func(s *site) {
		defer s.keeps("late")()
		s.writeCharts(one, true, older, chart("late", "1.0.0"))
		s.apply(0)
		s.sh(first, "k0s kubectl -n kube-system get clusterconfig k0s -o yaml | grep 'name: late'")
	})
	run("a new controller", func(s *site) {
		install(s, "joined")
		defer s.keeps("joined")()
		s.writeCharts(controller(first, second), false, older)
		s.haJoin(0)
		s.sh(second, "k0s status -o json | grep enable-dynamic-config")
	})
}
