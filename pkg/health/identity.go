package health

import (
	"fmt"
	"net/netip"
	"slices"

	"github.com/kubectl-ha/kubectl-ha/pkg/etcd"
	"github.com/kubectl-ha/kubectl-ha/pkg/haproxy"
	"github.com/kubectl-ha/kubectl-ha/pkg/ipaddr"
	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
)

// Identity answers one question for all commands: is this host, backup or load balancer ours? The CA isn't enough for
// that, because a cluster that was restored from a backup has the CA of its original. Only addresses tell the two
// apart.
type Identity struct {
	// CAs has the fingerprints of the cluster's CAs, present and former. It's empty if no cluster exists.
	CAs []string

	address     Address
	controllers []Controller
	views       map[uint64]etcd.View
}

// Address is where the cluster file says that clients reach the control plane.
type Address struct {
	Host         string   // IP address or name; empty if it's unknown
	Internal     bool     `json:",omitempty"` // k0s works without an externalAddress
	Virtual      []string `json:",omitempty"` // that k0s's own load balancing assigns; the first one is Host
	Balancers    []string `json:",omitempty"` // own addresses of the HAProxy hosts
	BalancerName string   `json:",omitempty"` // in HAProxy's managed block
	// Kept are the previous virtual addresses that the HAProxy hosts still assign.
	Kept []string `json:",omitempty"`
	// Replaced are the addresses that ha apply may change to Host. Only the planner sets them.
	Replaced []string `json:"-"`
}

// Ownership says how likely something is to belong to another cluster.
type Ownership int

// Kinds of ownership, the safest first.
const (
	Ours      Ownership = iota // it belongs to this cluster, or to none
	Unproven                   // it may be ours. That's enough for a change, but not for a deletion
	Elsewhere                  // it has our CA but another address, like a restored copy or its original
	Foreign                    // it belongs to another cluster
)

// Verdict is the answer of an Identity.
type Verdict struct {
	Ownership Ownership
	Reason    string // empty for Ours
}

func verdict(o Ownership, format string, args ...any) Verdict {
	return Verdict{o, fmt.Sprintf(format, args...)}
}

// Identity returns the identity of the cluster that most controllers belong to.
func (s *Snapshot) Identity() Identity {
	id := Identity{address: s.Address, controllers: s.Controllers, views: s.Etcd.Views}
	if ca := s.CA(); ca != "" {
		id.CAs = []string{ca}
	}
	for _, c := range s.Controllers {
		if slices.ContainsFunc(c.Keys.CAs, id.HasCA) {
			id.CAs = union(id.CAs, c.Keys.CAs)
		}
	}
	return id
}

// OfBackup returns the identity that the cluster in the file has if it's the one in a backup with these CAs.
func (id Identity) OfBackup(cas ...string) Identity {
	if !slices.ContainsFunc(cas, id.HasCA) {
		id.CAs = nil
	}
	id.CAs = union(id.CAs, cas)
	return id
}

// Exists reports whether a controller or a backup shows which cluster is ours.
func (id Identity) Exists() bool { return len(id.CAs) > 0 }

// HasCA reports whether a fingerprint is that of the cluster's present CA, or of a previous one.
func (id Identity) HasCA(ca string) bool { return slices.Contains(id.CAs, ca) }

// HasAddress reports whether an address is that of the control plane, of a load balancer, or of a reachable controller
// in the cluster file. Behind NAT, a controller's address may not be on any of its interfaces.
func (id Identity) HasAddress(address string) bool {
	isIt := func(own string) bool { return ipaddr.Same(own, address) }
	return isIt(id.address.Host) || slices.ContainsFunc(id.address.Balancers, isIt) ||
		slices.ContainsFunc(id.address.Replaced, isIt) ||
		slices.ContainsFunc(id.listed(), func(c Controller) bool {
			return isIt(c.Target) || slices.ContainsFunc(c.Addresses, func(a netip.Addr) bool { return isIt(a.String()) })
		})
}

// HasController reports whether any controller has an address, even one that's unreachable or not in the cluster file.
func (id Identity) HasController(address netip.Addr) bool {
	return address.IsValid() && slices.ContainsFunc(id.controllers, func(c Controller) bool {
		return c.Address == address || slices.Contains(c.Addresses, address) || ipaddr.Same(c.Target, address.String())
	})
}

// listed returns the controllers in the cluster file whose cluster is known.
func (id Identity) listed() []Controller {
	isUnknown := func(c Controller) bool { return !c.Listed || !c.Inspected() }
	return slices.DeleteFunc(slices.Clone(id.controllers), isUnknown)
}

