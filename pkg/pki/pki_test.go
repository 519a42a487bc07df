package pki

import (
	"crypto/rand"
	"crypto/rsa"
	"crypto/tls"
	"crypto/x509"
	"strings"
	"testing"
	"time"

	"k8s.io/client-go/util/cert"
	"k8s.io/client-go/util/keyutil"
)

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func newKey() []byte { return must(keyutil.MakeEllipticPrivateKeyPEM()) }

func newAuthority(created time.Time) Authority {
	key := newKey()
	return must(ParseAuthority(must(NewAuthority("kubernetes-ca", key, created, 24*time.Hour)), key))
}

// accepts reports whether a peer that only knows one CA accepts a chain.
func accepts(ca Authority, chain []byte, usage x509.ExtKeyUsage) bool {
	options := x509.VerifyOptions{Roots: x509.NewCertPool(), Intermediates: x509.NewCertPool(), KeyUsages: []x509.ExtKeyUsage{usage}}
	options.Roots.AddCert(ca.Certificate)
	options.Intermediates.AppendCertsFromPEM(chain)
	_, err := must(cert.ParseCertsPEM(chain))[0].Verify(options)
	return err == nil
}

func TestTheOldCAVouchesForTheNewOneButNotTheReverse(t *testing.T) {
	old, next := newAuthority(time.Now().Add(-time.Hour)), newAuthority(time.Now())
	cross := must(old.CrossSign(next))
	server := Bundle(must(next.Server(newKey(), []string{"localhost", "10.0.0.1"})), cross)
	if !accepts(old, server, x509.ExtKeyUsageServerAuth) || !accepts(next, server, x509.ExtKeyUsageServerAuth) {
		t.Error("clients with either CA must accept the server")
	}
	if leaked := Bundle(must(old.Client(newKey(), "admin")), cross); accepts(next, leaked, x509.ExtKeyUsageClientAuth) {
		t.Error("the new CA accepts a certificate from the old one")
	}
	if _, err := old.CrossSign(old); err == nil {
		t.Error("OpenSSL can't verify a CA that has the name of its issuer")
	}
}

func TestAKubeletKeepsItsKeyAndHasToRenewAtOnce(t *testing.T) {
	now, key := time.Now(), newKey()
	old, next := newAuthority(now.Add(-time.Hour)), newAuthority(now)
	claimed := must(old.Client(key, "kubernetes-admin", "system:masters"))
	text := must(next.Kubelet(claimed, "w1", x509.ExtKeyUsageClientAuth, now))
	c := must(tls.X509KeyPair(text, key)).Leaf
	if got := c.Subject.String(); got != "CN=system:node:w1,O=system:nodes" || !accepts(next, text, x509.ExtKeyUsageClientAuth) {
		t.Errorf("it isn't a valid certificate for the Node, but for %s", got)
	}
	if latest := c.NotBefore.Add(c.NotAfter.Sub(c.NotBefore) / 10 * 9); latest.After(now) {
		t.Errorf("the kubelet may wait until %s", latest)
	}
	if next.HasRenewed(text) || next.HasRenewed(claimed) || !next.HasRenewed(must(next.Client(key, "system:node:w1"))) {
		t.Error("only another certificate from the new CA is a renewal")
	}
}

func TestSignKeepsTheClaims(t *testing.T) {
	key := must(ParseTokenKey(must(keyutil.MarshalPrivateKeyToPEM(must(rsa.GenerateKey(rand.Reader, 2048))))))
	if token := must(key.Sign("e30.claims.signature")); KeyIDOf(token) != key.ID() || !strings.Contains(token, ".claims.") {
		t.Errorf("got %s", token)
	}
	if _, err := ParseTokenKey(newKey()); err == nil || KeyIDOf("not a token") != "" {
		t.Error("only RSA keys and tokens are valid")
	}
}
