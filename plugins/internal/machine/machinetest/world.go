package machinetest

import (
	"bytes"
	"cmp"
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/base64"
	"encoding/pem"
	"fmt"
	"math/big"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/crypto/ssh"

	"github.com/kubectl-ha/kubectl-ha/pkg/config"
	"github.com/kubectl-ha/kubectl-ha/pkg/host"
	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
	"github.com/kubectl-ha/kubectl-ha/pkg/report"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/cli"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
)

// ClusterFile has three controllers, a worker and a load balancer.
const ClusterFile = `apiVersion: k0sctl.k0sproject.io/v1beta1
kind: Cluster
metadata: {name: prod}
spec:
  hosts:
    - {role: controller+worker, noTaints: true, ssh: {address: 10.10.0.2, user: root}}
    - {role: controller+worker, noTaints: true, ssh: {address: 10.10.1.2, user: root}}
    - {role: controller, ssh: {address: 10.10.2.2, user: ops}}
    - {role: worker, ssh: {address: 10.10.20.2, user: root}}
  k0s:
    version: v1.36.3+k0s.2
---
apiVersion: kubectl-ha.io/v1alpha1
kind: LoadBalancer
metadata: {name: control-plane}
spec:
  hosts:
    - ssh: {address: 10.10.4.10, user: root}
`

// World contains the hosts in a cluster file, in memory.
type World struct {
	File     *config.File
	Settings *machine.Settings
	Hosts    map[string]*Conn // by address
	Output   *bytes.Buffer    // progress output

	t   *testing.T
	off []string // addresses
}

// New creates a new host for each one in the file: cp1, cp2, ..., w1, ..., lb1, ...
func New(t *testing.T, file string) *World {
	t.Helper()
	parsed, err := config.Parse("cluster.yaml", []byte(file))
	if err == nil {
		err = parsed.Complete()
	}
	if err != nil {
		t.Fatal(err)
	}
	out := &bytes.Buffer{}
	w := &World{t: t, File: parsed, Hosts: map[string]*Conn{}, Output: out, Settings: &machine.Settings{
		Parallel: 10, Timeout: 50 * time.Millisecond, RequestTimeout: 5 * time.Second,
		Report: report.New(out, report.Options{Mode: report.ModePlain}),
	}}
	add := func(prefix string, i int, conn config.Connection, address string) {
		w.Hosts[address] = NewConn(t, conn, fmt.Sprintf("%s%d", prefix, i+1), address)
	}
	for i, h := range parsed.Cluster.Controllers() {
		add("cp", i, h.Conn, h.Address())
	}
	for i, h := range parsed.Cluster.Workers() {
		add("w", i, h.Conn, h.Address())
	}
	for i, h := range parsed.LoadBalancer.Hosts {
		add("lb", i, h.Conn, h.Address())
	}
	return w
}

// Connect connects to a host. It's a machine.ConnectFunc.
func (w *World) Connect(_ context.Context, conn config.Connection) (machine.Conn, error) {
	h := w.Hosts[conn.Address()]
	if h != nil {
		return h, nil
	}
	err := fmt.Errorf("connecting to %s: no route to host", conn)
	if slices.Contains(w.off, conn.Address()) {
		return nil, &host.UnreachableError{Err: err}
	}
	return nil, err
}

// PowerOff removes a host from Hosts, and returns it. Connecting to it then fails with a *host.UnreachableError.
func (w *World) PowerOff(address string) *Conn {
	h := w.Hosts[address]
	delete(w.Hosts, address)
	w.off = append(w.off, address)
	return h
}

// Machines inspects the hosts in the Cluster document, without what only controllers have.
func (w *World) Machines() []*machine.Machine {
	w.t.Helper()
	var hosts []*machine.Machine
	for _, h := range append(w.File.Cluster.Controllers(), w.File.Cluster.Workers()...) {
		m := &machine.Machine{Entry: h}
		m.Inspect(w.t.Context(), w.Connect, func(context.Context) error {
			m.New = m.Facts.Services[k0s.ControllerService] == ""
			return nil
		})
		if m.Problem != nil {
			w.t.Fatal(m.Problem)
		}
		hosts = append(hosts, m)
	}
	return hosts
}

