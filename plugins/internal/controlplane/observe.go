package controlplane

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/kubectl-ha/kubectl-ha/pkg/etcd"
	"github.com/kubectl-ha/kubectl-ha/pkg/health"
	"github.com/kubectl-ha/kubectl-ha/pkg/host"
	"github.com/kubectl-ha/kubectl-ha/pkg/ipaddr"
	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/cli"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
)

// Observe returns a snapshot of the controllers and etcd, including members that aren't in the file. It asks all hosts
// at the same time, changes nothing on them, and never fails as a whole. Each answer may take cp.Patience.
//
// It calls use with the first API server that's ready, without waiting for the others. That function can be nil.
func (cp *ControlPlane) Observe(ctx context.Context, use func(*kube.Cluster)) *health.Snapshot {
	s := &health.Snapshot{Taken: time.Now()}
	var first sync.Once
	ifReady := func(k *kube.Cluster) {
		if use != nil {
			first.Do(func() { use(k) })
		}
	}
	var asking sync.WaitGroup
	observed := map[*Controller]*health.Controller{}
	observeNew := func() {
		for _, m := range cp.hosts {
			if observed[m] == nil && !m.leftOut {
				c := &health.Controller{}
				observed[m] = c
				asking.Go(func() { *c = cp.observe(ctx, m, ifReady) })
			}
		}
	}
	observeNew()
	s.Etcd, _ = cp.Poll(ctx, cp.Inspected()...)
	observeNew() // Poll has connected to the members that aren't in the file
	asking.Wait()
	for _, m := range cp.hosts {
		if c := observed[m]; c != nil {
			c.MemberID, c.Listed = m.member, slices.Contains(cp.File.Cluster.Hosts, m.Entry)
			if _, responds := s.Etcd.Views[m.member]; !responds {
				c.MemberID = 0
			}
			c.EtcdData = c.EtcdData || c.MemberID != 0 // a join may have continued since the inspection
			asking.Go(func() { cp.investigate(ctx, m, c, s.Etcd) })
		}
	}
	asking.Wait()
	for _, m := range cp.hosts {
		if c := observed[m]; c != nil {
			s.Controllers = append(s.Controllers, *c)
		}
	}
	return s
}

// WithPatience returns a context that ends when an answer takes too long.
func (cp *ControlPlane) WithPatience(ctx context.Context) (context.Context, context.CancelFunc) {
	return context.WithTimeoutCause(ctx, cp.Patience, fmt.Errorf("no response within %s", cp.Patience))
}

// observe returns the state of a controller, except for what etcd knows.
func (cp *ControlPlane) observe(ctx context.Context, m *Controller, ifReady func(*kube.Cluster)) health.Controller {
	c := health.Controller{Host: m.Observed(), Address: m.Address, Zone: m.Entry.Labels()[corev1.LabelTopologyZone]}
	if !m.Inspected {
		c.Address, _ = ipaddr.Parse(m.Entry.Address())
		c.Address = cmp.Or(m.Address, c.Address)
		return c
	}
	c.CA, c.EtcdData, c.Token, c.Config = m.CA, m.EtcdData, m.leftover, machine.CauseOf(m.configErr)
	c.PeerAddress, _ = ipaddr.Parse(m.Config.PeerAddress())
	if !m.BelongsToCluster() || cp.isForeign(m) {
		return c
	}
	c.Components, c.Missing = m.components(m.Facts)
	ctx, cancel := cp.WithPatience(ctx)
	defer cancel()
	var asking sync.WaitGroup
	asking.Go(func() { c.API, c.Konnectivity = cp.observeAPI(ctx, m, ifReady) })
	state, err := m.K0s.State(ctx, cli.LockPath)
	asking.Wait()
	c.SSH = machine.CauseOf(m.At(err))
	c.Uptime, c.Disabled, c.LockedBy, c.Certificates = state.Uptime, state.Disabled, state.LockedBy, state.Certificates
	c.Disk, c.Unfinished = cmp.Or(state.Disk, c.Disk), recordOf(m.Note, state.Updating)
	return c
}

