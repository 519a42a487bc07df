package controlplane

import (
	"context"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/kubectl-ha/kubectl-ha/pkg/config"
	"github.com/kubectl-ha/kubectl-ha/pkg/etcd"
	"github.com/kubectl-ha/kubectl-ha/pkg/health"
	"github.com/kubectl-ha/kubectl-ha/pkg/host"
	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
)

// Controller is a host with the role controller or controller+worker.
type Controller struct {
	*machine.Machine
	Config     config.Object     // its k0s.yaml; nil if there is none
	EtcdData   bool              // it has an etcd database
	Voter      bool              // it's a voting member of etcd
	Checkpoint *k0s.Checkpoint   // from an interrupted recovery or restore; nil if there's none
	Seen       health.Controller // its part of the latest snapshot

	configErr error      // why its k0s.yaml is invalid
	wanted    config.K0s // from the cluster file
	leftover  bool       // a failed join left its data and its token there
	unused    bool       // k0s's data directory was empty when the host was inspected
	newcomer  bool       // it joins as a new member, with a token
	member    uint64     // ID of its etcd member, from etcd or its files; 0 until then

	borrowed []*machine.SharedFile // that it needs from the members; set by CheckFiles

	connect Connectors
	api     lazy[*apiClient]
	etcd    lazy[Etcd]
	status  func() *k0s.Status // see Status
}

func (m *Controller) inspect(ctx context.Context, connect machine.ConnectFunc) {
	m.Inspect(ctx, connect, m.inspectRole)
}

func (m *Controller) inspectRole(ctx context.Context) error {
	m.status = m.askStatus(ctx)
	err := m.identify(ctx)
	m.New = m.CA == "" && !m.Running()
	m.unused = err == nil && m.New && m.lacksData(ctx)
	return err
}

// lacksData reports whether k0s's data directory is known to be empty.
func (m *Controller) lacksData(ctx context.Context) bool {
	found, err := m.K0s.HasData(ctx)
	return err == nil && !found
}

// identify finds out which cluster the host belongs to, its address there, its configuration, and what data it has.
// It sends all requests at the same time, because each one takes a while if the host is far away.
func (m *Controller) identify(ctx context.Context) error {
	var mayHaveCheckpoint, hasToken bool
	err := askAll(ctx, m.readConfig, m.readAddress, m.readCA,
		func(ctx context.Context) (err error) { m.EtcdData, err = m.K0s.HasEtcdData(ctx); return err },
		func(ctx context.Context) (err error) { hasToken, err = m.K0s.HasToken(ctx); return err },
		func(ctx context.Context) error { mayHaveCheckpoint = m.K0s.MayHaveCheckpoint(ctx); return nil })
	m.leftover, m.Checkpoint = m.EtcdData && hasToken, nil
	if err == nil && mayHaveCheckpoint && m.BelongsToCluster() {
		m.Checkpoint, err = m.K0s.Checkpoint(ctx, m.CA)
	}
	return err
}

// Isolated reports whether an interrupted recovery has made the host the only member of its etcd. If k0s starts there,
// there may be two control planes.
func (m *Controller) Isolated() bool {
	return m.Checkpoint != nil && m.Checkpoint.Isolated && m.Checkpoint.Unchanged
}

func askAll(ctx context.Context, questions ...func(context.Context) error) error {
	return host.Each(ctx, questions, len(questions), func(ctx context.Context, ask func(context.Context) error) error {
		return ask(ctx)
	})
}

// readConfig reads the host's k0s.yaml into m.Config, if the file exists.
func (m *Controller) readConfig(ctx context.Context) error {
	data, err := m.Conn.ReadFile(ctx, k0s.ConfigPath)
	if errors.Is(err, fs.ErrNotExist) {
		m.Config, m.configErr = nil, nil
		return nil
	}
	if err == nil { // k0s keeps running if the file is invalid
		m.Config, m.configErr = config.ParseObject(data)
	}
	return err
}

func (m *Controller) readCA(ctx context.Context) error {
	ca, err := m.Conn.ReadFile(ctx, m.K0s.PKI("ca.crt"))
	if errors.Is(err, fs.ErrNotExist) {
		m.CA = ""
		return nil
	}
	if err == nil {
		m.CA, err = kube.Fingerprint(ca)
		if err != nil {
			err = fmt.Errorf("reading %s: %w", m.K0s.PKI("ca.crt"), err)
		}
	}
	return err
}

