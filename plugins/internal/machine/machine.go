// Package machine works on single hosts. It connects to a host and inspects it, prepares new hosts, installs k0s on
// them, and resets it.
package machine

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
	"time"

	"k8s.io/client-go/util/cert"

	"github.com/kubectl-ha/kubectl-ha/pkg/config"
	"github.com/kubectl-ha/kubectl-ha/pkg/health"
	"github.com/kubectl-ha/kubectl-ha/pkg/host"
	"github.com/kubectl-ha/kubectl-ha/pkg/ipaddr"
	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
	"github.com/kubectl-ha/kubectl-ha/pkg/plan"
	"github.com/kubectl-ha/kubectl-ha/pkg/report"
	"github.com/kubectl-ha/kubectl-ha/pkg/shell"
)

// Settings are what all steps of a command need.
type Settings struct {
	Parallel int           // number of hosts to work on at the same time
	Timeout  time.Duration // for each condition that a step waits for
	Report   *report.Reporter
	Uploads  chan struct{} // has an item for each running upload, so its capacity limits them; nil for no limit

	// RequestTimeout is how long a host, an etcd member or an API server may take to respond before it counts as
	// unreachable.
	RequestTimeout time.Duration

	Selection health.Selection // for suggested commands
}

// PollInterval is the time between two checks of a condition that a step waits for.
const PollInterval = 300 * time.Millisecond

// Await waits until a condition returns nil, but no longer than s.Timeout. If the connection to a host is lost, it
// returns an error immediately. The text completes the error "waiting until ...".
func (s *Settings) Await(ctx context.Context, what string, condition func(context.Context) error) error {
	return s.AwaitEvery(ctx, PollInterval, what, condition)
}

// AwaitEvery is like Await, but with another time between two checks.
func (s *Settings) AwaitEvery(ctx context.Context, interval time.Duration, what string,
	condition func(context.Context) error) error {
	ctx, cancel := s.WithTimeout(ctx)
	defer cancel()
	var lost error
	err := kube.Wait(ctx, interval, func(ctx context.Context) error {
		err := condition(ctx)
		if errors.Is(err, host.ErrDisconnected) {
			lost, err = err, nil
		}
		return err
	})
	if err = errors.Join(lost, err); err != nil {
		return fmt.Errorf("waiting until %s: %w", what, err)
	}
	return nil
}

// WithTimeout returns a context that ends after s.Timeout. Its cause names the flag.
func (s *Settings) WithTimeout(ctx context.Context) (context.Context, context.CancelFunc) {
	return context.WithTimeoutCause(ctx, s.Timeout, fmt.Errorf("timed out after %s, see --timeout", s.Timeout))
}

// WithRequestTimeout returns a context that ends when a response takes too long.
func (s *Settings) WithRequestTimeout(ctx context.Context) (context.Context, context.CancelFunc) {
	return context.WithTimeoutCause(ctx, s.RequestTimeout, fmt.Errorf("no response within %s", s.RequestTimeout))
}

// Machine is a controller or worker: its entry in the cluster file, the connection to it, and what the code that works
// on the host has to know about its system.
type Machine struct {
	Entry   *config.HostEntry
	Address netip.Addr // that the other hosts use
	Conn    Conn       // nil if the connection failed
	Facts   *host.Facts
	K0s     *k0s.Instance

	Inspected bool  // Inspect succeeded
	Problem   error // why Inspect failed, or why the stage continues without this worker
	New       bool  // it didn't belong to a cluster when it was inspected

	Restarted time.Time // when RestartK0s or StartK0s last succeeded, on the host's clock

	kubelet      kubelet // other packages read it from the state
	namesake     bool    // another controller has the same hostname
	hooksPending bool    // see health.Unfinished
}

// kubelet is what the kubeconfig of a kubelet says. It's zero if the kubelet hasn't joined. For a controller, the
// server is unknown.
type kubelet struct {
	server      string               // URL of the API
	ca          string               // fingerprint of the CA that it trusts
	certificate kube.NodeCertificate // signed by that CA

	lostCertificate bool // its file is missing or damaged
	otherIssuer     bool // it's from another CA
	previousKey     bool // see health.Host
}

