package host

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"os"
	"slices"
	"strings"

	"golang.org/x/crypto/ssh"
	"golang.org/x/crypto/ssh/agent"
)

// identities are the private keys for one hop, with their names for error messages.
type identities struct {
	signers []ssh.Signer
	names   []string // "/home/a/.ssh/id_ed25519", "agent: a@laptop"
	skipped []string // keys that can't be used, with the reasons
	closers []io.Closer
	offered int // number of signers that the host has seen
}

// authMethod offers the keys in order, and counts them.
func (i *identities) authMethod() ssh.AuthMethod {
	signers := slices.Clone(i.signers)
	for n, signer := range signers {
		if with, ok := signer.(ssh.AlgorithmSigner); ok { // all of x/crypto's are
			signers[n] = &offeredKey{with, func() { i.offered = max(i.offered, n+1) }}
		}
	}
	return ssh.PublicKeys(signers...)
}

// offeredKey reports when the SSH client needs its public key, which is right before it offers that to the host.
type offeredKey struct {
	ssh.AlgorithmSigner
	report func()
}

func (k *offeredKey) PublicKey() ssh.PublicKey {
	k.report()
	return k.AlgorithmSigner.PublicKey()
}

// untried returns the names of the keys that were left when the host ended the login.
func (i *identities) untried() []string {
	if i.offered == 0 { // the host accepts no keys at all
		return nil
	}
	return slices.Compact(slices.Clone(i.names[i.offered:]))
}

func (i *identities) add(name string, signer ssh.Signer) {
	i.signers = append(i.signers, signer)
	i.names = append(i.names, name)
}

func (i *identities) close() {
	for _, c := range i.closers {
		c.Close()
	}
}

// describe lists the keys, for the error after a failed login.
func (i *identities) describe() string {
	text := "no key found"
	if len(i.names) > 0 {
		text = "tried " + strings.Join(slices.Compact(slices.Clone(i.names)), ", ")
	}
	if len(i.skipped) > 0 {
		text += "; can't use " + strings.Join(i.skipped, ", ")
	}
	return text
}

// unlocker decrypts a private key file that has a passphrase.
type unlocker func(path string, data []byte) (ssh.Signer, error)

// identities returns the private keys for a hop. If the cluster file has a keyPath for it, that's the only one.
// Otherwise, it uses the identity files from ssh_config or ssh's defaults, the SSH agent's keys, and the other hosts'
// keys from the cluster file. These come last, because sshd only accepts a few attempts (MaxAuthTries).
//
// If a key has a passphrase and the SSH agent has that key, it uses the agent. Otherwise, it tries such keys last, and
// only asks for the passphrase after the host has accepted the key.
func (c *Connector) identities(hop hop, unlock unlocker) (*identities, error) {
	ids := &identities{}
	held := ids.agentKeys(hop.agent)
	if hop.keyPath != "" {
		signers, err := fileSigners(hop.keyPath, held, unlock)
		if err != nil {
			ids.close()
			return nil, fmt.Errorf("using key %s: %w", hop.keyPath, err)
		}
		for _, s := range signers {
			ids.add(hop.keyPath, s)
		}
		return ids, nil
	}
	locked := &identities{}
	addFile := func(path string) {
		signers, err := fileSigners(path, held, unlock)
		if err != nil {
			if !errors.Is(err, fs.ErrNotExist) { // most of ssh's default identity files don't exist
				ids.skipped = append(ids.skipped, fmt.Sprintf("%s: %v", path, err))
			}
			return
		}
		for _, s := range signers {
			if _, ok := s.(*lockedKey); ok {
				locked.add(path, s)
			} else if !ids.has(s.PublicKey()) {
				ids.add(path, s)
			}
		}
	}
	for _, path := range hop.identities {
		addFile(path)
	}
	if !hop.identitiesOnly {
		for _, k := range held {
			if !ids.has(k.signer.PublicKey()) {
				ids.add("agent: "+k.comment, k.signer)
			}
		}
	}
	for _, path := range hop.otherKeys {
		addFile(path)
	}
	ids.signers = append(ids.signers, locked.signers...)
	ids.names = append(ids.names, locked.names...)
	return ids, nil
}