// Controller says whose a controller is. The reason ends with the fix.
func (id Identity) Controller(c Controller) Verdict {
	switch rival, found := id.rival(c); {
	case c.CA == "":
		return Verdict{}
	case found:
		return verdict(Foreign, "it belongs to a different cluster than %s: correct the cluster file", rival.ID)
	case !id.HasCA(c.CA):
		return verdict(Foreign, "it has another CA, so it belongs to another cluster: correct the cluster file")
	}
	return id.compareAddress(c)
}

// rival returns one of our controllers that's certain to be in another cluster than c. Either the CAs differ, or both
// the addresses and the etcd clusters do.
func (id Identity) rival(c Controller) (Controller, bool) {
	hasOurCA := id.HasCA(c.CA)
	if c.CA == "" || hasOurCA && id.compareAddress(c).Ownership == Ours {
		return Controller{}, false
	}
	view, responds := id.views[c.MemberID]
	for _, ours := range id.controllers {
		ourView, weRespond := id.views[ours.MemberID]
		split := responds && weRespond && view.Status.Cluster != ourView.Status.Cluster
		if id.HasCA(ours.CA) && (!hasOurCA || split && id.compareAddress(ours).Ownership == Ours) {
			return ours, true
		}
	}
	return Controller{}, false
}

// compareAddress finds another cluster even if no other controller is reachable.
func (id Identity) compareAddress(c Controller) Verdict {
	switch a := id.address; {
	case len(a.Virtual) > 0 && c.Configured && !slices.Contains(c.VirtualAddresses, a.Virtual[0]):
		return verdict(Unproven, "%s doesn't have the virtual address %s, so it may belong to another cluster: correct "+
			"the cluster file", k0s.ConfigPath, a.Virtual[0])
	case a.Host == "" && id.isOutsider(c):
		return verdict(Elsewhere, "it has etcd data, but isn't a member, and uses the address %s, so it may belong to "+
			"another cluster: remove it from the cluster file. If no cluster needs its data, reset it with `%s`",
			c.ExternalAddress, c.Folders.ResetCommand())
	case a.Host == "" || a.Internal: // with k0s's own load balancing, externalAddress can be a DNS name
	case c.ExternalAddress == "" && c.Configured && id.onlyOneIsReachable():
		return verdict(Elsewhere, "it doesn't use the load balancer %s, and no other controller is reachable, so it may "+
			"belong to another cluster: correct its entry, or use a cluster file with only this host", a.Host)
	case c.ExternalAddress != "" && !id.HasAddress(c.ExternalAddress) && !id.hasPeerAtOurAddress(c):
		return verdict(Elsewhere, "%s: externalAddress is %s, but the load balancer's address is %s, so it may belong to "+
			"another cluster: correct one of them. Only ha apply changes the address, and only if all controllers are in "+
			"the cluster file and healthy", k0s.ConfigPath, c.ExternalAddress, a.Host)
	}
	return Verdict{}
}

// hasPeerAtOurAddress reports whether a controller is in the same etcd as one that has the address in the cluster file,
// as it is after an interrupted change of the address.
func (id Identity) hasPeerAtOurAddress(c Controller) bool {
	own := c.View(etcd.State{Views: id.views})
	return slices.ContainsFunc(id.listed(), func(peer Controller) bool {
		view := peer.View(etcd.State{Views: id.views})
		return ipaddr.Same(peer.ExternalAddress, id.address.Host) && view.Status.Cluster == own.Status.Cluster &&
			slices.ContainsFunc(view.Members, c.Runs) && slices.ContainsFunc(own.Members, peer.Runs)
	})
}

// isOutsider reports whether a controller with etcd data uses another address than a working control plane, whose etcd
// doesn't list it. If the cluster file has no address, that's the only sign of a restored copy or its original.
func (id Identity) isOutsider(c Controller) bool {
	return c.EtcdData && c.ExternalAddress != "" && slices.ContainsFunc(id.controllers, func(other Controller) bool {
		view := id.views[other.MemberID]
		return view.HasQuorum() && !slices.ContainsFunc(view.Members, c.Runs) &&
			!ipaddr.Same(other.ExternalAddress, c.ExternalAddress)
	})
}

// onlyOneIsReachable reports whether the cluster file has several controllers, of which only one is reachable.
func (id Identity) onlyOneIsReachable() bool {
	return len(id.listed()) == 1 &&
		slices.ContainsFunc(id.controllers, func(c Controller) bool { return c.Listed && !c.Inspected() })
}

