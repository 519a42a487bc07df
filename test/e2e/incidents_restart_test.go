//go:build e2e

package e2e

import (
	"bytes"
	"context"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"encoding/pem"
	"fmt"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/tools/clientcmd"

	"github.com/kubectl-ha/kubectl-ha/pkg/health"
)

func restartIncidents() []incident {
	const week = 7 * 24 * time.Hour
	customCA := func(left time.Duration) func(*site) {
		return func(s *site) {
			s.renameEtcdCA("custom")
			s.expireIn(left, "etcd/ca", guide...)
		}
	}
	ownCA := func(s *site) {
		s.awaitFinding("")
		s.renameEtcdCA("etcd-ca")
	}
	const lifetime = "api: {ca: {certificatesExpireAfter: 8760h0m0s}, " // the default, so it needn't stay in the file
	return []incident{
		{
			name: "the kubeconfig expires soon", finding: health.KubeconfigExpiring,
			cause: func(s *site) { s.expireKubeconfigIn(week) },
		},
		{
			name: "the kubeconfig has expired", finding: health.KubeconfigExpired,
			cause: func(s *site) {
				s.expireKubeconfigIn(-time.Second)
				s.says(s.status(1, "--kubeconfig", "kubeconfig"), "in kubeconfig has expired", "ha restart")
			},
		},
		{
			name: "all certificates have expired", finding: health.CertificateExpired,
			cause: func(s *site) {
				s.expireKubeconfigIn(-time.Second)
				s.expireCertificates(guide...)
			},
			byHand: func(s *site) { s.editFile("api: {", lifetime) },
			then: func(s *site) {
				s.sh(guide[0], "grep certificatesExpireAfter /etc/k0s/k0s.yaml")
				s.editFile(lifetime, "api: {")
			},
		},
		{
			name: "certificates have expired on two controllers", finding: health.CertificateExpired,
			cause: func(s *site) { s.expireCertificates(guide[:2]...) },
		},
		{
			name: "certificates from a custom CA have expired", finding: health.CertificateExpired,
			cause: customCA(-time.Second), then: ownCA,
		},
		{
			name: "certificates from a custom CA expire soon", finding: health.CertificateExpiring,
			cause: customCA(week), then: ownCA,
		},
		{
			name: "etcd is full of needed data", finding: health.EtcdFull,
			cause:  (*site).fillEtcd,
			byHand: func(s *site) { s.editFile(smallQuota, "telemetry:") },
		},
	}
}

const pkiDir = "/var/lib/k0s/pki/"

// issuers has the CA of each of k0s's certificates that matters for these tests.
var issuers = map[string]string{
	"admin": "ca", "server": "ca", "k0s-api": "ca",
	"etcd/server": "etcd/ca", "etcd/peer": "etcd/ca", "apiserver-etcd-client": "etcd/ca",
}

// keyPair reads a certificate and its key from a controller.
func (s *site) keyPair(host, name string) tls.Certificate {
	s.t.Helper()
	text := []byte(s.sh(host, "cat "+pkiDir+name+".crt "+pkiDir+name+".key"))
	pair, err := tls.X509KeyPair(text, text)
	s.must(err)
	return pair
}

// sign returns a changed certificate in PEM.
func (s *site) sign(certificate *x509.Certificate, ca tls.Certificate) []byte {
	s.t.Helper()
	der, err := x509.CreateCertificate(rand.Reader, certificate, ca.Leaf, certificate.PublicKey, ca.PrivateKey)
	s.must(err)
	return pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})
}

func (s *site) putCertificate(host, name string, text []byte) {
	s.t.Helper()
	script := fmt.Sprintf("f=%s%s.crt; cp -p $f $f.new && cat >$f.new && mv $f.new $f", pkiDir, name)
	_, err := s.host(host).Exec(s.t.Context(), script, bytes.NewReader(text))
	s.must(err)
}

