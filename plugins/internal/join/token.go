package join

import (
	"context"
	"errors"
	"net/netip"
	"time"

	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/controlplane"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
)

// createToken creates a join token for this many hosts. Its expiry only matters if the program is killed before it can
// invalidate the token. Without a load balancer in front of the controllers, hosts join through the seed, because the
// address in k0s's token may not respond: it can belong to a controller that's down, or be a virtual one that no
// controller has yet.
func createToken(ctx context.Context, cp *controlplane.Scope, role string, hosts int) (*k0s.Token, error) {
	expiry := time.Duration(hosts+1) * max(cp.Timeout, 5*time.Minute)
	token, err := cp.Seed.K0s.CreateToken(ctx, role, expiry)
	if err != nil {
		return nil, cp.Seed.At(err)
	}
	lb := cp.File.LoadBalancer
	port := lb.Ports.ControllerJoin
	if role == "worker" {
		port = lb.Ports.KubeAPI
	}
	if !lb.Internal() && (role == "worker" || !cp.State.Route.OnControllers) { // workers keep the token's address
		return &token, nil
	}
	token, err = token.For("https://" + netip.AddrPortFrom(cp.Seed.Address, uint16(port)).String())
	return &token, cp.Seed.At(err)
}

// withToken creates a join token for the role "worker" or "controller", and calls a function that gives it to the
// hosts. Then it invalidates the token and overwrites its copies on the hosts.
func withToken(ctx context.Context, cp *controlplane.Scope, role string, hosts []*machine.Machine,
	use func(k0s.Token) error) error {
	token, err := createToken(ctx, cp, role, len(hosts))
	if err != nil {
		return err
	}
	return errors.Join(use(*token), withdrawToken(ctx, cp, hosts, token))
}

// withdrawToken invalidates the token and overwrites its copies on the hosts. If the run was interrupted, it leaves
// that to the next run, which may continue a join that needs it.
func withdrawToken(ctx context.Context, cp *controlplane.Scope, hosts []*machine.Machine, token *k0s.Token) error {
	if token == nil || ctx.Err() != nil {
		return nil
	}
	err := cp.Seed.At(cp.Seed.K0s.InvalidateTokens(ctx))
	return errors.Join(err, cp.EachHost(ctx, hosts, func(ctx context.Context, m *machine.Machine) error {
		return m.K0s.ClearToken(ctx)
	}))
}
