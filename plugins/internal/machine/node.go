package machine

import (
	"cmp"
	"context"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/kubectl-ha/kubectl-ha/pkg/config"
	"github.com/kubectl-ha/kubectl-ha/pkg/ipaddr"
	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
	"github.com/kubectl-ha/kubectl-ha/pkg/pki"
)

// A worker can lie twice: its host can report any hostname, address and machine ID, and so can its Node. Only the
// Node's name is certain, because the cluster's CA has signed it in the kubelet's client certificate.

// readCertificate finds the Node that the host has the credentials for. Without them, it stays unknown.
func (m *Machine) readCertificate(ctx context.Context, kubeconfig, ca []byte) {
	certificate, hasKey, err := k0s.ChallengeKubelet(ctx, m.Conn, kubeconfig)
	if certificate == nil {
		m.kubelet.lostCertificate = err == nil
		return
	}
	certified := kube.CertifiedNode(certificate, ca)
	m.kubelet.otherIssuer, m.kubelet.previousKey = certified.Node == "", pki.IsProvisional(certificate)
	if hasKey || m.Entry.IsController() { // a controller needs no proof, because it has the CA's key
		m.kubelet.certificate = certified
	}
}

// InspectKubelet reads the certificate of a controller's kubelet, if its service runs one. That's only needed for repairs,
// so a failure isn't an error.
func (m *Machine) InspectKubelet(ctx context.Context) {
	if m.kubelet = (kubelet{}); !(&k0s.Status{Args: m.Facts.K0sArgs}).EnablesWorker() {
		return
	}
	kubeconfig, _ := m.K0s.KubeletKubeconfig(ctx)
	if ca, err := kube.AuthorityOf(kubeconfig); err == nil {
		m.readCertificate(ctx, kubeconfig, ca)
		m.kubelet.ca, _ = kube.Fingerprint(ca) // empty if the kubelet hasn't joined
	}
}

// KubeletCA returns the fingerprint of the CA that the host's kubelet trusts, or "".
func (m *Machine) KubeletCA() string { return m.kubelet.ca }

// Now returns the time on the host's clock.
func (m *Machine) Now() time.Time { return time.Now().Add(m.Facts.ClockOffset) }

// CertifyKubelet makes the kubelet trust a CA, and gives it certificates from that one. RestartKubelet has to follow. A
// controller only uses another CA once k0s has restarted.
func (m *Machine) CertifyKubelet(ctx context.Context, ca pki.Authority, node string) error {
	if err := m.K0s.CertifyKubelet(ctx, ca, node, m.Now()); err != nil {
		return err
	}
	return m.K0s.SetKubeletAuthority(ctx, ca.Text())
}

// RestartKubelet restarts the kubelet. Pods keep running, and so does the rest of a controller.
func (m *Machine) RestartKubelet(ctx context.Context) error {
	if m.Entry.IsController() {
		return m.K0s.RestartKubelet(ctx)
	}
	return m.RestartK0s(ctx) // k0s itself may have given up
}

// KubeletName returns the name that the host's kubelet uses, according to the host itself.
func (m *Machine) KubeletName() string {
	if m.New || len(m.Facts.K0sArgs) == 0 {
		return m.NodeName()
	}
	service := config.HostEntry{InstallFlags: m.Facts.K0sArgs}
	return cmp.Or(service.NodeName(), m.Name())
}

// HasKubelet reports whether k0s's service ran a kubelet when the host was inspected, or will do so on a new host. It
// differs from the cluster file until ha apply has given a controller its new role.
func (m *Machine) HasKubelet() bool {
	if m.New || len(m.Facts.K0sArgs) == 0 || !m.Entry.IsController() {
		return m.Entry.RunsKubelet()
	}
	return (&k0s.Status{Args: m.Facts.K0sArgs}).EnablesWorker()
}

// KubeletNames returns the KubeletName of each host that runs a kubelet.
func KubeletNames(hosts []*Machine) []string {
	var names []string
	for _, m := range hosts {
		if m.Entry.RunsKubelet() {
			names = append(names, m.KubeletName())
		}
	}
	return names
}

// OwnNode returns the Node that a command may drain, label or delete on behalf of the host, or nil. The host may be
// unreachable. Unlike with Node, a worker can't make the result another host's Node.
func (m *Machine) OwnNode(nodes []kube.Node) *kube.Node {
	switch {
	case m.Inspected && m.Entry.IsController():
		return onlyNode(nodes, func(n kube.Node) bool { return n.Name == m.KubeletName() })
	case m.kubelet.certificate.Node != "":
		return onlyNode(nodes, func(n kube.Node) bool { return n.Name == m.kubelet.certificate.Node })
	}
	return m.listedNode(nodes)
}

// listedNode returns the Node that the host's entry in the cluster file leads to, or nil.
func (m *Machine) listedNode(nodes []kube.Node) *kube.Node {
	return cmp.Or(
		onlyNode(nodes, func(n kube.Node) bool { return hasNameOf(n, m.Entry) }),
		onlyNode(nodes, func(n kube.Node) bool { return hasAddressOf(n, m.Entry) && (!m.Inspected || n.Name == m.KubeletName()) }),
	)
}

// onlyNode returns nil unless exactly one Node matches.
func onlyNode(nodes []kube.Node, matches func(kube.Node) bool) *kube.Node {
	if found := Filter(nodes, matches); len(found) == 1 {
		return &found[0]
	}
	return nil
}

// CheckNodeName returns an error if another host has a Node with the joining host's name.
func (m *Machine) CheckNodeName(nodes []kube.Node) error {
	for _, n := range nodes {
		if n.Name == m.NodeName() && len(n.Addresses) > 0 && !slices.Contains(n.Addresses, m.Address) {
			return fmt.Errorf("%s: Node %q already exists for another host (%s): set a different hostname, or delete that Node",
				m.Conn.Name(), n.Name, n.Addresses[0])
		}
	}
	return nil
}

// IsNodeOf reports whether the host's entry in the cluster file has the Node's address or name. That's all that's known
// about an unreachable host.
func IsNodeOf(n kube.Node, h *config.HostEntry) bool { return hasNameOf(n, h) || hasAddressOf(n, h) }

func hasNameOf(n kube.Node, h *config.HostEntry) bool {
	if name := h.NodeName(); name != "" {
		return n.Name == name
	}
	if _, err := ipaddr.Parse(h.Conn.Address()); err == nil {
		return false
	}
	node, _, _ := strings.Cut(n.Name, ".")
	host, _, _ := strings.Cut(h.Conn.Address(), ".")
	return strings.EqualFold(node, host)
}

func hasAddressOf(n kube.Node, h *config.HostEntry) bool {
	return slices.ContainsFunc(n.Addresses, func(a netip.Addr) bool {
		return config.SameAddress(a.String(), h.Address())
	})
}
