//go:build e2e

package e2e

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"

	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
)

// TestUpgrade upgrades three controllers with an autopilot Plan while clients send requests. The syncer has to take each controller out of
// HAProxy before k0s stops there. The test needs two versions of a real k0s: K0S_BINARY and the newer K0S_UPGRADE.
func TestUpgrade(t *testing.T) {
	newer := os.Getenv("K0S_UPGRADE")
	if newer == "" {
		t.Skip("K0S_UPGRADE isn't set")
	}
	s := newSite(t, "guide")
	s.write(clusterFile{members: controllerWorker(guide...), more: []string{s.askForSyncer("")}})
	s.mustInit()
	s.underLoad(func() { s.upgrade(newer) })
	s.editFile(k0sExecutable, newer) // otherwise, the hosts differ from the cluster file
	s.status(0, "-f", s.path("cluster.yaml"), "--wait=1m")
}

// upgrade installs another k0s on all controllers, and checks that each one is out of HAProxy while its API server is still running.
func (s *site) upgrade(executable string) {
	s.t.Helper()
	out, err := exec.CommandContext(s.t.Context(), executable, "version").Output()
	if err != nil {
		s.t.Fatal(err)
	}
	version := strings.TrimSpace(string(out))
	s.applyPlan(version, s.serve(executable))
	drained := map[string]string{}
	s.eventually("all controllers run "+version, func(ctx context.Context) error {
		nodes, err := s.api().ControlNodes(ctx)
		if err != nil {
			return err
		}
		var waiting []string
		for _, n := range nodes {
			state := s.stateOf(n.Name)
			if n.Upgrading && drained[n.Name] == "" && (state == "DRAIN" || state == "MAINT") &&
				s.sh(n.Name, "pgrep -x kube-apiserver || true") != "" {
				drained[n.Name] = state
				if r := s.run(ctx, haStatus, "-f", s.path("cluster.yaml")); !strings.Contains(r.stdout, "upgrading "+n.Name) {
					s.t.Errorf("ha status doesn't show the upgrade of %s:\n%s", n.Name, r.stdout)
				}
			}
			if n.Version != version || n.Upgrading {
				waiting = append(waiting, fmt.Sprintf("%s %s %v", n.Name, n.Version, n.Upgrading))
			}
		}
		if len(waiting) > 0 {
			return errors.New(strings.Join(waiting, ", "))
		}
		return nil
	})
	s.t.Logf("%s: out of HAProxy while k0s was still running: %v", version, drained)
	if len(drained) != len(guide) {
		s.t.Error("all controllers must be out of HAProxy before k0s stops")
	}
	for _, name := range guide {
		s.awaitState(name, "UP")
	}
}

// serve serves a file to the lab's hosts until the test ends, and returns its URL.
func (s *site) serve(path string) string {
	s.t.Helper()
	gateway := s.sh(guide[0], "ip route show default | cut -d' ' -f3")
	if _, err := netip.ParseAddr(gateway); err != nil {
		s.t.Fatal(err)
	}
	listener, err := net.Listen("tcp", net.JoinHostPort(gateway, "0"))
	if err != nil {
		s.t.Fatal(err)
	}
	server := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { http.ServeFile(w, r, path) }), ReadHeaderTimeout: time.Minute}
	go func() { _ = server.Serve(listener) }()
	s.t.Cleanup(func() { _ = server.Close() })
	return "http://" + listener.Addr().String() + "/k0s"
}

// applyPlan applies an autopilot Plan.
func (s *site) applyPlan(version, url string) {
	s.t.Helper()
	nodes := make([]any, len(guide))
	for i, name := range slices.Sorted(slices.Values(guide)) {
		nodes[i] = name
	}
	plan := &unstructured.Unstructured{Object: map[string]any{
		"apiVersion": "autopilot.k0sproject.io/v1beta2", "kind": "Plan", "metadata": map[string]any{"name": "autopilot"},
		"spec": map[string]any{"id": version, "timestamp": "now", "commands": []any{map[string]any{"k0supdate": map[string]any{
			"version":   version,
			"platforms": map[string]any{"linux-amd64": map[string]any{"url": url}},
			"targets":   map[string]any{"controllers": map[string]any{"discovery": map[string]any{"static": map[string]any{"nodes": nodes}}}},
		}}}},
	}}
	resource := kube.ControlNodesResource()
	resource.Resource = "plans"
	_, err := s.api().Dynamic.Resource(resource).Create(s.t.Context(), plan, metav1.CreateOptions{})
	s.must(err)
}
