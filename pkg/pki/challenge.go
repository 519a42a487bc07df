package pki

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"

	"golang.org/x/crypto/ssh"
)

// Challenge lets a host prove that it has a certificate's private key, without sending that. It's a random public key in
// OpenSSH's format, which the host signs with `ssh-keygen -s`. Unlike OpenSSL, that program comes with sshd.
type Challenge []byte

// NewChallenge returns a challenge for a single use.
func NewChallenge() (Challenge, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, err
	}
	public, err := ssh.NewPublicKey(key.Public())
	if err != nil {
		return nil, err
	}
	return ssh.MarshalAuthorizedKey(public), nil
}

// Verify reports whether a response has a line with the challenge, signed with this certificate's key.
func (c Challenge) Verify(certificate *x509.Certificate, response []byte) bool {
	owner, err := ssh.NewPublicKey(certificate.PublicKey)
	if err != nil {
		return false
	}
	key, _, _, _, err := ssh.ParseAuthorizedKey(response) // it skips the other lines
	signed, isSigned := key.(*ssh.Certificate)
	return err == nil && isSigned && bytes.Equal(ssh.MarshalAuthorizedKey(signed.Key), c) &&
		bytes.Equal(signed.SignatureKey.Marshal(), owner.Marshal()) && new(ssh.CertChecker).CheckCert("", signed) == nil
}
