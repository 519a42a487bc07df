package host

import (
	"bufio"
	"bytes"
	"crypto/hmac"
	"crypto/sha1"
	"encoding/base64"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/crypto/ssh"
	"golang.org/x/crypto/ssh/knownhosts"

	"github.com/kubectl-ha/kubectl-ha/pkg/shell"
)

// knownHosts are the entries of all known_hosts files, in order.
//
// We don't use x/crypto's knownhosts package to verify keys. It rejects the whole file if it can't parse a line, for
// example one with a new key type. It also treats the key in a @cert-authority line as a host key. We skip lines that
// we can't parse, like OpenSSH. That's safe, because the host's key is then unknown.
type knownHosts []knownHost

type knownHost struct {
	file     string
	line     int
	marker   string // "", "cert-authority" or "revoked"
	patterns string // first field: names, wildcards and negations, or one hashed name
	key      ssh.PublicKey
}

// changedKeyError means that known_hosts has another key for the host.
type changedKeyError struct {
	address string
	key     ssh.PublicKey
	known   []knownHost
}

func (e *changedKeyError) Error() string {
	var b strings.Builder
	fmt.Fprintf(&b, "the host key of %s has changed: the host has %s %s, but ",
		e.address, e.key.Type(), ssh.FingerprintSHA256(e.key))
	for i, k := range e.known {
		if i > 0 {
			b.WriteString(", ")
		}
		fmt.Fprintf(&b, "%s:%d has %s %s", k.file, k.line, k.key.Type(), ssh.FingerprintSHA256(k.key))
	}
	fmt.Fprintf(&b, ". Someone may be intercepting the connection. If you reinstalled the host, run: ssh-keygen -f "+
		"%s -R %s", shell.Quote(e.known[0].file), shell.Quote(e.address))
	return b.String()
}

// revokedKeyError means that the host's key is revoked.
type revokedKeyError struct {
	address string
	key     ssh.PublicKey
	file    string
	line    int
}

func (e *revokedKeyError) Error() string {
	return fmt.Sprintf("the host key of %s, %s %s, is revoked in %s:%d: create new host keys on the host",
		e.address, e.key.Type(), ssh.FingerprintSHA256(e.key), e.file, e.line)
}

// unknownKeyError means that no known_hosts file has an entry for the host.
type unknownKeyError struct {
	address string
	key     ssh.PublicKey
}

func (e *unknownKeyError) Error() string {
	return fmt.Sprintf("the host key of %s is unknown: %s %s", e.address, e.key.Type(), ssh.FingerprintSHA256(e.key))
}

// readKnownHosts reads the files, and skips those that don't exist.
func readKnownHosts(files []string) (knownHosts, error) {
	var all knownHosts
	for _, file := range files {
		data, err := os.ReadFile(file)
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err != nil {
			return nil, fmt.Errorf("reading known_hosts: %w", err)
		}
		all = append(all, parseKnownHosts(file, data)...)
	}
	return all, nil
}

func parseKnownHosts(file string, data []byte) knownHosts {
	var entries knownHosts
	lines := bufio.NewScanner(bytes.NewReader(data))
	lines.Buffer(nil, len(data)+1)
	for n := 1; lines.Scan(); n++ {
		fields := strings.Fields(lines.Text())
		if len(fields) == 0 || strings.HasPrefix(fields[0], "#") {
			continue
		}
		entry := knownHost{file: file, line: n}
		if marker, ok := strings.CutPrefix(fields[0], "@"); ok {
			if marker != "cert-authority" && marker != "revoked" {
				continue
			}
			entry.marker, fields = marker, fields[1:]
		}
		if len(fields) < 3 {
			continue
		}
		entry.patterns = fields[0]
		blob, err := base64.StdEncoding.DecodeString(fields[2])
		if err != nil {
			continue
		}
		if entry.key, err = ssh.ParsePublicKey(blob); err != nil || entry.key.Type() != fields[1] {
			continue
		}
		entries = append(entries, entry)
	}
	return entries
}

