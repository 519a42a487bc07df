package loadbalancer

import (
	"context"
	"fmt"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/kubectl-ha/kubectl-ha/pkg/config"
	"github.com/kubectl-ha/kubectl-ha/pkg/haproxy"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
	"github.com/kubectl-ha/kubectl-ha/pkg/pki"
	"github.com/kubectl-ha/kubectl-ha/pkg/shell"
	"github.com/kubectl-ha/kubectl-ha/pkg/step"
)

// renewBefore is the remaining validity below which a certificate is replaced.
const renewBefore = 30 * 24 * time.Hour

// readCertificate reads the client certificate of HAProxy's health checks, if it has one.
func (h *HAProxyMachine) readCertificate(ctx context.Context) error {
	var client, authority []byte
	var reading errgroup.Group
	reading.Go(func() (err error) { client, err = h.Conn.ReadFile(ctx, haproxy.DefaultClientFile); return err })
	reading.Go(func() (err error) { authority, err = h.Conn.ReadFile(ctx, haproxy.DefaultCAFile); return err })
	if err := reading.Wait(); err != nil {
		return unlessAbsent(err)
	}
	now := time.Now()
	if left, err := kube.ValidFor(client, now); err == nil {
		h.expires = now.Add(left)
	}
	h.issuer, _ = kube.Fingerprint(authority) // an invalid one is replaced
	h.mismatched = pki.HasOtherIssuer(client, authority)
	return nil
}

// checkCertificate finds out whether the certificate is valid for the cluster, and whether it expires soon.
func (h *HAProxyMachine) checkCertificate(isOurs func(ca string) bool) {
	left := time.Until(h.expires)
	h.certified = left > 0 && isOurs(h.issuer) // a reinstalled cluster has a different CA
	h.renew = h.certified && (left < renewBefore || h.mismatched)
}

// Issuer creates a client certificate for HAProxy's health checks. It returns the certificate with its key, and the CA
// that signed it.
type Issuer func(ctx context.Context) (ca, client []byte, err error)

// IssueCertificate issues the client certificate that HAProxy needs to request /readyz from API servers, and makes its
// health checks use it. The servers are those that HAProxy has at this point.
func IssueCertificate(lb *LoadBalancer, issue Issuer, servers Servers) step.Step {
	return lb.onHosts(step.Step{
		Skip: func(ctx context.Context) (string, error) {
			if lb.Config.Check != config.CheckReadyz {
				return "the cluster file sets check: " + string(lb.Config.Check), nil
			}
			if lb.NeedsCertificate() {
				return "", nil
			}
			return lb.upToDate(ctx, servers) // an interrupted run may have issued the certificate
		},
		Detail: func(context.Context) ([]string, error) {
			var lines []string
			for _, h := range lb.Hosts {
				if !h.needsCertificate() {
					continue
				}
				lines = append(lines, fmt.Sprintf("%s: write a client certificate for %s to %s, then reload HAProxy",
					h.Conn.Name(), haproxy.ClientUser, haproxy.DefaultClientFile))
			}
			return lines, nil
		},
		Run: func(ctx context.Context) error {
			if err := lb.certify(ctx, issue); err != nil {
				return err
			}
			return lb.configure(ctx, servers)
		},
	})
}

// VerifyCertificates carries out plan.VerifyBalancerKeys.
func VerifyCertificates(lb *LoadBalancer) step.Step {
	return lb.onHosts(step.Step{ReadOnly: true, Run: func(context.Context) error {
		if failed := lb.failedHosts(); len(failed) > 0 && lb.Config.Check == config.CheckReadyz {
			return fmt.Errorf("the load balancer %s has failed, and may still use the retired keys: "+
				"bring it back, and run the same command again. If it stays off, add --allow-outdated", failed[0].Entry.Conn)
		}
		return nil
	}})
}

// NeedsCertificate reports whether an HAProxy has no valid client certificate, or one that expires soon.
func (lb *LoadBalancer) NeedsCertificate() bool {
	return slices.ContainsFunc(lb.Working(), (*HAProxyMachine).needsCertificate)
}

func (h *HAProxyMachine) needsCertificate() bool { return !h.certified || h.renew }

// certify issues a client certificate for every HAProxy that needs one. The certificate only grants what every
// authenticated user can do, such as reading /readyz.
func (lb *LoadBalancer) certify(ctx context.Context, issue Issuer) error {
	if !lb.NeedsCertificate() {
		return nil
	}
	ca, client, err := issue(ctx)
	if err != nil {
		return err
	}
	return lb.Each(ctx, func(ctx context.Context, h *HAProxyMachine) error {
		if !h.needsCertificate() {
			return nil
		}
		// If HAProxy's configuration doesn't change, this is what makes HAProxy read the new certificate.
		if err := lb.client(h, h.certified).Unconfirm(ctx); err != nil {
			return err
		}
		if err := h.writeCertificate(ctx, ca, client); err != nil {
			return fmt.Errorf("installing HAProxy's client certificate: %w", err)
		}
		return nil
	})
}

func (h *HAProxyMachine) writeCertificate(ctx context.Context, ca, client []byte) error {
	if _, err := h.Conn.Output(ctx, shell.Script("mkdir -p -m 0755 /etc/kubectl-ha"), nil); err != nil {
		return err
	}
	if err := h.Conn.WriteFile(ctx, haproxy.DefaultClientFile, client, 0o600); err != nil {
		return err
	}
	// Write the CA last: checkCertificate uses it to tell which cluster the certificate is from.
	if err := h.Conn.WriteFile(ctx, haproxy.DefaultCAFile, ca, 0o644); err != nil {
		return err
	}
	h.certified, h.renew = true, false
	return h.readCertificate(ctx)
}
