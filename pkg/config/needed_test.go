package config

import (
	"slices"
	"testing"
)

func TestNeededFiles(t *testing.T) {
	o, err := ParseObject([]byte(`spec:
  api:
    extraArgs: {audit-policy-file: /a, audit-log-path: /log, encryption-provider-config: /b, event-ttl: 1h, cert-dir: /dir}
    rawArgs: [--oidc-ca-file=/c, --log-file=/log]
  scheduler: {extraArgs: {config: /d/../d, kubeconfig: relative}}
  storage: {etcd: {extraArgs: {peer-crl-file: /e}}}`))
	if err != nil {
		t.Fatal(err)
	}
	var got []string
	for _, file := range o.NeededFiles() {
		got = append(got, file.Path)
	}
	if want := []string{"/a", "/b", "/c", "/d", "/e"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
