package health

import (
	"strings"

	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
)

// Assigner is what assigns a virtual address to one of several hosts.
type Assigner int

// The address can move between load balancers, or between controllers.
const (
	BalancersKeepalived Assigner = iota // keepalived that we set up on the load balancers
	K0sKeepalived                       // keepalived that k0s runs on the controllers
	UsersKeepalived                     // keepalived or kube-vip that the user runs on the controllers
)

// VirtualAddress is an address that should be on exactly one host.
type VirtualAddress struct {
	Address     string
	Holders     []string
	Unreachable []string // hosts that may have it, too
	By          Assigner
	InitSystem  string `json:",omitempty"` // of the controllers
}

// Row returns the health of the address.
func (v *VirtualAddress) Row(selection Selection) Row {
	row := Row{ID: "virtual-address", Title: "Virtual address", Summary: v.Address}
	noun := "load balancer"
	assign := byHand("On each load balancer, check both services: systemctl status haproxy keepalived")
	switch v.By {
	case BalancersKeepalived:
	case K0sKeepalived:
		noun = "controller"
		assign = byHand("On each controller, check the log: %s | grep component=keepalived",
			k0s.LogCommand(v.InitSystem, k0s.ControllerService))
	case UsersKeepalived:
		noun, assign = "controller", byHand("Check that keepalived or kube-vip is running on the controllers.")
	}
	switch {
	case len(v.Holders) == 1:
		row.Summary += " on " + v.Holders[0]
	case len(v.Holders) > 1:
		for _, name := range v.Holders {
			f := finding(AddressDuplicate, Problem, name, theHosts+" have the virtual address %s at the same time", v.Address)
			if v.By == K0sKeepalived {
				f = f.otherwise(run("If k0s uses unicast, each controller has to know all others. To update them",
					selection.Command("apply")...))
			}
			row.add(f.fix(byHand("Allow VRRP (IP protocol 112) between them.")))
		}
	case len(v.Unreachable) > 0:
		row.add(finding(NotChecked, Unknown, "", "the virtual address %s may be on %s", v.Address,
			strings.Join(v.Unreachable, " or ")))
	default:
		row.add(finding(AddressUnassigned, Problem, "", "no %s has the virtual address %s, so clients can't reach the API",
			noun, v.Address).fix(assign).otherwise(v.resetRemoved()...))
	}
	return row
}

// resetRemoved returns the fix for a holder that the state doesn't have. k0s keeps running keepalived without its etcd.
func (v *VirtualAddress) resetRemoved() []Action {
	if v == nil || v.By != K0sKeepalived {
		return nil
	}
	return []Action{byHand("A controller that was removed while it was unreachable can still have the address. If one " +
		"has come back, stop and reset k0s there.")}
}
