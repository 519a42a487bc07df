package controlplane

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/kubectl-ha/kubectl-ha/pkg/config"
	"github.com/kubectl-ha/kubectl-ha/pkg/etcd"
	"github.com/kubectl-ha/kubectl-ha/pkg/etcdclient"
	"github.com/kubectl-ha/kubectl-ha/pkg/health"
	"github.com/kubectl-ha/kubectl-ha/pkg/host"
	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/cli"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
)

// Observe returns a snapshot of the controllers and etcd, including members that aren't in the file. It asks all hosts
// at the same time, changes nothing on them, and never fails as a whole. Each answer may take cp.RequestTimeout.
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
	for _, m := range cp.involved() {
		m.member = 0 // it may have been reset since
	}
	s.Etcd = cp.observeEach(ctx, cp.involved(), ifReady)
	cp.locate(ctx)
	tried := len(cp.unlistedHosts)
	if cp.connectUnlistedMembers(ctx, s.Etcd); len(cp.unlistedHosts) > tried {
		s.Etcd = cp.observeEach(ctx, cp.unlistedHosts[tried:], ifReady)
	}
	cp.explainSilence(s.Etcd)

	witness := cp.witness()
	_ = machine.Each(ctx, cp.involved(), 0, func(ctx context.Context, m *Controller) error {
		m.Seen.Listed = slices.Contains(cp.hosts, m)
		if _, responds := s.Etcd.Views[m.member]; responds {
			m.Seen.MemberID, m.Seen.EtcdData = m.member, true // a join may have continued since the inspection
		}
		if m.Seen.SSH == nil {
			cp.investigate(ctx, m)
		} else if witness != nil {
			cp.observeFrom(ctx, witness, &m.Seen, s.Etcd.Members)
		}
		return nil
	})
	for _, m := range cp.involved() {
		if m.Seen.Listed || m.Inspected || slices.ContainsFunc(s.Etcd.Members, m.Runs) { // otherwise, it was removed since
			s.Controllers = append(s.Controllers, m.Seen)
		}
	}
	return s
}

// observeEach sets Controller.Seen on these hosts. Meanwhile, it asks all etcd members.
func (cp *ControlPlane) observeEach(ctx context.Context, hosts []*Controller, ifReady func(*kube.Cluster)) etcd.State {
	var observing sync.WaitGroup
	defer observing.Wait()
	giveUp := make([]context.CancelCauseFunc, len(hosts))
	for i, m := range hosts {
		var hope context.Context
		hope, giveUp[i] = context.WithCancelCause(ctx)
		observing.Go(func() {
			defer giveUp[i](nil)
			m.Seen = cp.observe(ctx, m, func() (ready, agents *health.Cause) { return cp.observeAPI(hope, m, ifReady) })
		})
	}
	s, _, _ := cp.Ask(ctx, cp.Inspected()) // s.Silent has the errors
	for i, m := range hosts {
		if view, responds := s.Views[m.member]; responds && view.Status.Leader == 0 {
			giveUp[i](errors.New("its etcd has no leader")) // its API server would need seconds to say that
		}
	}
	return s
}

// witness returns a reachable controller, if possible one whose API server is ready. It's nil if there's none.
func (cp *ControlPlane) witness() *Controller {
	controllers := cp.Controllers()
	if len(controllers) == 0 {
		return nil
	}
	return controllers[max(0, slices.IndexFunc(controllers, func(m *Controller) bool { return m.Seen.Serving() }))]
}

// WithRequestTimeout returns a context that ends when an answer takes too long.
func (cp *ControlPlane) WithRequestTimeout(ctx context.Context) (context.Context, context.CancelFunc) {
	return context.WithTimeoutCause(ctx, cp.RequestTimeout, fmt.Errorf("no response within %s", cp.RequestTimeout))
}

// observe returns the state of a controller, except for what etcd knows.
func (cp *ControlPlane) observe(ctx context.Context, m *Controller,
	observeAPI func() (ready, agents *health.Cause)) health.Controller {
	c := m.inspected()
	if !m.Inspected || !cp.HasCA(m.CA) {
		return c
	}
	c.Components, c.Missing = m.components(m.Facts)
	ctx, cancel := cp.WithRequestTimeout(ctx)
	defer cancel()
	var asking sync.WaitGroup
	asking.Go(func() { c.API, c.Konnectivity = observeAPI() })
	asking.Go(func() { c.Workloads = m.observeWorkloads(ctx) })
	state, err := m.K0s.State(ctx, cli.LockPath)
	asking.Wait()
	c.SSH = machine.CauseOf(m.At(err))
	c.Uptime, c.LockedBy, c.Certificates = state.Uptime, state.LockedBy, state.Certificates
	c.Disk, c.Checkpoint, c.Updating = cmp.Or(state.Disk, c.Disk), m.Checkpoint, state.Updating
	return c
}

func (cp *ControlPlane) observeAPI(ctx context.Context, m *Controller,
	ifReady func(*kube.Cluster)) (ready, agents *health.Cause) {
	ctx, cancel := cp.WithRequestTimeout(ctx)
	defer cancel()
	k, err := m.API(ctx)
	if err != nil {
		return machine.CauseOf(err), nil
	}
	var asking sync.WaitGroup
	asking.Go(func() { agents = machine.CauseOf(k.CheckKonnectivity(ctx)) })
	if ready = machine.CauseOf(m.Ready(ctx)); ready == nil {
		ifReady(k)
	}
	asking.Wait()
	return ready, agents
}

