package preflight

import (
	"context"
	"crypto/x509"
	"fmt"
	"slices"

	"k8s.io/client-go/util/cert"

	"github.com/kubectl-ha/kubectl-ha/pkg/etcd"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/controlplane"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
)

// Moves returns the reasons to doubt that the hosts have really moved.
func Moves(ctx context.Context, cp *controlplane.Scope, moves []controlplane.Move) []error {
	return machine.Problems(machine.Each(ctx, moves, cp.Parallel, func(ctx context.Context, v controlplane.Move) error {
		if err := checkMove(cp, v); err != nil {
			return err
		}
		taken := slices.ContainsFunc(moves, func(other controlplane.Move) bool { return other.Address == v.From })
		if !taken && originalRuns(ctx, v) {
			return fmt.Errorf("it has the data of %s, but an etcd of this cluster still runs at %s, so this host "+
				"may be a copy: power off one of them, and list the other one in the cluster file", v.Member, v.From)
		}
		return nil
	}))
}

// checkMove returns an error if the cluster file is wrong.
func checkMove(cp *controlplane.Scope, v controlplane.Move) error {
	switch {
	case !slices.Contains(v.Facts.Addresses, v.Address):
		return fmt.Errorf("none of its interfaces has the address %s: correct privateAddress", v.Address)
	case slices.Contains(v.Facts.Addresses, v.From):
		return fmt.Errorf("it still has the address %s, which etcd uses: set privateAddress to that one. "+
			"To move it to %s, remove the old address from the host first", v.From, v.Address)
	}
	for _, other := range cp.Controllers() {
		switch {
		case other == v.Controller:
		case cp.Observed(other).OwnID() == v.Member.ID:
			return fmt.Errorf("%s has the data of the same etcd member, so one host is a copy: "+
				"power off the copy, and remove it from the cluster file", other.Conn.Name())
		case other.Address == v.Address:
			return fmt.Errorf("%s also has the address %s: correct privateAddress", other.Conn.Name(), v.Address)
		}
	}
	return nil
}

// originalRuns reports whether an etcd of the same cluster responds at the previous address.
func originalRuns(ctx context.Context, v controlplane.Move) bool {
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
