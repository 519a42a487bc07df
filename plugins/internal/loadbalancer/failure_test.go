package loadbalancer

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"github.com/kubectl-ha/kubectl-ha/pkg/host"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/cli"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine/machinetest"
)

// TestFailedLoadBalancer checks which failed hosts a run tolerates, both at the start and later.
func TestFailedLoadBalancer(t *testing.T) {
	for name, c := range map[string]struct {
		address string
		change  func(w *machinetest.World)
		want    bool
	}{
		"failed":                          {"10.10.4.100", func(*machinetest.World) {}, true},
		"still serves clients":            {"10.10.4.100", func(w *machinetest.World) { w.Hosts["10.10.4.11"].Dial = dialServer(t) }, false},
		"has the control plane's address": {"10.10.4.10", func(*machinetest.World) {}, false},
		"both failed": {"10.10.4.100", func(w *machinetest.World) {
			w.Hosts["10.10.4.11"].Fail["run true"] = host.ErrDisconnected
		}, false},
	} {
		t.Run(name, func(t *testing.T) {
			w := twoBalancers(t, c.address)
			c.change(w)
			lb := balanced(t, w)
			var worked []string
			each := func() error {
				worked = nil
				return lb.Each(t.Context(), func(_ context.Context, h *HAProxyMachine) error {
					if h.Entry.Address() == "10.10.4.10" {
						return host.ErrDisconnected
					}
					worked = append(worked, h.Entry.Address())
					return nil
				})
			}
			if err := errors.Join(each(), each()); (err == nil) != c.want {
				t.Errorf("during the run: got %v", err)
			}
			if !slices.Equal(worked, []string{"10.10.4.11"}) {
				t.Errorf("worked on %s", worked)
			}
			if warned := strings.Count(w.Said(), "continuing without this load balancer"); c.want && warned != 1 || !c.want && warned != 0 {
				t.Errorf("warned %d times", warned)
			}
			if err := VerifyCertificates(lb).Run(t.Context()); (err != nil) != c.want {
				t.Errorf("before a rotation drops keys: got %v", err)
			}

			delete(w.Hosts, "10.10.4.10")
			lb = New(w.Settings, w.File.LoadBalancer)
			lb.Inspect(t.Context(), w.Connect)
			lb.FindDown(t.Context())
			if problems := lb.Problems(); (len(problems) == 0) != c.want {
				t.Errorf("at the start: got %v", problems)
			}
		})
	}
}

// A load balancer that returns during a run doesn't know that the controller was drained.
func TestFailedLoadBalancerReturns(t *testing.T) {
	w := twoBalancers(t, "10.10.4.100")
	delete(w.Hosts, "10.10.4.10")
	lb := New(w.Settings, w.File.LoadBalancer)
	lb.Inspect(t.Context(), w.Connect)
	lb.FindDown(t.Context())
	wait := AwaitQuiet(lb, Target{Name: "cp1"})
	if err := wait.Run(t.Context()); err != nil {
		t.Errorf("while it's down: got %v", err)
	}
	w.Hosts["10.10.4.11"].Dial = dialServer(t)
	if reason, err := wait.Skip(t.Context()); reason != "" || err != nil {
		t.Errorf("skipped: %q, %v", reason, err)
	}
	if err := wait.Run(t.Context()); cli.ExitCode(err) != cli.ExitRetry || !strings.Contains(err.Error(), "10.10.4.10") {
		t.Errorf("after its return: got %v", err)
	}
}

// dialServer returns a function that connects to a TLS server.
func dialServer(t *testing.T) func(network, address string) (net.Conn, error) {
	server := httptest.NewUnstartedServer(nil)
	server.TLS = &tls.Config{MinVersion: tls.VersionTLS12}
	server.StartTLS()
	t.Cleanup(server.Close)
	return func(string, string) (net.Conn, error) { return net.Dial("tcp", server.Listener.Addr().String()) }
}
