package syncerinstall

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net/netip"
	"slices"
	"sync"

	"github.com/kubectl-ha/kubectl-ha/pkg/haproxy"
	"github.com/kubectl-ha/kubectl-ha/pkg/lbhelper"
	"github.com/kubectl-ha/kubectl-ha/pkg/step"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/controlplane"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/loadbalancer"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
)

// Allow allows an installed syncer to send traffic to all controllers, and copies its image to the joining hosts. It
// looks for the syncer's files on the hosts, because the cluster file may not mention the syncer.
func Allow(cp *controlplane.Scope, lb *loadbalancer.LoadBalancer, joining []*machine.Machine) step.Step {
	return allowance{cp: cp, lb: lb, joining: joining}.step()
}

// Restrict undoes Allow for the servers of a removed controller. Networks from the cluster file stay allowed.
func Restrict(cp *controlplane.Scope, lb *loadbalancer.LoadBalancer, removed []haproxy.BackendServer) step.Step {
	a := allowance{cp: cp, lb: lb, removed: loadbalancer.Networks(removed)}
	s := a.step()
	s.Run = func(ctx context.Context) error { // the controller is gone, so another run would have nothing to do
		if err := a.apply(ctx); err != nil {
			return fmt.Errorf("%w: fix that, and run `kubectl ha apply -f FILE`", err)
		}
		return nil
	}
	return s
}

func (a allowance) step() step.Step {
	return step.Step{
		Skip: func(ctx context.Context) (string, error) {
			c, err := a.changes(ctx)
			if err != nil || len(c.lines) > 0 {
				return "", err
			}
			return "nothing to change", nil
		},
		Detail: func(ctx context.Context) ([]string, error) {
			c, err := a.changes(ctx)
			return c.lines, err
		},
		Run: a.apply,
	}
}

// allowance lets the syncer use new controllers.
type allowance struct {
	cp      *controlplane.Scope
	lb      *loadbalancer.LoadBalancer
	joining []*machine.Machine
	removed []netip.Prefix // no longer needed
}

// allowChanges is what has to change so that the syncer can send traffic to all servers, and run on the new hosts.
type allowChanges struct {
	policies map[*loadbalancer.HAProxyMachine][]byte
	image    machine.File       // the image's archive on a controller, because this machine may not have it
	hosts    []*machine.Machine // those without the image
	lines    []string
}

// changes keeps the other networks in a policy, so those that an administrator has allowed stay allowed.
func (a allowance) changes(ctx context.Context) (allowChanges, error) {
	c := allowChanges{policies: map[*loadbalancer.HAProxyMachine][]byte{}}
	servers, _ := a.cp.AllServers()
	var mu sync.Mutex
	err := a.lb.Each(ctx, func(ctx context.Context, h *loadbalancer.HAProxyMachine) error {
		policy, _, err := h.ReadPolicy(ctx)
		if err != nil || policy == nil {
			return err
		}
		networks := machine.Filter(policy.Networks, func(n netip.Prefix) bool {
			return !slices.Contains(a.removed, n) || slices.Contains(a.lb.Config.Syncer.Networks, n)
		})
		networks = append(networks, loadbalancer.Networks(outside(networks, servers))...)
		if slices.Equal(networks, policy.Networks) {
			return nil
		}
		policy.Networks = networks
		text, err := loadbalancer.PolicyText(*policy)
		mu.Lock()
		defer mu.Unlock()
		c.policies[h] = text
		c.lines = append(c.lines, fmt.Sprintf("%s: %s: allow servers in %s",
			h.Conn.Name(), lbhelper.DefaultPolicyPath, list(networks)))
		return err
	})
	if slices.Sort(c.lines); err != nil || len(a.joining) == 0 {
		return c, err
	}
	if c.image, err = a.findImage(ctx); err != nil || c.image.Path == "" {
		return c, err
	}
	c.hosts, err = withoutImage(ctx, a.cp.Settings, machine.Working(a.joining), c.image.SHA256)
	for _, m := range c.hosts {
		c.lines = append(c.lines, m.Name()+": copy the syncer's image from a controller")
	}
	return c, err
}

// outside returns the servers that aren't in any of the networks.
func outside(networks []netip.Prefix, servers []haproxy.BackendServer) []haproxy.BackendServer {
	var others []haproxy.BackendServer
	for _, s := range servers {
		if !slices.ContainsFunc(networks, func(n netip.Prefix) bool { return n.Contains(s.Address) }) {
			others = append(others, s)
		}
	}
	return others
}

// findImage returns the archive of the syncer's image on a controller. If no controller has the archive, its path is
// empty.
func (a allowance) findImage(ctx context.Context) (machine.File, error) {
	for _, m := range a.cp.Controllers() {
		if slices.Contains(a.joining, m.Machine) || !m.Entry.RunsKubelet() {
			continue
		}
		if image, err := m.Measure(ctx, imagePath(m.Machine)); !errors.Is(err, fs.ErrNotExist) {
			return image, err
		}
	}
	return machine.File{}, nil
}

func (a allowance) apply(ctx context.Context) error {
	c, err := a.changes(ctx)
	if err != nil {
		return err
	}
	err = a.lb.Each(ctx, func(ctx context.Context, h *loadbalancer.HAProxyMachine) error {
		text := c.policies[h]
		if text == nil {
			return nil
		}
		return h.WritePolicy(ctx, text)
	})
	return errors.Join(err, importImage(ctx, a.cp.Settings, c.hosts, c.image))
}
