package k0s

import (
	"bytes"
	"context"
	"crypto/rand"
	"crypto/rsa"
	"io"
	"maps"
	"strings"
	"testing"
	"time"

	"k8s.io/client-go/util/keyutil"

	"github.com/kubectl-ha/kubectl-ha/pkg/pki"
	"github.com/kubectl-ha/kubectl-ha/pkg/shell"
)

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func rsaKey() []byte {
	return must(keyutil.MarshalPrivateKeyToPEM(must(rsa.GenerateKey(rand.Reader, 1024))))
}

// caFiles returns the files of a CA that's valid for a day.
func caFiles(name, commonName string, key []byte, created time.Time) Files {
	return Files{name + ".key": key, name + ".crt": must(pki.NewAuthority(commonName, key, created, 24*time.Hour))}
}

// keyMaker responds to each command like `k0s kubeconfig create`.
type keyMaker struct{ *scriptedMachine }

func (keyMaker) Output(context.Context, shell.Command, io.Reader) (string, error) {
	return string(caFiles("user", "user", rsaKey(), time.Now())["user.crt"]) + string(rsaKey()), nil
}

// controllerWith returns a controller with k0s's own keys, except for these files.
func controllerWith(t *testing.T, own Files) *Instance {
	t.Helper()
	files := Files{"sa.key": rsaKey(), "sa.pub": []byte("old")}
	for name, commonName := range authorities() {
		maps.Copy(files, caFiles(name, commonName, rsaKey(), time.Now().Add(-time.Hour)))
	}
	maps.Copy(files, own)
	m := newMachine(t, nil)
	n := &Instance{Conn: keyMaker{m}}
	for name, text := range files {
		m.files[n.PKI(name)] = file{data: string(text)}
	}
	return n
}

func TestCheckRotation(t *testing.T) {
	now := time.Now()
	own, next := caFiles("ca", "acme", rsaKey(), now), caFiles("ca", "acme 2", rsaKey(), now)
	for name, c := range map[string]struct {
		own, supplied Files
		want          string
	}{
		"k0s's CAs":                 {},
		"the user's first CA":       {supplied: next},
		"the user's next CA":        {own: own, supplied: next},
		"no next CA":                {own: own, want: "--ca-dir"},
		"no next CA for etcd":       {own: caFiles("etcd/ca", "acme", rsaKey(), now), supplied: next, want: "etcd/ca.crt"},
		"the leaked key again":      {own: own, supplied: caFiles("ca", "acme 2", own["ca.key"], now), want: "same key"},
		"the same name again":       {own: own, supplied: caFiles("ca", "acme", rsaKey(), now), want: "same subject"},
		"an expired CA":             {supplied: caFiles("ca", "acme", rsaKey(), now.AddDate(0, 0, -2)), want: "expired"},
		"a certificate of the user": {own: caFiles("server", "public", rsaKey(), now), want: "server.crt"},
	} {
		err := controllerWith(t, c.own).CheckRotation(t.Context(), NewKeys{Supplied: c.supplied, Now: now})
		if (err == nil) != (c.want == "") || err != nil && !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: got %v, want %q", name, err, c.want)
		}
	}
}

func TestNewRotationReplacesEveryKey(t *testing.T) {
	supplied := caFiles("etcd/ca", "acme", rsaKey(), time.Now())
	files, r, err := controllerWith(t, nil).NewRotation(t.Context(), NewKeys{Supplied: supplied, Now: time.Now(), Lifetime: time.Hour})
	if err != nil {
		t.Fatal(err)
	}
	old, next := files.Set(r, r.Old.CA), files.Set(r, r.New.CA)
	for _, name := range setFiles() {
		if len(next[name]) == 0 || bytes.Equal(old[name], next[name]) {
			t.Errorf("%s isn't new", name)
		}
		if supplied[name] != nil && !bytes.Equal(supplied[name], next[name]) {
			t.Errorf("%s isn't the user's", name)
		}
	}
}

func TestARotationNoticesAChangedEncryptionConfig(t *testing.T) {
	const text = `{apiVersion: apiserver.config.k8s.io/v1, kind: EncryptionConfiguration,
  resources: [{resources: [secrets], providers: [{aescbc: {keys: [{name: leaked, secret: c2VjcmV0}]}}]}]}`
	n := controllerWith(t, Files{encryptionName: []byte(text)})
	files, r, err := n.NewRotation(t.Context(), NewKeys{EncryptionConfig: n.PKI(encryptionName), Now: time.Now(), Lifetime: time.Hour})
	if err != nil {
		t.Fatal(err)
	}
	for _, own := range [][]byte{[]byte(text), must(files.EncryptionConfig(r, KeyUse{r.New.CA, TrustsBoth}))} {
		if !files.HasEncryptionConfig(r, own) {
			t.Errorf("it doesn't know its own file:\n%s", own)
		}
		if changed := bytes.Replace(own, []byte("secrets"), []byte("configmaps"), 1); files.HasEncryptionConfig(r, changed) {
			t.Errorf("it would overwrite this file:\n%s", changed)
		}
	}
}
