package plan

import "slices"

// This file has the actions for a new address of the control plane. AddExternalAddress makes the controllers use it.

// namesAsSubjects returns addresses as the subjects of a consequence.
func namesAsSubjects(addresses []string) []Host {
	subjects := make([]Host, len(addresses))
	for i, address := range addresses {
		subjects[i] = Host{ID: address, Name: address}
	}
	return subjects
}

// CertifyAddress adds the new address to the SANs of controllers, and restarts one after the other.
type CertifyAddress struct{ Restarting }

// Describe implements Action.
func (a CertifyAddress) Describe() Description {
	return a.describe("certify-address", "Add the address to the certificates")
}

func (a CertifyAddress) effect(p prediction) {
	p.eachController(a.Hosts, func(c *controller) { c.Uncertified = false })
}

// AwaitNewAddress waits until the hosts reach our controllers at the new address, and no other servers.
type AwaitNewAddress struct {
	noEffect
	From []string
	To   string
}

// Describe implements Action.
func (a AwaitNewAddress) Describe() Description {
	return Description{ID: "await-address", Title: "Check the new address", Consequences: []Consequence{{
		NoRisk, "The control plane's address changes from %s to " + a.To + ". k0s replaces the pods of kube-proxy and " +
			"konnectivity.", namesAsSubjects(a.From),
	}}}
}

// MoveKubeconfigs writes the new address to the user's kubeconfigs that have the cluster's CA and a previous address.
type MoveKubeconfigs struct {
	noEffect
	From []string
}

// Describe implements Action.
func (MoveKubeconfigs) Describe() Description {
	return Description{ID: "move-kubeconfigs", Title: "Update your kubeconfigs"}
}

// AwaitPods waits until kubernetes.default and k0s's own pods no longer use previous addresses. k0s changes them itself.
type AwaitPods struct {
	noEffect
	From []string
	// Required says that the addresses are about to stop working. Otherwise, a slow rollout is only worth a warning.
	Required bool
}

// Describe implements Action.
func (AwaitPods) Describe() Description {
	return Description{ID: "await-pods", Title: "Wait for pods to move"}
}

// ReleasePrevious makes the load balancers stop assigning previous virtual addresses.
type ReleasePrevious struct {
	Addresses []string
	Unlisted  []string // Nodes that aren't in the cluster file
}

// Describe implements Action.
func (a ReleasePrevious) Describe() Description {
	return Description{ID: "release-previous", Title: "Release the previous address", Consequences: []Consequence{
		{NoRisk, "Clients that still use %s will no longer reach the API.", namesAsSubjects(a.Addresses)},
		{NoRisk, "That includes the kubelets of %s, unless you've changed their kubelet.conf.", namesAsSubjects(a.Unlisted)},
	}}
}

func (a ReleasePrevious) effect(p prediction) {
	p.Address.Kept = filter(p.Address.Kept, func(address string) bool { return !slices.Contains(a.Addresses, address) })
}

// TakeOutBalancer gives the virtual address of a load balancer that leaves to another one, if there is one.
type TakeOutBalancer struct {
	On
	noEffect
}

// Describe implements Action.
func (a TakeOutBalancer) Describe() Description {
	return a.describe("hand-over-address", "Hand over the virtual address",
		Consequence{Restarts, "Clients that are connected to %s have to connect again.", a.Hosts})
}
