package health

import (
	"fmt"
	"slices"
)

// Forwarding is what test connections have shown about a load balancer that the user manages. Each controller serves
// its own certificates, so they tell which controllers the connections reached.
type Forwarding struct {
	Address     string           // of the load balancer
	Ports       []int            // that it should forward; the API's comes first
	Presented   map[int][]string // checksums of the certificates behind the load balancer, by port
	Controllers []Serving
}

// Serving is a controller with the certificates that it serves, by port. If the controller is down, there are none.
type Serving struct {
	Name         string
	Certificates map[int]string
}

// Missing returns the ports on which no connection reached the controller.
func (f Forwarding) Missing(c Serving) []int {
	return slices.DeleteFunc(slices.Clone(f.Ports), func(port int) bool {
		certificate, serves := c.Certificates[port]
		return serves && slices.Contains(f.Presented[port], certificate)
	})
}

// Includes reports whether the load balancer forwards to the controller. If it prefers servers with few connections, a
// busy API server may have received no test connection. That doesn't happen on the other ports, where all controllers
// have the same number of connections.
func (f Forwarding) Includes(c Serving) bool {
	missing := f.Missing(c)
	return len(missing) == 0 || slices.Equal(missing, f.Ports[:1]) && !slices.Contains(f.Unforwarded(), f.Ports[0])
}

// Unforwarded returns the ports on which no connection reached any controller, although at least one serves them.
func (f Forwarding) Unforwarded() []int {
	var ports []int
	for _, port := range f.Ports {
		served, reached := false, false
		for _, c := range f.Controllers {
			served = served || c.Certificates[port] != ""
			reached = reached || !slices.Contains(f.Missing(c), port)
		}
		if served && !reached {
			ports = append(ports, port)
		}
	}
	return ports
}

// ReachesOthers reports whether a connection to the API's port has reached a server that isn't one of the controllers.
func (f Forwarding) ReachesOthers() bool {
	port := f.Ports[0]
	return slices.ContainsFunc(f.Presented[port], func(certificate string) bool {
		return !slices.ContainsFunc(f.Controllers, func(c Serving) bool { return c.Certificates[port] == certificate })
	})
}

// Row returns the health of the load balancer. Controllers that are down aren't its fault.
func (f Forwarding) Row() Row {
	row := Row{ID: "load-balancers", Title: "Load balancers"}
	served := slices.DeleteFunc(slices.Clone(f.Ports), func(port int) bool {
		return !slices.ContainsFunc(f.Controllers, func(c Serving) bool { return c.Certificates[port] != "" })
	})
	if len(served) > 0 { // controllers can run without konnectivity
		f.Ports = served
	}
	const problem = "the load balancer %s doesn't forward %s to %s"
	add := byHand("Add what's missing to the load balancer. If it's already there, check its health checks.")
	unforwarded := f.Unforwarded()
	if len(unforwarded) > 0 {
		row.add(finding(NotForwarded, Problem, "", problem, f.Address, PortList(unforwarded), "any controller").fix(add))
	}
	included := 0
	for _, c := range f.Controllers {
		if f.Includes(c) {
			included++
			continue
		}
		missing := slices.DeleteFunc(f.Missing(c), func(port int) bool { return slices.Contains(unforwarded, port) })
		if len(missing) > 0 && len(c.Certificates) == len(f.Ports) {
			row.add(finding(NotForwarded, Problem, c.Name, problem, f.Address, PortList(missing), theHosts).fix(add))
		}
	}
	row.Summary = fmt.Sprintf("%s forwards to %d/%d controllers", f.Address, included, len(f.Controllers))
	return row
}

// PortList returns the ports for messages: "port 6443", "ports 6443, 8132 and 9443".
func PortList(ports []int) string {
	texts := make([]string, len(ports))
	for i, port := range ports {
		texts[i] = fmt.Sprint(port)
	}
	if len(texts) == 1 {
		return "port " + texts[0]
	}
	return "ports " + List(texts)
}
