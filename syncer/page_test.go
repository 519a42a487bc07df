package syncer

import (
	"errors"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/kubectl-ha/kubectl-ha/pkg/lbhelper/wire"
	"github.com/kubectl-ha/kubectl-ha/test/golden"
)

// pageOf returns the page of a replica with these controllers and two load balancers.
func pageOf(controllers ...Controller) *page {
	o := Options{Namespace: "kubectl-ha", Identity: "ha-syncer-1", LoadBalancers: []LoadBalancer{{"root", "10.10.4.10:22"}, {"root", "10.10.4.11:22"}}}
	p := newPage(o, func() ([]Controller, bool) { return controllers, len(controllers) > 0 })
	p.now = func() time.Time { return time.Date(2026, 1, 2, 15, 4, 5, 0, time.UTC) }
	return p
}

var guideControllers = []Controller{
	{Name: "k0s-at-vie-1", Address: netip.MustParseAddr("10.10.1.2"), Role: voter},
	{Name: "k0s-ch-sion-1", Address: netip.MustParseAddr("10.10.0.2"), Role: voter},
	{Name: "k0s-de-fra-1", Address: netip.MustParseAddr("10.10.2.2"), Role: previousMember, Leaving: true},
	{Name: "cp4", Address: netip.MustParseAddr("10.10.3.2")},
}

// guideReport returns an HAProxy's report. One controller is up in both backends, another only in one, and a third is
// leaving. One server belongs to no controller.
func guideReport() *wire.Report {
	server := func(backend, slot, address, admin, check string, up bool, sessions int) wire.ServerState {
		status := map[string]string{"ready": "DOWN", "drain": "DRAIN", "maint": "MAINT"}[admin]
		if up {
			status = "UP"
		}
		return wire.ServerState{
			Backend: backend, Slot: slot, Address: netip.MustParseAddr(address), Admin: admin, Status: status, Check: check, Up: up, Sessions: sessions,
		}
	}
	return &wire.Report{
		Managed: true, Running: true,
		Process: &wire.Process{PID: 7, Version: "2.6.12", UptimeSeconds: 3661},
		Servers: []wire.ServerState{
			server("kubeAPI_backend", "k0s-ch-sion-1", "10.10.0.2", "ready", "L7OK 200", true, 12),
			server("kubeAPI_backend", "k0s-at-vie-1", "10.10.1.2", "ready", "L4CON", false, 0),
			server("kubeAPI_backend", "k0s-de-fra-1", "10.10.2.2", "drain", "L7OK 200", false, 3),
			server("kubeAPI_backend", "ha-spare-1", "10.10.9.9", "maint", "", false, 0),
			{Backend: "kubeAPI_backend", Slot: "ha-spare-2", Address: netip.MustParseAddr("127.0.0.1"), Admin: "maint", Unused: true},
			server("konnectivity_backend", "k0s-ch-sion-1", "10.10.0.2", "ready", "L4OK", true, 2),
			server("konnectivity_backend", "k0s-at-vie-1", "10.10.1.2", "ready", "L4OK", true, 1),
			server("konnectivity_backend", "k0s-de-fra-1", "10.10.2.2", "drain", "L4OK", false, 0),
		},
	}
}

// leadingPage returns a leader's page with all kinds of content.
func leadingPage() *page {
	p := pageOf(guideControllers...)
	p.setLeader("ha-syncer-1")
	p.observe(p.balancers[0], outcome{result: success, report: guideReport(), waiting: guideControllers[3:], actions: []string{
		"k0s-de-fra-1 (10.10.2.2): drain server k0s-de-fra-1 in every backend", "write /etc/haproxy/haproxy.cfg",
	}})
	p.observe(p.balancers[1], outcome{result: failed, err: errors.New(`connecting to 10.10.4.11:22: <b>no route to host</b>`)})
	return p
}

func TestPage(t *testing.T) {
	follower := pageOf(guideControllers...)
	follower.setLeader("ha-syncer-2")
	for name, p := range map[string]*page{"leading": leadingPage(), "following": follower, "nothing-known": pageOf()} {
		t.Run(name, func(t *testing.T) {
			w := httptest.NewRecorder()
			p.ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/", nil))
			if policy := w.Header().Get("Content-Security-Policy"); w.Code != http.StatusOK || !strings.Contains(policy, "default-src 'none'") {
				t.Errorf("%d, %s", w.Code, policy)
			}
			_, body, _ := strings.Cut(w.Body.String(), "<body>")
			golden.Compare(t, "page-"+name, body)
		})
	}
}

func TestPageIsResetAfterLeadership(t *testing.T) {
	p := leadingPage()
	for range 2 * maxChanges {
		p.observe(p.balancers[0], outcome{result: success, actions: []string{"write"}})
	}
	if len(p.view().Changes) != maxChanges {
		t.Errorf("the page lists %d changes", len(p.view().Changes))
	}
	p.reset()
	if v := p.view(); v.Leading {
		t.Error("the replica still counts as the leader")
	}
	p.setLeader(p.identity)
	if v := p.view(); len(v.Changes) != 0 || v.Balancers[0].Result != "" {
		t.Errorf("the page still shows %+v", v)
	}
}
