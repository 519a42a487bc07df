package k0s

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"path"
	"slices"
	"strings"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/kubectl-ha/kubectl-ha/pkg/encryption"
	"github.com/kubectl-ha/kubectl-ha/pkg/pki"
	"github.com/kubectl-ha/kubectl-ha/pkg/shell"
)

// This file is about the folder pki/rotation, which is the same on all controllers, except for server.crt:
//
//	old/, new/                   the two sets of keys, with the same names as in pki
//	ca.crt, etcd-ca.crt,
//	front-proxy-ca.crt, sa.pub   bundles of both sets
//	cross.crt                    the new CA, signed by the old one
//	server.*, kubelet-client.*   the API server's certificates from the new CA, followed by cross.crt
//
// With cross.crt, clients and kubelets that only know one of the CAs accept the API server. So they change only once.

const (
	rotationDir    = "rotation"
	encryptionName = "encryption.yaml"
)

// Files are the contents of files, by their relative paths. They include private keys.
type Files map[string][]byte

// Authority returns the CA with this name, such as "old/etcd/ca".
func (f Files) Authority(name string) (pki.Authority, error) {
	a, err := pki.ParseAuthority(f[name+".crt"], f[name+".key"])
	if err != nil {
		err = fmt.Errorf("reading %s.crt and its key: %w", name, err)
	}
	return a, err
}

// Set returns the files of the set that has this CA, with their names in the pki folder.
func (f Files) Set(r *Rotation, ca string) Files {
	prefix, set := "old/", Files{}
	if ca == r.New.CA {
		prefix = "new/"
	}
	for name, text := range f {
		if name, found := strings.CutPrefix(name, prefix); found {
			set[name] = text
		}
	}
	return set
}

// EncryptionConfig returns the EncryptionConfiguration for a use of the keys.
func (f Files) EncryptionConfig(r *Rotation, use KeyUse) ([]byte, error) {
	own := f.Set(r, use.Signs)[encryptionName]
	if use.Trust != TrustsBoth {
		return own, nil
	}
	return encryption.Combine(own, f.Set(r, r.Other(use.Signs).CA)[encryptionName])
}

// HasEncryptionConfig reports whether a text is the EncryptionConfiguration for any use of the keys.
func (f Files) HasEncryptionConfig(r *Rotation, text []byte) bool {
	uses := []KeyUse{{r.Old.CA, TrustsOwn}, {r.Old.CA, TrustsBoth}, {r.New.CA, TrustsBoth}, {r.New.CA, TrustEnded}}
	return slices.ContainsFunc(uses, func(use KeyUse) bool {
		own, err := f.EncryptionConfig(r, use)
		return err == nil && bytes.Equal(own, text)
	})
}

// authorities returns the common names of k0s's CAs, by the names of their files. With other names, k0s doesn't renew
// all certificates (k0s v1.36.3, pkg/certificate).
func authorities() map[string]string {
	return map[string]string{"ca": "kubernetes-ca", "etcd/ca": "etcd-ca", "front-proxy-ca": "kubernetes-front-proxy-ca"}
}

// AuthorityFiles returns the names of the CAs' certificates and keys in the pki folder.
func AuthorityFiles() []string {
	var names []string
	for _, name := range slices.Sorted(maps.Keys(authorities())) {
		names = append(names, name+".crt", name+".key")
	}
	return names
}

func setFiles() []string { return append(AuthorityFiles(), "sa.key", "sa.pub") }

// bundles returns the files of a set that have a bundle, with its name.
func bundles() map[string]string {
	return map[string]string{
		"ca.crt": "ca.crt", "etcd/ca.crt": "etcd-ca.crt", "front-proxy-ca.crt": "front-proxy-ca.crt", "sa.pub": "sa.pub",
	}
}

// RootCAField is the field of k0s's configuration with the CAs that pods trust.
const RootCAField = "spec.controllerManager.extraArgs.root-ca-file"

// OverlapFields returns the fields of k0s.yaml with which a controller trusts both sets, and their values.
func (n *Instance) OverlapFields() map[string]string {
	const api = "spec.api.extraArgs."
	fields := map[string]string{
		api + "client-ca-file": "ca.crt", api + "kubelet-certificate-authority": "ca.crt", RootCAField: "ca.crt",
		api + "requestheader-client-ca-file": "front-proxy-ca.crt", api + "service-account-key-file": "sa.pub",
		api + "tls-cert-file": "server.crt", api + "tls-private-key-file": "server.key",
		api + "kubelet-client-certificate": "kubelet-client.crt", api + "kubelet-client-key": "kubelet-client.key",
		"spec.storage.etcd.extraArgs.peer-trusted-ca-file": "etcd-ca.crt",
	}
	for field, name := range fields {
		fields[field] = n.PKI(rotationDir, name)
	}
	return fields
}

// IsRotationFile reports whether a path is in the folder of a rotation, on any controller.
func IsRotationFile(file string) bool { return strings.HasSuffix(path.Dir(file), "/pki/"+rotationDir) }

