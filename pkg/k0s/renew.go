package k0s

import (
	"context"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"strings"
	"time"

	"github.com/kubectl-ha/kubectl-ha/pkg/shell"
)

// k0s renews its certificates at every start. The exceptions are in this file (k0s v1.36.3, pkg/certificate).

// CheckAuthorities returns an error if the key of a CA is missing. At its next start, k0s would replace that CA, and
// the other controllers wouldn't trust the new one.
func (n *Instance) CheckAuthorities(ctx context.Context) error {
	const script = `for ca; do [ ! -e "$ca.crt" ] || [ -e "$ca.key" ] || echo "$ca.key"; done`
	missing, err := n.Conn.Output(ctx, shell.Script(script, n.PKI("ca"), n.PKI("etcd/ca")), nil)
	if err == nil && missing != "" {
		err = fmt.Errorf("k0s would create a new CA, because it can't find %s: copy the key from another controller",
			strings.ReplaceAll(missing, "\n", " and "))
	}
	return err
}

// CustomEtcdCertificates returns the certificates from a custom etcd CA whose key is on the host. k0s only renews them
// if they're missing. The paths have no extension.
func (n *Instance) CustomEtcdCertificates(ctx context.Context) ([]string, error) {
	ca, err := n.readCertificate(ctx, n.PKI("etcd/ca"))
	if err != nil || ca == nil || ca.Subject.CommonName == "etcd-ca" {
		return nil, err
	}
	const findKey = `! grep -qs 'PRIVATE KEY' "$1" || echo found`
	if found, err := n.Conn.Output(ctx, shell.Script(findKey, n.PKI("etcd/ca.key")), nil); err != nil || found == "" {
		return nil, err
	}
	var custom []string
	for _, name := range []string{"etcd/server", "etcd/peer", "apiserver-etcd-client"} {
		certificate, err := n.readCertificate(ctx, n.PKI(name))
		if err != nil {
			return nil, err
		}
		if certificate != nil && certificate.CheckSignatureFrom(ca) == nil {
			custom = append(custom, n.PKI(name))
		}
	}
	return custom, nil
}

// readCertificate returns nil if the file is missing or invalid.
func (n *Instance) readCertificate(ctx context.Context, name string) (*x509.Certificate, error) {
	text, err := n.Conn.ReadFile(ctx, name+".crt")
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	var certificate *x509.Certificate
	if block, _ := pem.Decode(text); block != nil {
		certificate, _ = x509.ParseCertificate(block.Bytes)
	}
	return certificate, nil
}

// MoveCertificates adds ".previous" to the names of certificates and their keys, so that k0s creates new ones.
func (n *Instance) MoveCertificates(ctx context.Context, names []string) error {
	const script = `for name; do for file in "$name.crt" "$name.key"; do
	[ ! -e "$file" ] || mv -fT -- "$file" "$file.previous" || exit
done; done`
	if _, err := n.Conn.Output(ctx, shell.Script(script, names...), nil); err != nil {
		return fmt.Errorf("moving etcd's certificates: %w", err)
	}
	return nil
}

// RestoreCertificates moves those certificates back that k0s hasn't created again.
func (n *Instance) RestoreCertificates(ctx context.Context, names []string) error {
	const script = `for name; do [ -e "$name.crt" ] || for file in "$name.key" "$name.crt"; do
	[ ! -e "$file.previous" ] || mv -fT -- "$file.previous" "$file" || exit
done; done`
	if _, err := n.Conn.Output(ctx, shell.Script(script, names...), nil); err != nil {
		return fmt.Errorf("restoring etcd's certificates: %w", err)
	}
	return nil
}

// CheckRenewed returns an error unless k0s has created valid certificates after MoveCertificates.
func (n *Instance) CheckRenewed(ctx context.Context, names []string, now time.Time) error {
	for _, name := range names {
		certificate, err := n.readCertificate(ctx, name)
		if err != nil {
			return err
		}
		if certificate == nil || certificate.NotAfter.Before(now) {
			return fmt.Errorf("k0s hasn't renewed %s.crt: issue a new one with your CA", name)
		}
	}
	return nil
}
