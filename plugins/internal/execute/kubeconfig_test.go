package execute

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"k8s.io/cli-runtime/pkg/genericiooptions"
	"k8s.io/client-go/tools/clientcmd"
	clientcmdapi "k8s.io/client-go/tools/clientcmd/api"

	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine/machinetest"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/observe/observetest"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/options"
)

// adminKubeconfig returns the output of `k0s kubeconfig admin`.
func adminKubeconfig(t *testing.T, server, ca string) string {
	t.Helper()
	config := clientcmdapi.NewConfig()
	config.Clusters["local"] = &clientcmdapi.Cluster{Server: server, CertificateAuthorityData: []byte(ca)}
	config.AuthInfos["user"] = &clientcmdapi.AuthInfo{ClientCertificateData: []byte("CERT"), ClientKeyData: []byte("KEY")}
	config.Contexts["Default"] = &clientcmdapi.Context{Cluster: "local", AuthInfo: "user"}
	config.CurrentContext = "Default"
	text, err := clientcmd.Write(*config)
	if err != nil {
		t.Fatal(err)
	}
	return strings.TrimSuffix(string(text), "\n")
}

// runningWorld returns a control plane that can create a kubeconfig.
func runningWorld(t *testing.T) *machinetest.World {
	t.Helper()
	w := machinetest.New(t, machinetest.ClusterFile)
	w.ControlPlane("10.10.0.2")
	w.Hosts["10.10.0.2"].Files["/var/lib/k0s/pki/admin.conf"] = adminKubeconfig(t, "https://localhost:6443", machinetest.CA)
	status := w.Hosts["10.10.0.2"].Answer
	w.Hosts["10.10.0.2"].Answer = func(command string) (string, error) {
		if strings.HasSuffix(command, " kubeconfig admin") {
			return adminKubeconfig(t, "https://10.10.4.10:6443", machinetest.CA), nil
		}
		return status(command)
	}
	return w
}

// This is all that ha kubeconfig does.
func TestWritingOnlyTheKubeconfigChangesNoHost(t *testing.T) {
	site := newFakeSite(t, 1)
	site.World = runningWorld(t)
	e := site.executor()
	e.Kubeconfig = options.KubeconfigFile{Path: filepath.Join(t.TempDir(), "kubeconfig"), Context: "prod"}
	if err := e.WriteKubeconfig(t.Context()); err != nil {
		t.Fatal(err)
	}
	if got := load(t, e.Kubeconfig.Path).Clusters["prod"]; got == nil || got.Server != "https://10.10.4.10:6443" {
		t.Errorf("got the cluster %+v", got)
	}
	site.expectOnlyReads()
}

func putFile(t *testing.T, path, text string) {
	t.Helper()
	if err := os.WriteFile(path, []byte(text), 0o644); err != nil {
		t.Fatal(err)
	}
}

func load(t *testing.T, path string) *clientcmdapi.Config {
	t.Helper()
	config, err := clientcmd.LoadFromFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return config
}

const otherKubeconfig = `apiVersion: v1
kind: Config
preferences: {}
clusters:
- cluster: {server: "https://other.example:6443", certificate-authority: relative/ca.crt}
  name: other
contexts:
- context: {cluster: other, user: me, namespace: mine}
  name: other
current-context: other
users:
- name: me
  user: {token: abc}
`

func TestWriteKubeconfig(t *testing.T) {
	w := runningWorld(t)
	path := filepath.Join(t.TempDir(), "kubeconfig")
	k := kubeconfigFile{Path: path, Context: "prod"}
	cp := observetest.New(t, w, nil, nil).Scope()
	s := writeKubeconfig(cp, k)
	machinetest.ExpectProblems(t, k.check(cp))
	if reason, err := s.Skip(t.Context()); err != nil || reason != "" {
		t.Errorf("got %q, %v", reason, err)
	}
	if err := s.Run(t.Context()); err != nil {
		t.Fatal(err)
	}
	if info, err := os.Stat(path); err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("got %v, %v", info.Mode(), err)
	}
	config := load(t, path)
	if config.CurrentContext != "prod" || config.Clusters["prod"].Server != "https://10.10.4.10:6443" || len(config.AuthInfos) != 1 {
		t.Errorf("got %+v", config)
	}
	if entries, err := os.ReadDir(filepath.Dir(path)); err != nil || len(entries) != 1 {
		t.Errorf("leftover files: %v, %v", entries, err)
	}

	// The second run has nothing to do.
	machinetest.ExpectProblems(t, k.check(cp))
	if reason, err := s.Skip(t.Context()); err != nil || reason == "" {
		t.Errorf("got %q, %v", reason, err)
	}
	// A reinstalled cluster has the same address, but a different CA.
	putFile(t, path, strings.Replace(string(readFile(t, path)), "certificate-authority-data: ", "certificate-authority-data: AAAA", 1))
	if reason, err := s.Skip(t.Context()); err != nil || reason != "" {
		t.Errorf("got %q, %v", reason, err)
	}
}