// expireIn changes how long the certificates from one CA are valid. As in real life, open connections keep working.
func (s *site) expireIn(left time.Duration, ca string, hosts ...string) {
	s.t.Helper()
	for _, host := range hosts {
		authority := s.keyPair(host, ca)
		for name, issuer := range issuers {
			if issuer != ca {
				continue
			}
			certificate := s.keyPair(host, name).Leaf
			certificate.NotAfter = time.Now().Add(left)
			text := s.sign(certificate, authority)
			s.putCertificate(host, name, text)
			if name == "admin" {
				s.sh(host, fmt.Sprintf(`sed -i 's|\(client-certificate-data:\).*|\1 %s|' %sadmin.conf`,
					base64.StdEncoding.EncodeToString(text), pkiDir))
			}
		}
	}
}

// expireFileIn is like expireIn, for a file with a client certificate and its key.
func (s *site) expireFileIn(host, file string, left time.Duration) {
	s.t.Helper()
	text := []byte(s.sh(host, "cat "+file))
	pair, err := tls.X509KeyPair(text, text)
	s.must(err)
	pair.Leaf.NotAfter = time.Now().Add(left)
	script := fmt.Sprintf(`key=$(sed -n '/BEGIN.*KEY/,/END/p' %[1]s) && { cat; echo "$key"; } >%[1]s`, file)
	_, err = s.host(host).Exec(s.t.Context(), script, bytes.NewReader(s.sign(pair.Leaf, s.keyPair(guide[0], "ca"))))
	s.must(err)
}

func (s *site) expireCertificates(hosts ...string) {
	s.t.Helper()
	s.expireIn(-time.Second, "ca", hosts...)
	s.expireIn(-time.Second, "etcd/ca", hosts...)
}

// expireKubeconfigIn changes how long the user's certificate is valid.
func (s *site) expireKubeconfigIn(left time.Duration) {
	s.t.Helper()
	config, err := clientcmd.LoadFromFile(s.path("kubeconfig"))
	s.must(err)
	for _, user := range config.AuthInfos {
		pair, err := tls.X509KeyPair(user.ClientCertificateData, user.ClientKeyData)
		s.must(err)
		pair.Leaf.NotAfter = time.Now().Add(left)
		user.ClientCertificateData = s.sign(pair.Leaf, s.keyPair(guide[0], "ca"))
	}
	s.must(clientcmd.WriteToFile(*config, s.path("kubeconfig")))
}

// renameEtcdCA gives etcd's CA another name, which is how k0s tells a custom one from its own.
func (s *site) renameEtcdCA(name string) {
	s.t.Helper()
	ca := s.keyPair(guide[0], "etcd/ca")
	ca.Leaf.RawSubject, ca.Leaf.Subject.CommonName = nil, name
	text := s.sign(ca.Leaf, ca)
	for _, host := range guide {
		s.sh(host, stopNow)
		s.putCertificate(host, "etcd/ca", text)
	}
	s.expireIn(365*24*time.Hour, "etcd/ca", guide...)
	for _, host := range guide {
		s.sh(host, "systemctl start k0scontroller")
	}
	s.awaitFinding("")
}

const smallQuota = `storage: {etcd: {extraArgs: {quota-backend-bytes: "25165824"}}}` + "\n        telemetry:"

// fillEtcd gives etcd a small quota, and creates objects until it's full.
func (s *site) fillEtcd() {
	s.editFile("telemetry:", smallQuota)
	s.apply(0)
	configMaps := s.api().Client.CoreV1().ConfigMaps("default")
	s.eventually("etcd is full", func(ctx context.Context) error {
		_, err := configMaps.Create(ctx, &corev1.ConfigMap{
			ObjectMeta: metav1.ObjectMeta{GenerateName: "large-"},
			Data:       map[string]string{"data": strings.Repeat("x", 900_000)},
		}, metav1.CreateOptions{})
		if strings.Contains(fmt.Sprint(err), "database space exceeded") {
			return nil
		}
		return fmt.Errorf("the last write returned: %w", err)
	})
}
