package syncer

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"time"

	"golang.org/x/crypto/ssh"
	"golang.org/x/crypto/ssh/knownhosts"

	"github.com/kubectl-ha/kubectl-ha/pkg/lbclient"
)

const connectTimeout = 5 * time.Second

// sshAccess connects to HAProxy hosts. It reads its files each time, because the Secret can change.
type sshAccess struct {
	keyFile, knownHostsFile string
	dial                    func(ctx context.Context, network, address string) (net.Conn, error)
}

func newSSHAccess(keyFile, knownHostsFile string) *sshAccess {
	dialer := &net.Dialer{Timeout: connectTimeout}
	return &sshAccess{keyFile: keyFile, knownHostsFile: knownHostsFile, dial: dialer.DialContext}
}

// open connects to a host's helper. A host key that isn't in known_hosts is an error.
func (a *sshAccess) open(ctx context.Context, lb LoadBalancer) (helper, error) {
	ctx, cancel := context.WithTimeout(ctx, connectTimeout)
	defer cancel()
	client, err := a.connect(ctx, lb)
	if err != nil {
		return nil, fmt.Errorf("connecting to %s: %w", lb, err)
	}
	return lbclient.Client{Client: client}, nil
}

func (a *sshAccess) connect(ctx context.Context, lb LoadBalancer) (*ssh.Client, error) {
	key, err := os.ReadFile(a.keyFile)
	if err != nil {
		return nil, err
	}
	signer, err := ssh.ParsePrivateKey(key)
	if err != nil {
		return nil, fmt.Errorf("reading the key %s: %w", a.keyFile, err)
	}
	check, err := knownhosts.New(a.knownHostsFile)
	if err != nil {
		return nil, fmt.Errorf("reading the host keys: %w", err)
	}
	conn, err := a.dial(ctx, "tcp", lb.Address)
	if err != nil {
		return nil, err
	}
	stop := context.AfterFunc(ctx, func() { conn.Close() })
	config := &ssh.ClientConfig{
		User: lb.User, Auth: []ssh.AuthMethod{ssh.PublicKeys(signer)},
		HostKeyCallback:   explainHostKey(check),
		HostKeyAlgorithms: hostKeyAlgorithms(check, lb.Address, conn.RemoteAddr()),
	}
	connection, channels, requests, err := ssh.NewClientConn(conn, lb.Address, config)
	if !stop() && err != nil {
		err = context.Cause(ctx)
	}
	if err != nil {
		conn.Close()
		return nil, err
	}
	return ssh.NewClient(connection, channels, requests), nil
}

// explainHostKey adds the fix to an error about the host key.
func explainHostKey(check ssh.HostKeyCallback) ssh.HostKeyCallback {
	return func(host string, remote net.Addr, key ssh.PublicKey) error {
		err := check(host, remote, key)
		var mismatch *knownhosts.KeyError
		if !errors.As(err, &mismatch) {
			return err
		}
		got := key.Type() + " " + ssh.FingerprintSHA256(key)
		if len(mismatch.Want) == 0 {
			return fmt.Errorf("the host key of %s is unknown (%s): run kubectl ha apply to update the syncer's "+
				"known_hosts", host, got)
		}
		return fmt.Errorf("the host key of %s has changed to %s, so someone may be intercepting the connection: "+
			"if you reinstalled the host, run kubectl ha apply to update the syncer's known_hosts", host, got)
	}
}

// hostKeyAlgorithms returns the types of the host's known keys. Otherwise, the host could present a key of another
// type, which would look like a changed key.
func hostKeyAlgorithms(check ssh.HostKeyCallback, address string, remote net.Addr) []string {
	var mismatch *knownhosts.KeyError
	if err := check(address, remote, noKey{}); !errors.As(err, &mismatch) {
		return nil
	}
	var algorithms []string
	for _, known := range mismatch.Want {
		if known.Key.Type() == ssh.KeyAlgoRSA {
			algorithms = append(algorithms, ssh.KeyAlgoRSASHA512, ssh.KeyAlgoRSASHA256)
			continue
		}
		algorithms = append(algorithms, known.Key.Type())
	}
	return algorithms
}

// noKey is a key that matches no host.
type noKey struct{}

func (noKey) Type() string                        { return "none" }
func (noKey) Marshal() []byte                     { return nil }
func (noKey) Verify([]byte, *ssh.Signature) error { return errors.New("no key") }