func (i *identities) has(key ssh.PublicKey) bool {
	for _, s := range i.signers {
		if sameKey(s.PublicKey(), key) {
			return true
		}
	}
	return false
}

// agentKey is a key in the SSH agent.
type agentKey struct {
	comment string
	signer  ssh.Signer
}

// agentKeys returns the SSH agent's keys. If the agent isn't reachable, that's not an error, because the key files may
// be enough.
func (i *identities) agentKeys(socket string) []agentKey {
	if socket == "" {
		return nil
	}
	conn, err := net.Dial("unix", socket)
	if err != nil {
		i.skipped = append(i.skipped, fmt.Sprintf("agent: %v", err))
		return nil
	}
	i.closers = append(i.closers, conn)
	client := agent.NewClient(conn)
	signers, err := client.Signers()
	if err != nil {
		i.skipped = append(i.skipped, fmt.Sprintf("agent: %v", err))
		return nil
	}
	comments := map[string]string{}
	if keys, err := client.List(); err == nil {
		for _, k := range keys {
			comments[string(k.Marshal())] = k.Comment
		}
	}
	held := make([]agentKey, len(signers))
	for n, s := range signers {
		held[n] = agentKey{comment: comments[string(s.PublicKey().Marshal())], signer: s}
	}
	return held
}

// fileSigners returns the key in a file. Its certificates come first: PATH-cert.pub, and those in the SSH agent.
func fileSigners(path string, held []agentKey, unlock unlocker) ([]ssh.Signer, error) {
	data, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	if public, _, _, _, err := ssh.ParseAuthorizedKey(data); err == nil {
		if signer := find(held, public); signer != nil {
			return withCertificates(path, signer, held), nil
		}
		if certified := agentCertificates(held, public); len(certified) > 0 {
			return certified, nil
		}
		return nil, errors.New("it's a public key, and the SSH agent doesn't have the private key: run ssh-add")
	}
	signer, err := privateSigner(path, data, held, unlock)
	if err != nil {
		return nil, err
	}
	return withCertificates(path, signer, held), nil
}

// withCertificates returns the certificates of a file's key, followed by that key.
func withCertificates(path string, signer ssh.Signer, held []agentKey) []ssh.Signer {
	signers := append(agentCertificates(held, signer.PublicKey()), signer)
	data, _ := os.ReadFile(path + "-cert.pub") // most keys have none
	key, _, _, _, _ := ssh.ParseAuthorizedKey(data)
	cert, ok := key.(*ssh.Certificate)
	if !ok || find(held, cert) != nil {
		return signers
	}
	certified, err := ssh.NewCertSigner(cert, signer)
	if err != nil {
		return signers
	}
	return slices.Insert(signers, 0, certified)
}

// agentCertificates returns the SSH agent's certificates for a key.
func agentCertificates(held []agentKey, public ssh.PublicKey) []ssh.Signer {
	var signers []ssh.Signer
	for _, k := range held {
		key, _ := ssh.ParsePublicKey(k.signer.PublicKey().Marshal()) // the agent's keys have a type of their own
		if cert, ok := key.(*ssh.Certificate); ok && sameKey(cert.Key, public) {
			signers = append(signers, k.signer)
		}
	}
	return signers
}