// CheckControllers returns an error for each of the controllers whose ownership is the refused one, or worse.
func (id Identity) CheckControllers(refused Ownership, controllers ...Controller) []error {
	var problems []error
	for _, c := range controllers {
		if v := id.Controller(c); v.Ownership >= refused {
			problems = append(problems, fmt.Errorf("%s: %s", c.ID, v.Reason))
		}
	}
	return problems
}

// CheckOneCluster returns an error for each controller in the cluster file that's in another cluster than most. The
// error doesn't say which host is the wrong one, because most of the right ones may be unreachable.
func (id Identity) CheckOneCluster() []error { return id.CheckControllers(Foreign, id.listed()...) }

// Worker says whose a worker is. A worker that uses another address may still have that from before a restore, so
// only the verdict on its server decides.
func (id Identity) Worker(w Worker) Verdict {
	var ownership Ownership
	switch {
	case !w.Joined():
		return Verdict{}
	case !id.Exists() || w.CA != "" && !id.HasCA(w.CA):
		ownership = Foreign
	case w.CA == "" || !id.address.Internal && id.UsesOtherAddress(w):
		ownership = Unproven
	default:
		return Verdict{}
	}
	return verdict(ownership, "it belongs to another cluster (%s)", w.Server)
}

// CheckWorkers returns an error for each of the workers that has joined another cluster.
func (id Identity) CheckWorkers(workers ...Worker) []error {
	var problems []error
	for _, w := range workers {
		if v := id.Worker(w); v.Ownership == Foreign {
			problems = append(problems, fmt.Errorf("%s: %s: reset it with `%s`", w.ID, v.Reason, w.Folders.ResetCommand()))
		}
	}
	return problems
}

// UsesOtherAddress reports whether a worker's kubelet connects to none of the cluster's addresses.
func (id Identity) UsesOtherAddress(w Worker) bool {
	host, _ := kube.ServerHost(w.Server)
	return w.Joined() && !id.HasAddress(host) && !slices.Contains(id.address.Kept, host)
}

// Server says whose an API server is, by the CA and the addresses in its certificate. k0s puts its controller's
// address there.
func (id Identity) Server(ca string, addresses []netip.Addr) Ownership {
	switch {
	case !id.HasCA(ca):
		return Foreign
	case slices.ContainsFunc(id.controllers, func(c Controller) bool { return slices.Contains(addresses, c.Address) }):
		return Ours
	}
	return Elsewhere
}

// Kubeconfig says whose a kubeconfig is, by its CA and the host of its server. It only trusts what the controllers say
// about their address, because the kubeconfig may have selected the cluster file.
func (id Identity) Kubeconfig(ca, host string) Ownership {
	address, _ := netip.ParseAddr(host) // a name becomes the zero value, which no controller has
	servesHost := func(c Controller) bool {
		isVirtual := c.Balances && slices.Contains(c.VirtualAddresses, ipaddr.Canonical(host))
		return c.CA != "" && (ipaddr.Same(c.ExternalAddress, host) || isVirtual)
	}
	switch {
	case !id.HasCA(ca):
		return Foreign
	case !address.IsLoopback() && id.HasController(address.Unmap()), slices.ContainsFunc(id.listed(), servesHost),
		slices.Contains(id.address.Kept, host): // a controller's certificate has it
		return Ours
	}
	return Elsewhere
}

// Balancer says for which cluster kubectl-ha has configured a load balancer. The reason ends with the fix.
func (id Identity) Balancer(setup BalancerSetup) Verdict {
	const fix = "so it may belong to another cluster: correct the cluster file"
	block := setup.Block
	switch {
	case setup.Unreadable:
		return verdict(Unproven, "its kubectl-ha block can't be read, so it's unknown which cluster it's for: delete it "+
			"manually")
	case block == nil && setup.Issuer != "" && !id.HasCA(setup.Issuer):
		return verdict(Unproven, "%s isn't this cluster's CA: correct the cluster file, or delete that file if no "+
			"cluster uses it", haproxy.DefaultCAFile)
	case block == nil:
		return Verdict{}
	}
	others := slices.DeleteFunc(slices.Clone(block.Servers), id.HasController)
	certified := block.UsesCA && id.Exists() && setup.Issuer != ""
	switch name := id.address.BalancerName; {
	case block.Name != name:
		return verdict(Unproven, "its kubectl-ha block is for the load balancer %q, not %q, %s", block.Name, name, fix)
	case certified && !id.HasCA(setup.Issuer):
		return verdict(Foreign, "its kubectl-ha block uses another CA, %s", fix)
	case len(others) > 0 && (!certified || len(others) == len(block.Servers)):
		return verdict(Elsewhere, "its kubectl-ha block has the server %s, which isn't one of the controllers, %s",
			others[0], fix)
	}
	return Verdict{}
}
