package config

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

const configMap = `apiVersion: k0sctl.k0sproject.io/v1beta1
kind: Cluster
metadata: {name: prod}
spec:
  hosts:
    - role: controller
      ssh: {address: 192.0.2.1, user: ops, port: 2222, keyPath: ~/.ssh/id, hostKey: ssh-ed25519 AAAA, bastion: {address: b.example, hostKey: ssh-ed25519 AAAA}}
      privateAddress: 10.10.0.2
      dataDir: /data/k0s
      kubeletRootDir: /home
      installFlags: [--enable-dynamic-config, --disable-components=coredns]
      k0sBinaryPath: ~/.ssh/id
      environment: {A: b}
      hooks: {apply: {before: [reboot]}}
      files: [{src: ~/.ssh/id, dst: /tmp/id}]
    - {role: controller, openSSH: {address: cp2, keyPath: /dev/zero, configPath: /tmp/x, options: {ProxyCommand: id}}, privateAddress: 10.10.1.2}
---
apiVersion: kubectl-ha.io/v1alpha1
kind: LoadBalancer
spec:
  hosts: [{ssh: {address: 10.10.4.10, hostKey: ssh-ed25519 AAAA}}, {localhost: true}]
  syncer: {enabled: true, image: example/syncer, helper: ~/.ssh/id}
`

// A user who can write the ConfigMap must only control how we connect to hosts.
func TestParseConfigMapIgnoresUnsafeFields(t *testing.T) {
	home := t.TempDir()
	t.Setenv("HOME", home)
	f, err := ParseConfigMap("cm", []byte(configMap))
	if err != nil {
		t.Fatal(err)
	}
	first, second, balancer := f.Cluster.Hosts[0], f.Cluster.Hosts[1], f.LoadBalancer.Hosts[0]
	if s := first.Conn.SSH; s.User != "ops" || s.Port != 2222 || s.KeyPath != filepath.Join(home, ".ssh/id") || s.Bastion.Address != "b.example" ||
		first.PrivateAddress != "10.10.0.2" || first.DataDir != "" {
		t.Errorf("got %+v, %+v", first, s)
	}
	if first.Conn.SSH.HostKey != "" || first.Conn.SSH.Bastion.HostKey != "" || balancer.Conn.SSH.HostKey != "" {
		t.Error("it has a host key")
	}
	if len(first.InstallFlags) > 0 || f.Cluster.K0s.DynamicConfig || first.KubeletRootDir != "" || len(first.Environment) > 0 || len(first.Hooks.Before) > 0 {
		t.Errorf("it has settings for k0s: %+v", first)
	}
	if len(f.LoadBalancer.Hosts) != 1 {
		t.Error("localhost is a load balancer")
	}
	if o := second.Conn.OpenSSH; first.K0sBinaryPath != "" || len(first.Files) > 0 || f.LoadBalancer.Syncer.Enabled || o.KeyPath != "" ||
		o.ConfigPath != "" || len(o.Options) > 0 {
		t.Errorf("it has local files or commands: %+v, %+v, %+v", first, o, f.LoadBalancer.Syncer)
	}
}

// Without hosts, the document describes a load balancer that the user manages. Nothing from the ConfigMap runs on the user's machine.
func TestParseConfigMapLoadBalancerWithoutHosts(t *testing.T) {
	for name, c := range map[string]struct {
		spec     string
		external bool
	}{
		"external":                {"{address: 10.10.4.10, command: /bin/sh}", true},
		"HAProxy on this machine": {"{address: 10.10.4.10, hosts: [{localhost: true}]}", false},
	} {
		text, _, _ := strings.Cut(configMap, "---")
		f, err := ParseConfigMap("cm", []byte(text+"---\napiVersion: kubectl-ha.io/v1alpha1\nkind: LoadBalancer\nspec: "+c.spec+"\n"))
		if err != nil {
			t.Fatal(err)
		}
		lb := f.LoadBalancer
		if lb.External() != c.external || lb.Command != "" || lb.Address != "10.10.4.10" {
			t.Errorf("%s: got %+v", name, lb)
		}
		if !c.external && lb.Hosts[0].Conn.String() != "root@10.10.4.10:22" {
			t.Errorf("%s: got the host %s", name, lb.Hosts[0].Conn)
		}
	}
}

