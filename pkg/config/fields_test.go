package config

import (
	"fmt"
	"strings"
	"testing"
)

func TestUnknownFields(t *testing.T) {
	const file = `apiVersion: k0sctl.k0sproject.io/v1beta1
kind: Cluster
spec:
  hosts:
    - {role: controller, ssh: {address: 10.10.0.2}}
  k0s: {version: v1.36.3+k0s.2}
---
apiVersion: kubectl-ha.io/v1alpha1
kind: LoadBalancer
spec: {address: 10.10.4.10, hosts: [{ssh: {address: 10.10.4.11}}]}
`
	for name, c := range map[string]struct{ before, field, warning, problem string }{
		"from a newer k0sctl":   {"version:", "airgap: {enabled: true}", "f:6: spec.k0s.airgap: ignored", ""},
		"new field of a host":   {"role:", "somethingNew: 1", "f:5: spec.hosts[0].somethingNew: ignored", ""},
		"misspelled":            {"role:", "instalFlags: []", "", "did you mean installFlags?"},
		"indented too little":   {"role:", "keyPath: id", "", "spec.hosts[0].keyPath: unknown field"},
		"indented too much":     {"address: 10.10.0.2", "noTaints: true", "", "ssh.noTaints: unknown field"},
		"in the wrong document": {"version:", "syncer: {}", "", "spec.k0s.syncer: unknown field"},
		"in our own document":   {"address: 10.10.4.11", "somethingNew: 1", "", "ssh.somethingNew: unknown field"},
	} {
		text := strings.Replace(file, c.before, c.field+", "+c.before, 1)
		f, err := Parse("f", []byte(text))
		switch {
		case (err == nil) != (c.problem == "") || !strings.Contains(fmt.Sprint(err), c.problem):
			t.Errorf("%s: got %v, want %q", name, err, c.problem)
		case err == nil && (len(f.Warnings) != 1 || !strings.HasPrefix(f.Warnings[0], c.warning)):
			t.Errorf("%s: got the warnings %q, want %q", name, f.Warnings, c.warning)
		}
	}
}
