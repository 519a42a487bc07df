package k0s

import (
	"bytes"
	"context"
	"encoding/pem"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/kubectl-ha/kubectl-ha/pkg/encryption"
	"github.com/kubectl-ha/kubectl-ha/pkg/pki"
	"github.com/kubectl-ha/kubectl-ha/pkg/shell"
)

// NewKeys says what a rotation replaces a controller's keys with.
type NewKeys struct {
	Supplied         Files  // CAs from the user, with the names of AuthorityFiles; the others are created
	EncryptionConfig string // path of the file whose local keys are replaced; empty for none
	// Lifetime is that of a new Kubernetes or front proxy CA, and EtcdLifetime that of etcd's.
	Lifetime, EtcdLifetime time.Duration
	Now                    time.Time // on the host's clock
}

// CheckRotation returns the reasons why NewRotation would fail, or would replace something that's the user's.
func (n *Instance) CheckRotation(ctx context.Context, wanted NewKeys) error {
	old, err := n.readOldSet(ctx, wanted)
	if err != nil {
		return err
	}
	var problems []error
	for _, name := range slices.Sorted(maps.Keys(authorities())) {
		problems = append(problems, n.checkAuthority(ctx, name, old, wanted))
	}
	if _, err := pki.ParseTokenKey(old["sa.key"]); err != nil {
		problems = append(problems, fmt.Errorf("can't replace %s: %w", n.PKI("sa.key"), err))
	}
	if wanted.EncryptionConfig != "" {
		if _, err := encryption.Rekey(old[encryptionName], "", ""); err != nil {
			problems = append(problems, fmt.Errorf("%s: %w: rerun without --encryption-key", wanted.EncryptionConfig, err))
		}
	}
	return errors.Join(problems...)
}

func (n *Instance) checkAuthority(ctx context.Context, name string, old Files, wanted NewKeys) error {
	ca, err := old.Authority(name)
	if err != nil {
		return err
	}
	for _, files := range certificateFiles() {
		if files[1] != name || files[0] == name {
			continue
		}
		issued, err := n.readCertificate(ctx, n.PKI(files[0]))
		if err != nil {
			return err
		}
		if issued != nil && issued.Issuer.CommonName != authorities()[name] && issued.CheckSignatureFrom(ca.Certificate) != nil {
			return fmt.Errorf("%s.crt isn't from k0s's CA, and a rotation would replace it: move it and its key away, and "+
				"run `kubectl ha restart -f FILE`", n.PKI(files[0]))
		}
	}
	own := ca.Certificate
	if wanted.Supplied[name+".crt"] == nil {
		if own.Subject.CommonName == authorities()[name] && bytes.Equal(own.RawIssuer, own.RawSubject) {
			return nil
		}
		return fmt.Errorf("%s.crt is your own CA: put %s.crt and %[2]s.key of a new one into a folder, and rerun with "+
			"--ca-dir FOLDER", n.PKI(name), name)
	}
	next, err := wanted.Supplied.Authority(name)
	switch {
	case err != nil:
	case bytes.Equal(next.Certificate.RawSubjectPublicKeyInfo, own.RawSubjectPublicKeyInfo):
		err = fmt.Errorf("%s.crt has the same key as the present CA: create a new key", name)
	case wanted.Now.Before(next.Certificate.NotBefore) || wanted.Now.After(next.Certificate.NotAfter):
		err = fmt.Errorf("%s.crt has expired, or isn't valid yet", name)
	case name == "ca":
		_, err = ca.CrossSign(next)
	}
	if err != nil {
		return fmt.Errorf("checking --ca-dir: %w", err)
	}
	return nil
}

func (n *Instance) readOldSet(ctx context.Context, wanted NewKeys) (Files, error) {
	old, err := n.ReadSet(ctx)
	if err == nil && wanted.EncryptionConfig != "" {
		old[encryptionName], err = n.Conn.ReadFile(ctx, wanted.EncryptionConfig)
	}
	return old, err
}

// NewRotation returns the files for WriteRotation. The host creates the private keys, and keeps none of them.
func (n *Instance) NewRotation(ctx context.Context, wanted NewKeys) (Files, *Rotation, error) {
	old, err := n.readOldSet(ctx, wanted)
	if err != nil {
		return nil, nil, err
	}
	next, err := n.newSet(ctx, old, wanted)
	if err != nil {
		return nil, nil, err
	}
	files := Files{}
	for name := range old {
		files["old/"+name], files["new/"+name] = old[name], next[name]
	}
	for name, both := range bundles() {
		files[both] = pki.Bundle(old[name], next[name])
	}
	for _, name := range []string{"server.key", "kubelet-client.key"} {
		if files[name], err = n.newKey(ctx); err != nil {
			return nil, nil, err
		}
	}
	oldCA, oldSet, err := identify(old)
	if err != nil {
		return nil, nil, err
	}
	newCA, newSet, err := identify(next)
	if err != nil {
		return nil, nil, err
	}
	if files["cross.crt"], err = oldCA.CrossSign(newCA); err != nil {
		return nil, nil, err
	}
	client, err := newCA.Client(files["kubelet-client.key"], "apiserver-kubelet-client", "system:masters") // like k0s's
	files["kubelet-client.crt"] = pki.Bundle(client, files["cross.crt"])
	return files, &Rotation{Old: oldSet, New: newSet, Encrypts: wanted.EncryptionConfig != ""}, err
}

func identify(set Files) (pki.Authority, KeySet, error) {
	ca, err := set.Authority("ca")
	if err != nil {
		return ca, KeySet{}, err
	}
	key, err := pki.ParseTokenKey(set["sa.key"])
	return ca, KeySet{CA: ca.Fingerprint(), TokenKey: key.ID()}, err
}

func (n *Instance) newSet(ctx context.Context, old Files, wanted NewKeys) (set Files, err error) {
	set = Files{}
	maps.Copy(set, wanted.Supplied)
	for _, name := range setFiles() {
		if strings.HasSuffix(name, ".key") && set[name] == nil {
			if set[name], err = n.newKey(ctx); err != nil {
				return nil, err
			}
		}
	}
	for name, commonName := range authorities() {
		lifetime := wanted.Lifetime
		if name == "etcd/ca" {
			lifetime = wanted.EtcdLifetime
		}
		if set[name+".crt"] == nil {
			if set[name+".crt"], err = pki.NewAuthority(commonName, set[name+".key"], wanted.Now, lifetime); err != nil {
				return nil, err
			}
		}
	}
	tokenKey, err := pki.ParseTokenKey(set["sa.key"])
	if set["sa.pub"] = tokenKey.Public(); err != nil || wanted.EncryptionConfig == "" {
		return set, err
	}
	secret, err := n.Conn.Output(ctx, shell.Script("head -c 32 /dev/urandom | base64"), nil)
	if err != nil {
		return nil, fmt.Errorf("creating an encryption key: %w", err)
	}
	set[encryptionName], err = encryption.Rekey(old[encryptionName], wanted.Now.UTC().Format("key-20060102T150405Z"), secret)
	return set, err
}

// newKey lets k0s create a private key, because a host may not have OpenSSL. The certificate is discarded.
func (n *Instance) newKey(ctx context.Context) ([]byte, error) {
	text, err := n.ClientCertificate(ctx, "kubectl-ha-rotation")
	_, key := pem.Decode(text)
	return pki.Bundle(key), err
}
