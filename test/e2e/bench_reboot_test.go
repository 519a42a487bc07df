//go:build e2e && bench

package e2e

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// webService runs three pods that accept connections, and that a PodDisruptionBudget protects. They use their hosts' socat,
// because the lab has no image with a server. With containerd 1.7, only root can listen on ports below 1024.
const webService = `{apiVersion: apps/v1, kind: Deployment, metadata: {name: web}, spec: {replicas: 3, selector: {matchLabels: {app: web}}, template: {
  metadata: {labels: {app: web}},
  spec: {
    volumes: [{name: usr, hostPath: {path: /usr}}, {name: lib, hostPath: {path: /usr/lib}}, {name: lib64, hostPath: {path: /usr/lib64}}],
    containers: [{
      name: web, image: IMAGE, command: [/usr/bin/socat, "TCP-LISTEN:8080,fork", PIPE],
      readinessProbe: {tcpSocket: {port: 8080}, periodSeconds: 2}, lifecycle: {preStop: {sleep: {seconds: 3}}},
      volumeMounts: [{name: usr, mountPath: /usr}, {name: lib, mountPath: /lib}, {name: lib64, mountPath: /lib64}]}]}}}}
---
{apiVersion: v1, kind: Service, metadata: {name: web}, spec: {selector: {app: web}, ports: [{port: 8080}]}}
---
{apiVersion: policy/v1, kind: PodDisruptionBudget, metadata: {name: web}, spec: {minAvailable: 2, selector: {matchLabels: {app: web}}}}`

// serveWeb starts webService. The function that it returns connects to all of its ready endpoints, like kube-proxy would.
func (s *site) serveWeb(node string) (probe func(context.Context) error) {
	s.sh(guide[0], "k0s kubectl apply -f - <<'END'\n"+strings.Replace(webService, "IMAGE", s.pauseImage(node), 1)+"\nEND")
	api := s.api()
	s.awaitSettledNodes()
	s.sh(guide[0], "k0s kubectl rollout status --timeout=3m deployment/web")
	return func(ctx context.Context) error {
		list, err := api.Client.DiscoveryV1().EndpointSlices("default").List(ctx, metav1.ListOptions{LabelSelector: "kubernetes.io/service-name=web"})
		if err != nil {
			return err
		}
		var ready []string
		for _, slice := range list.Items {
			for _, e := range slice.Endpoints {
				if e.Conditions.Ready != nil && *e.Conditions.Ready {
					ready = append(ready, e.Addresses[0])
				}
			}
		}
		if len(ready) < 2 {
			return fmt.Errorf("the Service only has the endpoints %q", ready)
		}
		_, err = s.host(loadBalancer).Exec(ctx, "for a in "+strings.Join(ready, " ")+"; do exec 3<>/dev/tcp/$a/8080 || exit; done", nil)
		return err
	}
}

// whileServing checks twice a second that the Service responds, while act runs.
func (s *site) whileServing(probe func(context.Context) error, act func()) {
	probing := newLoadEvery(s.t, 500*time.Millisecond, probe)
	act()
	tried, failed := probing.end()
	s.t.Logf("the Service: %d of %d checks failed", len(failed), tried)
	if len(failed) > 0 {
		s.t.Error(strings.Join(failed, "\n"))
	}
}

// TestBenchReboot reboots three controllers that run pods, two workers and two load balancers. One application has
// a PodDisruptionBudget. The other has none, and its pods take 30 s to become ready.
func TestBenchReboot(t *testing.T) {
	workers, both := []string{"worker-1", "worker-2"}, []string{loadBalancer, secondBalancer}
	s := newSite(t, append([]string{"guide", secondBalancer}, workers...)...)
	s.write(clusterFile{members: append(controllerWorker(guide...), worker(workers...)...), balancers: both, address: s.virtualAddress()})
	s.mustInit()
	s.needsContainers()
	s.checkUpdated()
	web, slow := s.serveWeb(workers[0]), s.deploy("slow", 2, 30*time.Second)
	probe := func(ctx context.Context) error { return errors.Join(web(ctx), slow(ctx)) }
	for sent := 0; sent < 20_000; {
		s.whileServing(probe, func() {
			sent += s.underLoadAt(s.virtualAddress(), func() { s.ha(haReboot, 0, slices.Concat(guide, workers)...) }).Requests
		})
	}
	s.rebootBalancers(both)
	s.checkSchedulable()
	s.checkUpdated()
}

