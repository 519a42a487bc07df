package health

import (
	"fmt"
	"net/netip"
	"slices"
	"time"

	"github.com/kubectl-ha/kubectl-ha/pkg/haproxy"
	"github.com/kubectl-ha/kubectl-ha/pkg/shell"
)

// LoadBalancer is the state of HAProxy on one host.
type LoadBalancer struct {
	Host     string // for messages
	Err      error  // why the state is unknown
	Running  bool
	Backends []string              // the managed ones; nil if HAProxy hasn't loaded them
	Servers  []haproxy.ServerState // of the running process
	Expires  time.Time             // end of the health checks' client certificate; zero if there's none
}

// LoadBalancers returns the health of all HAProxy hosts. They should have a server for each controller, and no others. If the
// controllers aren't known, it only checks whether HAProxy is running. file is the cluster file in suggested commands, if there's one.
func LoadBalancers(balancers []LoadBalancer, controllers []haproxy.BackendServer, now time.Time, file string) Row {
	row := Row{ID: "load-balancers", Title: "Load balancers"}
	repair := "To repair it, run:\n  kubectl ha-init -f FILE"
	if file != "" {
		repair = "To repair it, run:\n  kubectl ha-init -f " + shell.Word(file)
	}
	healthy := 0
	for _, b := range balancers {
		before := len(row.Problems)
		switch {
		case b.Err != nil:
			row.unchecked("%v", b.Err)
			continue
		case !b.Running:
			row.problem("HAProxy isn't running on %s, so clients can't reach the API through it\nOn this host, run: systemctl start haproxy",
				b.Host)
		case len(b.Backends) == 0:
			row.problem("HAProxy on %s isn't configured for this control plane\n%s", b.Host, repair)
		default:
			row.compareServers(b, controllers, repair)
		}
		if left := b.Expires.Sub(now); !b.Expires.IsZero() && left < renewBefore {
			row.problem("the client certificate of the health checks on %s %s\n%s", b.Host, expiry(left), repair)
		}
		if len(row.Problems) == before {
			healthy++
		}
	}
	row.count(healthy, len(balancers), "healthy")
	return row
}

// compareServers finds controllers that receive no traffic, and servers that aren't controllers.
func (r *Row) compareServers(b LoadBalancer, controllers []haproxy.BackendServer, repair string) {
	for _, c := range controllers {
		lines := haproxy.NotUp(b.Backends, b.Servers, []haproxy.BackendServer{c})
		switch {
		case len(lines) == 0:
		case !slices.ContainsFunc(b.Servers, func(s haproxy.ServerState) bool { return s.Address == c.Address }):
			r.problem("HAProxy on %s has no server for %s, so %s receives no traffic\n%s", b.Host, c.Name, c.Name, repair)
		default:
			more := ""
			if len(lines) > 1 {
				more = fmt.Sprintf(", and in %d more", len(lines)-1)
			}
			r.problem("HAProxy on %s can't use every port of %s: %s%s\nCheck k0s on %s. If it runs, check that %s can connect to it.", b.Host,
				c.Name, lines[0], more, c.Name, b.Host)
		}
	}
	if len(controllers) == 0 {
		return
	}
	var leftovers []netip.Addr
	for _, s := range b.Servers {
		known := slices.ContainsFunc(controllers, func(c haproxy.BackendServer) bool { return c.Address == s.Address })
		if !known && !s.Unused() && s.Admin == haproxy.Ready && slices.Contains(b.Backends, s.Backend) &&
			!slices.Contains(leftovers, s.Address) {
			leftovers = append(leftovers, s.Address)
		}
	}
	for _, address := range leftovers {
		r.problem("HAProxy on %s still has a server for %s, which isn't a controller\n%s", b.Host, address, repair)
	}
}

// expiry says when something expires: "expires in 341 days", "expired 2 days ago".
func expiry(left time.Duration) string {
	if left < 0 {
		return fmt.Sprintf("expired %d days ago", days(-left))
	}
	return fmt.Sprintf("expires in %d days", days(left))
}