// readAddress finds the address that k0s uses on a host that has already joined. The certificate of its etcd contains
// it (k0s v1.36.3, pkg/component/controller/etcd.go). The address in the file takes precedence, so that checks find a
// wrong one.
func (m *Controller) readAddress(ctx context.Context) error {
	if m.Entry.PrivateAddress != "" {
		return nil
	}
	data, err := m.Conn.ReadFile(ctx, m.K0s.PKI("etcd/peer.crt"))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	if address := peerOf(data); slices.Contains(m.Facts.Addresses, address) { // otherwise, the host has moved
		m.Address = address
	}
	return nil
}

// peerOf returns the address in the certificate of an etcd member, or an invalid one.
func peerOf(certificate []byte) netip.Addr {
	block, _ := pem.Decode(certificate)
	if block == nil {
		return netip.Addr{}
	}
	parsed, err := x509.ParseCertificate(block.Bytes)
	if err != nil || len(parsed.IPAddresses) == 0 {
		return netip.Addr{}
	}
	address, _ := netip.AddrFromSlice(parsed.IPAddresses[0])
	return address.Unmap()
}

// complete reports whether the host has joined a control plane. A failed join leaves a token, or a CA without a
// database.
func (m *Controller) complete() bool { return m.BelongsToCluster() && m.EtcdData && !m.leftover }

// statusTimeout is the timeout for `k0s status`. On a controller with a kubelet, the first call takes a second, or five
// minutes if the kubelet doesn't start (k0s v1.36.3, pkg/component/status).
const statusTimeout = 10 * time.Second

// askStatus returns a function that runs `k0s status` once, because that's slow and not every command needs it.
func (m *Controller) askStatus(ctx context.Context) func() *k0s.Status {
	if m.Facts.K0sVersion == "" || !m.Active() {
		return nil
	}
	instance := m.K0s
	return sync.OnceValue(func() *k0s.Status {
		ctx, cancel := context.WithTimeout(ctx, statusTimeout)
		defer cancel()
		// If k0s is restarting, it doesn't respond. It then counts as stopped, and later steps start it or wait for it.
		status, _ := instance.Status(ctx)
		return status
	})
}

// Status waits for k0s's response, and returns nil if k0s isn't running.
func (m *Controller) Status() *k0s.Status {
	if m.status == nil {
		return nil
	}
	return m.status()
}

// Running reports whether k0s responded on the host.
func (m *Controller) Running() bool { return m.Status() != nil }

// MarkStopped makes Running return false until k0s responds again. Use it after stopping k0s, and if k0s responds
// although its API server can't work.
func (m *Controller) MarkStopped() {
	m.status = nil
	m.closeEtcd()
	m.closeAPI()
}

// up returns an error if the host's API server isn't ready, or if k0s doesn't respond. k0s only creates its status
// socket after the API server is ready.
func (m *Controller) up(ctx context.Context) error {
	if err := m.Ready(ctx); err != nil {
		return err
	}
	status, err := m.K0s.Status(ctx)
	if err == nil {
		m.status = func() *k0s.Status { return status }
	}
	return err
}

// addresses returns the addresses at which other hosts may reach this one. If the host is unreachable, that's only the
// one in the file.
func (m *Controller) addresses() []netip.Addr {
	var list []netip.Addr
	if m.Address.IsValid() {
		list = append(list, m.Address)
	}
	if address, err := netip.ParseAddr(m.Entry.Address()); err == nil {
		list = append(list, address.Unmap())
	}
	return list
}

// clientAddress returns the address at which users reach the API server. That's the one they use for SSH, unless the
// server's certificate doesn't contain it. k0s adds the addresses of all interfaces and the SANs in k0s.yaml.
func (m *Controller) clientAddress() string {
	address := m.Entry.Conn.Address()
	ip, err := netip.ParseAddr(address)
	certified := m.New || slices.Contains(m.Config.SANs(), address) || slices.Contains(m.Facts.Addresses, ip.Unmap())
	if err != nil || ip.IsLoopback() || !certified { // a name may only exist in ssh_config
		return m.Address.String()
	}
	return ip.Unmap().String()
}

// Runs reports whether the etcd member is the host's. It knows that from the member's ID or from its address.
func (m *Controller) Runs(member etcd.Member) bool {
	return m.member != 0 && m.member == member.ID || slices.ContainsFunc(m.addresses(), member.HasAddress)
}

// MemberID returns the ID of the etcd member on the host. It's 0 if neither its etcd nor its files say that.
func (m *Controller) MemberID() uint64 { return m.member }