// matches reports whether the entry applies to an address in known_hosts format: "name" for port 22, or "[name]:port".
func (k knownHost) matches(address string) bool {
	address = strings.ToLower(address)
	if strings.HasPrefix(k.patterns, "|") {
		return matchesHashed(k.patterns, address)
	}
	matched := false
	for pattern := range strings.SplitSeq(strings.ToLower(k.patterns), ",") {
		pattern, negated := strings.CutPrefix(pattern, "!")
		if !wildcardMatch(pattern, address) {
			continue
		}
		if negated {
			return false
		}
		matched = true
	}
	return matched
}

// matchesHashed compares the address with "|1|salt|hash". The hash is an HMAC-SHA1 of the address (see sshd(8)).
func matchesHashed(hashed, address string) bool {
	parts := strings.Split(hashed, "|")
	if len(parts) != 4 || parts[1] != "1" {
		return false
	}
	salt, err := base64.StdEncoding.DecodeString(parts[2])
	if err != nil {
		return false
	}
	sum, err := base64.StdEncoding.DecodeString(parts[3])
	if err != nil {
		return false
	}
	mac := hmac.New(sha1.New, salt)
	mac.Write([]byte(address))
	return hmac.Equal(mac.Sum(nil), sum)
}

// wildcardMatch supports "*" and "?" like OpenSSH. Dots and brackets have no special meaning.
func wildcardMatch(pattern, s string) bool {
	star, resume := -1, 0
	p, i := 0, 0
	for i < len(s) {
		switch {
		case p < len(pattern) && pattern[p] == '*':
			star, resume = p, i
			p++
		case p < len(pattern) && (pattern[p] == '?' || pattern[p] == s[i]):
			p++
			i++
		case star >= 0:
			resume++
			p, i = star+1, resume
		default:
			return false
		}
	}
	return strings.Trim(pattern[p:], "*") == ""
}

// keysOf returns the entries with host keys for the address, without CAs and revoked keys.
func (k knownHosts) keysOf(address string) []knownHost {
	var keys []knownHost
	for _, entry := range k {
		if entry.marker == "" && entry.matches(address) {
			keys = append(keys, entry)
		}
	}
	return keys
}

// check verifies a host's key. It returns nil if the key is known, or else a *changedKeyError, *revokedKeyError or
// *unknownKeyError.
//
//	the key is revoked, for any host             → revoked
//	certificate from a known CA for this host    → accepted if it's valid for the host, or else an error
//	certificate from another CA                  → like the plain key in the certificate
//	an entry for this host has this key          → accepted
//	the host's entries have other keys           → changed
//	there's no entry for this host               → unknown
func (k knownHosts) check(address, hostname string, key ssh.PublicKey) error {
	cert, isCert := key.(*ssh.Certificate)
	plain := key
	if isCert {
		plain = cert.Key
	}
	for _, entry := range k {
		if entry.marker != "revoked" {
			continue
		}
		if sameKey(entry.key, plain) || isCert && (sameKey(entry.key, cert.SignatureKey) || sameKey(entry.key, cert)) {
			return &revokedKeyError{address: address, key: entry.key, file: entry.file, line: entry.line}
		}
	}
	if isCert && k.isAuthority(address, cert.SignatureKey) {
		checker := ssh.CertChecker{IsHostAuthority: func(ssh.PublicKey, string) bool { return true }}
		// The checker needs a port, but doesn't compare it with the certificate.
		if err := checker.CheckHostKey(net.JoinHostPort(hostname, "22"), nil, cert); err != nil {
			return fmt.Errorf("the host certificate of %s: %w", address, err)
		}
		return nil
	}
	known := k.keysOf(address)
	for _, entry := range known {
		if sameKey(entry.key, plain) {
			return nil
		}
	}
	if len(known) > 0 {
		return &changedKeyError{address: address, key: plain, known: offending(known, plain)}
	}
	return &unknownKeyError{address: address, key: plain}
}

