package k0s

import (
	"context"
	"crypto/x509"
	"encoding/base64"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"regexp"
	"time"

	"k8s.io/client-go/util/cert"

	"github.com/kubectl-ha/kubectl-ha/pkg/pki"
	"github.com/kubectl-ha/kubectl-ha/pkg/shell"
)

// serverPattern matches the line with the API server's URL in a kubeconfig from k0s. Its groups are the text before the
// URL, the URL, and the text after it.
var serverPattern = regexp.MustCompile(`(?m)^([ \t]*server:[ \t]+["']?)([^\s"'#]+)(["']?[ \t]*(?:[ \t]#.*)?\r?)$`)

func (n *Instance) kubeletConfig() string { return path.Join(n.dataDir(), "kubelet.conf") }

// KubeletFiles returns the kubelet's kubeconfig and its certificates. Without them, k0s requests new ones.
func (f Folders) KubeletFiles() []string {
	n := Instance{DataDir: f.Data, KubeletRootDir: f.Kubelet}
	return []string{n.kubeletConfig(), n.kubeletFile("client"), n.kubeletFile("server")}
}

// KubeletKubeconfig returns the kubeconfig of the host's kubelet, or nil if the kubelet hasn't joined yet.
func (n *Instance) KubeletKubeconfig(ctx context.Context) ([]byte, error) {
	data, err := n.Conn.ReadFile(ctx, n.kubeletConfig())
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("reading the kubelet's kubeconfig: %w", err)
	}
	return data, nil
}

// credentialsPattern matches the path of the file with the kubelet's client certificate and key.
var credentialsPattern = regexp.MustCompile(`(?m)^[ \t]*client-certificate:[ \t]+(/.*)$`)

func credentialsFile(kubeconfig []byte) (string, error) {
	match := credentialsPattern.FindSubmatch(kubeconfig)
	if match == nil {
		return "", errors.New("reading the kubelet's kubeconfig: it has no client certificate")
	}
	return string(match[1]), nil
}

// signChallenge prints the certificates in the file $path, unless that has no key. It also answers the pki.Challenge in $1,
// if it can. It prefers /dev/shm, because the disk may be full.
const signChallenge = shell.FileFunctions + `open_file "$path" && grep -q '^-----END .*PRIVATE KEY-' "$opened" || exit 0
` + printChain + `
folder=$(mktemp -d -p /dev/shm || mktemp -d) || exit 0
trap 'rm -f -- "$folder"/*.pub; rmdir -- "$folder"' EXIT
trap 'exit 1' HUP INT TERM PIPE
printf %s "$1" >"$folder/challenge.pub"
` + printKey + ` | ssh-keygen -q -P '' -s /dev/stdin -I kubectl-ha "$folder/challenge.pub" || exit 0
cat "$folder/challenge-cert.pub"`

// ChallengeKubelet returns the client certificate that a kubelet's kubeconfig names, or nil if it or its key is missing.
// It also reports whether the host has proved that it has the key. Every kubelet can read the certificates of the others.
func ChallengeKubelet(ctx context.Context, conn Querier, kubeconfig []byte) (_ *x509.Certificate, hasKey bool, err error) {
	file, err := credentialsFile(kubeconfig)
	if err != nil {
		return nil, false, err
	}
	challenge, err := pki.NewChallenge()
	if err != nil {
		return nil, false, err
	}
	out, err := conn.Query(ctx, shell.Script(signChallenge, string(challenge)).With("path", file))
	chain, invalid := cert.ParseCertsPEM([]byte(out))
	if err != nil || invalid != nil {
		return nil, false, err
	}
	return chain[0], challenge.Verify(chain[0], []byte(out)), nil
}

// authorityPattern matches the line with the CA in a kubeconfig from k0s. Its group is the indentation.
var authorityPattern = regexp.MustCompile(`(?m)^([ \t]*)certificate-authority(?:-data)?:.*$`)

// SetKubeletAuthority changes the CA that the kubelet trusts, both as a client and as a server. It takes effect when k0s
// restarts. If the kubelet hasn't joined, it does nothing.
func (n *Instance) SetKubeletAuthority(ctx context.Context, ca []byte) error {
	kubeconfig, err := n.KubeletKubeconfig(ctx)
	if err != nil || kubeconfig == nil {
		return err
	}
	line := "${1}certificate-authority-data: " + base64.StdEncoding.EncodeToString(ca)
	return n.Conn.WriteFile(ctx, n.kubeletConfig(), authorityPattern.ReplaceAll(kubeconfig, []byte(line)), 0)
}

// printCertificates leaves out the key in the file $path. It prints nothing if there's no such file.
const printCertificates = shell.FileFunctions + `open_file "$path" || exit 0
` + printChain

const printChain = `sed -n '/^-----BEGIN CERTIFICATE-/,/^-----END /p' "$opened"`

// printKey is for pipes and files on the host. A kubelet's key never leaves it.
const printKey = `sed -n '/^-----BEGIN .*PRIVATE KEY-/,/^-----END /p' "$opened"`

// replaceCertificate keeps the key in the file $path, and the link to it, which the kubelet needs.
const replaceCertificate = shell.FileFunctions + `set -e
open_file "$path"
begin_file
umask 077
[ "$(` + printChain + `)" = "$previous" ] ||
	fail "the kubelet has just replaced its key: try again"
{ printf %s "$certificate"; ` + printKey + `; } >"$part"
end_file`

