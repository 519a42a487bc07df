package config

import (
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/kubectl-ha/kubectl-ha/test/golden"
)

// fullFile has fields of every type, including some that Portable leaves out.
const fullFile = `apiVersion: k0sctl.k0sproject.io/v1beta1
kind: Cluster
metadata: {name: prod}
spec:
  hosts:
    - role: controller+worker
      noTaints: true
      ssh: {address: 192.0.2.1, user: admin, port: 2222, keyPath: ~/.ssh/id, hostKey: ssh-ed25519 AAAA, bastion: {address: b.example, keyPath: /root/other}}
      privateAddress: 10.10.0.2
      dataDir: /data/k0s
      kubeletRootDir: /data/kubelet
      environment: {HTTPS_PROXY: "http://me:hidden@proxy"}
      installFlags: [--debug, "--kubelet-extra-args='--a=b --c=$$HOME'", --labels, "it=\"it's\""]
      k0sBinaryPath: /srv/k0s
      files: [{name: f, data: hidden, dst: /etc/f}]
      hooks: {apply: {before: [echo hidden]}}
    - {role: controller, openSSH: {address: cp2, options: {User: x}, keyPath: ~/k}, privateAddress: 10.10.1.2}
    - {role: controller, localhost: true, privateAddress: 10.10.2.2}
    - {role: worker, ssh: {address: 10.10.20.2}}
  k0s:
    version: v1.36.3+k0s.2
    dynamicConfig: true
    config:
      spec:
        api: {externalAddress: 10.10.4.10, port: 7443}
        extensions: {helm: {charts: [{name: c, values: "password: hidden"}]}}
---
apiVersion: kubectl-ha.io/v1alpha1
kind: LoadBalancer
metadata: {name: edge}
spec:
  hosts:
    - {ssh: {address: 192.0.2.9, user: ops, keyPath: /elsewhere/id}, privateAddress: 10.10.4.9}
    - {ssh: {address: 10.10.4.11, keyPath: ~/.ssh/id}}
  balance: roundrobin
  check: tls
  configPath: /etc/haproxy/k0s.cfg
  stats: {disabled: true}
  drainTimeout: 90s
`

func parsed(t *testing.T, text string) *File {
	t.Helper()
	f, err := source("cluster.yaml").Parse([]byte(text))
	if err == nil {
		err = f.Complete()
	}
	if err != nil {
		t.Fatal(err)
	}
	return f
}

func TestWriteRoundTrip(t *testing.T) {
	files := readTestdata(t, "testdata/good/*.yaml")
	files["fullFile"] = []byte(fullFile)
	for name, data := range files {
		t.Run(filepath.Base(name), func(t *testing.T) {
			f, err := source("cluster.yaml").Parse(data)
			if err != nil {
				t.Fatal(err)
			}
			f.Cluster.Concurrency = Concurrency{} // see unwritten
			text, err := Write(f.Cluster, f.LoadBalancer)
			if err != nil {
				t.Fatal(err)
			}
			back, err := source("cluster.yaml").Parse(text)
			if err != nil {
				t.Fatalf("%v\n%s", err, text)
			}
			if got, want := withoutLines(t, back), withoutLines(t, f); got != want {
				t.Errorf("got %s\nwant %s\nfrom\n%s", got, want, text)
			}
		})
	}
}

func TestPortableHasNoLocalPathsOrSecrets(t *testing.T) {
	f := parsed(t, fullFile)
	text, err := Write(f.Portable(f.Cluster.Controllers(), "/home/me"))
	if err != nil {
		t.Fatal(err)
	}
	golden.Compare(t, "portable", string(text))
	for _, word := range []string{"hidden", "/srv/k0s", "/root/other", "/elsewhere", "/home/me", "10.10.20.2"} {
		if strings.Contains(string(text), word) {
			t.Errorf("it contains %s", word)
		}
	}
	back := parsed(t, string(text))
	if back.LoadBalancer.Ports != f.LoadBalancer.Ports || back.LoadBalancer.Address != "10.10.4.10" {
		t.Errorf("got %+v", back.LoadBalancer)
	}
	addresses := func(hosts []*HostEntry) (all []string) {
		for _, h := range hosts {
			all = append(all, h.Address())
		}
		return all
	}
	if got := addresses(back.Cluster.Hosts); !slices.Equal(got, addresses(f.Cluster.Controllers())) {
		t.Errorf("got %q", got)
	}
}
