package haeject

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"

	"github.com/kubectl-ha/kubectl-ha/pkg/etcd"
	"github.com/kubectl-ha/kubectl-ha/pkg/ipaddr"
	"github.com/kubectl-ha/kubectl-ha/pkg/step"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/controlplane"
)

// A member's host isn't in the cluster file if its join was interrupted. It still has the CA's keys, and may run k0s.

// findUnlisted connects to the host of a controller that isn't in the cluster file. If no address is known, it
// returns nil. etcd or the ConfigMap only say where to look. The host itself has to show who it is.
func (l *removal) findUnlisted(ctx context.Context, cp *controlplane.ControlPlane) (*controlplane.Controller, error) {
	k, err := cp.API(ctx)
	if err != nil {
		return nil, err
	}
	address, err := ipaddr.Parse(l.member.PeerHost())
	if l.member.ID == 0 {
		address, err = k.RemovingAt(ctx, l.Name)
	}
	if !address.IsValid() {
		return nil, err
	}
	m := cp.InspectUnlisted(ctx, address.Unmap())
	if !m.Inspected {
		return nil, m.Problem
	}
	if m.EtcdData && m.MemberID() == 0 {
		if _, err := m.StoredView(ctx); err != nil {
			return nil, m.At(err)
		}
	}
	if err := verifyUnlisted(m, cp.CA(), address.Unmap(), l.member); err != nil {
		return nil, m.At(err)
	}
	return m, nil
}

// verifyUnlisted returns an error unless the host is a controller of this cluster, with the member's address and
// data. The member's ID is 0 if it's already removed.
func verifyUnlisted(m *controlplane.Controller, ca string, address netip.Addr, member etcd.Member) error {
	switch {
	case m.CA != ca:
		return errors.New("this host doesn't belong to the cluster")
	case !slices.Contains(m.Facts.Addresses, address):
		return fmt.Errorf("this host is %s, which doesn't have the address %s", m.Name(), address)
	case !m.EtcdData && !m.Installed():
		return errors.New("this host isn't a controller")
	case m.EtcdData && member.ID != 0 && m.MemberID() != member.ID:
		return fmt.Errorf("this host has the data of another etcd member than %s", member)
	}
	return nil
}

// saveAddress lets the next run find a host that isn't in the cluster file, after its member is removed from etcd.
func saveAddress(title string, cp *controlplane.ControlPlane, l *removal) step.Step {
	return step.Step{ID: "save-address", Title: title, Run: func(ctx context.Context) error {
		k, err := cp.API(ctx)
		if err != nil {
			return err
		}
		return k.SetRemoving(ctx, l.Name, l.host.Address)
	}}.SkipIf(func() string {
		if l.host == nil || l.entry != nil {
			return "not needed"
		}
		return ""
	})
}