// k0s's own load balancing has no LoadBalancer document.
func TestPortableKeepsVirtualAddress(t *testing.T) {
	f := parsed(t, string(readTestdata(t, "testdata/good/cplb.yaml")["testdata/good/cplb.yaml"]))
	text, err := Write(f.Portable(f.Cluster.Controllers(), ""))
	if err != nil || strings.Contains(string(text), "secret") {
		t.Fatalf("%v\n%s", err, text)
	}
	back, err := ParseConfigMap("cm", text)
	if err == nil {
		err = back.Complete()
	}
	if err != nil || !back.LoadBalancer.CPLB || back.LoadBalancer.Address != "10.10.4.100" {
		t.Errorf("got %v, %+v", err, back.LoadBalancer)
	}
}

func TestParseConfigMapErrors(t *testing.T) {
	t.Setenv("GITHUB_TOKEN", "hunter2")
	for name, c := range map[string]struct{ old, new, want string }{
		"variable":            {"user: ops", `user: "${GITHUB_TOKEN:-root}"`, "cm:7: "},
		"escaped variable":    {"user: ops", `user: "$$GITHUB_TOKEN"`, "variables don't work here"},
		"variable in hostKey": {"hostKey: ssh-ed25519 AAAA}", `hostKey: "\x24GITHUB_TOKEN AAAA"}`, "variables don't work here"},
		"command in user":     {"user: ops", "user: x;id", `"x;id" isn't a valid user name`},
		"command in address":  {"address: cp2", "address: cp2|id", `"cp2|id" isn't a valid address or alias`},
		"zone in address":     {"address: 192.0.2.1", `address: "fd00::1%x"`, "isn't a valid IP address"},
		"command in zone":     {"address: b.example", `address: "fd00::1%x;id"`, "isn't the address of a machine"},
		"pattern in alias":    {"address: cp2", `address: "cp*"`, "isn't a valid IP address"},
		"pattern in user":     {"user: ops", `user: "/*"`, "isn't a valid user name"},
		"this machine":        {"  hosts:\n", "  hosts:\n    - {role: controller, localhost: true}\n", "localhost"},
		"invalid YAML":        {"kind: Cluster", "{", "cm:"},
	} {
		text := strings.Replace(configMap, c.old, c.new, 1)
		if _, err := ParseConfigMap("cm", []byte(text)); err == nil || !strings.Contains(err.Error(), c.want) || strings.Contains(err.Error(), os.Getenv("GITHUB_TOKEN")) {
			t.Errorf("%s: got %v", name, err)
		}
	}
}

func TestConfigMapSetsNoPathsOrSettings(t *testing.T) {
	home := t.TempDir()
	t.Setenv("HOME", home)
	text := strings.NewReplacer(
		"name: prod", `name: "../x y"`,
		"- role: controller\n", "- role: controller+worker\n      noTaints: true\n",
		"keyPath: ~/.ssh/id", "keyPath: "+home+"/../id",
		"  syncer:", "  configPath: /etc/shadow\n  stats: {listen: ':80'}\n  check: tls\n  syncer:",
	).Replace(configMap)
	f, err := ParseConfigMap("cm", []byte(text))
	if err != nil {
		t.Fatal(err)
	}
	h, lb := f.Cluster.Hosts[0], f.LoadBalancer
	if f.Cluster.Name != "..-x-y" || h.Role != RoleController || h.NoTaints || h.Conn.SSH.KeyPath != "" {
		t.Errorf("got %q, %+v, %+v", f.Cluster.Name, h, h.Conn.SSH)
	}
	if lb.ConfigPath != DefaultConfigPath || lb.Stats.Listen != DefaultStatsListen || lb.Check != CheckReadyz {
		t.Errorf("got %+v", lb)
	}
}

func TestVirtualAddressHasNoZone(t *testing.T) {
	o, err := ParseObject([]byte(`spec: {network: {controlPlaneLoadBalancing: {enabled: true,
  keepalived: {vrrpInstances: [{virtualIPs: ["fd00::1%x;id>marker"]}]}}}}`))
	if err != nil || o.VirtualAddress() != "" {
		t.Errorf("got %q, %v", o.VirtualAddress(), err)
	}
}
