package kube

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"k8s.io/apimachinery/pkg/util/validation"
	"k8s.io/client-go/rest"
)

// CA returns the fingerprint of the cluster's CA. That's the issuer of the API server's certificate, which the
// kubeconfig trusts. Only behind a proxy with its own certificate does it come from RootCA, which users can overwrite.
func (c *Cluster) CA(ctx context.Context) (string, error) {
	ca, err := c.issuer(ctx)
	if err == nil && ca == nil {
		ca, err = c.RootCA(ctx)
	}
	if err != nil {
		return "", err
	}
	return Fingerprint(ca)
}

// issuer returns the CA that the server's certificate was verified with, in PEM, or nil if the server isn't an API server.
func (c *Cluster) issuer(ctx context.Context) ([]byte, error) {
	if c.web == nil {
		return nil, nil
	}
	server, _, err := rest.DefaultServerUrlFor(c.config)
	if err != nil {
		return nil, err
	}
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, server.JoinPath("version").String(), nil)
	if err != nil {
		return nil, err
	}
	response, err := c.web.Do(request)
	if err != nil {
		return nil, fmt.Errorf("getting the API server's certificate: %w", err)
	}
	defer response.Body.Close()
	if response.TLS != nil {
		for _, chain := range response.TLS.VerifiedChains {
			if len(chain) > 1 && chain[0].VerifyHostname("kubernetes.default.svc") == nil {
				return pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: chain[len(chain)-1].Raw}), nil
			}
		}
	}
	return nil, nil
}

// NodeCertificate is what a kubelet's client certificate says.
type NodeCertificate struct {
	Node    string
	Expires time.Time
}

// CertifiedNode reads a kubelet's certificate, even if it has expired. The result is zero unless the CA has signed it, and
// it has a valid name for a Node. With a join token, a host can get a certificate for any name.
func CertifiedNode(certificate *x509.Certificate, ca []byte) NodeCertificate {
	name, found := strings.CutPrefix(certificate.Subject.CommonName, "system:node:")
	if !found || len(validation.IsDNS1123Subdomain(name)) > 0 || !signedBy(certificate, ca) {
		return NodeCertificate{}
	}
	return NodeCertificate{Node: name, Expires: certificate.NotAfter}
}

// CertifiesAdmin reports whether a kubeconfig has an administrator's certificate and key from the CA with this
// fingerprint. The certificate may have expired.
func CertifiesAdmin(kubeconfig []byte, ca string) bool {
	a, err := parseAccess(kubeconfig)
	if err != nil {
		return false
	}
	found, err := Fingerprint(a.ca)
	groups := certified(a.certificate, a.key, a.ca).Subject.Organization
	return err == nil && found == ca && slices.Contains(groups, "system:masters")
}

// certified parses a certificate. It's empty unless the key matches, and the CA has signed it.
func certified(certificate, key, ca []byte) *x509.Certificate {
	pair, err := tls.X509KeyPair(certificate, key)
	if err != nil || !signedBy(pair.Leaf, ca) {
		return &x509.Certificate{}
	}
	return pair.Leaf
}

func signedBy(certificate *x509.Certificate, ca []byte) bool {
	block, _ := pem.Decode(ca)
	if block == nil {
		return false
	}
	issuer, err := x509.ParseCertificate(block.Bytes)
	return err == nil && certificate.CheckSignatureFrom(issuer) == nil
}
