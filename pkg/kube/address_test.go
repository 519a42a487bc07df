package kube

import (
	"encoding/pem"
	"path/filepath"
	"testing"

	clientcmdapi "k8s.io/client-go/tools/clientcmd/api"
)

func TestMovedKubeconfigs(t *testing.T) {
	ours := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: []byte("ours")})
	other := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: []byte("other")})
	content := clientcmdapi.NewConfig()
	content.Clusters = map[string]*clientcmdapi.Cluster{
		"ours":  {Server: "https://10.0.0.1:6443", CertificateAuthorityData: ours},
		"copy":  {Server: "https://10.0.0.2:6443", CertificateAuthorityData: ours},
		"other": {Server: "https://10.0.0.1:6443", CertificateAuthorityData: other},
	}
	file := filepath.Join(t.TempDir(), "config")
	if err := WriteKubeconfig(file, content); err != nil {
		t.Fatal(err)
	}
	ca, _ := Fingerprint(ours)
	moved := MovedKubeconfigs([]string{file}, ca, []string{"10.0.0.1"}, "fd00::1")[file]
	for name, want := range map[string]string{
		"ours": "https://[fd00::1]:6443", "copy": "https://10.0.0.2:6443", "other": "https://10.0.0.1:6443",
	} {
		if got := moved.Clusters[name].Server; got != want {
			t.Errorf("%s has the server %s, want %s", name, got, want)
		}
	}
}
