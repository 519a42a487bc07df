package config

import (
	"fmt"
	"strings"
	"testing"
)

const clusterWithVariable = `apiVersion: k0sctl.k0sproject.io/v1beta1
kind: Cluster
spec:
  hosts: [{role: controller, ssh: {address: 10.0.0.1}, environment: {A: "${UNSET_IN_HOST}"}}]
`

func TestUnsetVariableInManifest(t *testing.T) {
	const secret = "apiVersion: v1\nkind: Secret\nmetadata: {name: login}\nstringData: {password: %q}\n"
	for value, refused := range map[string]bool{"${UNSET_IN_SECRET}": true, "${UNSET_IN_SECRET:-x}": false, "$$x": false} {
		manifest := Text{"secret.yaml", fmt.Appendf(nil, secret, value)}
		cluster := Text{"cluster.yaml", []byte(clusterWithVariable)}
		for _, texts := range [][]Text{{cluster, manifest}, {manifest, cluster}} {
			f, err := Load(texts)
			if err != nil {
				t.Fatal(err)
			}
			if err := f.CheckManifests(); (err != nil) != refused || refused && !strings.Contains(err.Error(), "secret.yaml:4") {
				t.Errorf("%s: got %v", value, err)
			}
		}
	}
}

func TestValidatePrintsNoVariable(t *testing.T) {
	const token = "s3cr3t-T0ken"
	t.Setenv("TOKEN", token)
	for _, field := range []string{"Cluster", "controller", "10.0.0.1"} {
		text := strings.Replace(clusterWithVariable, field, "'${TOKEN} !'", 1)
		warnings, err := Validate([]Text{{"cluster.yaml", []byte(text)}})
		if err == nil || strings.Contains(fmt.Sprint(warnings, err), token) {
			t.Errorf("%s: got %q, %v", field, warnings, err)
		}
	}
}
