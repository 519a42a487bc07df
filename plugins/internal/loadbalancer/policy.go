package loadbalancer

import (
	"context"
	"encoding/json"
	"fmt"
	"net/netip"
	"slices"

	"github.com/kubectl-ha/kubectl-ha/pkg/haproxy"
	"github.com/kubectl-ha/kubectl-ha/pkg/lbhelper"
)

// Policy returns the policy that limits how the syncer can change HAProxy. It comes from the cluster file, except for
// MaxServers, which stays as it was before. If the file has no networks, the policy only allows the addresses of the
// servers.
func (lb *LoadBalancer) Policy(before lbhelper.Policy, servers []haproxy.BackendServer) lbhelper.Policy {
	s := spec(lb.Config)
	p := lbhelper.Policy{
		Name: s.Name, Bind: s.Bind, Ports: lbhelper.Ports(s.Ports), Balance: s.Balance, Check: s.Check,
		StatsListen: s.StatsListen, Spares: s.Spares, ConfigPath: s.ConfigPath, SocketPath: s.SocketPath,
		CAFile: s.CAFile, ClientFile: s.ClientFile, VirtualAddress: lb.VirtualAddress(),
		Networks:   lb.Config.Syncer.Networks,
		MaxServers: before.MaxServers, MaxRemovalPercent: lb.Config.Syncer.MaxRemovalPercent,
	}
	if len(p.Networks) == 0 {
		p.Networks = Networks(servers)
	}
	return p
}

// Networks returns one network for each server, which contains only its address.
func Networks(servers []haproxy.BackendServer) []netip.Prefix {
	var networks []netip.Prefix
	for _, s := range servers {
		networks = append(networks, netip.PrefixFrom(s.Address, s.Address.BitLen()))
	}
	slices.SortFunc(networks, netip.Prefix.Compare)
	return slices.Compact(networks)
}

// PolicyText returns the content of the policy file. It returns an error if the policy is invalid.
func PolicyText(policy lbhelper.Policy) ([]byte, error) {
	text, err := json.MarshalIndent(policy, "", "  ")
	if err == nil {
		text = append(text, '\n')
		_, err = lbhelper.ParsePolicy(text)
	}
	if err != nil {
		return nil, fmt.Errorf("making the policy of ha-lb-helper: %w", err)
	}
	return text, nil
}

// ReadPolicy returns the host's policy and its text. Both are nil if the file doesn't exist.
func (h *HAProxyMachine) ReadPolicy(ctx context.Context) (*lbhelper.Policy, []byte, error) {
	text, err := h.Conn.ReadFile(ctx, lbhelper.DefaultPolicyPath)
	if err != nil {
		return nil, nil, unlessAbsent(err)
	}
	policy, err := lbhelper.ParsePolicy(text)
	if err != nil {
		return nil, nil, fmt.Errorf("reading %s: %w: correct it, or remove it and run `kubectl ha apply -f FILE`",
			lbhelper.DefaultPolicyPath, err)
	}
	return policy, text, nil
}

// WritePolicy replaces the host's policy.
func (h *HAProxyMachine) WritePolicy(ctx context.Context, text []byte) error {
	return h.Conn.WriteFile(ctx, lbhelper.DefaultPolicyPath, text, 0o644)
}

// updatedPolicy returns the text of a new policy if the existing one differs from the HAProxy settings in the cluster
// file. With the old policy, the syncer would undo the new settings. It returns nil if there's no policy, or if it
// doesn't have to change.
func (lb *LoadBalancer) updatedPolicy(ctx context.Context, h *HAProxyMachine) ([]byte, error) {
	before, _, err := h.ReadPolicy(ctx)
	if err != nil || before == nil || before.Spec() == spec(lb.Config) && before.VirtualAddress == lb.VirtualAddress() {
		return nil, err
	}
	after := lb.Policy(*before, nil)
	after.Networks, after.MaxRemovalPercent = before.Networks, before.MaxRemovalPercent
	return PolicyText(after)
}
