package plan

import (
	"testing"

	"github.com/kubectl-ha/kubectl-ha/pkg/health"
)

const oldAddress, newAddress = "10.10.4.100", "10.10.4.101"

// editAddress changes the virtual address in the cluster file. The first controllers already use the new one.
func (d draft) editAddress(moved int) {
	d.Address, d.Endpoint.URL = health.Address{Host: newAddress, Kept: []string{oldAddress}}, "https://"+newAddress+":6443"
	for i := range d.Controllers {
		c := &d.Controllers[i]
		if c.Configured, c.ExternalAddress = true, newAddress; i >= moved {
			c.ExternalAddress, c.Bypasses, c.Uncertified = oldAddress, true, moved == 0
		}
	}
	d.Workers[0].Server, d.Workers[0].Bypasses = "https://"+oldAddress+":6443", true
}

func (d draft) finishAddress() {
	d.editAddress(len(d.Controllers))
	d.Workers[0].Server, d.Workers[0].Bypasses = d.Endpoint.URL, false
}

// editOwnBalancing leaves only the new address in the cluster file. The controllers assign the running ones.
func (d draft) editOwnBalancing(running ...string) {
	d.Address = health.Address{Host: newAddress, Virtual: []string{newAddress}, Internal: true}
	for i := range d.Controllers {
		c := &d.Controllers[i]
		c.Balances, c.VirtualAddresses, c.ExternalAddress = true, running, ""
	}
	d.Endpoint.Balancers, d.Endpoint.URL = nil, "https://"+newAddress+":6443"
	d.Workers[0].Server = "https://" + oldAddress + ":6443"
}

// replaceBalancer adds `reset: true` to lb1, and lb2 to the cluster file.
func (d draft) replaceBalancer() {
	d.Endpoint.Balancers[0].Leaving = true
	d.Endpoint.Balancers[0].Setup = &health.BalancerSetup{Block: &health.ManagedBlock{}}
	d.Endpoint.Balancers = append(d.Endpoint.Balancers, health.LoadBalancer{Host: draftHost("lb2", "10.10.4.11")})
}

func TestApplyANewAddress(t *testing.T) {
	const refusal = "refuse: cp1: /etc/k0s/k0s.yaml: externalAddress is " + oldAddress
	edit := func(d draft) { d.editAddress(0) }
	goalCases{
		"certificates come first": {3, 0, edit, []string{
			string(NewAddressIsOurs), "certify-address(cp2 cp3 cp1)", "assign-address", "await-address", "affects(" + oldAddress,
			"move-kubeconfigs", "add-external-address(cp1 cp2 cp3)", "repoint-workers(w1)", "await-pods", "!release", "!stage 2",
		}},
		"a single controller restarts once": {1, 0, edit, []string{"add-external-address(cp1)", "move-kubeconfigs", "!certify"}},
		"interrupted":                       {3, 0, func(d draft) { d.editAddress(1) }, []string{"add-external-address(cp2 cp3)", "!certify"}},
		"finished":                          {3, 0, draft.finishAddress, []string{"!await-address", "!affects"}},
		"unreachable":                       {3, 0, func(d draft) { edit(d); d.loseSSH(3) }, []string{refusal}},
		"all of them leave":                 {1, 0, func(d draft) { edit(d); d.cp(1).Leaving = true }, []string{refusal}},

		"k0s's own load balancing, in one edit": {3, 0, func(d draft) { d.editOwnBalancing(oldAddress) },
			[]string{"refuse: can't change the virtual address"}},
		"k0s's own load balancing, in two edits": {3, 0, func(d draft) { d.editOwnBalancing(oldAddress, newAddress) },
			[]string{"repoint-workers(w1)", "stage 2", "await-pods", "move-kubeconfigs", "affects(" + oldAddress}},
		"k0s's own load balancing, while pods use the previous address": {3, 0, func(d draft) {
			d.editOwnBalancing(oldAddress, newAddress)
			d.cp(2).ExternalAddress = oldAddress
		}, []string{"refuse: cp2", "externalAddress is still"}},

		"a load balancer is new, and another one is down": {3, 0, func(d draft) {
			d.replaceBalancer()
			d.Endpoint.Balancers[0].SSH, d.Endpoint.Balancers[1].Setup = noRoute("lb1"), &health.BalancerSetup{}
		}, []string{"refuse: lb1", "remove them from the cluster file"}},
		"a load balancer leaves": {3, 0, func(d draft) { d.finishAddress(); d.replaceBalancer() }, []string{
			"assign-address", "stage 2", "hand-over-address(lb1)", "remove-block(lb1)", "stage 3", "assign-address", "!incomplete",
		}},
		"a worker may use its own address": {3, 0, func(d draft) {
			d.finishAddress()
			d.replaceBalancer()
			d.Workers[0].SSH = noRoute("w1")
		}, []string{"refuse: w1", "may still use"}},
		"clients may use its own address": {3, 0, func(d draft) { edit(d); d.replaceBalancer(); d.Address.Kept = nil },
			[]string{"incomplete", "lb1 stays for now", "!remove-block"}},
		"the last one has the previous address": {3, 0, func(d draft) { d.finishAddress(); d.Endpoint.Balancers[0].Leaving = true },
			[]string{"incomplete", "--release-address " + oldAddress, "!remove-block"}},
	}.run(t, Apply{})

	goalCases{"only ha apply changes it": {3, 0, edit, []string{refusal}}}.run(t, Init{})

	goalCases{
		"release": {3, 0, draft.finishAddress, []string{"await-pods", "release-previous", "affects(" + oldAddress}},
		"the update removes it from the certificates": withDrift(func(d draft) {
			d.Drift.UnlistedSANs = []string{oldAddress}
			d.cp(1).Drift.Changes = []string{"spec.api.sans"}
		}, "release-previous", "update-controllers(cp1)", "!warn:"),
		"it's unknown":       withDrift(func(draft) {}, "nothing to release", "!release-previous"),
		"workers move first": {3, 0, edit, []string{"repoint-workers(w1)", "stage 2", "release-previous"}},
		"a worker may still use it": {3, 0, func(d draft) { d.finishAddress(); d.Workers[0].SSH = noRoute("w1") },
			[]string{"refuse: w1", "may still use"}},
	}.run(t, Apply{Release: []string{oldAddress}})
}
