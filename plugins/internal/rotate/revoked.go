package rotate

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net/http"
	"net/netip"

	"github.com/kubectl-ha/kubectl-ha/pkg/etcd"
	"github.com/kubectl-ha/kubectl-ha/pkg/health"
	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
	"github.com/kubectl-ha/kubectl-ha/pkg/pki"
	"github.com/kubectl-ha/kubectl-ha/pkg/plan"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/controlplane"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
)

// credential is a client certificate or a token.
type credential struct {
	name        string
	certificate tls.Certificate
	token       string
}

// credentials are what someone with a set of keys could make.
type credentials struct{ admin, token, etcd credential }

// forge makes credentials from a set. Their token has the claims of a valid one.
func forge(set k0s.Files, valid string) (c credentials, err error) {
	key := set["sa.key"] // any key will do for the certificates
	client := func(name, authority string) (credential, error) {
		ca, err := set.Authority(authority)
		if err != nil {
			return credential{}, err
		}
		certificate, err := ca.Client(key, "kubernetes-admin", "system:masters")
		if err != nil {
			return credential{}, err
		}
		pair, err := tls.X509KeyPair(certificate, key)
		return credential{name: name, certificate: pair}, err
	}
	if c.admin, err = client("admin certificate", "ca"); err != nil {
		return c, err
	}
	if c.etcd, err = client("etcd certificate", "etcd/ca"); err != nil {
		return c, err
	}
	signer, err := pki.ParseTokenKey(key)
	if c.token.name = "token"; err == nil {
		c.token.token, err = signer.Sign(valid)
	}
	return c, err
}

// accepts reports whether a server lets a credential in. The error is set if there's no response, which is how etcd refuses.
func (c credential) accepts(ctx context.Context, from machine.Conn, url string) (bool, error) {
	transport := &http.Transport{DialContext: from.DialContext, DisableKeepAlives: true, TLSClientConfig: &tls.Config{
		InsecureSkipVerify: true, // the server learns nothing that it could use
		// Go wouldn't send a certificate from a CA that the server doesn't ask for.
		GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &c.certificate, nil },
	}}
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return false, err
	}
	if c.token != "" {
		request.Header.Set("Authorization", "Bearer "+c.token)
	}
	response, err := transport.RoundTrip(request)
	if err != nil {
		return false, err
	}
	defer response.Body.Close()
	return response.StatusCode != http.StatusUnauthorized, nil
}

// compare returns an error unless a server refuses the retired credential, but accepts the same one from the other set.
func compare(ctx context.Context, from machine.Conn, url string, retired, kept credential) error {
	if accepted, _ := retired.accepts(ctx, from, url); accepted { // the next request shows whether the server works
		return fmt.Errorf("%s still accepts the retired %s", url, retired.name)
	}
	if accepted, err := kept.accepts(ctx, from, url); !accepted {
		return errors.Join(fmt.Errorf("%s doesn't accept the present %s", url, kept.name), err)
	}
	return nil
}

// VerifyRevoked carries out plan.VerifyRevoked.
func VerifyRevoked(ctx context.Context, cp *controlplane.Scope, k *kube.Cluster, a plan.VerifyRevoked) error {
	files, err := readFiles(ctx, cp)
	if err != nil {
		return err
	}
	token, err := k.HarmlessToken(ctx)
	if err != nil {
		return err
	}
	r := cp.State.Rotation()
	kept, err := forge(files.Set(r, a.Kept), token)
	if err != nil {
		return err
	}
	retired, err := forge(files.Set(r, r.Other(a.Kept).CA), token)
	if err != nil {
		return err
	}
	return machine.Each(ctx, machine.Working(cp.Hosts()), cp.Parallel, func(ctx context.Context, m *machine.Machine) error {
		ctx, cancel := cp.WithTimeout(ctx)
		defer cancel()
		var tested []string
		if m.Entry.IsController() {
			api := "https://" + controlplane.APIServerAt(m.Address, cp.File.LoadBalancer) + "/api"
			if err := errors.Join(
				compare(ctx, m.Conn, api, retired.admin, kept.admin), compare(ctx, m.Conn, api, retired.token, kept.token),
				compare(ctx, m.Conn, "https://127.0.0.1:2379/version", retired.etcd, kept.etcd),
				compare(ctx, m.Conn, "https://"+etcd.PeerAt(m.Address)+"/version", retired.etcd, kept.etcd),
			); err != nil {
				return err
			}
			tested = []string{"API server", "etcd"}
		}
		if m.HasKubelet() {
			switch err := checkKubelet(ctx, m.Conn, kubeletURL(m, cp.State.Objects.Nodes), retired); {
			case err == nil:
				tested = append(tested, "kubelet")
			case m.Entry.IsController() && !errors.Is(err, errUnreachable):
				return err
			case a.AllowOutdated:
				cp.Report.Warn(m.At(err).Error())
			default:
				return fmt.Errorf("%w, and run the same command again. To continue without that, add --allow-outdated", err)
			}
		}
		if len(tested) > 0 {
			cp.Report.Host(m.Name()).Done("refused by " + health.List(tested))
		}
		return nil
	})
}

// kubeletURL prefers what the host's Node says, because a kubelet can listen on another address and port.
func kubeletURL(m *machine.Machine, nodes []kube.Node) string {
	const defaultPort = 10250
	address := netip.AddrPortFrom(m.Address, defaultPort)
	if n := m.OwnNode(nodes); n != nil && len(n.Addresses) > 0 && n.KubeletPort != 0 {
		address = netip.AddrPortFrom(n.Addresses[0].WithZone(""), n.KubeletPort)
	}
	return "https://" + address.String() + "/healthz"
}

var errUnreachable = errors.New("can't try the retired keys on its kubelet")

// checkKubelet returns errUnreachable if there's no response. Unlike compare, it sends nothing that works to the host.
func checkKubelet(ctx context.Context, from machine.Conn, url string, retired credentials) error {
	for _, c := range []credential{retired.admin, retired.token} {
		switch accepted, err := c.accepts(ctx, from, url); {
		case err != nil:
			return fmt.Errorf("%w: %w: check that it runs", errUnreachable, err)
		case accepted:
			return fmt.Errorf("its kubelet still accepts the retired %s: restart k0s there", c.name)
		}
	}
	return nil
}