// TestBenchRebootLoadBalancers measures the time without an API while two load balancers reboot. It has no kubelets. On
// two cores, those cause longer gaps than the virtual address does.
func TestBenchRebootLoadBalancers(t *testing.T) {
	both := []string{loadBalancer, secondBalancer}
	s := newSite(t, "guide", secondBalancer)
	s.write(clusterFile{members: controller(guide...), balancers: both, address: s.virtualAddress()})
	s.mustInit()
	for range 4 {
		if r := s.rebootBalancers(both); r.LongestGap > 200*time.Millisecond {
			t.Errorf("after %s, no request succeeded for %s", r.GapAt, r.LongestGap)
		}
	}
}

// The drop-in's format has changed with containerd 2 in k0s v1.36. Pods in the lab need this setting.
const (
	dropIn    = "/etc/k0s/containerd.d/lab.toml"
	oldFormat = `version = 2\n[plugins.'io.containerd.grpc.v1.cri']\nrestrict_oom_score_adj = true`
	newFormat = `version = 3\n[plugins.'io.containerd.cri.v1.runtime']\nrestrict_oom_score_adj = true`
)

// TestBenchUpgrade upgrades controllers and workers from K0S_BINARY to K0S_UPGRADE, while they run pods.
func TestBenchUpgrade(t *testing.T) {
	newer := os.Getenv("K0S_UPGRADE")
	if newer == "" {
		t.Skip("K0S_UPGRADE isn't set")
	}
	workers := []string{"worker-1", "worker-2"}
	s := newSite(t, append([]string{"guide"}, workers...)...)
	isOld, format := s.k0sVersion().Minor < 36, newFormat
	if isOld {
		format = oldFormat
	}
	nodes := append(controllerWorker(guide[2]), worker(workers...)...)
	for i := range nodes {
		nodes[i].more = []string{`files: [{dst: ` + dropIn + `, data: "` + format + `"}]`}
	}
	s.write(clusterFile{members: append(controller(guide[:2]...), nodes...)})
	s.mustInit()
	s.checkUpdated()
	probe := s.serveWeb(workers[0])
	s.editFile(k0sExecutable, newer)
	if isOld {
		s.says(s.apply(3), dropIn)
		s.editFile(oldFormat, newFormat)
	}

	s.sh(workers[0], "k0s ctr images export /root/bundle.tar "+s.pauseImage(workers[0]))
	bundle, err := s.host(workers[0]).ReadFile(t.Context(), "/root/bundle.tar")
	s.must(err)
	s.must(os.WriteFile(s.path("bundle.tar"), bundle, 0o600))
	version, err := exec.Command(newer, "version").Output()
	s.must(err)
	s.editFile("  k0s:\n", "  k0s:\n    version: "+string(version))
	const nowhere = "http://127.0.0.1:1/k0s"
	s.editFile(" files: [", ` files: [{src: "`+nowhere+`-%v-%p", dstDir: /var/lib/k0s/images}, `)
	s.says(s.apply(1), nowhere)
	if now := s.sh(guide[0], "k0s version"); now == strings.TrimSpace(string(version)) {
		t.Fatal("a controller was upgraded, although the workers have no bundle")
	}
	s.editFile(nowhere, s.serve(s.path("bundle.tar")))

	s.whileServing(probe, func() { s.underLoad(func() { s.says(s.apply(0), "importing images") }) })
	s.sh(workers[1], "ls /var/lib/k0s/images/k0s-v1.*-"+runtime.GOARCH)
	t.Log(s.sh(guide[0], "k0s kubectl get nodes,pods -A -o wide"))
	s.checkSchedulable()
	s.checkUpdated()
}