// observeFrom checks the API server of a controller that SSH can't reach, from another one.
func (cp *ControlPlane) observeFrom(ctx context.Context, from *Controller, c *health.Controller,
	members []etcd.Member) {
	ctx, cancel := cp.WithRequestTimeout(ctx)
	defer cancel()
	address := c.Address
	if member, found := c.Member(members); found {
		address, _ = peerAddress(member)
	}
	if c.Serves = address.IsValid() && machine.CompletesHandshake(ctx, from.Conn, cp.APIServerAt(address)); c.Serves {
		c.Doubt = machine.CauseOf(from.checkAPIServer(ctx, cp.APIServerAt(address)))
	}
}

// checkAPIServer returns an error unless the API server at an address is ready, and has the same version as the host's.
func (m *Controller) checkAPIServer(ctx context.Context, address string) error {
	ours, err := m.API(ctx)
	if err != nil {
		return err
	}
	theirs, err := m.connect.API(ctx, m, func(ctx context.Context, network, _ string) (net.Conn, error) {
		return m.Conn.DialContext(ctx, network, address)
	})
	if err != nil {
		return err
	}
	defer theirs.Close()
	if err := theirs.Ready(ctx); err != nil {
		return err
	}
	want, err := kube.ServerVersion(ctx, ours.Client.Discovery().RESTClient())
	if err != nil {
		return err
	}
	got, err := kube.ServerVersion(ctx, theirs.Client.Discovery().RESTClient())
	if err == nil && got != want {
		err = fmt.Errorf("its API server runs %s, but others run %s: finish the upgrade first", got, want)
	}
	return err
}

// storedTimeout limits how long reading etcd's files may take. That needs about 20 round trips.
const storedTimeout = 30 * time.Second

// investigate looks for more evidence about a reachable controller that doesn't work.
func (cp *ControlPlane) investigate(ctx context.Context, m *Controller) {
	c := &m.Seen
	patient, cancel := cp.WithRequestTimeout(ctx)
	defer cancel()
	var asking sync.WaitGroup
	defer asking.Wait()
	if c.EtcdData && c.MemberID == 0 && !cp.hasOtherCA(m) {
		asking.Go(func() { c.AwaitsPeers = machine.CompletesHandshake(patient, m.Conn, etcd.PeerAt(m.Address)) })
		asking.Go(func() {
			ctx, cancel := context.WithTimeout(ctx, storedTimeout)
			defer cancel()
			if view, err := m.StoredView(ctx); err == nil { // otherwise, k0s's log says what's wrong with them
				c.Stored = &view
			}
		})
	}
	if !m.Starts() || c.API == nil && c.MemberID != 0 && len(c.Missing) == 0 {
		return
	}
	asking.Go(func() {
		crashing, _ := m.K0s.Crashing(patient, k0s.ControllerService) // without an answer, it may be starting
		c.Crashing = len(crashing) > 0
	})
	if c.API == nil && len(c.Missing) > 0 {
		c.LastError = m.K0s.ComponentError(patient, c.Missing[0])
	} else {
		c.LastError = m.K0s.StartError(patient, k0s.ControllerService)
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
func (cp *ControlPlane) Performance(ctx context.Context) map[string]*etcd.Performance {
	ctx, cancel := cp.WithRequestTimeout(ctx)
	defer cancel()
	var mu sync.Mutex
	measured := map[string]*etcd.Performance{}
	_ = machine.Each(ctx, cp.Controllers(), cp.Parallel, func(ctx context.Context, m *Controller) error {
		p, err := etcdclient.ReadPerformance(ctx, m.Conn, m.Entry.DataDirOrDefault())
		mu.Lock()
		defer mu.Unlock()
		measured[m.Name()] = p
		return err // it only matters for warnings
	})
	return measured
}

// Clients returns the clients of the etcd members that have responded in the latest snapshot, by member ID.
func (cp *ControlPlane) Clients(ctx context.Context) map[uint64]Etcd {
	clients := map[uint64]Etcd{}
	for _, m := range cp.Inspected() {
		if m.Seen.MemberID != 0 {
			clients[m.Seen.MemberID], _ = m.Etcd(ctx) // it's already connected
		}
	}
	return clients
}

// Complete adds the facts to the latest snapshot that only plans need. Call it after ChooseSeed.
func (cp *ControlPlane) Complete(s *health.Snapshot) {
	stalePeers := cp.withOldPeers()
	for i := range s.Controllers {
		c := &s.Controllers[i]
		m := cp.Find(c.ID)
		m.addNames(c)
		if c.Listed && m.Inspected {
			c.Running, c.Bypasses, c.StalePeers = m.Running(), cp.bypasses(m), slices.Contains(stalePeers, m)
			c.Unused = m.unused && m.K0s.KubeletRootDir == ""
			if c.Running {
				c.RunningVersion = m.Status().Version
			}
		}
	}
	s.Endpoint.Unicast = cp.File.LoadBalancer.CPLB && cp.sharedConfig().Unicast()
}

// addNames adds the other names and the address by which users can refer to the controller.
func (m *Controller) addNames(c *health.Controller) {
	address, _ := netip.ParseAddr(m.Entry.Address()) // a name becomes an invalid address
	c.FileAddress, c.Aliases = address.Unmap(), []string{m.Entry.NodeName(), m.Entry.Conn.String()}
	if m.Inspected {
		service := config.HostEntry{InstallFlags: m.Facts.K0sArgs}
		c.NodeOverride, c.Aliases = service.NodeName(), append(c.Aliases, m.Facts.Hostname, m.KubeletName())
	}
}
