// Package pki signs certificates and tokens with a cluster's keys. It does no I/O. Certificates and keys are in PEM.
package pki

import (
	"bytes"
	"crypto"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/hex"
	"encoding/pem"
	"errors"
	"fmt"
	"net"
	"time"

	"k8s.io/client-go/util/cert"
	"k8s.io/client-go/util/keyutil"
)

// backdating makes new certificates valid on hosts whose clocks are behind.
const backdating = time.Hour

// Authority is a CA with its key.
type Authority struct {
	Certificate *x509.Certificate
	text        []byte
	key         crypto.Signer
}

// ParseAuthority returns an error unless the text has exactly one certificate, which is that of a CA with this key.
func ParseAuthority(certificate, key []byte) (Authority, error) {
	pair, err := tls.X509KeyPair(certificate, key)
	switch {
	case err != nil:
		return Authority{}, err
	case len(pair.Certificate) > 1:
		return Authority{}, errors.New("it has several certificates, but k0s only accepts one")
	case !pair.Leaf.IsCA:
		return Authority{}, errors.New("it isn't the certificate of a CA")
	}
	signer, _ := pair.PrivateKey.(crypto.Signer) // all types of keys are
	return Authority{pair.Leaf, certificate, signer}, nil
}

// NewAuthority returns the self-signed certificate of a CA. The time is part of its name, because OpenSSL takes a
// certificate for self-signed if its issuer has the same name.
func NewAuthority(commonName string, key []byte, now time.Time, lifetime time.Duration) ([]byte, error) {
	signer, err := parseKey(key)
	if err != nil {
		return nil, err
	}
	template := &x509.Certificate{
		Subject:   pkix.Name{CommonName: commonName, OrganizationalUnit: []string{now.UTC().Format(time.RFC3339)}},
		NotBefore: now.Add(-backdating), NotAfter: now.Add(lifetime),
		IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign | x509.KeyUsageCRLSign,
	}
	return Authority{Certificate: template, key: signer}.sign(template, signer.Public())
}

// Fingerprint returns the SHA-256 of a certificate in DER, in hexadecimal.
func Fingerprint(certificate []byte) string {
	sum := sha256.Sum256(certificate)
	return hex.EncodeToString(sum[:])
}

// Fingerprint returns the fingerprint of the CA's certificate.
func (a Authority) Fingerprint() string { return Fingerprint(a.Certificate.Raw) }

// Text returns the CA's certificate as ParseAuthority got it.
func (a Authority) Text() []byte { return a.text }

// CrossSign returns another certificate for a new CA, which this one has signed. If a server sends it along, clients that
// only know this CA accept the server's certificate from the new one. The error says why they wouldn't.
func (a Authority) CrossSign(next Authority) ([]byte, error) {
	own, other := a.Certificate, next.Certificate
	switch {
	case own.MaxPathLen == 0 && own.MaxPathLenZero:
		return nil, errors.New("the present CA has pathlen:0, so clients would refuse the new one during the rotation")
	case own.Subject.String() == other.Subject.String():
		return nil, errors.New("the new CA has the same subject as the present one: give it another one")
	}
	return a.sign(&x509.Certificate{
		RawSubject: other.RawSubject, SubjectKeyId: other.SubjectKeyId, NotBefore: other.NotBefore, NotAfter: other.NotAfter,
		IsCA: true, BasicConstraintsValid: true, KeyUsage: other.KeyUsage,
	}, other.PublicKey)
}

// Client returns a client certificate for a key. It's valid as long as the CA.
func (a Authority) Client(key []byte, user string, groups ...string) ([]byte, error) {
	return a.certify(key, &x509.Certificate{
		Subject:     pkix.Name{CommonName: user, Organization: groups},
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth},
	})
}

// Server is like Client, for an API server with these names and IP addresses.
func (a Authority) Server(key []byte, names []string) ([]byte, error) {
	template := &x509.Certificate{
		Subject:     pkix.Name{CommonName: "kubernetes", Organization: []string{"kubernetes"}},
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth},
	}
	for _, name := range names {
		if ip := net.ParseIP(name); ip != nil {
			template.IPAddresses = append(template.IPAddresses, ip)
		} else {
			template.DNSNames = append(template.DNSNames, name)
		}
	}
	return a.certify(key, template)
}

