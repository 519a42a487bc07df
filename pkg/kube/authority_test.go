package kube

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"fmt"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"k8s.io/client-go/rest"
)

// Users who can write ConfigMaps in kube-system can overwrite kube-root-ca.crt.
func TestCAComesFromTheKubeconfig(t *testing.T) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	end := time.Now().Add(time.Hour)
	issuer := &x509.Certificate{
		Subject: pkix.Name{CommonName: "ca"}, NotAfter: end, IsCA: true, BasicConstraintsValid: true,
	}
	sign := func(template *x509.Certificate) []byte {
		der, err := x509.CreateCertificate(rand.Reader, template, issuer, key.Public(), key)
		if err != nil {
			t.Fatal(err)
		}
		return der
	}
	ca := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: sign(issuer)})
	published := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: []byte("another CA")})
	for name, want := range map[string][]byte{"kubernetes.default.svc": ca, "proxy.example": published} {
		server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Content-Type", "application/json")
			fmt.Fprintf(w, `{"data": {"ca.crt": %q}}`, published)
		}))
		leaf := sign(&x509.Certificate{NotAfter: end, DNSNames: []string{name}})
		server.TLS = &tls.Config{Certificates: []tls.Certificate{{Certificate: [][]byte{leaf}, PrivateKey: key}}}
		server.StartTLS()
		t.Cleanup(server.Close)
		trust := rest.TLSClientConfig{CAData: ca, ServerName: name}
		c, err := ConnectTo(&rest.Config{Host: server.URL, TLSClientConfig: trust})
		if err != nil {
			t.Fatal(err)
		}
		got, err := c.CA(t.Context())
		if fingerprint, _ := Fingerprint(want); err != nil || got != fingerprint {
			t.Errorf("%s: got %s, %v", name, got, err)
		}
	}
}
