package config

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

func read(t *testing.T, paths ...string) []Text {
	t.Helper()
	texts, err := Read(paths, nil)
	if err != nil {
		t.Fatal(err)
	}
	return texts
}

func TestExpand(t *testing.T) {
	t.Chdir(t.TempDir())
	for _, name := range strings.Fields("d/b.yaml d/a.yml d/sub/c.yaml d/kubeconfig d/.x.yaml d/.github/ci.yml") {
		if err := errors.Join(os.MkdirAll(filepath.Dir(name), 0o700), os.WriteFile(name, nil, 0o600)); err != nil {
			t.Fatal(err)
		}
	}
	for paths, want := range map[string]string{
		"d":                "d/a.yml d/b.yaml d/sub/c.yaml",
		"./d/b.yaml d - -": "./d/b.yaml d/a.yml d/sub/c.yaml -",
		"d/.github":        "d/.github/ci.yml",
	} {
		if got, err := Expand(strings.Fields(paths)); err != nil || strings.Join(got, " ") != want {
			t.Errorf("%s: got %q, %v", paths, got, err)
		}
	}
}

const balancerText = "apiVersion: kubectl-ha.io/v1alpha1\nkind: LoadBalancer\nspec:\n  hosts: [{ssh: {address: 10.10.4.10, keyPath: id}}]"

func TestSeveralTexts(t *testing.T) {
	load := func(dir, more string) *File {
		f, err := Load([]Text{{dir + "/lb/a.yaml", []byte(balancerText + more)}, {dir + "/b.yaml", []byte(oneController)}})
		if err != nil {
			t.Fatal(err)
		}
		return f
	}
	f := load("/x", "")
	if key := f.LoadBalancer.Hosts[0].Conn.SSH.KeyPath; f.Name != "/x/b.yaml" || key != "/x/lb/id" {
		t.Errorf("got the name %s and the key %s", f.Name, key)
	}
	if f.SHA256 != load("/y", "").SHA256 || f.SHA256 == load("/x", "\n").SHA256 {
		t.Error("the checksum must depend on all texts, and not on their paths")
	}
}

func TestValidate(t *testing.T) {
	t.Setenv("SET", "hunter22")
	const secret = "{apiVersion: v1, kind: Secret, metadata: {name: a}}"
	host := func(fields string) string {
		return clusterWith("    - {role: worker, ssh: {address: w}, "+fields+"}\n", "{}")
	}
	options := func(fields string) string { return oneController + "  options: {" + fields + "}\n" }
	for name, c := range map[string]struct {
		a, b string
		want []string // a part of each warning, and then of each problem
	}{
		"valid":               {oneController, balancerText, nil},
		"invalid YAML":        {"a: [", "\n\tb: c", []string{"a:1: invalid YAML", "b:2: invalid YAML"}},
		"in the last line":    {balancerText + "\n  x: 1", oneController + "y: 1", []string{"b:6: y", "a:5: spec.x"}},
		"two clusters":        {"\n" + oneController, oneController, []string{"b:1: there's already a document of this kind in line 2 of a"}},
		"across documents":    {oneController, balancerText + "\n  ports: {kubeAPI: 1}", []string{"b:5: spec.ports.kubeAPI"}},
		"a secret":            {host("privateInterface: $SET/"), "", []string{`"$SET/" isn't`}},
		"unset data":          {host("files: [{dst: /a, data: $KEY}]"), "", []string{"KEY isn't set"}},
		"unset and mistaken":  {host("privateAddress: $IP, noTaints: 3"), "", []string{"IP isn't set", "noTaints"}},
		"unset lines":         {oneController + "$MORE\n", "", []string{"MORE isn't set"}},
		"a nameless manifest": {oneController, "{apiVersion: v1, kind: Secret}", []string{"b:1: metadata.name: missing"}},
		"a manifest twice":    {oneController, "{apiVersion: v1, kind: List, items: [" + secret + "]}\n---\n" + secret, []string{"b:3: the Secret a is already in line 1 of b"}},
		"k0sctl's defaults":   {options("wait: {enabled: true}, concurrency: {limit: 30}, evictTaint: {enabled: false}"), "", nil},
		"no waiting":          {options("wait: {enabled: false}"), "", []string{"wait.enabled: ignored"}},
		"an invalid taint":    {options("evictTaint: {enabled: true, taint: '%s'}"), "", []string{"isn't a taint"}},
		"one warning":         {host("hooks: {apply: {before: [a], after: [b]}, install: {after: [c]}}"), "", []string{"apply hooks only run"}},
	} {
		got, err := Validate([]Text{{"a", []byte(c.a)}, {"b", []byte(c.b)}})
		if err != nil {
			got = append(got, strings.Split(err.Error(), "\n")...)
		}
		if !slices.EqualFunc(got, c.want, strings.Contains) {
			t.Errorf("%s: got %q", name, got)
		}
	}
}

func TestHooksRunInK0sctlsOrder(t *testing.T) {
	f, err := Parse("f", []byte(clusterWith("    - {role: worker, ssh: {address: w}, hooks: {reset: {before: [r], after: [R]}, "+
		"upgrade: {before: [u], after: [U]}, install: {before: [i], after: [I]}, apply: {before: [a], after: [A]}, "+
		"connect: {after: [c]}}}\n", "{}")))
	if err != nil {
		t.Fatal(err)
	}
	if got := fmt.Sprint(f.Cluster.Hosts[1].Hooks); got != "{[c a i] [I A] [c a u] [U A] [r] [R]}" {
		t.Errorf("got %s", got)
	}
}