func (a Authority) certify(key []byte, template *x509.Certificate) ([]byte, error) {
	signer, err := parseKey(key)
	if err != nil {
		return nil, err
	}
	template.NotBefore, template.NotAfter = a.Certificate.NotBefore, a.Certificate.NotAfter
	template.KeyUsage = x509.KeyUsageDigitalSignature | x509.KeyUsageKeyEncipherment
	return a.sign(template, signer.Public())
}

// kubeletLifetime is the same as that of the certificates that kubelets request themselves.
const kubeletLifetime = 365 * 24 * time.Hour

// Kubelet returns a certificate for the same public key as a kubelet's previous one, so its private key can stay on its
// host. The certificate is valid for a year, but began ten years ago. A kubelet replaces its key once 90% of that time are
// over, and so does that as soon as it starts (client-go, util/certificate).
//
// A serving certificate keeps its names. k0s approves any names that a kubelet requests, too.
func (a Authority) Kubelet(previous []byte, node string, usage x509.ExtKeyUsage, now time.Time) ([]byte, error) {
	chain, err := cert.ParseCertsPEM(previous)
	if err != nil {
		return nil, err
	}
	template := &x509.Certificate{
		Subject:   pkix.Name{CommonName: "system:node:" + node, Organization: []string{"system:nodes"}},
		NotBefore: now.Add(-10 * kubeletLifetime), NotAfter: now.Add(kubeletLifetime),
		KeyUsage: x509.KeyUsageDigitalSignature, ExtKeyUsage: []x509.ExtKeyUsage{usage},
	}
	if usage == x509.ExtKeyUsageServerAuth {
		template.DNSNames, template.IPAddresses = chain[0].DNSNames, chain[0].IPAddresses
	}
	return a.sign(template, chain[0].PublicKey)
}

// HasRenewed reports whether a kubelet has replaced the certificate from Kubelet with another one from this CA.
func (a Authority) HasRenewed(certificate []byte) bool {
	chain, err := cert.ParseCertsPEM(certificate)
	return err == nil && chain[0].CheckSignatureFrom(a.Certificate) == nil && !IsProvisional(chain[0])
}

// HasOtherIssuer reports whether a CA hasn't signed a certificate. It's false if one of them isn't a certificate in PEM.
func HasOtherIssuer(certificate, ca []byte) bool {
	chain, err := cert.ParseCertsPEM(certificate)
	cas, caErr := cert.ParseCertsPEM(ca)
	return err == nil && caErr == nil && chain[0].CheckSignatureFrom(cas[0]) != nil
}

// IsProvisional reports whether a certificate is from Authority.Kubelet, and so is for a kubelet's previous key.
func IsProvisional(c *x509.Certificate) bool {
	return c.NotAfter.Sub(c.NotBefore) == 11*kubeletLifetime
}

func (a Authority) sign(template *x509.Certificate, public crypto.PublicKey) ([]byte, error) {
	signed, err := x509.CreateCertificate(rand.Reader, template, a.Certificate, public, a.key)
	if err != nil {
		return nil, fmt.Errorf("signing a certificate: %w", err)
	}
	return pem.EncodeToMemory(&pem.Block{Type: cert.CertificateBlockType, Bytes: signed}), nil
}

// parseKey returns the first private key in a text. Its error doesn't quote the text.
func parseKey(text []byte) (crypto.Signer, error) {
	key, err := keyutil.ParsePrivateKeyPEM(text)
	if signer, signs := key.(crypto.Signer); err == nil && signs {
		return signer, nil
	}
	return nil, errors.New("it isn't a private key in PEM format")
}

// Bundle joins texts in PEM, which may lack their last newline.
func Bundle(texts ...[]byte) []byte {
	var all []byte
	for _, text := range texts {
		all = append(append(all, bytes.TrimSpace(text)...), '\n')
	}
	return all
}
