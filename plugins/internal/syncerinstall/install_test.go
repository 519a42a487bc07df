package syncerinstall

import (
	"archive/tar"
	"encoding/base64"
	"encoding/json"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/crypto/ssh"
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/client-go/kubernetes/fake"

	"github.com/kubectl-ha/kubectl-ha/manifests"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
	"github.com/kubectl-ha/kubectl-ha/pkg/step"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine/machinetest"
	"github.com/kubectl-ha/kubectl-ha/test/golden"
)

// putArchive writes an OCI archive with this index.json, and returns its path. If index is empty, the archive has no
// index.json.
func putArchive(t *testing.T, index string) string {
	t.Helper()
	file := filepath.Join(t.TempDir(), "image.tar")
	f, err := os.Create(file)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	w := tar.NewWriter(f)
	for name, text := range map[string]string{"oci-layout": "{}", "./index.json": index} {
		if text == "" {
			continue
		}
		if err := w.WriteHeader(&tar.Header{Name: name, Mode: 0o644, Size: int64(len(text))}); err != nil {
			t.Fatal(err)
		}
		if _, err := w.Write([]byte(text)); err != nil {
			t.Fatal(err)
		}
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	return file
}

const oneImage = `{"manifests": [{"digest": "sha256:1", "annotations": {"org.opencontainers.image.ref.name": "x/y:1", "io.containerd.image.name": "docker.io/x/y:1"}}]}`

func TestReadArchive(t *testing.T) {
	a, err := readArchive(putArchive(t, oneImage))
	if err != nil || a.image != "docker.io/x/y:1" || a.digest != "sha256:1" || a.file.Size == 0 || len(a.file.SHA256) != 64 {
		t.Errorf("got %+v, %v", a, err)
	}
	text := filepath.Join(t.TempDir(), "text")
	if err := os.WriteFile(text, []byte("no archive"), 0o600); err != nil {
		t.Fatal(err)
	}
	for file, want := range map[string]string{
		text:                                 "it isn't an OCI archive",
		text + "-none":                       "no such file",
		putArchive(t, ""):                    "index.json is missing",
		putArchive(t, "{"):                   "reading index.json",
		putArchive(t, `{"manifests": []}`):   "contains 0 images",
		putArchive(t, `{"manifests": [{}]}`): "has no name",
	} {
		if _, err := readArchive(file); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %s", err, want)
		}
	}
}

func TestFindHelper(t *testing.T) {
	this, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	arch, err := archOf(this)
	if err != nil {
		t.Fatal(err)
	}
	other := map[string]string{"amd64": "arm64"}[arch]
	if other == "" {
		other = "amd64"
	}
	empty, folder := t.TempDir(), t.TempDir()
	if err := os.Symlink(this, filepath.Join(folder, helperName)); err != nil {
		t.Fatal(err)
	}
	for name, c := range map[string]struct {
		named, arch string
		folders     []string
		want        string
	}{
		"in a folder":                        {"", arch, []string{empty, folder}, ""},
		"named file":                         {this, arch, nil, ""},
		"not found":                          {"", arch, []string{empty}, "ha-lb-helper for " + arch + " isn't next to this program or in PATH"},
		"different architecture":             {"", other, []string{folder}, "put ha-lb-helper-" + other},
		"named file, different architecture": {this, other, nil, "is for " + arch + ", but the load balancer needs " + other},
		"named file doesn't exist":           {empty + "/x", arch, nil, empty + "/x doesn't exist"},
		"named file isn't a program":         {putArchive(t, oneImage), arch, nil, "isn't a Linux program"},
	} {
		t.Run(name, func(t *testing.T) {
			f, err := findHelper(c.named, c.arch, c.folders)
			if c.want == "" && err == nil && f.Size > 0 || c.want != "" && err != nil && strings.Contains(err.Error(), c.want) {
				return
			}
			t.Errorf("got %+v, %v; want %q", f, err, c.want)
		})
	}
}

