package k0s

import (
	"context"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"k8s.io/client-go/util/keyutil"

	"github.com/kubectl-ha/kubectl-ha/pkg/pki"
	"github.com/kubectl-ha/kubectl-ha/pkg/shell"
)

// replayingHost runs the first command on this machine, and repeats its output from then on.
type replayingHost struct{ output []byte }

func (h *replayingHost) Query(ctx context.Context, script shell.Command) (_ string, err error) {
	if h.output == nil {
		h.output, err = exec.CommandContext(ctx, "sh", "-c", script.String()).Output()
	}
	return string(h.output), err
}

func TestChallengeKubelet(t *testing.T) {
	if _, err := exec.LookPath("ssh-keygen"); err != nil {
		t.Skip(err)
	}
	certify := func(key []byte) []byte { return must(pki.NewAuthority("system:node:w1", key, time.Now(), time.Hour)) }
	key, other := must(keyutil.MakeEllipticPrivateKeyPEM()), rsaKey()
	for name, c := range map[string]struct {
		file                   []byte
		hasCertificate, hasKey bool
	}{
		"a kubelet's key": {pki.Bundle(certify(key), key), true, true},
		"an RSA key":      {pki.Bundle(certify(other), other), true, true},
		"another key":     {pki.Bundle(certify(key), other), true, false},
		"no key":          {certify(key), false, false},
		"no certificate":  {key, false, false},
		"an empty file":   {nil, false, false},
	} {
		t.Run(name, func(t *testing.T) {
			file, h := t.TempDir()+"/client.pem", &replayingHost{}
			if err := os.WriteFile(file, c.file, 0o644); err != nil {
				t.Fatal(err)
			}
			kubeconfig := []byte("client-certificate: " + file)
			certificate, hasKey, err := ChallengeKubelet(t.Context(), h, kubeconfig)
			if err != nil || (certificate != nil) != c.hasCertificate || hasKey != c.hasKey {
				t.Errorf("got a certificate: %t, its key: %t, %v", certificate != nil, hasKey, err)
			}
			if strings.Contains(string(h.output), "PRIVATE") {
				t.Error("the key has left the host")
			}
			if _, hasKey, _ := ChallengeKubelet(t.Context(), h, kubeconfig); hasKey {
				t.Error("it accepts the response to an earlier challenge")
			}
		})
	}
}