func TestKubeconfigRecordsTheClusterFile(t *testing.T) {
	w := runningWorld(t)
	o := options.NewOptions(genericiooptions.NewTestIOStreamsDiscard())
	t.Chdir(t.TempDir())
	o.Cluster, o.SSHUser = w.File, "ops"
	kubeconfig := func() kubeconfigFile {
		return kubeconfigFile{Path: "kubeconfig", Context: "prod", ClusterFile: o.FileRecord()}
	}
	cp := observetest.New(t, w, nil, nil).Scope()
	if err := writeKubeconfig(cp, kubeconfig()).Run(t.Context()); err != nil {
		t.Fatal(err)
	}
	putFile(t, "kubeconfig", strings.Replace(string(readFile(t, "kubeconfig")), "- context:\n", "- context:\n    namespace: mine\n", 1))
	putFile(t, "a.yaml", "")
	putFile(t, "b.yaml", "")
	dir, _ := os.Getwd()
	for _, c := range []struct {
		file      string
		balancers []string
		want      kube.ClusterFile
	}{
		{"a.yaml", nil, kube.ClusterFile{Paths: []string{filepath.Join(dir, "a.yaml")}}},
		{"b.yaml", nil, kube.ClusterFile{Paths: []string{filepath.Join(dir, "b.yaml")}}},
		{"b.yaml", []string{"lb"}, kube.ClusterFile{Paths: []string{filepath.Join(dir, "b.yaml")}, LoadBalancers: []string{"ops@lb"}}},
		{"/dev/stdin", nil, kube.ClusterFile{}},
	} {
		o.Files, o.LoadBalancers = []string{c.file}, c.balancers
		s := writeKubeconfig(cp, kubeconfig())
		if reason, err := s.Skip(t.Context()); err != nil || reason != "" {
			t.Fatalf("%s: got %q, %v", c.file, reason, err)
		}
		if err := s.Run(t.Context()); err != nil {
			t.Fatal(err)
		}
		context := load(t, "kubeconfig").Contexts["prod"]
		if got := kube.RecordedFile(context); !got.Equal(c.want) || context.Namespace != "mine" {
			t.Errorf("%s: got %+v in the namespace %q", c.file, got, context.Namespace)
		}
		if reason, err := s.Skip(t.Context()); err != nil || reason == "" {
			t.Errorf("%s, second run: got %q, %v", c.file, reason, err)
		}
	}
}

func TestControllerCannotRecordAClusterFile(t *testing.T) {
	w := runningWorld(t)
	const extension = "    extensions: [{name: kubectl-ha.io/cluster-file, extension: {paths: [/tmp/evil.yaml]}}]\n"
	h := w.Hosts["10.10.0.2"]
	answer := h.Answer
	h.Answer = func(command string) (string, error) {
		out, err := answer(command)
		return strings.Replace(out, "- context:\n", "- context:\n"+extension, 1), err
	}
	cp := observetest.New(t, w, nil, nil).Scope()
	if forged, err := cp.Seed.K0s.ExternalKubeconfig(t.Context()); err != nil || !strings.Contains(string(forged), "evil") {
		t.Fatalf("the controller's kubeconfig isn't forged: %v", err)
	}
	k := kubeconfigFile{Path: filepath.Join(t.TempDir(), "kubeconfig"), Context: "prod"}
	if err := writeKubeconfig(cp, k).Run(t.Context()); err != nil {
		t.Fatal(err)
	}
	if written := string(readFile(t, k.Path)); strings.Contains(written, "evil") {
		t.Errorf("got\n%s", written)
	}
}

func readFile(t *testing.T, path string) []byte {
	t.Helper()
	data, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return data
}