// Said returns the progress output.
func (w *World) Said() string {
	w.t.Helper()
	if err := w.Settings.Report.Close(); err != nil {
		w.t.Fatal(err)
	}
	return w.Output.String()
}

// ControlPlane turns the hosts with these addresses into members of a running control plane behind the load balancer.
func (w *World) ControlPlane(addresses ...string) {
	for _, address := range addresses {
		h := w.Hosts[address]
		h.State.K0sVersion, h.State.K0sPath = "v1.36.3+k0s.2", k0s.DefaultBinary
		h.State.Services[k0s.ControllerService] = "active"
		h.State.ListeningTCP = map[int]string{8132: "konnectivity-se", 10257: "kube-controller", 10259: "kube-scheduler"}
		h.Files["/var/lib/k0s/pki/ca.crt"] = CA
		h.Files["/var/lib/k0s/etcd/member/snap/db"] = ""
		h.Files[k0s.ConfigPath] = "spec: {api: {address: " + address + ", externalAddress: 10.10.4.10}}\n"
		h.Answer = func(command string) (string, error) {
			if strings.HasSuffix(command, " status -o json") {
				return `{"Version":"v1.36.3+k0s.2","Role":"controller","ClusterConfig":{"spec":{"api":{"externalAddress":"10.10.4.10"}}},` +
					`"K0sVars":{"DataDir":"/var/lib/k0s","StartupConfigPath":"/etc/k0s/k0s.yaml"}}`, nil
			}
			return "", nil
		}
	}
}

// Stop stops k0s on the host.
func (w *World) Stop(address string) {
	w.Hosts[address].State.Services[k0s.ControllerService] = "inactive"
}

// JoinWorker makes the host a worker that joined through the given server.
func (w *World) JoinWorker(address, server, ca string) {
	h := w.Hosts[address]
	h.State.Services[k0s.WorkerService] = "active"
	h.Files["/var/lib/k0s/kubelet.conf"] = "apiVersion: v1\nkind: Config\nclusters:\n- cluster:\n    " +
		"certificate-authority-data: " +
		base64.StdEncoding.EncodeToString([]byte(ca)) + "\n    server: " + server + "\n  name: default-cluster\n" +
		"contexts:\n- context:\n    cluster: default-cluster\n    user: default-auth\n  name: default-context\n" +
		"current-context: default-context\nusers:\n- name: default-auth\n  user: {}\n"
}

// CA and OtherCA are arbitrary PEM blocks. Only their fingerprints matter.
const (
	CA      = "-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n"
	OtherCA = "-----BEGIN CERTIFICATE-----\nBBBB\n-----END CERTIFICATE-----\n"
)

// ExpectProblems checks that there's one problem for each wanted text, in the same order, and that it contains the
// text.
func ExpectProblems(t *testing.T, problems []error, want ...string) {
	t.Helper()
	texts := make([]string, len(problems))
	for i, p := range problems {
		texts[i] = p.Error()
	}
	if len(problems) != len(want) {
		t.Errorf("%d problems, want %d:\n%s", len(problems), len(want), strings.Join(texts, "\n"))
		return
	}
	for i, text := range texts {
		if !strings.Contains(text, want[i]) {
			t.Errorf("problem %d is %q, want one with %q", i+1, text, want[i])
		}
	}
}

// ClientCertificate returns a certificate that expires in this many days.
func ClientCertificate(t *testing.T, days int) string {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	end := time.Now().Add(time.Duration(days) * 24 * time.Hour)
	template := &x509.Certificate{SerialNumber: big.NewInt(1), NotBefore: end.AddDate(-1, 0, 0), NotAfter: end}
	der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	if err != nil {
		t.Fatal(err)
	}
	return string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}))
}

