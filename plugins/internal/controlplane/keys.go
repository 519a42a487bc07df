package controlplane

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/kubectl-ha/kubectl-ha/pkg/config"
	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
	"github.com/kubectl-ha/kubectl-ha/pkg/pki"
)

// This file is about a controller's keys. During a rotation, its k0s.yaml has more fields. ReadConfig removes them, and
// WriteConfig adds them again, so that no other code has to know.

// WithoutOverlap returns a k0s.yaml without the fields that a rotation has added, and whether there were any.
func WithoutOverlap(object config.Object) (config.Object, bool) {
	added := map[string]string{}
	for field := range new(k0s.Instance).OverlapFields() {
		if k0s.IsRotationFile(object.Text(field)) {
			added[field] = ""
		}
	}
	if len(added) == 0 {
		return object, false
	}
	return object.WithTexts(added), true
}

// withOverlap returns the k0s.yaml with the fields that the host's record asks for. The API server's certificate then has
// the addresses in it, as if k0s had issued that.
func (m *Controller) withOverlap(ctx context.Context, object config.Object) (config.Object, error) {
	keys, err := m.K0s.Keys(ctx)
	if err != nil || !keys.Overlaps() {
		return object, err
	}
	names := object.ServerNames()
	for _, address := range m.Facts.Addresses {
		names = append(names, address.String())
	}
	return object.WithTexts(m.K0s.OverlapFields()), m.K0s.CertifyServer(ctx, slices.Compact(slices.Sorted(slices.Values(names))))
}

// Authority returns the CA that the host signs with.
func (m *Controller) Authority(ctx context.Context) (pki.Authority, error) {
	files, err := m.K0s.ReadPKI(ctx, "ca.crt", "ca.key")
	if err != nil {
		return pki.Authority{}, m.At(err)
	}
	ca, err := files.Authority("ca")
	return ca, m.At(err)
}

// UseKeys makes the host's files match its record, which has to have a rotation. k0s must be stopped. The object is its
// k0s.yaml.
func (m *Controller) UseKeys(ctx context.Context, r *k0s.Rotation, object config.Object) error {
	files, err := m.K0s.ReadRotation(ctx, r)
	if err != nil {
		return err
	}
	if r.Encrypts {
		text, err := files.EncryptionConfig(r, r.KeyUse)
		if err == nil {
			err = m.Conn.WriteFile(ctx, object.EncryptionConfig(), text, 0)
		}
		if err != nil {
			return err
		}
	}
	set := files.Set(r, r.Signs)
	if err := m.K0s.UseSet(ctx, set); err != nil {
		return err
	}
	if err := m.K0s.SetKubeletAuthority(ctx, set["ca.crt"]); err != nil {
		return err
	}
	return m.WriteConfig(ctx, object)
}

// CheckEncryptionConfig returns an error if UseKeys would undo a change to the host's EncryptionConfiguration.
func (m *Controller) CheckEncryptionConfig(ctx context.Context, r *k0s.Rotation) error {
	if !r.Encrypts {
		return nil
	}
	files, err := m.K0s.ReadRotation(ctx, r)
	if err != nil {
		return m.At(err)
	}
	present, err := m.Conn.ReadFile(ctx, m.Config.EncryptionConfig())
	if err == nil && !files.HasEncryptionConfig(r, present) {
		err = fmt.Errorf("%s has changed since the rotation began, and some objects might become unreadable: undo that change, "+
			"and make it again afterwards", m.Config.EncryptionConfig())
	}
	return m.At(err)
}

// InheritKeys gives a stopped controller the record of a member, and its part in a rotation. k0s's own join only copies the
// keys that the member signs with. After a restore, the member is the host itself, whose files have other modes then.
func (m *Controller) InheritKeys(ctx context.Context, member *Controller, object config.Object) error {
	keys, err := member.K0s.Keys(ctx)
	if err != nil || len(keys.CAs) == 0 {
		return member.At(err)
	}
	if keys.Rotation == nil {
		err := errors.Join(m.K0s.WriteKeys(ctx, keys), m.K0s.DeleteRotation(ctx))
		if err != nil || m == member {
			return err
		}
		set, err := member.K0s.ReadSet(ctx) // a join would keep the host's own CAs for etcd and the front proxy
		if err != nil {
			return member.At(err)
		}
		return m.K0s.UseSet(ctx, set)
	}
	if m != member {
		if err := member.CheckEncryptionConfig(ctx, keys.Rotation); err != nil {
			return err
		}
	}
	files, err := member.K0s.ReadRotation(ctx, keys.Rotation)
	if err != nil {
		return member.At(err)
	}
	ca, err := member.Authority(ctx) // its record is ahead if a change is pending
	if err != nil {
		return err
	}
	if err := m.K0s.WriteRotation(ctx, files); err != nil {
		return err
	}
	keys = keys.Using(k0s.KeyUse{Signs: ca.Fingerprint(), Trust: keys.Rotation.Trust}, false)
	if err := m.K0s.WriteKeys(ctx, keys); err != nil {
		return err
	}
	return m.UseKeys(ctx, keys.Rotation, object)
}