// recordOf returns the command that hasn't finished on a host, or nil.
func recordOf(note *k0s.Note, updating bool) *health.Record {
	switch {
	case note != nil && note.Backup != nil:
		return &health.Record{Command: "ha-recover", Restored: true}
	case note != nil && note.MovedFrom != "":
		return &health.Record{Command: "ha-update"}
	case note != nil && (note.Unchanged || note.Isolated || len(note.Joining) > 0):
		return &health.Record{Command: "ha-recover", Isolated: note.Isolated, Joining: len(note.Joining) > 0}
	case updating:
		return &health.Record{Command: "ha-update"}
	}
	return nil
}

func (cp *ControlPlane) observeAPI(ctx context.Context, m *Controller,
	ifReady func(*kube.Cluster)) (ready, agents *health.Cause) {
	k, err := cp.connect.API(ctx, m, m.Conn.DialContext)
	if err != nil {
		return machine.CauseOf(err), nil
	}
	defer k.Close()
	var asking sync.WaitGroup
	asking.Go(func() { agents = machine.CauseOf(k.CheckKonnectivity(ctx)) })
	if ready = machine.CauseOf(k.Ready(ctx)); ready == nil {
		ifReady(k)
	}
	asking.Wait()
	return ready, agents
}

// investigate looks for more evidence about a controller that doesn't work.
func (cp *ControlPlane) investigate(ctx context.Context, m *Controller, c *health.Controller, s etcd.State) {
	ctx, cancel := cp.WithPatience(ctx)
	defer cancel()
	switch {
	case c.SSH != nil && len(cp.Controllers) > 0:
		address := c.Address
		if member, found := c.Member(s.Members); found {
			address, _ = peerAddress(member)
		}
		c.Serves = address.IsValid() && machine.CompletesHandshake(ctx, cp.Controllers[0].Conn, cp.APIServerAt(address))
	case c.SSH == nil && m.Starts() && (c.API != nil || c.MemberID == 0 || len(c.Missing) > 0):
		var asking sync.WaitGroup
		asking.Go(func() {
			crashing, _ := m.K0s.Crashing(ctx, k0s.ControllerService) // without an answer, it may be starting
			c.Crashing = len(crashing) > 0
		})
		if c.API == nil && len(c.Missing) > 0 {
			c.LastError = m.K0s.ComponentError(ctx, c.Missing[0])
		} else {
			c.LastError = m.K0s.StartError(ctx, k0s.ControllerService)
		}
		asking.Wait()
	}
}

// components returns what k0s runs on the host besides etcd and the API server, and those that don't listen on a port.
func (m *Controller) components(facts *host.Facts) (enabled, missing []string) {
	const maxName = 15 // Linux shortens the names of processes
	listening := slices.Collect(maps.Values(facts.ListeningTCP))
	for _, name := range []string{"kube-controller-manager", "kube-scheduler", Konnectivity} {
		if (&k0s.Status{Args: facts.K0sArgs}).Disables(name) {
			continue
		}
		enabled = append(enabled, name)
		_, hasPort := facts.ListeningTCP[m.Config.KonnectivityPort()]
		if !slices.Contains(listening, name[:min(len(name), maxName)]) && (name != Konnectivity || !hasPort) {
			missing = append(missing, name)
		}
	}
	return enabled, missing
}

// Performance reads what etcd has measured on each controller, by the controller's name.
func (cp *ControlPlane) Performance(ctx context.Context, controllers []*Controller) map[string]*etcd.Performance {
	ctx, cancel := cp.WithPatience(ctx)
	defer cancel()
	var mu sync.Mutex
	measured := map[string]*etcd.Performance{}
	_ = machine.Each(ctx, controllers, cp.Parallel, func(ctx context.Context, m *Controller) error {
		p, err := etcd.ReadPerformance(ctx, m.Conn, m.Entry.DataDirOrDefault())
		mu.Lock()
		defer mu.Unlock()
		measured[m.Name()] = p
		return err // it only matters for warnings
	})
	return measured
}

// Client returns the client of an etcd member that has responded, or nil.
func (cp *ControlPlane) Client(member uint64) Etcd {
	for _, m := range cp.hosts {
		if m.member == member {
			return m.etcd
		}
	}
	return nil
}
