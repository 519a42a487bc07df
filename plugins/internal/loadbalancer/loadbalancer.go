// Package loadbalancer works on what's in front of the controllers: HAProxy, a load balancer that the user manages, or
// an address that moves between the controllers. Kind hides the differences.
package loadbalancer

import (
	"context"
	"errors"
	"io/fs"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/kubectl-ha/kubectl-ha/pkg/config"
	"github.com/kubectl-ha/kubectl-ha/pkg/haproxy"
	"github.com/kubectl-ha/kubectl-ha/pkg/host"
	"github.com/kubectl-ha/kubectl-ha/pkg/keepalived"
	"github.com/kubectl-ha/kubectl-ha/pkg/step"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
)

// LoadBalancer is the LoadBalancer document and the state of its hosts.
type LoadBalancer struct {
	*machine.Settings
	Kind        // set by For
	Config      *config.LoadBalancer
	Hosts       []*HAProxyMachine // that could be inspected
	Unreachable []*HAProxyMachine
	Kept        []netip.Addr // previous virtual addresses that keepalived still assigns; set by For
}

// HAProxyMachine is a host that runs HAProxy.
type HAProxyMachine struct {
	Entry   *config.HAProxyEntry
	Conn    machine.Conn
	Facts   *host.Facts
	Problem error // why it couldn't be inspected

	cfg        []byte            // HAProxy's configuration file during the inspection; nil if there is none
	virtual    []netip.Addr      // in our file for keepalived, during the inspection
	adoption   *haproxy.Adoption // existing sections that the managed block would replace; see FindSections
	adoptable  bool              // the user has agreed to that
	issuer     string            // fingerprint of the CA next to its client certificate
	expires    time.Time         // when that certificate ends; zero if there is none
	mismatched bool              // that certificate isn't from that CA, because a run was interrupted between the two files
	certified  bool              // it has a valid client certificate from this cluster for its health checks
	renew      bool              // that certificate has to be replaced anyway
	failed     atomic.Bool       // it's unreachable, and another host has confirmed that it serves no clients

	latest atomic.Pointer[haproxy.Current] // that Health has read; nil if that failed

	needsSocat bool // see socatPackage
}

// At adds the host to an error that doesn't name it yet.
func (h *HAProxyMachine) At(err error) error { return machine.At(h.Entry.Conn, err) }

// New returns the load balancer of a cluster file. The state of its hosts isn't known yet.
func New(settings *machine.Settings, file *config.LoadBalancer) *LoadBalancer {
	lb := &LoadBalancer{Settings: settings, Config: file}
	for _, h := range file.Hosts {
		lb.Hosts = append(lb.Hosts, &HAProxyMachine{Entry: h})
	}
	return lb
}

// onHosts returns a step that's skipped if there are no HAProxy hosts.
func (lb *LoadBalancer) onHosts(s step.Step) step.Step {
	return s.SkipIf(func() string {
		if len(lb.Config.Hosts) == 0 {
			return noHAProxy
		}
		return ""
	})
}

// Inspect connects to all hosts and collects their state. It changes nothing.
func (lb *LoadBalancer) Inspect(ctx context.Context, connect machine.ConnectFunc) {
	_ = lb.Each(ctx, func(ctx context.Context, h *HAProxyMachine) error {
		h.Problem = h.At(h.inspect(ctx, connect, lb))
		return nil
	})
	lb.Hosts = slices.DeleteFunc(lb.Hosts, func(h *HAProxyMachine) bool {
		if h.Problem != nil {
			lb.Unreachable = append(lb.Unreachable, h)
		}
		return h.Problem != nil
	})
}

// Reinspect collects the state of the working hosts again, over the same connections.
func (lb *LoadBalancer) Reinspect(ctx context.Context) error {
	return lb.Each(ctx, func(ctx context.Context, h *HAProxyMachine) error { return h.read(ctx, lb) })
}

// Find returns the host with this health.Host.ID, or nil. It may be unreachable.
func (lb *LoadBalancer) Find(id string) *HAProxyMachine {
	for _, h := range slices.Concat(lb.Hosts, lb.Unreachable) {
		if h.Entry.Conn.ID() == id {
			return h
		}
	}
	return nil
}

// Close closes all connections.
func (lb *LoadBalancer) Close() {
	for _, h := range slices.Concat(lb.Hosts, lb.Unreachable) {
		if h.Conn != nil {
			_ = h.Conn.Close() // all work is done, and closing a lost connection returns an error
		}
	}
}

