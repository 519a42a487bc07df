package lab

import (
	"bytes"
	"context"
	"errors"
	"net/netip"
	"os"
	"strings"
)

// Move gives running hosts new addresses, by their names. Hosts can swap their addresses. Their processes keep running,
// and the addresses survive a reboot.
func (l *Lab) Move(ctx context.Context, addresses map[string]netip.Addr) error {
	network := networkName(l.Name())
	known, err := os.ReadFile(l.KnownHosts())
	if err != nil {
		return err
	}
	var moved []*Host
	var replacements []string
	for i, h := range l.hosts {
		address, found := addresses[h.Name()]
		if !found {
			continue
		}
		if err := h.verb(ctx, "disconnecting it", "network", "disconnect", network); err != nil {
			return err
		}
		moved, replacements = append(moved, h), append(replacements, h.Address().String()+" ", address.String()+" ")
		h.hostRecord.Address, l.record.Hosts[i].Address = address, address
	}
	for _, h := range moved {
		address := h.Address().String()
		if err := h.verb(ctx, "connecting it", "network", "connect", "--ip", address, network); err != nil {
			return err
		}
	}
	return errors.Join(
		l.record.save(l.dir),
		writePrivate(l.KnownHosts(), []byte(strings.NewReplacer(replacements...).Replace(string(known)))),
		writePrivate(l.SSHConfig(), l.record.sshConfig(l.dir)),
		l.each(ctx, (*Host).updateRoutes))
}

// updateRoutes points the routes to the other hosts' pods at their current addresses.
func (h *Host) updateRoutes(ctx context.Context) error {
	routes := bytes.NewReader(h.lab.record.routes(h.hostRecord))
	_, err := h.Exec(ctx, "cat >/etc/lab/routes && /usr/local/lib/lab/boot", routes)
	return err
}
