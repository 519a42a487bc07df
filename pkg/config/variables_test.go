package config

import (
	"fmt"
	"strings"
	"testing"
)

const fileWithSecrets = `apiVersion: k0sctl.k0sproject.io/v1beta1
kind: Cluster
spec:
  hosts:
    - role: controller
      ssh: {address: ${ADDRESS}, user: $LOGIN}
      installFlags: ["--labels=zone=a,code=${PIN}", "${FLAGS}", "--kubelet-extra-args=--max-pods=9"]
      hooks: {apply: {before: ["sleep 42", "login $LOGIN ${PIN} '${LONG}' $$HOME"]}}
  k0s:
    version: v1.36.3+k0s.2
    config:
      spec:
        api: {externalAddress: ${ADDRESS}, extraArgs: {event-ttl: 2h, a: ${PIN}, b: "x-${LONG}", c: literal}}
        network: {controlPlaneLoadBalancing: {keepalived: {vrrpInstances: [{authPass: written}]}}}
`

func parseWithSecrets(text string) (*File, error) {
	values := map[string]string{
		"ADDRESS": "10.0.0.1", "LOGIN": "deployer", "PIN": "42", "LONG": "it's-hunter2",
		"FLAGS": "--cri-socket remote:hunter3", "EXTRA": "noTaints: false",
	}
	return Source{Name: "f", Dir: "/", LookupEnv: func(name string) (string, bool) {
		value, set := values[name]
		return value, set
	}}.Parse([]byte(text))
}

func mustParseWithSecrets(t *testing.T, text string) *File {
	t.Helper()
	f, err := parseWithSecrets(text)
	if err != nil {
		t.Fatal(err)
	}
	return f
}

