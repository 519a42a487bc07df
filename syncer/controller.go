package syncer

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"

	"github.com/kubectl-ha/kubectl-ha/pkg/ipaddr"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
)

// Annotations of EtcdMembers.
const (
	// DrainAnnotation drains a controller in all load balancers for as long as it's set.
	DrainAnnotation = kube.DrainAnnotation
	// AddressAnnotation replaces the address that etcd's other members use.
	AddressAnnotation = "kubectl-ha.io/address"
)

// Controller describes a k0s controller, based on its EtcdMember. Other objects aren't used, because workers can write
// Nodes, and with some versions of k0s also ControlNodes.
type Controller struct {
	Name    string
	Address netip.Addr
	// Leaving controllers keep their server line in HAProxy but receive no traffic. They're marked for removal,
	// deleted, or leaving etcd.
	Leaving bool
	// Upgrading controllers are also Leaving, until k0s runs again.
	Upgrading bool
	// Backup describes the scheduled backups.
	Backup kube.Backup
	// Role is the role in etcd, or empty if it's unknown.
	Role etcdRole
}

// etcdRole is the role according to k0s. The objects don't say which member is the leader or a learner.
type etcdRole string

const (
	voter          etcdRole = "voter"
	previousMember etcdRole = "removed"
)

func readEtcdMember(object any) (Controller, error) {
	o, ok := object.(*unstructured.Unstructured)
	if !ok {
		return Controller{}, fmt.Errorf("got a %T instead of an EtcdMember", object)
	}
	member := kube.EtcdMemberOf(o)
	c := Controller{
		Name: member.Name, Address: member.PeerAddress.Unmap(), Backup: member.Backup,
		Leaving: member.Leaving || member.DrainedBy != "" || o.GetDeletionTimestamp() != nil,
	}
	// An invalid address is ignored.
	if address, err := ipaddr.Parse(o.GetAnnotations()[AddressAnnotation]); err == nil {
		c.Address = address.Unmap()
	}
	switch {
	case member.Joined:
		c.Role = voter
	case member.Left:
		c.Role = previousMember
	}
	return c, nil
}

// desired returns the controllers that should be in HAProxy, including those that don't have an address yet. It ignores
// their health, which HAProxy checks itself. If two have the same address, such as a previous member and the new one on
// the same host, it returns the one that isn't leaving, because HAProxy can't distinguish them.
func desired(members []Controller) []Controller {
	slices.SortFunc(members, func(a, b Controller) int { return strings.Compare(a.Name, b.Name) })
	var kept []Controller
	for _, c := range members {
		i := slices.IndexFunc(kept, func(k Controller) bool { return k.Address == c.Address })
		switch {
		case !c.Address.IsValid() && c.Leaving:
		case !c.Address.IsValid(), i < 0:
			kept = append(kept, c)
		case kept[i].Leaving && !c.Leaving:
			kept[i] = c
		}
	}
	return kept
}
