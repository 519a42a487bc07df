package options

import (
	"encoding/base64"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	dynamicfake "k8s.io/client-go/dynamic/fake"
	"k8s.io/client-go/kubernetes/fake"

	"github.com/kubectl-ha/kubectl-ha/pkg/config"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/controlplane"
	"github.com/kubectl-ha/kubectl-ha/test/golden"
)

const savedFile = `apiVersion: k0sctl.k0sproject.io/v1beta1
kind: Cluster
metadata: {name: prod}
spec:
  hosts:
    - {role: controller+worker, noTaints: true, ssh: {address: 192.0.2.1, user: ops, port: 2222}, privateAddress: 10.10.0.2,
       dataDir: /data, installFlags: [--debug]}
    - {role: controller, ssh: {address: 10.10.1.2, keyPath: /nowhere/id}}
    - {role: controller, ssh: {address: 10.10.9.2}}
  k0s: {dynamicConfig: true, config: {spec: {api: {port: 7443}}}}
---
apiVersion: kubectl-ha.io/v1alpha1
kind: LoadBalancer
metadata: {name: edge}
spec:
  address: 10.10.4.10
  hosts:
    - ssh: {address: 10.10.4.10, user: root}
  check: tls
`

func etcdMember(name, address, joined string) *unstructured.Unstructured {
	return &unstructured.Unstructured{Object: map[string]any{
		"apiVersion": "etcd.k0sproject.io/v1beta1", "kind": "EtcdMember", "metadata": map[string]any{"name": name},
		"status": map[string]any{"peerAddress": address, "conditions": []any{map[string]any{"type": "Joined", "status": joined}}},
	}}
}

func controlNode(name, address string) *unstructured.Unstructured {
	return &unstructured.Unstructured{Object: map[string]any{
		"apiVersion": "autopilot.k0sproject.io/v1beta2", "kind": "ControlNode", "metadata": map[string]any{"name": name},
		"status": map[string]any{"addresses": []any{map[string]any{"type": "InternalIP", "address": address}}},
	}}
}

func controllerNode(name, address string) *corev1.Node {
	return &corev1.Node{
		ObjectMeta: metav1.ObjectMeta{Name: name, Labels: map[string]string{kube.ControlPlaneLabel: "control-plane"}},
		Status:     corev1.NodeStatus{Addresses: []corev1.NodeAddress{{Type: corev1.NodeInternalIP, Address: address}}},
	}
}

// cluster returns an API with these objects. If text isn't empty, the ConfigMap kubectl-ha contains it.
func cluster(text string, nodes []runtime.Object, objects ...runtime.Object) *kube.Cluster {
	if text != "" {
		nodes = append(nodes, &corev1.ConfigMap{ObjectMeta: metav1.ObjectMeta{Namespace: "kube-system", Name: kube.ConfigMapName},
			Data: map[string]string{kube.FileKey: text}})
	}
	return &kube.Cluster{
		Client: fake.NewClientset(nodes...),
		Dynamic: dynamicfake.NewSimpleDynamicClientWithCustomListKinds(runtime.NewScheme(), map[schema.GroupVersionResource]string{
			{Group: "etcd.k0sproject.io", Version: "v1beta1", Resource: "etcdmembers"}:       "EtcdMemberList",
			{Group: "autopilot.k0sproject.io", Version: "v1beta2", Resource: "controlnodes"}: "ControlNodeList",
		}, objects...),
	}
}

func TestDescribe(t *testing.T) {
	members := []runtime.Object{
		etcdMember("cp1", "10.10.0.2", "True"), etcdMember("cp2", "10.10.1.2", "True"), etcdMember("cp3", "10.10.2.2", "True"),
		etcdMember("gone", "10.10.8.2", "False"), controlNode("w1", "10.10.7.2"),
	}
	for name, c := range map[string]struct {
		api    *kube.Cluster
		server string
		named  bool
		change func(f *Options)
	}{
		"from the ConfigMap": {cluster(savedFile, []runtime.Object{controllerNode("cp3", "10.10.2.2")}, members...), "", false, nil},
		"a controller that ha eject was removing": {cluster(savedFile, nil,
			etcdMember("cp1", "10.10.0.2", "True"), etcdMember("cp9", "10.10.9.2", "False")), "", false, nil},
		"from the ConfigMap and flags": {cluster(savedFile, nil, members...), "", true, func(f *Options) {
			f.SSHUser, f.SSHPort, f.SSHKey, f.DataDir = "anna", 22022, "/keys/id", "/data/k0s"
		}},
		"from the flag lb": {cluster("", []runtime.Object{
			controllerNode("cp1", "10.10.0.2"), controllerNode("cp3", "10.10.2.2"), controllerNode("w1", "10.10.1.2"),
		}, members...), "https://vip.example:6443", true, nil},
		"only from the kubeconfig":                   {cluster("", nil, members...), "https://vip.example:6443", false, nil},
		"from the kubeconfig of a single controller": {cluster("", nil, members...), "https://10.10.0.2:6443", true, nil},
	} {
		t.Run(name, func(t *testing.T) {
			o := parse(t)
			if c.named {
				o.LoadBalancers = []string{"10.10.4.10"}
			}
			if c.change != nil {
				c.change(o)
			}
			text, err := o.describe(t.Context(), c.api, c.server)
			if err != nil {
				t.Fatal(err)
			}
			golden.Compare(t, strings.ReplaceAll(name, " ", "-"), string(text))
			if _, err := config.LoadText(controlplane.ConfigMap, text, o.LoadBalancers...); err != nil {
				t.Errorf("the generated file is invalid: %v", err)
			}
		})
	}
}

