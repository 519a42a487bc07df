package kube

import (
	"bytes"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"path/filepath"
	"testing"
	"time"

	"k8s.io/client-go/tools/clientcmd"
	clientcmdapi "k8s.io/client-go/tools/clientcmd/api"
)

// newIssuer returns a CA, and a function that creates credentials in the group system:masters.
func newIssuer(t *testing.T) ([]byte, func(user string, days int) *clientcmdapi.AuthInfo) {
	t.Helper()
	public, key, _ := ed25519.GenerateKey(rand.Reader)
	ca := &x509.Certificate{IsCA: true, BasicConstraintsValid: true}
	sign := func(template *x509.Certificate) []byte {
		der, err := x509.CreateCertificate(rand.Reader, template, ca, public, key)
		if err != nil {
			t.Fatal(err)
		}
		return pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})
	}
	der, _ := x509.MarshalPKCS8PrivateKey(key)
	return sign(ca), func(user string, days int) *clientcmdapi.AuthInfo {
		subject := pkix.Name{CommonName: user, Organization: []string{"system:masters"}}
		return &clientcmdapi.AuthInfo{
			ClientCertificateData: sign(&x509.Certificate{Subject: subject, NotAfter: time.Now().AddDate(0, 0, days)}),
			ClientKeyData:         pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der}),
		}
	}
}

func TestOnlyTheAdminIsRenewed(t *testing.T) {
	const admin = "kubernetes-admin"
	ca, issue := newIssuer(t)
	otherCA, issueOther := newIssuer(t)
	fingerprint, _ := Fingerprint(ca)
	config := &clientcmdapi.Config{
		Clusters: map[string]*clientcmdapi.Cluster{
			"ours": {Server: "https://lb", CertificateAuthorityData: ca}, "other": {CertificateAuthorityData: otherCA},
		},
		Contexts:       map[string]*clientcmdapi.Context{"ours": {Cluster: "ours", AuthInfo: "ours"}},
		CurrentContext: "ours",
		AuthInfos: map[string]*clientcmdapi.AuthInfo{
			"ours": issue(admin, -1), "anna": issue("anna", -1), "other": issueOther(admin, -1), "token": {Token: "t"},
		},
	}
	file := filepath.Join(t.TempDir(), "config")
	if err := WriteKubeconfig(file, config); err != nil {
		t.Fatal(err)
	}
	admins := FindAdmins([]string{file, "", "missing", file}, fingerprint)
	if len(admins) != 1 || admins[0].User != "ours" {
		t.Fatalf("got %v", admins)
	}
	for _, c := range []struct {
		offered *clientcmdapi.AuthInfo
		want    bool
	}{{issue(admin, -2), false}, {issueOther(admin, 9), false}, {issue("anna", 9), false}, {issue(admin, 9), true}} {
		config.AuthInfos["ours"] = c.offered
		text, _ := clientcmd.Write(*config)
		if renewed, err := admins[0].Renew(text, fingerprint); err != nil || renewed != c.want {
			t.Errorf("got %v, %v; want %v", renewed, err, c.want)
		}
	}
	after, err := clientcmd.LoadFromFile(file)
	if err != nil {
		t.Fatal(err)
	}
	for name, user := range config.AuthInfos {
		if !bytes.Equal(after.AuthInfos[name].ClientCertificateData, user.ClientCertificateData) {
			t.Errorf("%s has the wrong certificate", name)
		}
	}
}

func TestOnlyOurClusterAndItsAdminGetNewKeys(t *testing.T) {
	const admin = "kubernetes-admin"
	oldCA, issueOld := newIssuer(t)
	newCA, issueNew := newIssuer(t)
	config := func(ca []byte, users map[string]*clientcmdapi.AuthInfo) *clientcmdapi.Config {
		c := clientcmdapi.NewConfig()
		c.AuthInfos, c.CurrentContext = users, "ours"
		for name := range users {
			c.Clusters[name] = &clientcmdapi.Cluster{Server: "https://lb", CertificateAuthorityData: ca}
			c.Contexts[name] = &clientcmdapi.Context{Cluster: name, AuthInfo: name}
		}
		return c
	}
	before := config(oldCA, map[string]*clientcmdapi.AuthInfo{
		"ours": issueOld(admin, 1), "anna": issueOld("anna", 1), "copy": issueOld(admin, 1),
	})
	before.Clusters["copy"].Server = "https://copy"
	file := filepath.Join(t.TempDir(), "config")
	if err := WriteKubeconfig(file, before); err != nil {
		t.Fatal(err)
	}
	offered, _ := clientcmd.Write(*config(newCA, map[string]*clientcmdapi.AuthInfo{"ours": issueNew(admin, 1)}))
	changed, err := RekeyedKubeconfigs([]string{file}, offered, func(_, server string) bool { return server == "https://lb" })
	if err != nil {
		t.Fatal(err)
	}
	if got := changed[file].OutdatedUsers; len(got) != 1 || got[0] != "anna" {
		t.Errorf("the outdated users are %q", got)
	}
	for name, want := range map[string][2]bool{"ours": {true, true}, "anna": {true, false}, "copy": {false, false}} {
		if got := [2]bool{
			bytes.Equal(changed[file].Clusters[name].CertificateAuthorityData, newCA),
			!bytes.Equal(changed[file].AuthInfos[name].ClientKeyData, before.AuthInfos[name].ClientKeyData),
		}; got != want {
			t.Errorf("%s has the new CA and new credentials: got %v, want %v", name, got, want)
		}
	}
}
