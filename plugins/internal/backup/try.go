package backup

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"fmt"
	"io"
	mathrand "math/rand/v2"
	"net"
	"text/tabwriter"
	"time"

	"k8s.io/client-go/rest"
	"k8s.io/client-go/util/keyutil"

	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
)

// Try starts the backup on a controller, reads every Secret, and counts the objects. encryption is the API server's
// EncryptionConfiguration, or nil. If the host has too little memory or disk space, it returns k0s.ErrNoRoom.
func (f *File) Try(ctx context.Context, s *machine.Settings, m *machine.Machine,
	encryption []byte) (counts []kube.Count, err error) {
	if err := m.K0s.CheckTrial(ctx, f.Backup); err != nil {
		return nil, m.At(err)
	}
	trial := k0s.Trial{
		Encryption: encryption, APIFlags: f.Settings.StorageFlags(), Port: freePorts(m.Facts.ListeningTCP),
		Limit: 2 * s.Timeout,
	}
	if trial.Certificate, trial.Key, err = newIdentity(time.Now()); err != nil {
		return nil, err
	}
	api, err := kube.ConnectTo(&rest.Config{
		Host: fmt.Sprintf("https://127.0.0.1:%d", trial.Port), Dial: m.Conn.DialContext,
		TLSClientConfig: rest.TLSClientConfig{CAData: trial.Certificate, CertData: trial.Certificate, KeyData: trial.Key},
	})
	if err != nil {
		return nil, err
	}
	defer api.Close()
	err = m.K0s.Try(ctx, f.Backup, f.Reader(), trial, func(ctx context.Context) error {
		// Without the right key, the API server never gets ready.
		err := s.Await(ctx, "the backup's API server responds", func(ctx context.Context) error {
			_, err := kube.ServerVersion(ctx, api.Client.Discovery().RESTClient())
			return err
		})
		if err != nil {
			return err
		}
		if err := api.ReadSecrets(ctx); err != nil {
			return fmt.Errorf("the backup's Secrets are unreadable: %w: use a backup with the right encryption key", err)
		}
		counts, err = api.Inventory(ctx)
		return err
	})
	return counts, m.At(err)
}

// Encryption returns the backup's EncryptionConfiguration, or nil if it has none.
func (f *File) Encryption() []byte { return f.ConfigFiles[f.Settings.EncryptionConfig()].Content }

// freePorts returns the first of three free ports. They're below those of NodePorts and of outgoing connections.
func freePorts(listening map[int]string) int {
	for {
		first, taken := 20_000+mathrand.N(9_000), false
		for port := range listening {
			taken = taken || port >= first && port < first+3
		}
		if !taken {
			return first
		}
	}
}

// newIdentity returns the certificate and the key of a trial. It allows for wrong clocks.
func newIdentity(now time.Time) (certificate, private []byte, err error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, nil, err
	}
	template := &x509.Certificate{
		Subject:   pkix.Name{CommonName: "kubectl-ha", Organization: []string{"system:masters"}},
		NotBefore: now.AddDate(-1, 0, 0), NotAfter: now.AddDate(1, 0, 0), IPAddresses: []net.IP{{127, 0, 0, 1}},
		IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign | x509.KeyUsageDigitalSignature,
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
	}
	certificate, err = x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	if err != nil {
		return nil, nil, err
	}
	private, err = keyutil.MarshalPrivateKeyToPEM(key)
	return pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: certificate}), private, err
}

// PrintCounts prints a table with a row for each kind, and a column for each inventory.
func PrintCounts(out io.Writer, headings []string, inventories ...[]kube.Count) {
	table := tabwriter.NewWriter(out, 0, 0, 3, ' ', 0)
	fmt.Fprint(table, "  KIND")
	for _, heading := range headings {
		fmt.Fprint(table, "\t", heading)
	}
	for row, count := range inventories[0] {
		fmt.Fprint(table, "\n  ", count.Kind)
		for _, inventory := range inventories {
			fmt.Fprint(table, "\t", inventory[row].Objects)
		}
	}
	fmt.Fprintln(table)
	_ = table.Flush() // like other output, it can't be repeated
}