// ReadPKI reads files in the pki folder, all at the same time.
func (n *Instance) ReadPKI(ctx context.Context, names ...string) (Files, error) {
	return n.readFiles(ctx, n.PKI(), names)
}

// ReadSet reads the keys that the host signs with.
func (n *Instance) ReadSet(ctx context.Context) (Files, error) { return n.ReadPKI(ctx, setFiles()...) }

func (n *Instance) readFiles(ctx context.Context, folder string, names []string) (Files, error) {
	var mu sync.Mutex
	var reading errgroup.Group
	files := Files{}
	for _, name := range names {
		reading.Go(func() error {
			text, err := n.Conn.ReadFile(ctx, path.Join(folder, name))
			mu.Lock()
			defer mu.Unlock()
			files[name] = text
			return err
		})
	}
	return files, reading.Wait()
}

// writeFiles uses k0s's modes: its components run with the group root.
func (n *Instance) writeFiles(ctx context.Context, folder string, files Files) error {
	for _, name := range slices.Sorted(maps.Keys(files)) {
		mode := fs.FileMode(0o640)
		if extension := path.Ext(name); extension == ".crt" || extension == ".pub" {
			mode = 0o644
		}
		if err := n.Conn.WriteFile(ctx, path.Join(folder, name), files[name], mode); err != nil {
			return err
		}
	}
	return nil
}

// ReadRotation reads the files of a rotation that are the same on all controllers.
func (n *Instance) ReadRotation(ctx context.Context, r *Rotation) (Files, error) {
	names := append(slices.Collect(maps.Values(bundles())), "cross.crt", "server.key", "kubelet-client.crt", "kubelet-client.key")
	for _, name := range setFiles() {
		names = append(names, "old/"+name, "new/"+name)
	}
	if r.Encrypts {
		names = append(names, "old/"+encryptionName, "new/"+encryptionName)
	}
	return n.readFiles(ctx, n.PKI(rotationDir), names)
}

// makePKI creates k0s's folders on a new host.
func (n *Instance) makePKI(ctx context.Context) error {
	const script = shell.FileFunctions + `(make_dir "$1" 0751) && make_dir "$1/etcd" 0711`
	if _, err := n.Conn.Output(ctx, shell.Script(script, n.PKI()), nil); err != nil {
		return fmt.Errorf("creating %s: %w", n.PKI(), err)
	}
	return nil
}

// WriteRotation writes the files of a rotation. k0s doesn't use them yet.
func (n *Instance) WriteRotation(ctx context.Context, files Files) error {
	if err := n.makePKI(ctx); err != nil {
		return err
	}
	const script = shell.FileFunctions + `(make_dir "$1" 0751) && cd "$1" && chmod 0751 . && mkdir -p old/etcd new/etcd &&
	chmod 0700 old new`
	if _, err := n.Conn.Output(ctx, shell.Script(script, n.PKI(rotationDir)), nil); err != nil {
		return fmt.Errorf("creating %s: %w", n.PKI(rotationDir), err)
	}
	return n.writeFiles(ctx, n.PKI(rotationDir), files)
}

// DeleteRotation deletes the files of a rotation, if there are any.
func (n *Instance) DeleteRotation(ctx context.Context) error {
	if _, err := n.Conn.Output(ctx, shell.Remove(n.PKI(rotationDir)), nil); err != nil {
		return fmt.Errorf("deleting %s: %w", n.PKI(rotationDir), err)
	}
	return nil
}

// CertifyServer issues the certificate that the API server has during a rotation, for these names and IP addresses.
func (n *Instance) CertifyServer(ctx context.Context, names []string) error {
	files, err := n.readFiles(ctx, n.PKI(rotationDir), []string{"new/ca.crt", "new/ca.key", "server.key", "cross.crt"})
	if err != nil {
		return err
	}
	ca, err := files.Authority("new/ca")
	if err != nil {
		return err
	}
	certificate, err := ca.Server(files["server.key"], names)
	if err != nil {
		return err
	}
	return n.writeFiles(ctx, n.PKI(rotationDir), Files{"server.crt": pki.Bundle(certificate, files["cross.crt"])})
}

// UseSet makes k0s sign with a result of Files.Set or ReadSet. k0s has to be stopped, because it reads the files on demand.
func (n *Instance) UseSet(ctx context.Context, set Files) error {
	set = maps.Clone(set)
	delete(set, encryptionName)
	return errors.Join(n.writeFiles(ctx, n.PKI(), set), n.deleteIssued(ctx))
}

// deleteIssued deletes the certificates and keys that k0s creates again when it starts. By itself, it would keep those
// from a custom CA that has been replaced.
func (n *Instance) deleteIssued(ctx context.Context) error {
	paths := []string{n.PKI("etcd/jwt.key"), n.PKI("etcd/jwt.pub")}
	for _, files := range certificateFiles() {
		if name, authority := files[0], files[1]; name != authority {
			paths = append(paths, n.PKI(name+".crt"), n.PKI(name+".key"))
		}
	}
	if _, err := n.Conn.Output(ctx, shell.Format("rm -f -- %s", paths), nil); err != nil {
		return fmt.Errorf("deleting k0s's certificates: %w", err)
	}
	return nil
}