func TestErrorSaysWhatIsMissing(t *testing.T) {
	member := etcdMember("cp1", "10.10.0.2", "True")
	for name, c := range map[string]struct {
		api  *kube.Cluster
		says string
	}{
		"a broken ConfigMap": {cluster("kind: x", nil, member), "kube-system/kubectl-ha:1: "},
		"no controllers":     {cluster(savedFile, nil, controlNode("w1", "10.10.20.2")), "no EtcdMember objects"},
	} {
		_, err := parse(t).describe(t.Context(), c.api, "")
		if err == nil || !strings.Contains(err.Error(), c.says) {
			t.Errorf("%s: got %v", name, err)
		}
	}
}

func TestOverride(t *testing.T) {
	existing := filepath.Join(t.TempDir(), "id")
	if err := os.WriteFile(existing, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	ssh := func(user string, port int, key string) config.Connection {
		return config.Connection{SSH: &config.SSH{
			Address: "a", User: user, Port: port, KeyPath: key, Bastion: &config.SSH{Address: "b", KeyPath: key},
		}}
	}
	for name, c := range map[string]struct {
		flags         SSHFlags
		have          config.Connection
		want, bastion string
	}{
		"no flags":      {SSHFlags{}, ssh("root", 22, existing), "root 22 " + existing, existing},
		"a missing key": {SSHFlags{}, ssh("root", 22, "/nowhere/id"), "root 22 ", ""},
		"all flags":     {SSHFlags{SSHUser: "ops", SSHPort: 2222, SSHKey: "/k"}, ssh("root", 22, existing), "ops 2222 /k", existing},
	} {
		got := c.flags.Override(c.have).SSH
		text := strings.Join([]string{got.User, strconv.Itoa(got.Port), got.KeyPath}, " ")
		if text != c.want || got.Bastion.KeyPath != c.bastion {
			t.Errorf("%s: got %s, bastion's key %s", name, text, got.Bastion.KeyPath)
		}
	}
	withoutKey := config.Connection{OpenSSH: &config.OpenSSH{Address: "a", KeyPath: "/nowhere/id"}}
	openSSH := (&SSHFlags{SSHUser: "ops"}).Override(withoutKey).OpenSSH
	if openSSH.User != "ops" || openSSH.KeyPath != "" {
		t.Errorf("got %+v", openSSH)
	}
	if got := (&SSHFlags{}).Override(config.Connection{Localhost: true}); !got.Localhost {
		t.Errorf("got %+v", got)
	}
}

func TestTargets(t *testing.T) {
	for _, c := range []struct {
		flags        SSHFlags
		target, want string
	}{
		{SSHFlags{}, "10.10.4.10", "10.10.4.10"},
		{SSHFlags{SSHUser: "ops"}, "10.10.4.10", "ops@10.10.4.10"},
		{SSHFlags{SSHUser: "ops", SSHPort: 2222}, "root@10.10.4.10:22", "root@10.10.4.10:22"},
		{SSHFlags{SSHUser: "ops", SSHPort: 2222}, "root@lb", "root@lb:2222"},
		{SSHFlags{SSHUser: "ops", SSHPort: 2222}, "fd00::1", "ops@[fd00::1]:2222"},
	} {
		if got := c.flags.targets([]string{c.target}); got[0] != c.want {
			t.Errorf("%s with %+v: got %s, want %s", c.target, c.flags, got, c.want)
		}
	}
}

// Without a load balancer, the user's kubeconfig can be for the controller that a command removed.
func TestRedirect(t *testing.T) {
	const ca = "-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n"
	fingerprint, err := kube.Fingerprint([]byte(ca))
	if err != nil {
		t.Fatal(err)
	}
	path := filepath.Join(t.TempDir(), "config")
	text := "apiVersion: v1\nkind: Config\ncurrent-context: x\ncontexts: [{name: x, context: {cluster: prod, user: me}}]\nusers: [{name: me, user: {token: a}}]\n" +
		"clusters: [{name: prod, cluster: {server: 'https://10.10.0.2:6443', certificate-authority-data: " + base64.StdEncoding.EncodeToString([]byte(ca)) + "}}]\n"
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	for name, c := range map[string]struct{ ca, removed, want string }{
		"its controller was removed":      {fingerprint, "10.10.0.2", "kubectl config set-cluster prod --server=https://10.10.1.2:6443 --kubeconfig " + path},
		"another controller was removed":  {fingerprint, "10.10.2.2", ""},
		"same address in another cluster": {"other", "10.10.0.2", ""},
	} {
		f := newKubeFlags(&path)
		if got := f.Redirect(c.ca, func(host string) bool { return host == c.removed }, "https://10.10.1.2:6443"); got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}
