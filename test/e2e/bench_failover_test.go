//go:build e2e && bench

package e2e

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"text/tabwriter"
	"time"

	"github.com/kubectl-ha/kubectl-ha/pkg/keepalived"
	"github.com/kubectl-ha/kubectl-ha/test/lab"
)

// usualConfig is how guides configure keepalived. It replaces the settings in our file that make the difference.
var usualConfig = strings.Join([]string{
	`s/advert_int 0.2/advert_int 1/`,
	`s/priority 2[0-9]*/priority 100/`,
	`s/^track_file kubectl_ha_haproxy/vrrp_script kubectl_ha_haproxy/`,
	`s/track_file {/track_script {/`,
	`s|file "/run/.*|script "/usr/bin/pgrep -x haproxy"|`,
	`s/init_file 1/interval 1/`,
}, ";")

// TestBenchFailover measures how long clients can't reach the API when the active load balancer fails, with our configuration of
// keepalived and with the usual one.
func TestBenchFailover(t *testing.T) {
	s := newSite(t, guide[0], loadBalancer+":haproxy", secondBalancer+":haproxy")
	s.write(clusterFile{members: controller(guide[0]), balancers: []string{loadBalancer, secondBalancer}, address: s.virtualAddress()})
	s.mustInit()
	run := func(command string) func(*lab.Host, context.Context) error {
		return func(h *lab.Host, ctx context.Context) error {
			_, err := h.Exec(ctx, command, nil)
			return err
		}
	}
	events := []event{
		{"power loss", (*lab.Host).Kill, (*lab.Host).Start},
		{"freeze", (*lab.Host).Freeze, (*lab.Host).Thaw},
		{"HAProxy stops", run("systemctl stop haproxy"), run("systemctl start haproxy")},
		{"HAProxy crashes", run("pkill -9 -x haproxy"), run("true")},
		{"planned shutdown", run("systemctl stop keepalived haproxy"), run("systemctl start haproxy keepalived")},
	}
	t.Run("kubectl ha init", func(t *testing.T) { s.in(t).benchEvents(events) })
	t.Run("usual configuration", func(t *testing.T) {
		for _, name := range []string{loadBalancer, secondBalancer} {
			s.sh(name, fmt.Sprintf("sed -i '%s' %s && systemctl restart keepalived", usualConfig, keepalived.IncludedPath))
		}
		s.in(t).benchEvents(events)
	})
}

// event is something that makes the active load balancer fail.
type event struct {
	name          string
	fail, restore func(*lab.Host, context.Context) error
}

// benchEvents measures the outage after each event.
func (s *site) benchEvents(events []event) {
	var table strings.Builder
	w := tabwriter.NewWriter(&table, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, "event\tlongest time without a successful request, median of 5\tfailed requests, median\t")
	for _, event := range events {
		var gaps, failed []time.Duration
		for range 5 {
			active := s.activeBalancer()
			report := s.failover(event.name, event.fail)
			s.must(event.restore(s.host(active), s.t.Context()))
			gaps, failed = append(gaps, report.LongestGap), append(failed, time.Duration(len(report.Failures)))
			s.eventually("both HAProxys respond", func(ctx context.Context) error {
				_, err := s.host(active).Exec(ctx, "systemctl is-active haproxy keepalived", nil)
				return err
			})
			time.Sleep(2 * time.Second) // until the other host knows that this one is back
		}
		slices.Sort(gaps)
		slices.Sort(failed)
		fmt.Fprintf(w, "%s\t%s\t%d\t\n", event.name, milliseconds(gaps[2]), failed[2])
	}
	s.must(w.Flush())
	s.t.Logf("active load balancer fails:\n%s", &table)
}
