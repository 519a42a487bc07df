package config

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestLoadResolvesPaths(t *testing.T) {
	dir := t.TempDir()
	t.Setenv("HOME", "/home/someone")
	t.Setenv("KUBECTL_HA_TEST_ROLE", "controller")
	path := filepath.Join(dir, "cluster.yaml")
	text := `apiVersion: k0sctl.k0sproject.io/v1beta1
kind: Cluster
spec:
  hosts:
    - {role: $KUBECTL_HA_TEST_ROLE, ssh: {address: 10.10.0.2, keyPath: ~/.ssh/id}, k0sBinaryPath: ../k0s}
    - {role: worker, openSSH: {address: w, keyPath: id, configPath: /etc/ssh/x}, files: [{src: "a*", dst: /a}, {src: https://x/%v, dst: /b}]}
`
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	f, err := Load(read(t, path), "10.10.4.10")
	if err != nil {
		t.Fatal(err)
	}
	one, two := f.Cluster.Hosts[0], f.Cluster.Hosts[1]
	for got, want := range map[string]string{
		one.Conn.SSH.KeyPath:        "/home/someone/.ssh/id",
		one.K0sBinaryPath:           filepath.Join(filepath.Dir(dir), "k0s"),
		two.Conn.OpenSSH.KeyPath:    filepath.Join(dir, "id"),
		two.Conn.OpenSSH.ConfigPath: "/etc/ssh/x",
		two.Files[0].Source:         filepath.Join(dir, "a*"),
		two.Files[1].Source:         "https://x/%v",
	} {
		if got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
	if one.Role != RoleController || f.Name != path {
		t.Errorf("got role %q, name %q", one.Role, f.Name)
	}
}

func TestLoadMissingFile(t *testing.T) {
	if _, err := Read([]string{filepath.Join(t.TempDir(), "none.yaml")}, nil); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("got %v", err)
	}
}

func TestLoadHostsWithoutLoadBalancer(t *testing.T) {
	path := filepath.Join(t.TempDir(), "cluster.yaml")
	if err := os.WriteFile(path, []byte(oneController), 0o600); err != nil {
		t.Fatal(err)
	}
	f, err := LoadHosts(read(t, path))
	if err != nil {
		t.Fatal(err)
	}
	if len(f.Cluster.Hosts) != 1 || f.LoadBalancer != nil {
		t.Errorf("got %d hosts and load balancer %v", len(f.Cluster.Hosts), f.LoadBalancer)
	}
}

func TestLoadReportsAllProblems(t *testing.T) {
	const bad = "apiVersion: k0sctl.k0sproject.io/v1beta1\nkind: Cluster\nspec:\n  hosts:\n    - {role: master, ssh: {address: 10.10.0.2}}\n"
	const role = `:5: spec.hosts[0].role: "master" isn't a role: use controller, controller+worker or worker`
	const balancer = "---\napiVersion: kubectl-ha.io/v1alpha1\nkind: LoadBalancer\n"
	const noHost = ":9: spec.hosts: no load balancer host: add at least one, pass --lb [USER@]HOST, or set " +
		"spec.address if you manage the load balancer yourself"
	path := filepath.Join(t.TempDir(), "cluster.yaml")
	for name, c := range map[string]struct {
		text  string
		flags []string
		want  []string // without the file's name
	}{
		"valid":        {oneController, []string{"10.10.4.10"}, nil},
		"invalid role": {bad, []string{"10.10.4.10"}, []string{role}},
		"invalid role and duplicate --lb": {
			bad, []string{"lb", "lb"},
			[]string{": --lb: root@lb:22 is also load balancer host 1: remove one of the two", ": spec.address: the load balancer's address is unknown: set it here, or set spec.k0s.config.spec.api.externalAddress", role},
		},
		"invalid role and no hosts":      {bad + balancer + "spec: {check: tls}\n", nil, []string{role, noHost}},
		"invalid role and an empty list": {bad + balancer + "spec: {hosts: []}\n", nil, []string{role, noHost}},
		"load balancer hosts aren't a list": {
			oneController + balancer + "spec: {address: 10.10.4.10, hosts: {}}\n", nil,
			[]string{":9: spec.hosts: must be a list, but is a mapping: start each item with a dash"},
		},
		"invalid apiVersion of the load balancer": {
			oneController + "---\napiVersion: kubectl-ha.io/v1\nkind: LoadBalancer\n", nil,
			[]string{`:7: apiVersion: "kubectl-ha.io/v1" isn't valid for kind LoadBalancer: use kubectl-ha.io/v1alpha1`},
		},
	} {
		t.Run(name, func(t *testing.T) {
			if err := os.WriteFile(path, []byte(c.text), 0o600); err != nil {
				t.Fatal(err)
			}
			f, err := Load(read(t, path), c.flags...)
			var want []string
			for _, line := range c.want {
				want = append(want, path+line)
			}
			if len(want) == 0 && err == nil && f.LoadBalancer.Address == "10.10.4.10" {
				return
			}
			if err == nil || err.Error() != strings.Join(want, "\n") {
				t.Errorf("got\n%v\nwant\n%s", err, strings.Join(want, "\n"))
			}
		})
	}
}

func TestLoadErrors(t *testing.T) {
	dir := t.TempDir()
	for path, want := range map[string]string{
		dir:           "reading cluster file: " + dir + ": the folder has no *.yaml or *.yml file: check the path",
		dir + "/none": "reading cluster file: open " + dir + "/none: no such file or directory: check the path",
	} {
		if _, err := Read([]string{path}, nil); err == nil || err.Error() != want {
			t.Errorf("got %v, want %s", err, want)
		}
	}
}

func TestHomeIsOnlyNecessaryForTilde(t *testing.T) {
	s := Source{Name: "f", Dir: "/d"}
	if _, err := s.Parse([]byte(oneController)); err != nil {
		t.Error(err)
	}
	_, err := s.Parse([]byte("apiVersion: k0sctl.k0sproject.io/v1beta1\nkind: Cluster\nspec:\n  hosts:\n    - {role: controller, ssh: {address: a, keyPath: ~/id, user: me}}\n"))
	want := "f:5: spec.hosts[0].ssh.keyPath: can't expand ~, because the home directory is unknown: set HOME, or write the full path"
	if err == nil || err.Error() != want {
		t.Errorf("got %v", err)
	}
}
