//go:build e2e

package e2e

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"
)

// otherManifests has each object before the CRD or namespace that it needs.
const otherManifests = `apiVersion: example.com/v1
kind: Mouse
metadata: {name: jerry, namespace: app}
spec: {size: 3}
---
apiVersion: v1
kind: Secret
metadata: {name: login, namespace: app}
stringData: {password: "${PASSWORD}"}
---
{apiVersion: v1, kind: ConfigMap, metadata: {name: plain}, data: {a: b}}
---
{apiVersion: v1, kind: Namespace, metadata: {name: app}}
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: mice.example.com}
spec:
  group: example.com
  scope: Namespaced
  names: {kind: Mouse, plural: mice}
  versions:
    - name: v1
      served: true
      storage: true
      schema: {openAPIV3Schema: {type: object, x-kubernetes-preserve-unknown-fields: true}}
`

// writeFolder writes a cluster file that consists of three files. more are lines for the worker's entry.
func (s *site) writeFolder(more ...string) {
	s.t.Helper()
	var hooks []string
	for _, action := range []string{"apply", "install", "upgrade", "reset"} {
		hooks = append(hooks, fmt.Sprintf("%[1]s: {before: [echo %[1]s.before >>/hooks], after: [echo %[1]s.after >>/hooks]}", action))
	}
	more = append(more, "hooks: {"+strings.Join(hooks, ", ")+"}")
	cluster := "apiVersion: k0sctl.k0sproject.io/v1beta1\nkind: Cluster\nmetadata: {name: lab}\nspec:\n" +
		"  options: {concurrency: {limit: 2, uploads: 1, workerDisruptionPercent: 50}, evictTaint: {enabled: true}}\n" +
		"  hosts:\n" + s.entry(member{name: "cp1", role: "controller"}, true) +
		s.entry(member{name: "w1", role: "worker", more: more}, true)
	s.must(os.MkdirAll(s.path("lab/objects"), 0o700))
	for name, text := range map[string]string{
		"hosts.yaml":      cluster,
		"k0s.yml":         "apiVersion: k0s.k0sproject.io/v1beta1\nkind: ClusterConfig\nspec:\n  " + strings.Join(k0sConfig(), "\n  "),
		"objects/app.yml": otherManifests,
	} {
		s.must(os.WriteFile(s.path("lab/"+name), []byte(text), 0o600))
	}
}

// withPassword runs a command with a value for the variable in the folder's Secret, and checks that it stays hidden.
func (s *site) withPassword(password string, code int, line string) result {
	s.t.Helper()
	words := strings.Fields(line)
	command := s.command(s.t.Context(), words[0], words[1:]...)
	command.Env = append(command.Env, "PASSWORD="+password)
	r := s.finish(command)
	s.t.Logf("ha %s: exit code %d after %s\n%s%s", line, r.code, r.took, r.stderr, r.stdout)
	if r.code != code || strings.Contains(r.stderr+r.stdout, password) {
		s.t.Fatalf("want the exit code %d, and no password", code)
	}
	return r
}

// checkHooks compares the hooks that have run on the worker since the last call.
func (s *site) checkHooks(want string) {
	s.t.Helper()
	if got := strings.Fields(s.sh("w1", "touch /hooks; cat /hooks; rm /hooks")); !slices.Equal(got, strings.Fields(want)) {
		s.t.Errorf("got the hooks %q, want %q", got, want)
	}
}

func (s *site) checkEvictTaint(want bool) {
	s.t.Helper()
	n, err := s.api().Node(s.t.Context(), "w1")
	s.must(err)
	if slices.ContainsFunc(n.Taints, func(t corev1.Taint) bool { return t.Key == "k0sctl.k0sproject.io/evict" }) != want {
		s.t.Errorf("got the taints %v", n.Taints)
	}
}

func TestFolderFromK0sctl(t *testing.T) {
	const first, second = "one1", "second-Passw0rd" // only the plan itself can keep such a short value secret
	s := newSite(t, "cp1=0.2", "w1=20.2")
	s.writeFolder()
	s.withPassword(first, 0, "validate -f lab")
	s.says(s.withPassword(first, 0, "apply -f lab --yes"), "Mouse app/jerry", "Secret app/login")
	s.checkHooks("apply.before install.before install.after apply.after")
	mice := s.api().Dynamic.Resource(schema.GroupVersionResource{Group: "example.com", Version: "v1", Resource: "mice"})
	_, err := mice.Namespace("app").Get(t.Context(), "jerry", metav1.GetOptions{})
	s.must(err)

	t.Run("a second run changes nothing", func(t *testing.T) {
		s := s.in(t)
		s.withPassword(first, 0, "apply -f lab --dry-run --exit-code")
		s.says(s.withPassword(first, 0, "apply -f lab/hosts.yaml -f lab/k0s.yml -f lab/objects --write-kubeconfig="), "Nothing changed")
		s.checkHooks("")
	})
	t.Run("a changed manifest", func(t *testing.T) {
		s := s.in(t)
		s.must(os.WriteFile(s.path("bad.yaml"), []byte("{apiVersion: v1, kind: Secret, metadata: {name: bad}, data: {a: 314159}}"), 0o600))
		r := s.withPassword(second, 5, "apply -f lab -f bad.yaml --dry-run --exit-code")
		if s.says(r, "Secret app/login", "Secret bad: the API rejects it"); strings.Contains(r.stdout, "Mouse") ||
			strings.Contains(r.stdout+r.stderr, "314159") {
			t.Error("the plan must only have the changed objects, and no data")
		}
		for _, c := range [][2]string{{"init", first}, {"apply", second}} { // ha init leaves existing objects alone
			s.withPassword(second, 0, c[0]+" -f lab --yes")
			if data, err := s.api().SecretData(t.Context(), "app", "login"); err != nil || string(data["password"]) != c[1] {
				t.Errorf("ha %s: got %q, %v", c[0], data, err)
			}
		}
	})
	t.Run("a changed worker", func(t *testing.T) {
		s := s.in(t)
		s.writeFolder("environment: {A: b}")
		s.says(s.withPassword(second, 0, "apply -f lab --yes"), "echo apply.before", "up to 50%")
		s.checkHooks("apply.before upgrade.before upgrade.after apply.after")
	})
	t.Run("the taint", func(t *testing.T) {
		s := s.in(t)
		s.says(s.withPassword(second, 0, "maintenance start w1 -f lab --yes"), "evict=true:NoExecute evicts pods from w1")
		s.checkEvictTaint(true)
		s.withPassword(second, 0, "maintenance end w1 -f lab --yes")
		s.checkEvictTaint(false)
	})
	t.Run("a removal", func(t *testing.T) {
		s := s.in(t)
		s.writeFolder("environment: {A: b}", "reset: true")
		s.says(s.withPassword(second, 0, "apply -f lab --dry-run"), "echo reset.before", "evicts pods from w1")
		s.writeFolder("environment: {A: b}")
		s.says(s.withPassword(second, 0, "eject w1 --kubeconfig kubeconfig --yes"), s.path("lab"), "echo reset.after")
		s.checkHooks("reset.before reset.after")
		if text, err := os.ReadFile(s.path("lab/hosts.yaml")); err != nil || strings.Contains(string(text), "role: worker") {
			t.Errorf("the file must no longer list the worker: %v\n%s", err, text)
		}
	})
}