// syncerWorld returns the hosts of machinetest.ClusterFile with the syncer enabled. The administrator logs in to the
// load balancer as root.
func syncerWorld(t *testing.T, api *kube.Cluster) (*machinetest.World, *Installation) {
	t.Helper()
	w := machinetest.New(t, machinetest.ClusterFile+"  syncer: {enabled: true, imageArchive: "+putArchive(t, oneImage)+"}\n")
	hostKey := string(ssh.MarshalAuthorizedKey(testKey(t)))
	w.Hosts["10.10.4.10"].Answer = func(command string) (string, error) {
		switch {
		case strings.HasPrefix(command, "echo "):
			return "root", nil
		case strings.HasPrefix(command, "getent passwd "):
			return "/root", nil
		case strings.HasPrefix(command, "cat /etc/ssh/"):
			return hostKey, nil
		}
		return "", nil
	}
	if api != nil {
		w.ControlPlane("10.10.0.2")
	}
	i := installation(t, w, api)
	var err error
	if i.archive, err = readArchive(w.File.LoadBalancer.Syncer.ImageArchive); err != nil {
		t.Fatal(err)
	}
	return w, i
}

// TestDryRun compares what a first run would do.
func TestDryRun(t *testing.T) {
	_, i := syncerWorld(t, nil)
	i.helpers["amd64"] = machine.File{Path: "ha-lb-helper", SHA256: "1"}
	var all []string
	for n, s := range []step.Step{InstallHelper(i), Install(i)} {
		if reason, err := s.Skip(t.Context()); reason != "" || err != nil {
			t.Errorf("step %d: got %q, %v", n, reason, err)
		}
		lines, err := s.Detail(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		all = append(all, lines...)
	}
	golden.Compare(t, "syncer", strings.Join(all, "\n")+"\n")
}

func TestKeyIsGeneratedOnce(t *testing.T) {
	_, i := syncerWorld(t, nil)
	first, err := i.changes(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	secret := first.objects[1]
	if first.objects[0].GetKind() != "Namespace" || secret.GetKind() != "Secret" {
		t.Fatalf("got %s and %s first, want Namespace and Secret", first.objects[0].GetKind(), secret.GetKind())
	}
	for _, line := range first.lines {
		if strings.Contains(line, "PRIVATE") {
			t.Errorf("the output contains the key: %s", line)
		}
	}
	text := func(name string) []byte {
		encoded, _, err := unstructured.NestedString(secret.Object, "data", name)
		if err != nil {
			t.Fatal(err)
		}
		content, err := base64.StdEncoding.DecodeString(encoded)
		if err != nil {
			t.Fatal(err)
		}
		return content
	}
	private := text(manifests.SecretKey)
	if known := string(text(manifests.SecretKnownHosts)); !strings.HasPrefix(known, "10.10.4.10 ssh-ed25519 ") {
		t.Errorf("got known_hosts %q", known)
	}
	with := func(data map[string][]byte) *kube.Cluster {
		return &kube.Cluster{Client: fake.NewClientset(&corev1.Secret{
			ObjectMeta: metav1.ObjectMeta{Namespace: manifests.Namespace, Name: manifests.Secret}, Data: data,
		})}
	}
	if again, err := keyOf(t.Context(), with(map[string][]byte{manifests.SecretKey: private})); err != nil || string(again) != string(private) {
		t.Errorf("got a new key: %v", err)
	}
	if other, err := keyOf(t.Context(), with(nil)); err != nil || string(other) == string(private) {
		t.Errorf("got the same key twice: %v", err)
	}
	_, i = syncerWorld(t, with(map[string][]byte{manifests.SecretKey: []byte("secret nonsense")}))
	_, err = i.changes(t.Context())
	if err == nil || !strings.Contains(err.Error(), "delete it to get a new one") || strings.Contains(err.Error(), "nonsense") {
		t.Errorf("got %v", err)
	}
}

func TestPodsRestartIfImageOrLoadBalancersChange(t *testing.T) {
	w, i := syncerWorld(t, nil)
	template := func() string {
		t.Helper()
		c, err := i.changes(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		for _, object := range c.objects {
			if object.GetKind() == "Deployment" {
				text, err := json.Marshal(object.Object)
				if err != nil {
					t.Fatal(err)
				}
				return string(text)
			}
		}
		t.Fatal("no Deployment")
		return ""
	}
	first := template()
	if template() != first {
		t.Error("the Deployment changed for no reason")
	}
	i.archive.digest = "sha256:2"
	second := template()
	i.lb.Hosts[0].Entry.PrivateAddress = "10.10.4.11"
	if third := template(); second == first || third == second {
		t.Error("the Deployment didn't change")
	}
	hosts, err := withoutImage(t.Context(), i.lb.Settings, i.hosts, i.archive.file.SHA256)
	if err != nil || len(hosts) != 3 || hosts[2].Name() != "w1" {
		t.Errorf("got %d hosts without the image, %v", len(hosts), err)
	}
	if err := importImage(t.Context(), i.lb.Settings, hosts[2:], i.archive.file); err != nil {
		t.Fatal(err)
	}
	want := "run mkdir -p /var/lib/k0s/images\nupload /var/lib/k0s/images/ha-syncer.tar\nrun [ ! -S /run/k0s/containerd.sock ] || " +
		"/usr/local/bin/k0s ctr --namespace k8s.io images import /var/lib/k0s/images/ha-syncer.tar"
	if got := w.Hosts["10.10.20.2"].Did(); got != want {
		t.Errorf("got\n%s\nwant\n%s", got, want)
	}
}

func TestAwaitPodsNamesThePodThatIsNotReady(t *testing.T) {
	w, i := syncerWorld(t, nil)
	labels := map[string]string{"app": "x"}
	meta := metav1.ObjectMeta{Namespace: manifests.Namespace, Name: manifests.Deployment, Labels: labels}
	waiting := corev1.ContainerState{Waiting: &corev1.ContainerStateWaiting{Reason: "ImagePullBackOff", Message: "no such host"}}
	err := i.awaitPods(t.Context(), &kube.Cluster{Client: fake.NewClientset(
		&corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: "cp2", Labels: map[string]string{kube.SyncerNodeLabel: ""}}},
		&appsv1.Deployment{ObjectMeta: meta, Spec: appsv1.DeploymentSpec{Selector: &metav1.LabelSelector{MatchLabels: labels}}},
		&corev1.Pod{ObjectMeta: meta, Spec: corev1.PodSpec{NodeName: "cp2"}, Status: corev1.PodStatus{
			ContainerStatuses: []corev1.ContainerStatus{{State: waiting}},
		}},
	)})
	want := "pod " + manifests.Deployment + " on cp2: ImagePullBackOff: no such host"
	if err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("got %v, want %s", err, want)
	}
	if said := w.Said(); !strings.Contains(said, want) {
		t.Errorf("got output:\n%s\nwant %s", said, want)
	}
}

func TestCheck(t *testing.T) {
	w, i := syncerWorld(t, nil)
	wants := &w.File.LoadBalancer.Syncer
	wants.Helper, wants.ImageArchive = filepath.Join(t.TempDir(), "none"), filepath.Join(t.TempDir(), "none")
	wants.Networks = []netip.Prefix{netip.MustParsePrefix("10.10.0.0/23")}
	i.lb.Hosts[0].Entry.Conn.SSH.Address = "lb.example"
	_, problems := Check(t.Context(), Release{}, i.cp, i.lb, i.hosts)
	machinetest.ExpectProblems(t, problems, "spec.syncer.imageArchive: open ",
		"spec.syncer.networks: none of them contains the controller cp3 (10.10.2.2)", "spec.syncer.helper: ",
		"set privateAddress to the IP address that the syncer connects to")
	wants.Enabled = false
	_, problems = Check(t.Context(), Release{}, i.cp, i.lb, i.hosts)
	machinetest.ExpectProblems(t, problems)
}