// KubeletCertificate returns the kubelet's client certificate, without its key.
func (n *Instance) KubeletCertificate(ctx context.Context) ([]byte, error) {
	out, err := n.Conn.Output(ctx, shell.Script(printCertificates).With("path", n.kubeletFile("client")), nil)
	return []byte(out), err
}

func (n *Instance) kubeletFile(role string) string {
	return path.Join(n.kubeletRoot(), "pki", "kubelet-"+role+"-current.pem")
}

// CertifyKubelet gives the kubelet's keys new certificates for a Node: see pki.Authority.Kubelet. The kubelet reads them
// when it starts. The time is on the host's clock.
func (n *Instance) CertifyKubelet(ctx context.Context, ca pki.Authority, node string, now time.Time) error {
	usages := map[string]x509.ExtKeyUsage{"client": x509.ExtKeyUsageClientAuth, "server": x509.ExtKeyUsageServerAuth}
	for _, role := range []string{"server", "client"} { // the next run only looks at the client's
		file := n.kubeletFile(role)
		previous, err := n.Conn.Output(ctx, shell.Script(printCertificates).With("path", file), nil)
		if err == nil && previous == "" && role == "server" { // the kubelet requests one
			continue
		}
		var certificate []byte
		if err == nil {
			certificate, err = ca.Kubelet([]byte(previous), node, usages[role], now)
		}
		if err == nil {
			script := shell.Script(replaceCertificate).With("path", file).With("previous", previous)
			_, err = n.Conn.Output(ctx, script.With("certificate", string(certificate)), nil)
		}
		if err != nil {
			return fmt.Errorf("renewing %s: %w", file, err)
		}
	}
	return nil
}

// RestartKubelet terminates the kubelet, if it's running. k0s starts it again within seconds, and pods keep running.
func (n *Instance) RestartKubelet(ctx context.Context) error {
	if _, err := n.Conn.Output(ctx, terminate("kubelet"), nil); err != nil {
		return fmt.Errorf("restarting the kubelet: %w", err)
	}
	return nil
}

// DeleteUnusedBridge deletes kube-router's bridge, or fails if pods use it. A new Node gets other addresses for its pods,
// and none of them could start while the bridge has a previous one.
func (n *Instance) DeleteUnusedBridge(ctx context.Context) error {
	const script = `ports=$(ls /sys/class/net/kube-bridge/brif 2>/dev/null) || exit 0
[ -z "$ports" ] || { echo "pods of the deleted Node still use it: reboot the host" >&2; exit 1; }
ip link delete kube-bridge`
	if _, err := n.Conn.Output(ctx, shell.Script(script), nil); err != nil {
		return fmt.Errorf("deleting kube-router's bridge: %w", err)
	}
	return nil
}

// KubeletServer returns the API server's URL in a kubelet's kubeconfig.
func KubeletServer(kubeconfig []byte) (string, error) {
	match := serverPattern.FindSubmatch(kubeconfig)
	if match == nil {
		return "", errors.New("reading the kubelet's kubeconfig: it has no server")
	}
	return string(match[2]), nil
}

// SetKubeletServer changes the API server's URL in the kubelet's kubeconfig. It takes effect when k0s restarts.
func (n *Instance) SetKubeletServer(ctx context.Context, server string) error {
	data, err := n.Conn.ReadFile(ctx, n.kubeletConfig())
	if err != nil {
		return fmt.Errorf("changing the kubelet's API server: %w", err)
	}
	if _, err := KubeletServer(data); err != nil {
		return fmt.Errorf("changing the kubelet's API server: %w", err)
	}
	if err := n.Conn.WriteFile(ctx, n.kubeletConfig(), withServer(data, server), 0); err != nil {
		return fmt.Errorf("changing the kubelet's API server: %w", err)
	}
	return nil
}

// withServer replaces the API server's URL in a kubeconfig, and nothing else.
func withServer(kubeconfig []byte, server string) []byte {
	return serverPattern.ReplaceAllFunc(kubeconfig, func(line []byte) []byte {
		match := serverPattern.FindSubmatch(line)
		return append(append(append([]byte{}, match[1]...), server...), match[3]...)
	})
}

// RemoveKubelet cleans up a controller that no longer runs a kubelet. It kills the containers, which outlive k0s, and
// deletes no files of pods or volumes.
//
// It deletes the kubelet's credentials, because k0s would use them again even if they've expired (k0s v1.36.3,
// pkg/component/worker/utils.go). Like `k0s reset`, it deletes kube-router's bridge, because a new Node gets other
// addresses for its pods.
func (n *Instance) RemoveKubelet(ctx context.Context) error {
	if err := n.KillContainers(ctx); err != nil {
		return err
	}
	pki := path.Join(n.kubeletRoot(), "pki")
	command := shell.Format("ip link delete kube-bridge 2>/dev/null; rm -f -- %s %s %s/kubelet-client-*.pem",
		containerdSocket, n.kubeletConfig(), pki)
	if _, err := n.Conn.Output(ctx, command, nil); err != nil {
		return fmt.Errorf("deleting the kubelet's credentials: %w", err)
	}
	return nil
}
