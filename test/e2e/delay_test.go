//go:build e2e && (endurance || bench)

package e2e

import (
	"context"
	"fmt"
	"net/netip"
	"os"
	"time"

	"github.com/kubectl-ha/kubectl-ha/test/lab"
)

// delayPackets delays what a host sends to some addresses, until the test ends or the host restarts.
func (s *site) delayPackets(h *lab.Host, by time.Duration, to ...netip.Addr) {
	program, err := os.ReadFile("../../bin/delay")
	s.must(err)
	arguments := fmt.Sprint(by, h.Address())
	for _, address := range to {
		arguments += " " + address.String()
	}
	s.must(h.WriteFile(s.t.Context(), "/run/delay", program, 0o755))
	s.sh(h.Name(), `set -e; mkdir -p /dev/net; test -e /dev/net/tun || mknod /dev/net/tun c 10 200
		sysctl -qw net.ipv4.conf.{all,eth0}.rp_filter=0
		systemd-run --unit=delay --collect /run/delay `+arguments+`
		timeout 10 sh -c 'until ip route show table all | grep -q lab-delay; do sleep 0.05; done'`)
	s.t.Cleanup(func() { _, _ = h.Exec(context.Background(), "systemctl stop delay", nil) }) // fails after a restart
}

// delay sets the round-trip time between the hosts, until the test ends or a host restarts.
func (s *site) delay(roundTrip time.Duration) {
	s.t.Logf("%s between the hosts", roundTrip)
	for _, h := range s.Hosts() {
		var others []netip.Addr
		for _, other := range s.Hosts() {
			if other.Name() != h.Name() {
				others = append(others, other.Address())
			}
		}
		s.delayPackets(h, roundTrip/2, others...)
	}
}