// Name returns the hostname in lower case, which is the name of its etcd member. If this run changes the hostname, it
// returns the new one.
func (m *Machine) Name() string {
	if m.New && m.needsHostname() {
		return strings.ToLower(m.Entry.Hostname)
	}
	return strings.ToLower(m.Facts.Hostname)
}

// NodeName returns the name that a new host's Node will have. See Node for existing ones.
func (m *Machine) NodeName() string { return cmp.Or(m.Entry.NodeName(), m.Name()) }

// Node returns the host's Node, or nil if it has none. If it has another name than expected, its machine ID and address
// identify it. Only use it to look at the Node, because a worker can influence the result. See OwnNode.
func (m *Machine) Node(nodes []kube.Node) *kube.Node {
	for _, isOwn := range []func(kube.Node) bool{
		func(n kube.Node) bool { return n.Name == m.NodeName() },
		func(n kube.Node) bool {
			return n.MachineID != "" && n.MachineID == m.Facts.MachineID &&
				slices.ContainsFunc(n.Addresses, func(a netip.Addr) bool {
					return slices.Contains(m.Facts.Addresses, a)
				})
		},
	} {
		if i := slices.IndexFunc(nodes, isOwn); i >= 0 {
			return &nodes[i]
		}
	}
	return nil
}

// FindNamesakes finds controllers with the same hostname. k0s needs different ones.
func FindNamesakes(controllers []*Machine) {
	for _, m := range controllers {
		m.namesake = slices.ContainsFunc(controllers, func(other *Machine) bool {
			return other != m && strings.EqualFold(other.Facts.Hostname, m.Facts.Hostname)
		})
	}
}

// ID returns the host's health.Host.ID.
func (m *Machine) ID() string { return m.Entry.Conn.ID() }

// In reports whether the host is one of those in a plan.
func (m *Machine) In(hosts []plan.Host) bool { return plan.Host{ID: m.ID()}.In(hosts) }

// ServiceName returns the name of k0s's system service.
func (m *Machine) ServiceName() string {
	if m.Entry.IsController() {
		return k0s.ControllerService
	}
	return k0s.WorkerService
}

// LogCommand returns the command that shows k0s's log on the host.
func (m *Machine) LogCommand() string { return k0s.LogCommand(m.Facts.InitSystem, m.ServiceName()) }

// Installed reports whether the host had a k0s service, running or not, when it was inspected.
func (m *Machine) Installed() bool {
	state := m.Facts.Services[m.ServiceName()]
	return state != "" && state != "absent"
}

// Active reports whether k0s's service was running when the host was inspected.
func (m *Machine) Active() bool { return m.Facts.Services[m.ServiceName()] == "active" }

// Stop stops k0s if it was installed when the host was inspected.
func (m *Machine) Stop(ctx context.Context) error {
	if !m.Installed() {
		return nil
	}
	return m.Conn.Service(m.ServiceName()).Stop(ctx)
}

// RestartK0s restarts k0s, or starts it.
func (m *Machine) RestartK0s(ctx context.Context) error {
	return m.started(m.Conn.Service(m.ServiceName()).Restart(ctx))
}

// StartK0s starts k0s, which isn't running.
func (m *Machine) StartK0s(ctx context.Context) error {
	return m.started(m.Conn.Service(m.ServiceName()).Start(ctx))
}

func (m *Machine) started(err error) error {
	if err != nil {
		return m.At(err)
	}
	m.Restarted = time.Now().Add(m.Facts.ClockOffset)
	return nil
}

// At adds the host to an error that doesn't name it yet.
func (m *Machine) At(err error) error { return At(m.Entry.Conn, err) }

// At adds the host to an error that doesn't name it yet.
func At(conn config.Connection, err error) error {
	if err == nil || strings.Contains(err.Error(), conn.String()) {
		return err
	}
	return fmt.Errorf("%s: %w", conn, err)
}

// Each calls a function for several hosts in parallel. Each error names its host, and doesn't stop the others.
func Each[H interface{ At(err error) error }](ctx context.Context, hosts []H, parallel int,
	f func(context.Context, H) error) error {
	return host.Each(ctx, hosts, parallel, func(ctx context.Context, h H) error { return h.At(f(ctx, h)) })
}