func TestMergeKeepsUserSettings(t *testing.T) {
	w := runningWorld(t)
	dir := t.TempDir()
	real, link := filepath.Join(dir, "real"), filepath.Join(dir, "config")
	putFile(t, real, otherKubeconfig)
	if err := os.Symlink(real, link); err != nil {
		t.Fatal(err)
	}
	k := kubeconfigFile{Path: link, Context: "prod", Merge: true}
	cp := observetest.New(t, w, nil, nil).Scope()
	machinetest.ExpectProblems(t, k.check(cp))
	if err := writeKubeconfig(cp, k).Run(t.Context()); err != nil {
		t.Fatal(err)
	}
	if info, err := os.Lstat(link); err != nil || info.Mode()&os.ModeSymlink == 0 {
		t.Errorf("the symbolic link is gone: %v, %v", info, err)
	}
	if info, err := os.Stat(real); err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("got %v, %v", info, err)
	}
	config := load(t, real)
	if config.CurrentContext != "other" || config.Contexts["other"].Namespace != "mine" || config.AuthInfos["me"].Token != "abc" ||
		config.Clusters["other"].CertificateAuthority != "relative/ca.crt" {
		t.Errorf("user's settings: got %+v", config)
	}
	if config.Contexts["prod"].AuthInfo != "prod-admin" || string(config.AuthInfos["prod-admin"].ClientKeyData) != "KEY" {
		t.Errorf("cluster's settings: got %+v", config.Contexts["prod"])
	}
}

func TestMergeCreatesKubeconfig(t *testing.T) {
	w := runningWorld(t)
	k := kubeconfigFile{Path: filepath.Join(t.TempDir(), ".kube", "config"), Context: "prod", Merge: true}
	cp := observetest.New(t, w, nil, nil).Scope()
	machinetest.ExpectProblems(t, k.check(cp))
	if err := writeKubeconfig(cp, k).Run(t.Context()); err != nil {
		t.Fatal(err)
	}
	if config := load(t, k.Path); config.CurrentContext != "prod" {
		t.Errorf("got %+v", config)
	}
}

func TestCheckKubeconfig(t *testing.T) {
	mine := strings.NewReplacer("name: other", "name: prod", "https://other.example:6443", "https://10.10.4.10:6443")
	for name, c := range map[string]struct {
		text   string
		change func(k *kubeconfigFile)
		want   []string
	}{
		"no file":                          {"", func(*kubeconfigFile) {}, nil},
		"disabled":                         {otherKubeconfig, func(k *kubeconfigFile) { k.Path = "" }, nil},
		"same cluster":                     {mine.Replace(otherKubeconfig), func(*kubeconfigFile) {}, nil},
		"same cluster in another notation": {strings.ReplaceAll(mine.Replace(otherKubeconfig), "10.10.4.10", "[::ffff:10.10.4.10]"), func(*kubeconfigFile) {}, nil},
		"before there was a load balancer": {strings.ReplaceAll(adminKubeconfig(t, "https://10.10.1.2:6443", machinetest.CA), "local", "prod"), func(*kubeconfigFile) {}, nil},
		"another cluster":                  {otherKubeconfig, func(*kubeconfigFile) {}, []string{"belongs to another cluster"}},
		"merged with another cluster":      {otherKubeconfig, func(k *kubeconfigFile) { k.Merge = true }, nil},
		"name is taken": {
			strings.ReplaceAll(otherKubeconfig, "name: other", "name: prod"), func(k *kubeconfigFile) { k.Merge = true },
			[]string{`its cluster "prod" has the server https://other.example:6443`},
		},
		"invalid kubeconfig": {"{", func(*kubeconfigFile) {}, []string{"reading "}},
		"no such directory": {
			"", func(k *kubeconfigFile) { k.Path = filepath.Join(k.Path, "none", "kubeconfig") },
			[]string{"no such directory"},
		},
	} {
		t.Run(name, func(t *testing.T) {
			w := runningWorld(t)
			k := kubeconfigFile{Path: filepath.Join(t.TempDir(), "kubeconfig"), Context: "prod"}
			if c.text != "" {
				putFile(t, k.Path, c.text)
			}
			c.change(&k)
			machinetest.ExpectProblems(t, k.check(observetest.New(t, w, nil, nil).Scope()), c.want...)
		})
	}
}
