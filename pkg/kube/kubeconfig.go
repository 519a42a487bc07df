package kube

import (
	"bytes"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"net"
	"net/url"
	"time"

	"k8s.io/client-go/tools/clientcmd"
	clientcmdapi "k8s.io/client-go/tools/clientcmd/api"

	"github.com/kubectl-ha/kubectl-ha/pkg/pki"
)

// AuthorityOf returns the CA certificate of a kubeconfig's current context in PEM, or nil if there's none.
func AuthorityOf(kubeconfig []byte) ([]byte, error) {
	config, err := clientcmd.Load(kubeconfig)
	if err != nil {
		return nil, fmt.Errorf("reading the kubeconfig: %w", err)
	}
	current := config.Contexts[config.CurrentContext]
	if current == nil || config.Clusters[current.Cluster] == nil {
		return nil, nil
	}
	return config.Clusters[current.Cluster].CertificateAuthorityData, nil
}

// Fingerprint returns the SHA-256 of the first certificate in a PEM text, in hexadecimal. It doesn't depend on the
// text's whitespace and comments.
func Fingerprint(text []byte) (string, error) {
	block, _ := pem.Decode(text)
	if block == nil {
		return "", errors.New("reading the certificate: it isn't in PEM format")
	}
	return pki.Fingerprint(block.Bytes), nil
}

// ValidFor returns how long the first certificate in a PEM text is still valid. If it has expired, the duration is
// negative.
func ValidFor(text []byte, now time.Time) (time.Duration, error) {
	block, _ := pem.Decode(text)
	if block == nil {
		return 0, errors.New("reading the certificate: it isn't in PEM format")
	}
	certificate, err := x509.ParseCertificate(block.Bytes)
	if err != nil {
		return 0, fmt.Errorf("reading the certificate: %w", err)
	}
	return certificate.NotAfter.Sub(now), nil
}

// access is all that we keep of a kubeconfig from a host. Other fields could run programs on this machine, read its
// files, or turn off TLS verification.
type access struct {
	server               string // https://HOST[:PORT]
	ca, certificate, key []byte
}

// parseAccess reads the current context of a kubeconfig from a host.
func parseAccess(kubeconfig []byte) (access, error) {
	config, err := clientcmd.Load(kubeconfig)
	if err != nil {
		return access{}, fmt.Errorf("reading the kubeconfig: %w", err)
	}
	current := config.Contexts[config.CurrentContext]
	if current == nil || config.Clusters[current.Cluster] == nil || config.AuthInfos[current.AuthInfo] == nil {
		return access{}, errors.New("reading the kubeconfig: its current context is incomplete")
	}
	cluster, user := config.Clusters[current.Cluster], config.AuthInfos[current.AuthInfo]
	server, err := url.Parse(cluster.Server)
	if err != nil || server.Scheme != "https" || server.Host == "" {
		return access{}, errors.New("reading the kubeconfig: its server isn't an HTTPS URL")
	}
	if len(cluster.CertificateAuthorityData) == 0 {
		return access{}, errors.New("reading the kubeconfig: it doesn't contain a CA certificate")
	}
	return access{
		server: "https://" + server.Host, ca: cluster.CertificateAuthorityData,
		certificate: user.ClientCertificateData, key: user.ClientKeyData,
	}, nil
}

// Named returns a kubeconfig for a server, with the CA, client certificate and key of a kubeconfig from a host. Its
// cluster, user and context have their own names, so that it can be merged with others.
func Named(kubeconfig []byte, name, server string) (*clientcmdapi.Config, error) {
	a, err := parseAccess(kubeconfig)
	if err != nil {
		return nil, err
	}
	if len(a.certificate) == 0 || len(a.key) == 0 {
		return nil, errors.New("reading the kubeconfig: it doesn't contain a client certificate with its key")
	}
	user := name + "-admin"
	return &clientcmdapi.Config{
		Clusters: map[string]*clientcmdapi.Cluster{name: {Server: server, CertificateAuthorityData: a.ca}},
		AuthInfos: map[string]*clientcmdapi.AuthInfo{
			user: {ClientCertificateData: a.certificate, ClientKeyData: a.key},
		},
		Contexts:       map[string]*clientcmdapi.Context{name: {Cluster: name, AuthInfo: user}},
		CurrentContext: name,
	}, nil
}

// SameCluster reports whether both kubeconfigs have the same server and CA for the context with this name, and whether
// that context is complete in the first one.
func SameCluster(config, other *clientcmdapi.Config, name string) bool {
	context := config.Contexts[name]
	if context == nil || context.Cluster != name || config.AuthInfos[context.AuthInfo] == nil {
		return false
	}
	a, b := config.Clusters[name], other.Clusters[name]
	return a != nil && b != nil && a.Server == b.Server &&
		bytes.Equal(a.CertificateAuthorityData, b.CertificateAuthorityData)
}

// ServerHost returns the host and port of an API server's URL.
func ServerHost(server string) (host, port string) {
	u, err := url.Parse(server)
	if err != nil {
		return "", ""
	}
	if host, port, err = net.SplitHostPort(u.Host); err != nil {
		return u.Hostname(), ""
	}
	return host, port
}
