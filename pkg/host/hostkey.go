package host

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"os"

	"golang.org/x/crypto/ssh"
	"golang.org/x/crypto/ssh/knownhosts"
)

// UnknownKey is a host key that isn't in any known_hosts file.
type UnknownKey struct {
	Host        string // "root@10.10.0.2:22"
	Address     string // in known_hosts format: "10.10.0.2" or "[10.10.0.2]:2222"
	KeyType     string // "ssh-ed25519"
	Fingerprint string // "SHA256:…"
}

// hostKeys verifies the host key of one hop.
type hostKeys struct {
	hop   hop
	known knownHosts
}

// knownKeys reads the known_hosts files and the file with revoked keys.
func (hop hop) knownKeys() (knownHosts, error) {
	known, err := readKnownHosts(hop.knownHosts)
	if err != nil {
		return nil, err
	}
	if hop.revokedKeys != "" {
		data, err := os.ReadFile(hop.revokedKeys)
		if err != nil {
			return nil, fmt.Errorf("reading RevokedHostKeys from ssh_config: %w", err)
		}
		revoked, err := parseRevokedKeys(hop.revokedKeys, data)
		if err != nil {
			return nil, err
		}
		known = append(known, revoked...)
	}
	return known, nil
}

// parseRevokedKeys parses a RevokedHostKeys file in text format, with a public key on each line.
func parseRevokedKeys(file string, data []byte) (knownHosts, error) {
	if bytes.HasPrefix(data, []byte("SSHKRL\n")) {
		return nil, fmt.Errorf("%s is a binary key revocation list, which isn't supported: "+
			"list the public keys in a text file, and set RevokedHostKeys in ssh_config to it", file)
	}
	var revoked knownHosts
	for n, line := range bytes.Split(data, []byte("\n")) {
		line = bytes.TrimSpace(line)
		if len(line) == 0 || line[0] == '#' {
			continue
		}
		key, _, _, _, err := ssh.ParseAuthorizedKey(line)
		if err != nil {
			return nil, fmt.Errorf("reading revoked host keys: %s:%d: %w", file, n+1, err)
		}
		revoked = append(revoked, knownHost{file: file, line: n + 1, marker: "revoked", key: key})
	}
	return revoked, nil
}

// callback verifies the host key during the SSH handshake.
func (k hostKeys) callback(_ string, _ net.Addr, key ssh.PublicKey) error {
	if k.hop.pinned == nil {
		return k.known.check(k.hop.knownAs(), k.hop.lookupName(), key)
	}
	if !sameKey(k.hop.pinned, key) {
		return fmt.Errorf("the host key of %s is %s %s, but hostKey in the cluster file is %s %s: compare it with "+
			"the host's console, and correct the file", k.hop.address, key.Type(), ssh.FingerprintSHA256(key),
			k.hop.pinned.Type(), ssh.FingerprintSHA256(k.hop.pinned))
	}
	return nil
}

// algorithms returns the host key algorithms for the SSH handshake, in order of preference.
func (k hostKeys) algorithms() []string {
	if k.hop.pinned != nil {
		entry := knownHost{patterns: k.hop.knownAs(), key: k.hop.pinned}
		return knownHosts{entry}.algorithms(k.hop.knownAs())
	}
	return k.known.algorithms(k.hop.knownAs())
}

// accept asks the user about an unknown key, and adds it to known_hosts. The caller then has to connect again, because
// the first connection ended before we sent the host anything.
func (c *Connector) accept(ctx context.Context, hop hop, unknown *unknownKeyError) error {
	c.asking.Lock()
	defer c.asking.Unlock()
	// While this call waited for its turn, the user may have accepted the key for another connection to the same host.
	known, err := hop.knownKeys()
	if err != nil {
		return err
	}
	if known.check(unknown.address, hop.lookupName(), unknown.key) == nil {
		return nil
	}
	if err := ctx.Err(); err != nil {
		return err
	}
	question := UnknownKey{
		Host:        hop.String(),
		Address:     unknown.address,
		KeyType:     unknown.key.Type(),
		Fingerprint: ssh.FingerprintSHA256(unknown.key),
	}
	if len(hop.knownHosts) == 0 { // with "UserKnownHostsFile none" in ssh_config, the key is only for this connection
		return c.confirm(ctx, question, "known_hosts")
	}
	if err := c.confirm(ctx, question, hop.knownHosts[0]); err != nil {
		return err
	}
	return appendKnownHost(hop.knownHosts[0], unknown.address, unknown.key, hop.hashKnownHosts)
}

// confirm asks the user about the key, but only once. The caller has to hold c.asking.
func (c *Connector) confirm(ctx context.Context, key UnknownKey, knownHosts string) error {
	notAccepted := fmt.Errorf("%w: you didn't accept %s %s of %s", ErrUnknownHostKey, key.KeyType, key.Fingerprint,
		key.Address)
	if c.refused[key] {
		return notAccepted
	}
	if c.Confirm == nil {
		return fmt.Errorf("%w: %s has %s %s, and there's no terminal to ask for confirmation: compare the "+
			"fingerprint with the host's console, then run `ssh %s` once, or add the key to %s with ssh-keyscan",
			ErrUnknownHostKey, key.Address, key.KeyType, key.Fingerprint, sshArguments(key), knownHosts)
	}
	yes, err := c.Confirm(ctx, key)
	if err != nil {
		return fmt.Errorf("asking about the host key of %s: %w", key.Host, err)
	}
	if !yes {
		if c.refused == nil {
			c.refused = map[UnknownKey]bool{}
		}
		c.refused[key] = true
		return notAccepted
	}
	return nil
}

// sshArguments returns the arguments with which ssh connects to the host.
func sshArguments(key UnknownKey) string {
	host, port, err := net.SplitHostPort(key.Host)
	if err != nil {
		return key.Host
	}
	if port == "22" {
		return host
	}
	return "-p " + port + " " + host
}

// ErrUnknownHostKey means that a host key isn't in any known_hosts file, and the user didn't accept it.
var ErrUnknownHostKey = errors.New("unknown host key")

// parseHostKey parses hostKey from the cluster file: "ssh-ed25519 AAAA…", as in known_hosts.
func parseHostKey(s string) (ssh.PublicKey, error) {
	key, _, _, _, err := ssh.ParseAuthorizedKey([]byte(s))
	if err != nil {
		return nil, fmt.Errorf("reading hostKey: %w: use the format of known_hosts, such as \"ssh-ed25519 AAAA…\"", err)
	}
	return key, nil
}

// knownAs returns the hop's name in known_hosts.
func (h hop) knownAs() string {
	if h.alias != "" {
		return h.alias // like OpenSSH, without a port
	}
	return knownhosts.Normalize(net.JoinHostPort(h.address, h.portString()))
}

// lookupName returns the name that has to be in a host certificate.
func (h hop) lookupName() string {
	if h.alias != "" {
		return h.alias
	}
	return h.address
}
