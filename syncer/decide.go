package syncer

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/kubectl-ha/kubectl-ha/pkg/haproxy"
	"github.com/kubectl-ha/kubectl-ha/pkg/lbhelper/wire"
)

// decision is the desired state of one HAProxy.
type decision struct {
	servers []wire.BackendServer
	// waiting are controllers that don't receive traffic yet, because their API server isn't ready.
	waiting []Controller
	// vanished are healthy servers that no longer have an EtcdMember.
	vanished []netip.Addr
}

// decide returns the servers that an HAProxy should have.
//
//	controller   in HAProxy   API server   becomes
//	stays        active       any          active
//	stays        inactive     ready        active
//	stays        inactive     not ready    inactive
//	stays        absent       ready        active
//	stays        absent       not ready    absent, it waits
//	leaving      present      any          inactive
//	leaving      absent       any          absent
//	unknown      present      any          absent
//	no address   -            -            it waits
//
// The API server's readiness only matters when a controller is added. After that, HAProxy's own health checks decide
// whether it receives traffic.
func decide(controllers []Controller, report *wire.Report, ready func(netip.Addr) bool) decision {
	d := decision{vanished: slices.DeleteFunc(serving(report), func(address netip.Addr) bool {
		return hasController(controllers, address)
	})}
	for _, c := range controllers {
		active, present := findServer(report, c.Address)
		server := wire.BackendServer{Name: c.Name, Address: c.Address}
		switch {
		case !c.Address.IsValid():
			d.waiting = append(d.waiting, c)
			continue
		case c.Leaving && !present:
			continue
		case c.Leaving:
		case active || ready(c.Address):
			server.Active = true
		default:
			d.waiting = append(d.waiting, c)
			if !present {
				continue
			}
		}
		d.servers = append(d.servers, server)
	}
	return d
}

// candidates lists the controllers that will receive traffic once their API server is ready.
func candidates(controllers []Controller, report *wire.Report) []netip.Addr {
	var addresses []netip.Addr
	for _, c := range controllers {
		if active, _ := findServer(report, c.Address); c.Address.IsValid() && !c.Leaving && !active {
			addresses = append(addresses, c.Address)
		}
	}
	return addresses
}

// allowed splits new addresses into those that the helper accepts and those that it doesn't. It accepts addresses in
// its policy's networks, and those that HAProxy already has. A single other address would make it refuse the whole
// request.
func allowed(addresses []netip.Addr, report *wire.Report) (in, out []netip.Addr) {
	for _, address := range addresses {
		_, present := findServer(report, address)
		if present || slices.ContainsFunc(report.Networks, func(n netip.Prefix) bool { return n.Contains(address) }) {
			in = append(in, address)
		} else {
			out = append(out, address)
		}
	}
	return in, out
}

// findServer says whether HAProxy has a server with this address, in its file or its process, and whether that server
// is active.
func findServer(report *wire.Report, address netip.Addr) (active, present bool) {
	for _, slot := range report.Slots {
		if slot.Address == address {
			present, active = true, active || slot.Enabled
		}
	}
	for _, s := range report.Servers {
		if !s.Unused && s.Address == address {
			present, active = true, active || s.Admin == string(haproxy.Ready)
		}
	}
	return active, present
}

// RefusedError says that the syncer didn't request a change, because the list of controllers looks wrong.
type RefusedError struct{ Reason string }

func (e *RefusedError) Error() string { return e.Reason }

// serving lists the healthy servers. If HAProxy is running but can't be queried, it lists the enabled ones in its file.
func serving(report *wire.Report) []netip.Addr {
	var addresses []netip.Addr
	add := func(address netip.Addr, serves bool) {
		if serves && !slices.Contains(addresses, address) {
			addresses = append(addresses, address)
		}
	}
	for _, s := range report.Servers {
		add(s.Address, s.Up && !s.Unused)
	}
	if report.Running && report.Process == nil {
		for _, s := range report.Slots {
			add(s.Address, s.Enabled)
		}
	}
	return addresses
}

func hasController(controllers []Controller, address netip.Addr) bool {
	return slices.ContainsFunc(controllers, func(c Controller) bool { return c.Address == address })
}

// checkRemovals returns an error if a decision could take down the API because the list of controllers is wrong. That's
// the case if no server would be left, or if it removes more than a percentage of the healthy servers. One server can
// always be removed if another one stays. Servers that vanished recently count too, in case objects are deleted one
// after another. While an EtcdMember has no address, a server without an EtcdMember may be that controller, so it
// stays.
func checkRemovals(controllers []Controller, d decision, report *wire.Report, recent []netip.Addr) error {
	if len(controllers) == 0 {
		return &RefusedError{"the API returned no controllers, so HAProxy wasn't changed: " +
			"check 'kubectl get etcdmembers'"}
	}
	if !slices.ContainsFunc(d.servers, func(s wire.BackendServer) bool { return s.Active }) {
		return &RefusedError{"no controller would receive traffic, so HAProxy wasn't changed: start a controller, " +
			"or remove its annotation kubectl-ha.io/drain"}
	}
	i := slices.IndexFunc(d.waiting, func(c Controller) bool { return !c.Address.IsValid() })
	if i >= 0 && len(d.vanished) > 0 {
		return &RefusedError{fmt.Sprintf("can't remove %s, because it may be %s, whose EtcdMember has no address: %s",
			list(d.vanished), d.waiting[i].Name, addAddress)}
	}
	up := serving(report)
	removed := slices.DeleteFunc(slices.Clone(up), func(address netip.Addr) bool {
		keeps := func(want wire.BackendServer) bool { return want.Active && want.Address == address }
		return slices.ContainsFunc(d.servers, keeps)
	})
	if limit := wire.Removable(report.MaxRemovalPercent, len(up)); len(removed) > limit {
		return &RefusedError{fmt.Sprintf("can't remove %s at once, because the limit is %d of %d healthy servers: "+
			"remove them one by one, or raise spec.syncer.maxRemovalPercent and run kubectl ha apply",
			list(removed), limit, len(up))}
	}
	// Servers that are still in HAProxy are already in d.vanished.
	recent = slices.DeleteFunc(recent, func(address netip.Addr) bool { return slices.Contains(d.vanished, address) })
	limit := wire.Removable(report.MaxRemovalPercent, len(up)+len(recent))
	if len(d.vanished) > 0 && len(d.vanished)+len(recent) > limit {
		return &RefusedError{fmt.Sprintf("can't remove %s so soon after %s: their EtcdMembers disappeared within %s, "+
			"and the limit is %d: wait if that's intended, or check 'kubectl get etcdmembers'",
			list(d.vanished), list(recent), removalWindow, limit)}
	}
	return nil
}

func list(addresses []netip.Addr) string {
	texts := make([]string, len(addresses))
	for i, address := range addresses {
		texts[i] = address.String()
	}
	slices.Sort(texts)
	return strings.Join(texts, ", ")
}
