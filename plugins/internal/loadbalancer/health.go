package loadbalancer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/kubectl-ha/kubectl-ha/pkg/haproxy"
	"github.com/kubectl-ha/kubectl-ha/pkg/health"
	"github.com/kubectl-ha/kubectl-ha/pkg/host"
	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
	"github.com/kubectl-ha/kubectl-ha/pkg/keepalived"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
)

// Health collects the state of every HAProxy, including those on unreachable hosts. It changes nothing.
func (lb *LoadBalancer) Health(ctx context.Context) []health.LoadBalancer {
	var mu sync.Mutex
	var list []health.LoadBalancer
	for _, h := range lb.Unreachable {
		list = append(list, health.LoadBalancer{Host: h.observed(nil, h.Problem)})
	}
	_ = lb.Each(ctx, func(ctx context.Context, h *HAProxyMachine) error {
		state, err := lb.client(h, true).Current(ctx)
		h.latest.Store(state)
		b := health.LoadBalancer{Host: h.observed(h.Facts, h.At(err)), Setup: h.setup()}
		b.Service = cmp.Or(h.Facts.Services["haproxy"], "absent")
		if err == nil {
			b.Running = state.Running
		}
		if err == nil && spec(lb.Config).Check == haproxy.CheckReadyz {
			b.Expires = h.expires
		}
		if err == nil && state.HasBlock && state.Runtime != nil {
			b.Backends, b.Servers = state.Spec.BackendNames(), state.Runtime.Servers
			// Controllers can run without konnectivity.
			if i := slices.Index(b.Backends, haproxy.KonnectivityBackend); i >= 0 &&
				len(state.Runtime.Backend(haproxy.KonnectivityBackend)) == 0 {
				b.Backends = slices.Delete(b.Backends, i, i+1)
			}
		}
		mu.Lock()
		defer mu.Unlock()
		list = append(list, b)
		return nil
	})
	slices.SortFunc(list, func(a, b health.LoadBalancer) int { return strings.Compare(a.Name, b.Name) })
	return list
}

func (h *HAProxyMachine) observed(facts *host.Facts, problem error) health.Host {
	observed := machine.Observed(h.Entry.Conn, facts, problem)
	observed.Leaving = h.Entry.Reset
	return observed
}

// ObserveAddress returns the state of the virtual address, or nil if there's none.
func (lb *LoadBalancer) ObserveAddress(ctx context.Context) *health.VirtualAddress {
	address := lb.VirtualAddress()
	if !address.IsValid() {
		return nil
	}
	var unreachable []string
	for _, h := range withoutFailed(lb.Unreachable) {
		unreachable = append(unreachable, h.Entry.Conn.String())
	}
	return &health.VirtualAddress{Address: address.String(), Holders: lb.Holders(ctx), Unreachable: unreachable}
}

// Checkup has the fields of health.LoadBalancer that are about the next start of its services.
type Checkup struct {
	Invalid, Unchecked *health.Cause
	NotIncluded        bool
	Disk               *k0s.Disk // on which HAProxy creates its socket
}

// Checkups checks the configuration that HAProxy and keepalived would load now, and the disk. The result is by
// health.Host.ID.
func (lb *LoadBalancer) Checkups(ctx context.Context) map[string]Checkup {
	var mu sync.Mutex
	all := map[string]Checkup{}
	_ = lb.Each(ctx, func(ctx context.Context, h *HAProxyMachine) error {
		if h.hasService("haproxy") {
			c := lb.checkup(ctx, h)
			mu.Lock()
			defer mu.Unlock()
			all[h.Entry.Conn.ID()] = c
		}
		return nil
	})
	return all
}

func (lb *LoadBalancer) checkup(ctx context.Context, h *HAProxyMachine) (c Checkup) {
	var diskErr error
	var reading sync.WaitGroup
	reading.Go(func() { c.Disk, diskErr = k0s.ReadDisk(ctx, h.Conn, path.Dir(haproxy.DefaultSocketPath)) })
	err := lb.client(h, h.certified).ValidatePresent(ctx)
	if rejected, found := errors.AsType[*haproxy.ValidationError](err); found {
		c.Invalid = machine.CauseOf(fmt.Errorf("%.500s", rejected.Output))
	} else {
		c.Unchecked = machine.CauseOf(err)
	}
	if lb.VirtualAddress().IsValid() && len(h.virtual) > 0 {
		others, err := h.readOthers(ctx)
		c.NotIncluded = err == nil && !keepalived.Includes(others) && !keepalived.Assigns(others, lb.VirtualAddress())
		c.Unchecked = cmp.Or(c.Unchecked, machine.CauseOf(err))
	}
	reading.Wait()
	c.Unchecked = cmp.Or(c.Unchecked, machine.CauseOf(diskErr))
	return c
}

// headStart is how long Reach only tries from this machine. A firewall can make that attempt use up all the time.
const headStart = time.Second

// Reach requests /readyz at the address that clients use, with the credentials of a client for the same API. If this
// machine can't reach the address, for example because of a bastion, Reach also tries from an HAProxy host, and returns
// that detour. If there's no such host, it uses the given controller.
func (lb *LoadBalancer) Reach(ctx context.Context, api *kube.Cluster, controller machine.Conn) (*health.Detour, error) {
	ready := func(dial kube.DialFunc) error {
		k, err := api.At(lb.Config.APIServer(), dial)
		if err != nil {
			return err
		}
		defer k.Close()
		return k.Ready(ctx)
	}
	other := controller
	if hosts := lb.Working(); len(hosts) > 0 {
		other = hosts[0].Conn
	}
	fromOther := sync.OnceValue(func() error { return ready(other.DialContext) })
	defer time.AfterFunc(headStart, func() { _ = fromOther() }).Stop() // the result is kept
	err := ready(nil)
	if err == nil || fromOther() != nil {
		return nil, err
	}
	return &health.Detour{Via: other.Name(), Text: machine.CauseOf(err).Text, Proxy: kube.Proxy(lb.Config.APIServer())}, nil
}