func TestHideSecrets(t *testing.T) {
	f := mustParseWithSecrets(t, fileWithSecrets)
	for text, want := range map[string]string{
		"deployer@10.0.0.1: 42 members": "deployer@10.0.0.1: 42 members",
		"refused it's-hunter2":          "refused ${LONG}",
		`sh -c 'it'\''s-hunter2'`:       `sh -c '${LONG}'`,
		"--cri-socket=remote:hunter3":   "${FLAGS}=${FLAGS}",
		"k0s --labels=zone=a,code=42":   "k0s --labels=zone=a,code=${PIN}",
	} {
		if got := f.HideSecrets(text); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
	_, err := parseWithSecrets(strings.Replace(fileWithSecrets, `"${FLAGS}"`, `"--force", "x${FLAGS}"`, 1))
	if err == nil || strings.Contains(err.Error(), "hunter") {
		t.Errorf("got %v", err)
	}
}

func TestErrorsHideQuotedSecrets(t *testing.T) {
	s := Source{Name: "cluster.yaml", LookupEnv: func(string) (string, bool) { return `hunter"two\three`, true }}
	_, err := s.Parse([]byte(`apiVersion: k0sctl.k0sproject.io/v1beta1
kind: Cluster
spec: {hosts: [{role: controller, ssh: {address: 10.0.0.1}, uploadBinary: '${SECRET}'}]}`))
	if err == nil || !strings.Contains(err.Error(), `"${SECRET}" isn't valid`) {
		t.Errorf("got %v", err)
	}
}

func TestHooksAreShownAsWritten(t *testing.T) {
	h := mustParseWithSecrets(t, fileWithSecrets).Cluster.Hosts[0]
	got := h.Written(h.Hooks.Before[0]) + "; " + h.Written(h.Hooks.Before[1])
	if want := "sleep 42; login $LOGIN ${PIN} '${LONG}' $$HOME"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
	// This file is only valid YAML after its variables are replaced.
	text := strings.Replace(fileWithSecrets, "      hooks", "      $EXTRA\n      hooks", 1)
	h = mustParseWithSecrets(t, text).Cluster.Hosts[0]
	if got := h.Written(h.Hooks.Before[1]); got != "login ${LOGIN} ${PIN} '${LONG}' $HOME" {
		t.Errorf("got %q", got)
	}
}

func TestChangesHideNewAndPreviousSecrets(t *testing.T) {
	k := mustParseWithSecrets(t, fileWithSecrets).Cluster.K0s
	running, err := ParseObject([]byte(`spec:
  api: {externalAddress: 10.0.0.1, extraArgs: {event-ttl: 1h, a: 41, c: previous, d: removed}}
  network: {controlPlaneLoadBalancing: {keepalived: {vrrpInstances: [{authPass: 1234}]}}}`))
	if err != nil {
		t.Fatal(err)
	}
	want := `[spec.api.extraArgs.a: *** → ${PIN} + spec.api.extraArgs.b: x-${LONG} ` +
		`spec.api.extraArgs.c: *** → literal - spec.api.extraArgs.d: *** spec.api.extraArgs.event-ttl: 1h → 2h ` +
		`spec.network.controlPlaneLoadBalancing.keepalived.vrrpInstances: [{authPass: '***'}] → [{authPass: '***'}]]`
	if got := fmt.Sprint(k.Changes(k.Config, running, nil)); got != want {
		t.Errorf("got  %s\nwant %s", got, want)
	}
	got := fmt.Sprint(K0s{}.Show(running).get("spec", "api"))
	if want := "map[externalAddress:10.0.0.1 extraArgs:map[a:41 c:*** d:*** event-ttl:1h]]"; got != want {
		t.Errorf("without a cluster file: got %s", got)
	}
}

func TestShowFlag(t *testing.T) {
	h := mustParseWithSecrets(t, fileWithSecrets).Cluster.Hosts[0]
	for flag, want := range map[string]string{
		"labels=code=42,zone=a":                  "code=***,zone=a",
		"labels=code=previous,old=previous":      "code=***,old=***",
		"labels=code=41":                         "code=***",
		"cri-socket=remote:hunter3":              "***",
		"cri-socket=Zm9ybWVy==":                  "***",
		"kubelet-extra-args=--max-pods=9 --a=xy": "--max-pods=9 --a=***",
		"kubelet-extra-args=--max-pods=110":      "--max-pods=110",
		"disable-components=coredns":             "coredns",
	} {
		name, value, _ := strings.Cut(flag, "=")
		if got := h.ShowFlag(name, value); got != want {
			t.Errorf("%s: got %q, want %q", flag, got, want)
		}
	}
}

func TestClusterWideSettingsHaveNoSecretsOfHosts(t *testing.T) {
	o := mustParseWithSecrets(t, fileWithSecrets).Cluster.K0s.Config
	o.parent("spec", "telemetry", "enabled")["enabled"] = false
	text, err := o.ClusterWide().YAML()
	if err == nil {
		o, err = ParseObject(text)
	}
	if err != nil || o.get("spec", "telemetry", "enabled") != false || strings.Contains(string(text), "hunter2") {
		t.Errorf("got %s, %v", text, err)
	}
}

func TestChecksums(t *testing.T) {
	sum := strings.Repeat("Ab", 32)
	file := fileWithSecrets + "---\napiVersion: kubectl-ha.io/v1alpha1\nkind: K0sChecksums\n" +
		"spec: {version: 1.36.3+k0s.2, sha256: {amd64: " + sum + "}}\n"
	if got := mustParseWithSecrets(t, file).Cluster.K0s.SHA256; len(got) != 1 || got["amd64"] != strings.ToLower(sum) {
		t.Errorf("got %v", got)
	}
	for _, c := range []struct{ old, new, want string }{
		{"v1.36.3", "v1.36.4", "the checksums are for k0s v1.36.3+k0s.2, but spec.k0s.version is v1.36.4+k0s.2"},
		{"    version: v1.36.3+k0s.2\n", "", "the Cluster document has no version"},
		{"version: 1.36.3+k0s.2,", "", "spec.version: missing"},
		{sum, "abc", "isn't a SHA-256 checksum"},
		{sum, "$UNSET", "spec.sha256: missing"},
		{"amd64", "x86_64", "unknown field"},
		{"K0sChecksums", "Checksums", "use LoadBalancer or K0sChecksums"},
	} {
		_, err := parseWithSecrets(strings.Replace(file, c.old, c.new, 1))
		if !strings.Contains(fmt.Sprint(err), c.want) {
			t.Errorf("got %v, want %s", err, c.want)
		}
	}
}
