package k0s

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"slices"
)

// Keys is a controller's record of the cluster's keys. It's zero until the first rotation. The record is in the pki
// folder, so backups contain it.
type Keys struct {
	// CAs has the fingerprints of all CAs that the cluster has had, including those of the rotation.
	CAs []string `json:"cas,omitempty"`
	// Rotation is nil unless the host has the files of one.
	Rotation *Rotation `json:"rotation,omitempty"`
	// CleansUp is the subcommand that has ended a rotation, but has yet to delete its files and take a backup.
	CleansUp string `json:"cleansUp,omitempty"`
}

// The subcommands of ha rotate.
const (
	RotateStart  = "start"
	RotateFinish = "finish"
	RotateAbort  = "abort"
)

// Rotation is the replacement of a cluster's keys, and how far it has come on one controller.
type Rotation struct {
	Old      KeySet `json:"old"`
	New      KeySet `json:"new"`
	Encrypts bool   `json:"encrypts,omitempty"` // it also replaces the key for encryption at rest

	KeyUse
	// Pending says that k0s may not run with KeyUse yet.
	Pending bool `json:"pending,omitempty"`
}

// KeySet identifies the Kubernetes CA, etcd's CA, the front proxy's CA and the service account key that belong together.
type KeySet struct {
	CA       string `json:"ca"`       // fingerprint of the Kubernetes CA
	TokenKey string `json:"tokenKey"` // ID of the service account key
}

// KeyUse is what a controller does with the two sets of a rotation.
type KeyUse struct {
	Signs string `json:"signs"` // KeySet.CA
	Trust Trust  `json:"trust,omitempty"`
}

// Trust says whose certificates and tokens a controller accepts.
type Trust string

// The kinds of trust, in the order of a rotation.
const (
	TrustsOwn  Trust = ""      // only those of the set that it signs with
	TrustsBoth Trust = "both"  // those of both sets
	TrustEnded Trust = "ended" // like TrustsOwn, after TrustsBoth
)

// Other returns the set that doesn't have this CA.
func (r *Rotation) Other(ca string) KeySet {
	if ca == r.New.CA {
		return r.Old
	}
	return r.New
}

// Overlaps reports whether the controller should trust both sets of a rotation.
func (k Keys) Overlaps() bool { return k.Rotation != nil && k.Rotation.Trust == TrustsBoth }

// Using returns the record with another use of the rotation's keys.
func (k Keys) Using(use KeyUse, pending bool) Keys {
	r := *k.Rotation
	r.KeyUse, r.Pending, k.Rotation = use, pending, &r
	return k
}

// With returns the record with more CAs.
func (k Keys) With(cas ...string) Keys {
	k.CAs = slices.Compact(slices.Sorted(slices.Values(slices.Concat(k.CAs, cas))))
	return k
}

// For returns the part of the record that's valid on a host with this CA. Someone may have replaced its keys by hand.
func (k Keys) For(ca string) Keys {
	if !slices.Contains(k.CAs, ca) {
		return Keys{}
	}
	if r := k.Rotation; r != nil && ca != r.Old.CA && ca != r.New.CA {
		k.Rotation = nil
	}
	return k
}

const keysName = "kubectl-ha.keys"

// parseKeys returns a zero record for an invalid text.
func parseKeys(text []byte) Keys {
	var k Keys
	if json.Unmarshal(text, &k) != nil {
		return Keys{}
	}
	return k
}

func (k Keys) text() []byte {
	text, _ := json.Marshal(k) //nolint:errchkjson // it only has strings and booleans
	return append(text, '\n')
}

// Keys returns the host's record.
func (n *Instance) Keys(ctx context.Context) (Keys, error) {
	text, err := n.Conn.ReadFile(ctx, n.PKI(keysName))
	if errors.Is(err, fs.ErrNotExist) {
		return Keys{}, nil
	}
	return parseKeys(text), err
}

// WriteKeys replaces the host's record.
func (n *Instance) WriteKeys(ctx context.Context, k Keys) error {
	err := n.makePKI(ctx)
	if err == nil {
		err = n.Conn.WriteFile(ctx, n.PKI(keysName), k.text(), 0o644)
	}
	if err != nil {
		return fmt.Errorf("saving the progress of the rotation: %w", err)
	}
	return nil
}