// privateSigner returns the private key in a file's content.
func privateSigner(path string, data []byte, held []agentKey, unlock unlocker) (ssh.Signer, error) {
	signer, err := ssh.ParsePrivateKey(data)
	if err == nil {
		return signer, nil
	}
	var missing *ssh.PassphraseMissingError
	if !errors.As(err, &missing) {
		return nil, fmt.Errorf("it isn't a private key in OpenSSH or PEM format: %w", err)
	}
	public := missing.PublicKey // only files in OpenSSH's own format contain it unencrypted
	if public == nil {
		if line, err := os.ReadFile(path + ".pub"); err == nil {
			public, _, _, _, _ = ssh.ParseAuthorizedKey(line)
		}
	}
	if public != nil {
		if signer := find(held, public); signer != nil {
			return signer, nil
		}
		return &lockedKey{public: public, unlock: func() (ssh.Signer, error) { return unlock(path, data) }}, nil
	}
	return unlock(path, data)
}

func find(held []agentKey, public ssh.PublicKey) ssh.Signer {
	for _, k := range held {
		if sameKey(k.signer.PublicKey(), public) {
			return k.signer
		}
	}
	return nil
}

// lockedKey is a private key with a passphrase. It asks for the passphrase at its first use, which is after a host has
// accepted the public key.
type lockedKey struct {
	public ssh.PublicKey
	unlock func() (ssh.Signer, error)
}

func (k *lockedKey) PublicKey() ssh.PublicKey { return k.public }

func (k *lockedKey) Sign(rand io.Reader, data []byte) (*ssh.Signature, error) {
	signer, err := k.unlock()
	if err != nil {
		return nil, err
	}
	return signer.Sign(rand, data)
}

// SignWithAlgorithm allows signatures with SHA-2 for RSA keys.
func (k *lockedKey) SignWithAlgorithm(rand io.Reader, data []byte, algorithm string) (*ssh.Signature, error) {
	signer, err := k.unlock()
	if err != nil {
		return nil, err
	}
	with, ok := signer.(ssh.AlgorithmSigner)
	if !ok {
		return nil, fmt.Errorf("a %s key can't sign with %s", k.public.Type(), algorithm)
	}
	return with.SignWithAlgorithm(rand, data, algorithm)
}

// lockedError means that a private key couldn't be decrypted. Its type distinguishes it from the errors of the SSH
// handshake.
type lockedError struct{ cause error }

func (e *lockedError) Error() string { return e.cause.Error() }
func (e *lockedError) Unwrap() error { return e.cause }

// unlocked is the result of decrypting a key file.
type unlocked struct {
	signer ssh.Signer
	err    error
}

// passphraseTries is how often we ask for a passphrase, like ssh.
const passphraseTries = 3

// unlock asks for the passphrase of a key file and decrypts it. It only does that once for each file, even if many
// hosts accept the key.
func (c *Connector) unlock(ctx context.Context, path string, data []byte) (ssh.Signer, error) {
	c.asking.Lock()
	defer c.asking.Unlock()
	if known, ok := c.unlocked[path]; ok {
		return known.signer, known.err
	}
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	if c.Passphrase == nil {
		return nil, &lockedError{fmt.Errorf("it has a passphrase, and there's no terminal to ask for it: run "+
			"`ssh-add %s`", path)}
	}
	signer, err := c.askPassphrase(ctx, path, data)
	if err != nil {
		err = &lockedError{err}
	}
	if ctx.Err() == nil {
		if c.unlocked == nil {
			c.unlocked = map[string]unlocked{}
		}
		c.unlocked[path] = unlocked{signer, err}
	}
	return signer, err
}

func (c *Connector) askPassphrase(ctx context.Context, path string, data []byte) (ssh.Signer, error) {
	for try := 1; ; try++ {
		passphrase, err := c.Passphrase(ctx, path)
		if err != nil {
			return nil, fmt.Errorf("reading its passphrase: %w", err)
		}
		signer, err := ssh.ParsePrivateKeyWithPassphrase(data, passphrase)
		if err == nil {
			return signer, nil
		}
		if try == passphraseTries || !errors.Is(err, x509.IncorrectPasswordError) {
			return nil, fmt.Errorf("decrypting it with the passphrase: %w", err)
		}
	}
}