// offending returns the entries with the same key type, or all entries if there are none.
func offending(known []knownHost, key ssh.PublicKey) []knownHost {
	same := slices.DeleteFunc(slices.Clone(known), func(k knownHost) bool { return k.key.Type() != key.Type() })
	if len(same) > 0 {
		return same
	}
	return known
}

func (k knownHosts) isAuthority(address string, key ssh.PublicKey) bool {
	return slices.ContainsFunc(k, func(entry knownHost) bool {
		return entry.marker == "cert-authority" && sameKey(entry.key, key) && entry.matches(address)
	})
}

// algorithms returns the host key algorithms for the SSH handshake, in order of preference. A host with several keys
// uses the one that the client prefers. So the types in known_hosts come first: otherwise, a host with a known ed25519
// key would seem changed if it also has an ecdsa key. The other types follow, so that a host without the known key gets
// the error for a changed key, not one about a failed negotiation.
func (k knownHosts) algorithms(address string) []string {
	isAuthority := func(entry knownHost) bool { return entry.marker == "cert-authority" && entry.matches(address) }
	var order []string
	if slices.ContainsFunc(k, isAuthority) {
		order = append(order, certificateAlgorithms...)
	}
	for _, entry := range k.keysOf(address) {
		if entry.key.Type() == ssh.KeyAlgoRSA {
			order = append(order, ssh.KeyAlgoRSASHA512, ssh.KeyAlgoRSASHA256)
		} else if slices.Contains(keyAlgorithms, entry.key.Type()) {
			order = append(order, entry.key.Type())
		}
	}
	var once []string
	for _, algorithm := range append(order, keyAlgorithms...) {
		if !slices.Contains(once, algorithm) {
			once = append(once, algorithm)
		}
	}
	return once
}

// The host key algorithms in OpenSSH's order, so that we ask about the same key of an unknown host as ssh.
var (
	keyAlgorithms = []string{ssh.KeyAlgoED25519, ssh.KeyAlgoECDSA256, ssh.KeyAlgoECDSA384, ssh.KeyAlgoECDSA521,
		ssh.KeyAlgoRSASHA512, ssh.KeyAlgoRSASHA256}
	certificateAlgorithms = []string{ssh.CertAlgoED25519v01, ssh.CertAlgoECDSA256v01, ssh.CertAlgoECDSA384v01,
		ssh.CertAlgoECDSA521v01, ssh.CertAlgoRSASHA512v01, ssh.CertAlgoRSASHA256v01}
)

func sameKey(a, b ssh.PublicKey) bool { return bytes.Equal(a.Marshal(), b.Marshal()) }

// appendKnownHost adds an entry to a known_hosts file. It creates the file (0600) and its directory (0700) if
// necessary.
func appendKnownHost(file, address string, key ssh.PublicKey, hash bool) error {
	name := address
	if hash {
		name = knownhosts.HashHostname(address)
	}
	line := fmt.Sprintf("%s %s", name, ssh.MarshalAuthorizedKey(key))
	if err := appendLine(file, line); err != nil {
		return fmt.Errorf("adding the host key of %s to known_hosts: %w", address, err)
	}
	return nil
}

// appendLine appends a line in a single write. If the file doesn't end with a newline, it adds one first.
func appendLine(file, line string) error {
	if err := os.MkdirAll(filepath.Dir(file), 0o700); err != nil {
		return err
	}
	f, err := os.OpenFile(file, os.O_RDWR|os.O_APPEND|os.O_CREATE, 0o600)
	if err != nil {
		return err
	}
	defer f.Close()
	if info, err := f.Stat(); err == nil && info.Mode().IsRegular() && info.Size() > 0 {
		last := make([]byte, 1)
		if _, err := f.ReadAt(last, info.Size()-1); err != nil {
			return err
		}
		if last[0] != '\n' {
			line = "\n" + line
		}
	}
	if _, err := f.WriteString(line); err != nil {
		return err
	}
	return f.Close()
}