func (h *HAProxyMachine) inspect(ctx context.Context, connect machine.ConnectFunc, lb *LoadBalancer) error {
	var err error
	if h.Conn, err = connect(ctx, h.Entry.Conn); err != nil {
		return err
	}
	return h.read(ctx, lb)
}

// read collects the state of a connected host.
func (h *HAProxyMachine) read(ctx context.Context, lb *LoadBalancer) error {
	facts, err := h.Conn.Facts(ctx)
	if err != nil {
		return err
	}
	h.Facts, h.issuer, h.expires = facts, "", time.Time{}
	if h.Entry.Address() == "" { // the file only has a name or a forwarded port
		if address, err := machine.ClusterAddress(&config.HostEntry{Conn: h.Entry.Conn}, h.Facts); err == nil {
			h.Entry.PrivateAddress = address.String()
		}
	}
	var cfg, included []byte
	var reading errgroup.Group // at the same time, because each takes a round trip
	reading.Go(func() (err error) { cfg, err = h.Conn.ReadFile(ctx, lb.Config.ConfigPath); return unlessAbsent(err) })
	reading.Go(func() (err error) { included, err = h.readIncluded(ctx); return err })
	reading.Go(func() error { return h.readCertificate(ctx) })
	if err := reading.Wait(); err != nil {
		return err
	}
	h.cfg, h.virtual = cfg, keepalived.Addresses(included)
	// Only the first run has to ask sshd.
	h.needsSocat = !facts.Socat && (facts.Elevate != "" || h.block() == nil && !h.Conn.Forwards(ctx))
	return nil
}

// block returns the managed block that the host had during the inspection, or nil.
func (h *HAProxyMachine) block() *haproxy.Parsed { return haproxy.BlockIn(h.cfg) }

func hostPort(host string, port int) string { return net.JoinHostPort(host, strconv.Itoa(port)) }

func unlessAbsent(err error) error {
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

// Problems lists the problems of hosts that couldn't be inspected, except for those that serve no clients.
func (lb *LoadBalancer) Problems() []error {
	var problems []error
	for _, h := range withoutFailed(lb.Unreachable) {
		problems = append(problems, h.Problem)
	}
	return problems
}

// spareServers is how many controllers can join before HAProxy has to reload, which adds as many again.
const spareServers = 4

// spec returns the HAProxy settings from the LoadBalancer document.
func spec(lb *config.LoadBalancer) haproxy.Spec {
	s := haproxy.Spec{
		Name:       lb.Name,
		Ports:      haproxy.Ports(lb.Ports),
		Balance:    lb.Balance,
		Check:      haproxy.CheckMode(lb.Check),
		Spares:     spareServers,
		ConfigPath: lb.ConfigPath,
	}
	if a, err := netip.ParseAddr(lb.Address); err == nil && a.Is6() {
		s.Bind = netip.IPv6Unspecified() // IPv4 and IPv6; by default, HAProxy only listens on IPv4
	}
	if !lb.Stats.Disabled {
		s.StatsListen = lb.Stats.Listen
	}
	if s.Check == haproxy.CheckReadyz {
		s.CAFile, s.ClientFile = haproxy.DefaultCAFile, haproxy.DefaultClientFile
	}
	return s.WithDefaults()
}

// client returns a client that configures HAProxy on a host. Checks of /readyz need a client certificate. Without one,
// HAProxy only checks for a TLS handshake.
func (lb *LoadBalancer) client(h *HAProxyMachine, certified bool) *haproxy.Balancer {
	s := spec(lb.Config)
	if s.Check == haproxy.CheckReadyz && !certified {
		s.Check, s.CAFile, s.ClientFile = haproxy.CheckTLS, "", ""
	}
	return haproxy.NewBalancer(h.Conn, h.Conn.Service("haproxy"), s, haproxy.Options{
		Observe: func(action haproxy.Action) { lb.Report.Host(h.Conn.Name()).Update(action.String()) },
	})
}

// current returns a client for HAProxy on a host, and its current state. It returns an error if HAProxy doesn't
// respond.
func (lb *LoadBalancer) current(ctx context.Context, h *HAProxyMachine) (*haproxy.Balancer, *haproxy.Current, error) {
	client := lb.client(h, h.certified)
	current, err := client.Current(ctx)
	if err == nil && current.Runtime == nil {
		err = errors.New("HAProxy doesn't respond")
	}
	return client, current, err
}