// FilterNew returns the working hosts that didn't belong to a cluster when they were inspected.
func FilterNew(hosts []*Machine) []*Machine {
	return Filter(hosts, func(m *Machine) bool { return m.Works() && m.New })
}

// Problems splits an error from errors.Join into its parts.
func Problems(err error) []error {
	if err == nil {
		return nil
	}
	joined, ok := err.(interface{ Unwrap() []error }) //nolint:errorlint // wrapped errors aren't split
	if !ok || errors.Join(joined.Unwrap()...).Error() != err.Error() {
		return []error{err} // an error from fmt.Errorf says more than its parts
	}
	var all []error
	for _, e := range joined.Unwrap() {
		all = append(all, Problems(e)...)
	}
	return all
}

// DialTimeout is the timeout for one connection attempt from one host to another.
const DialTimeout = 3 * time.Second

// relayTimeout replaces DialTimeout on hosts without SSH forwarding. A connection from there first needs a command, and
// maybe another login.
const relayTimeout = 20 * time.Second

// WithDialTimeout limits the time of a function that connects from a host. It can call the function twice.
func WithDialTimeout(ctx context.Context, from Conn, try func(context.Context) error) error {
	first, cancel := context.WithTimeout(ctx, DialTimeout)
	defer cancel()
	err := try(first)
	if err == nil || first.Err() == nil || from.Forwards(first) {
		return err
	}
	second, cancel := context.WithTimeout(ctx, relayTimeout)
	defer cancel()
	return try(second)
}

// ConnectionRefused reports whether a host answered that the port is closed. Errors from SSH have no type, so it has to
// search their text.
func ConnectionRefused(err error) bool {
	var op *net.OpError
	return strings.Contains(strings.ToLower(err.Error()), "connection refused") ||
		errors.As(err, &op) && strings.Contains(op.Err.Error(), "refused")
}

// Resolve returns the IP addresses of a name on a host, which can differ from those on this machine.
func Resolve(ctx context.Context, on Conn, name string) ([]netip.Addr, error) {
	if ip, err := ipaddr.Parse(name); err == nil {
		return []netip.Addr{ip.Unmap()}, nil
	}
	out, err := on.Output(ctx, shell.Exec("getent", "ahosts", name), nil)
	if err != nil {
		return nil, err
	}
	var found []netip.Addr
	for line := range strings.Lines(out) {
		text, _, _ := strings.Cut(line, " ")
		if ip, err := ipaddr.Parse(text); err == nil {
			found = append(found, ip.Unmap())
		}
	}
	return found, nil
}

// CompletesHandshake reports whether a process at the address completes a TLS handshake. Just connecting proves
// nothing, because the kernel accepts connections even if all processes hang.
func CompletesHandshake(ctx context.Context, from Conn, to string) bool {
	_, err := ServingCertificate(ctx, from, to)
	return err == nil
}

// ServingCertificate connects from a host to an address, and returns the certificate that the server presents. It
// doesn't verify it, and sends no data.
func ServingCertificate(ctx context.Context, from Conn, to string) (certificate *x509.Certificate, err error) {
	err = WithDialTimeout(ctx, from, func(ctx context.Context) (err error) {
		certificate, err = handshake(ctx, from, to)
		return err
	})
	return certificate, err
}

// SignedBy reports whether a certificate is from one of the CAs in a PEM file, even if it has expired.
func SignedBy(certificate *x509.Certificate, ca []byte) bool {
	authorities, _ := cert.ParseCertsPEM(ca) // an invalid file has none
	return slices.ContainsFunc(authorities, func(ca *x509.Certificate) bool {
		return certificate.CheckSignatureFrom(ca) == nil
	})
}

func handshake(ctx context.Context, from Conn, to string) (*x509.Certificate, error) {
	conn, err := from.DialContext(ctx, "tcp", to)
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	stop := context.AfterFunc(ctx, func() { conn.Close() }) // connections through SSH have no deadlines
	defer stop()
	client := tls.Client(conn, &tls.Config{InsecureSkipVerify: true})
	if err := client.HandshakeContext(ctx); err != nil {
		return nil, err
	}
	return client.ConnectionState().PeerCertificates[0], nil
}