// HeldLock is the error for a lock that another command holds.
func HeldLock() error {
	return &host.LockedError{Host: "root@10.10.0.2:22", Path: cli.LockPath, Holder: "anna@laptop, process 1", PID: "2"}
}

// Authority is a CA that can sign certificates.
type Authority struct {
	PEM string

	t           *testing.T
	certificate *x509.Certificate
	key         *ecdsa.PrivateKey
}

// NewAuthority returns a new CA.
func NewAuthority(t *testing.T) *Authority {
	t.Helper()
	a := &Authority{t: t, certificate: &x509.Certificate{IsCA: true, BasicConstraintsValid: true}}
	a.PEM, a.key = a.sign(a.certificate)
	return a
}

func (a *Authority) sign(template *x509.Certificate) (string, *ecdsa.PrivateKey) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		a.t.Fatal(err)
	}
	der, err := x509.CreateCertificate(rand.Reader, template, a.certificate, key.Public(), cmp.Or(a.key, key))
	if err != nil {
		a.t.Fatal(err)
	}
	return string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})), key
}

// credentials returns a signed certificate and its key in PEM.
func (a *Authority) credentials(subject pkix.Name) (certificate, key string) {
	certificate, private := a.sign(&x509.Certificate{Subject: subject})
	der, err := x509.MarshalECPrivateKey(private)
	if err != nil {
		a.t.Fatal(err)
	}
	return certificate, string(pem.EncodeToMemory(&pem.Block{Type: "EC PRIVATE KEY", Bytes: der}))
}

// Kubeconfig returns a kubeconfig for a user in this group, which trusts the given CA.
func (a *Authority) Kubeconfig(group, ca string) string {
	certificate, key := a.credentials(pkix.Name{Organization: []string{group}})
	encode := func(text string) string { return base64.StdEncoding.EncodeToString([]byte(text)) }
	return fmt.Sprintf(`current-context: k0s
contexts: [{name: k0s, context: {cluster: k0s, user: k0s}}]
clusters: [{name: k0s, cluster: {server: "https://localhost:6443", certificate-authority-data: %s}}]
users: [{name: k0s, user: {client-certificate-data: %s, client-key-data: %s}}]
`, encode(ca), encode(certificate), encode(key))
}

// KubeletFile has a kubelet's client certificate, followed by its key.
const KubeletFile = "/var/lib/k0s/kubelet/pki/kubelet-client-current.pem"

// Certify gives the kubelet of a joined worker the credentials for a Node.
func (a *Authority) Certify(h *Conn, node string) {
	certificate, key := a.credentials(pkix.Name{CommonName: "system:node:" + node})
	const kubeconfig = "/var/lib/k0s/kubelet.conf"
	h.Files[KubeletFile] = certificate + key
	h.Files[kubeconfig] = strings.Replace(h.Files[kubeconfig], "user: {}", "user:\n    client-certificate: "+KubeletFile, 1)
}

// signChallenge answers k0s.ChallengeKubelet, like ssh-keygen.
func (h *Conn) signChallenge(script string) (string, error) {
	credentials, _ := h.content(KubeletFile)
	certificate, key := pem.Decode(credentials)
	if certificate == nil {
		return "", nil
	}
	_, challenge, _ := strings.Cut(script, "set -- '")
	public, _, _, _, err := ssh.ParseAuthorizedKey([]byte(challenge))
	if err != nil {
		return "", err
	}
	signer, err := ssh.ParsePrivateKey(key)
	if err != nil {
		return "", err
	}
	signed := &ssh.Certificate{Key: public, ValidBefore: ssh.CertTimeInfinity}
	err = signed.SignCert(rand.Reader, signer)
	return string(pem.EncodeToMemory(certificate)) + string(ssh.MarshalAuthorizedKey(signed)), err
}
