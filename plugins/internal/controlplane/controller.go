// Package controlplane has the connections to the controllers, and Scope, which says which hosts a stage works on.
package controlplane

import (
	"context"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/netip"
	"slices"

	"github.com/kubectl-ha/kubectl-ha/pkg/config"
	"github.com/kubectl-ha/kubectl-ha/pkg/etcd"
	"github.com/kubectl-ha/kubectl-ha/pkg/haproxy"
	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
)

// Controller is the connections to a host with the role controller or controller+worker: SSH, etcd and the API. What
// the host is to the cluster is in the state. See Scope.Observed.
type Controller struct {
	*machine.Machine
	// Config is its k0s.yaml, or nil if it has no valid one. The file can have secrets, so it isn't part of the state.
	Config config.Object
	// Overlaps says that the file also has the fields of a rotation, which Config lacks.
	Overlaps bool

	wanted  config.K0s // from the cluster file
	connect Connectors
	api     lazy[*apiClient]
	etcd    lazy[Etcd]
	status  func() *k0s.Status // see Status
}

// NewController returns a controller that isn't connected yet.
func NewController(entry *config.HostEntry, wanted config.K0s, connect Connectors) *Controller {
	return &Controller{Machine: &machine.Machine{Entry: entry}, wanted: wanted, connect: connect}
}

// Machines returns controllers as hosts.
func Machines(controllers []*Controller) []*machine.Machine {
	hosts := make([]*machine.Machine, len(controllers))
	for i, m := range controllers {
		hosts[i] = m.Machine
	}
	return hosts
}

// Close closes the connections.
func (m *Controller) Close() {
	m.closeEtcd()
	machine.Close(m.Machine)
}

// HasAddressOf reports whether an etcd member has an address at which other hosts may reach this one. If the host is
// unreachable, that may only be the address in the cluster file.
func (m *Controller) HasAddressOf(member etcd.Member) bool {
	inFile, _ := netip.ParseAddr(m.Entry.Address())
	return slices.ContainsFunc([]netip.Addr{m.Address, inFile.Unmap()}, func(a netip.Addr) bool {
		return a.IsValid() && member.HasAddress(a)
	})
}

// CertifiedAddress returns the address that k0s has last started with, or an invalid one. The certificate of etcd
// contains that address (k0s v1.36.3, pkg/component/controller/etcd.go).
func (m *Controller) CertifiedAddress(ctx context.Context) (netip.Addr, error) {
	text, err := m.Conn.ReadFile(ctx, m.K0s.PKI("etcd/peer.crt"))
	if errors.Is(err, fs.ErrNotExist) {
		return netip.Addr{}, nil
	}
	return peerOf(text), err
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

// HealthCheckCertificate creates a client certificate for HAProxy's health checks. It returns the certificate with its
// key, and the CA that signed it.
func (m *Controller) HealthCheckCertificate(ctx context.Context) (ca, client []byte, err error) {
	if ca, err = m.Conn.ReadFile(ctx, m.K0s.PKI("ca.crt")); err == nil {
		client, err = m.K0s.ClientCertificate(ctx, haproxy.ClientUser)
	}
	return ca, client, m.At(err)
}

// CheckAPIServer returns an error unless the API server at an address is ready, and has the same version as the host's.
func (m *Controller) CheckAPIServer(ctx context.Context, address string) error {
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

// Move is a controller whose host has a new address, which the control plane doesn't use yet.
type Move struct {
	*Controller
	Member etcd.Member // that the host has the data of
	From   netip.Addr
}
