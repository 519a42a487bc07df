package controlplane

import (
	"context"
	"crypto/x509"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"k8s.io/client-go/util/cert"

	"github.com/kubectl-ha/kubectl-ha/pkg/etcd"
	"github.com/kubectl-ha/kubectl-ha/pkg/health"
	"github.com/kubectl-ha/kubectl-ha/pkg/ipaddr"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
)

// Move is a controller whose host has a new address, which the control plane doesn't use yet.
type Move struct {
	*Controller
	Member etcd.Member // that the host has the data of
	From   netip.Addr
}

// String describes the move: "cp1 from 10.10.0.2 to 10.10.0.9".
func (v Move) String() string { return fmt.Sprintf("%s from %s to %s", v.Name(), v.From, v.Address) }

// StoredView reads the view of the host's etcd member from its files. Use it if that member doesn't respond.
func (m *Controller) StoredView(ctx context.Context) (etcd.View, error) {
	view, err := etcd.StoredView(ctx, m.K0s.EtcdFiles())
	if err == nil {
		m.member = view.Status.ID
	}
	return view, err
}

// Moved reports whether the member with the host's data has another address than the host. It goes by the member's ID,
// because a host can get the previous address of another one.
func (m *Controller) Moved(id uint64, members []etcd.Member) (Move, bool) {
	member, _ := etcd.State{Members: members}.Member(id)
	now := health.Controller{Host: m.Observed(), Address: m.Address, Checkpoint: m.Checkpoint}
	now.PeerAddress, _ = ipaddr.Parse(m.Config.PeerAddress())
	if from := now.MovedFrom(member); from.IsValid() {
		return Move{Controller: m, Member: member, From: from}, true
	}
	return Move{}, false
}

// replaces reports whether the host seems to have been a member's, although its etcd doesn't say so. It may have moved,
// or have been reinstalled.
func (m *Controller) replaces(member etcd.Member) bool {
	configured, _ := ipaddr.Parse(m.Config.PeerAddress())
	resembles := m.EtcdData && member.HasAddress(configured) || m.Inspected && strings.EqualFold(member.Name, m.Name())
	return resembles && m.member == 0
}

// CheckMoves returns the reasons to doubt that the hosts have really moved.
func (cp *ControlPlane) CheckMoves(ctx context.Context, moves []Move) []error {
	return machine.Problems(machine.Each(ctx, moves, cp.Parallel, func(ctx context.Context, v Move) error {
		if err := v.check(cp.Controllers()); err != nil {
			return err
		}
		taken := slices.ContainsFunc(moves, func(other Move) bool { return other.Address == v.From })
		if !taken && v.originalRuns(ctx) {
			return fmt.Errorf("it has the data of %s, but an etcd of this cluster still runs at %s, so this host "+
				"may be a copy: power off one of them, and list the other one in the cluster file", v.Member, v.From)
		}
		return nil
	}))
}

// check returns an error if the cluster file is wrong.
func (v Move) check(controllers []*Controller) error {
	switch {
	case !slices.Contains(v.Facts.Addresses, v.Address):
		return fmt.Errorf("none of its interfaces has the address %s: correct privateAddress", v.Address)
	case slices.Contains(v.Facts.Addresses, v.From):
		return fmt.Errorf("it still has the address %s, which etcd uses: set privateAddress to that one. "+
			"To move it to %s, remove the old address from the host first", v.From, v.Address)
	}
	for _, other := range controllers {
		switch {
		case other == v.Controller:
		case other.member == v.Member.ID:
			return fmt.Errorf("%s has the data of the same etcd member, so one host is a copy: "+
				"power off the copy, and remove it from the cluster file", other.Conn.Name())
		case other.Address == v.Address:
			return fmt.Errorf("%s also has the address %s: correct privateAddress", other.Conn.Name(), v.Address)
		}
	}
	return nil
}

// originalRuns reports whether an etcd of the same cluster responds at the previous address.
func (v Move) originalRuns(ctx context.Context) bool {
	served, err := machine.ServingCertificate(ctx, v.Conn, etcd.PeerAt(v.From))
	if err != nil {
		return false
	}
	text, err := v.Conn.ReadFile(ctx, v.K0s.PKI("etcd/ca.crt"))
	if err != nil {
		return true
	}
	authorities, err := cert.ParseCertsPEM(text)
	signed := func(ca *x509.Certificate) bool { return served.CheckSignatureFrom(ca) == nil }
	return err != nil || slices.ContainsFunc(authorities, signed)
}

// Certified reports whether k0s has started with the host's address. It then renews its certificates.
func (m *Controller) Certified(ctx context.Context) bool {
	text, err := m.Conn.ReadFile(ctx, m.K0s.PKI("etcd/peer.crt"))
	return err == nil && peerOf(text) == m.Address
}

// WriteAddress writes the host's address to its k0s.yaml, and to the flags of its kubelet.
func (cp *ControlPlane) WriteAddress(ctx context.Context, m *Controller) error {
	m.Config, _ = cp.WithAddresses(m.Config, m)
	if err := m.WriteConfig(ctx, m.Config); err != nil || !m.Entry.RunsKubelet() {
		return m.At(err)
	}
	return m.At(m.K0s.Reinstall(ctx, m.Installation("", cp.KeptFlags()...)))
}

// DetailAddress describes what WriteAddress does.
func (cp *ControlPlane) DetailAddress(ctx context.Context, m *Controller) ([]string, error) {
	object, _ := cp.WithAddresses(m.Config, m)
	return m.DetailConfig(ctx, object, "use the address "+m.Address.String())
}
