package config

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/kubectl-ha/kubectl-ha/test/golden"
)

// addTo adds a host, and checks that nothing else in the file changed.
func addTo(t *testing.T, data []byte, target string, role Role) *Addition {
	t.Helper()
	added, err := source("cluster.yaml").AddHost(data, target, "", role)
	if err != nil {
		t.Fatal(err)
	}
	checkAdded(t, data, added.Data)
	return added
}

// checkAdded checks that the only difference between two files is an insertion in a single place.
func checkAdded(t *testing.T, before, after []byte) {
	t.Helper()
	more := len(after) - len(before)
	for i := range len(before) + 1 {
		if more > 0 && bytes.Equal(before[:i], after[:i]) && bytes.Equal(before[i:], after[i+more:]) {
			return
		}
	}
	t.Fatalf("there's more than one insertion:\n%s\nbecame\n%s", before, after)
}

func TestAddHost(t *testing.T) {
	for path, data := range readTestdata(t, "testdata/add/*.yaml") {
		t.Run(filepath.Base(path), func(t *testing.T) {
			added := addTo(t, data, "10.10.9.2", "")
			text := string(added.Data)
			if len(added.LeftOut) > 0 {
				text += "# left out: " + strings.Join(added.LeftOut, "; ") + "\n"
			}
			golden.File(t, strings.TrimSuffix(path, ".yaml")+".golden", text)

			f, err := source("cluster.yaml").Parse(added.Data)
			if err != nil {
				t.Fatal(err)
			}
			if h := f.Cluster.Find("10.10.9.2"); h == nil || !h.IsController() {
				t.Errorf("got %+v for the new host", h)
			}
			if restored, err := source("cluster.yaml").textWithout(added.Data, f.Cluster.Find("10.10.9.2").Conn); err != nil || !bytes.Equal(restored, data) {
				t.Errorf("removing the host again doesn't restore the file: %v\n%s", err, restored)
			}
			again := addTo(t, added.Data, "admin@[fd00::9]:2222", "")
			if f, err = source("cluster.yaml").Parse(again.Data); err != nil || f.Cluster.Find("fd00::9").Conn.String() != "admin@[fd00::9]:2222" {
				t.Errorf("second host: %v\n%s", err, again.Data)
			}
		})
	}
}

func TestAddHostKeepsLineBreaks(t *testing.T) {
	for path, data := range readTestdata(t, "testdata/add/*.yaml") {
		want := addTo(t, data, "10.10.9.2", "").Data
		windows := bytes.ReplaceAll(data, []byte("\n"), []byte("\r\n"))
		if got := addTo(t, windows, "10.10.9.2", "").Data; !bytes.Equal(got, bytes.ReplaceAll(want, []byte("\n"), []byte("\r\n"))) {
			t.Errorf("%s with CRLF:\n%q", path, got)
		}
		trimmed := bytes.TrimRight(data, "\n")
		if got := addTo(t, trimmed, "10.10.9.2", "").Data; !bytes.Equal(got, bytes.TrimRight(want, "\n")) {
			t.Errorf("%s without a final line break:\n%s", path, got)
		}
	}
}

func TestAddHostWithRole(t *testing.T) {
	const file = `apiVersion: k0sctl.k0sproject.io/v1beta1
kind: Cluster
spec:
  hosts:
    - role: controller+worker
      noTaints: true
      ssh: {address: 10.0.0.1}
      installFlags: [--enable-worker, --debug]
`
	for role, want := range map[Role]string{
		"": "role: controller+worker\nnoTaints: true\nssh: {address: 10.0.0.2}\ninstallFlags: [--enable-worker, --debug]",
		RoleControllerWorker: "role: controller+worker\nnoTaints: true\nssh: {address: 10.0.0.2}\n" +
			"installFlags: [--enable-worker, --debug]",
		RoleController: "role: controller\nssh: {address: 10.0.0.2}\ninstallFlags: [--debug]",
	} {
		if got := addTo(t, []byte(file), "10.0.0.2", role).Entry; got != want {
			t.Errorf("%q: got\n%s", role, got)
		}
	}
	two := file + "    - role: controller\n      ssh: {address: 10.0.0.3, user: admin, keyPath: k}\n"
	if got, want := addTo(t, []byte(two), "10.0.0.2", RoleController).Entry, "role: controller\nssh: {address: 10.0.0.2, user: admin, keyPath: k}"; got != want {
		t.Errorf("got\n%s", got)
	}
}

func TestAddWorker(t *testing.T) {
	const file = `apiVersion: k0sctl.k0sproject.io/v1beta1
kind: Cluster
spec:
  hosts:
    - role: controller+worker
      noTaints: true
      ssh: {address: 10.0.0.1}
      installFlags: [--disable-components, coredns, --profile, small, --labels=etcd=yes]
      files: [{data: secret, dst: /etc/k0s/encryption.yaml}]
`
	added := addTo(t, []byte(file), "10.0.0.2", RoleWorker)
	if want := "role: worker\nssh: {address: 10.0.0.2}\ninstallFlags: [--profile, small]"; added.Entry != want {
		t.Errorf("the first worker: got\n%s", added.Entry)
	}
	const worker = `    - role: worker
      ssh: {address: 10.0.0.2, user: ops}
      installFlags: [--labels=pool=a]
      files: [{data: hello, dst: /etc/motd}]
`
	added = addTo(t, []byte(file+worker), "10.0.0.3", RoleWorker)
	if want := file + worker + strings.Replace(worker, "10.0.0.2", "10.0.0.3", 1); string(added.Data) != want {
		t.Errorf("the second worker: got\n%s", added.Data)
	}
}

func TestNewEntryHasTheSharedKubeletArguments(t *testing.T) {
	const file = `apiVersion: k0sctl.k0sproject.io/v1beta1
kind: Cluster
spec:
  hosts:
    - role: controller+worker
      ssh: {address: 10.0.0.1}
      installFlags: ['--kubelet-extra-args="--node-ip=10.0.0.1 --max-pods=50 --v=2"']
    - role: controller+worker
      ssh: {address: 10.0.0.2}
      installFlags: ['--kubelet-extra-args="--node-ip=10.0.0.2 --v=4 --max-pods=50"']
`
	added := addTo(t, []byte(file), "10.0.0.3", "")
	const left = "installFlags --kubelet-extra-args=--v=2"
	if !strings.HasSuffix(added.Entry, "installFlags: [--kubelet-extra-args=--max-pods=50]") || !slices.Equal(added.LeftOut, []string{left}) {
		t.Errorf("got\n%s\nwithout %q", added.Entry, added.LeftOut)
	}
}

func TestAddHostErrors(t *testing.T) {
	const head = "apiVersion: k0sctl.k0sproject.io/v1beta1\nkind: Cluster\nspec:\n"
	for name, c := range map[string]struct{ file, target, want string }{
		"list in brackets": {
			head + "  hosts: [{role: controller, ssh: {address: 10.0.0.1}}]\n", "10.0.0.2",
			`adding the host "10.0.0.2" to the cluster file: cluster.yaml:4: can't edit spec.hosts, because it's in brackets and not a ` +
				"list with dashes: add it by hand, below the other hosts:\n- {role: controller, ssh: {address: 10.0.0.2}}",
		},
		"host already exists": {head + "  hosts:\n  - {role: controller, ssh: {address: 10.0.0.1}}\n", "10.0.0.1", "the file would be invalid with the new host: "},
		"invalid file":        {head + "  hosts: []\n", "10.0.0.1", "no hosts"},
		"no host":             {head + "  hosts:\n  - {role: controller, ssh: {address: 10.0.0.1}}\n", "root@", "isn't a valid IP address or hostname"},
		"no user":             {head, "@10.0.0.1", "there's no user before the @"},
		"invalid port":        {head, "10.0.0.1:0", "port 0 is out of range"},
	} {
		t.Run(name, func(t *testing.T) {
			_, err := source("cluster.yaml").AddHost([]byte(c.file), c.target, "", "")
			if err == nil || !strings.Contains(err.Error(), c.want) {
				t.Errorf("got %v, want %s", err, c.want)
			}
		})
	}
}

func TestFind(t *testing.T) {
	f, err := source("cluster.yaml").Parse([]byte(`apiVersion: k0sctl.k0sproject.io/v1beta1
kind: Cluster
spec:
  hosts:
    - {role: controller, ssh: {address: 192.0.2.1, port: 2201}, privateAddress: 10.0.0.1, hostname: cp1}
    - {role: controller, ssh: {address: 192.0.2.1, port: 2202}, privateAddress: 10.0.0.2}
    - {role: worker, openSSH: {address: w1.example}}
`))
	if err != nil {
		t.Fatal(err)
	}
	for target, want := range map[string]int{
		"192.0.2.1": 0, "192.0.2.1:2201": 0, "root@192.0.2.1:2202": 1, "10.0.0.2": 1, "CP1": 0, "w1.example": 2, "w1.example:22": 2,
		"192.0.2.1:22": -1, "10.0.0.3": -1, "nobody": -1, "@": -1,
	} {
		got := f.Cluster.Find(target)
		if want < 0 && got != nil || want >= 0 && got != f.Cluster.Hosts[want] {
			t.Errorf("%s: got %+v", target, got)
		}
	}
	if err := CheckTarget("root@10.0.0.1:22"); err != nil {
		t.Error(err)
	}
	if err := CheckTarget("a b"); err == nil || !strings.HasPrefix(err.Error(), `host "a b": `) {
		t.Errorf("got %v", err)
	}
}

func TestReplace(t *testing.T) {
	dir := t.TempDir()
	file, link := filepath.Join(dir, "real.yaml"), filepath.Join(dir, "cluster.yaml")
	if err := os.WriteFile(file, []byte("old"), 0o640); err != nil {
		t.Fatal(err)
	}
	if err := os.Symlink("real.yaml", link); err != nil {
		t.Fatal(err)
	}
	if err := Replace(link, []byte("new")); err != nil {
		t.Fatal(err)
	}
	data, err := os.ReadFile(file)
	info, statErr := os.Lstat(file)
	if err != nil || statErr != nil || string(data) != "new" || info.Mode() != 0o640 {
		t.Errorf("got %q, %v, %v, %v", data, info.Mode(), err, statErr)
	}
	if target, err := os.Readlink(link); err != nil || target != "real.yaml" {
		t.Errorf("the link's target is %q, %v", target, err)
	}
	if entries, err := os.ReadDir(dir); err != nil || len(entries) != 2 {
		t.Errorf("leftover files: %v, %v", entries, err)
	}
	if err := Replace(filepath.Join(dir, "none"), nil); err == nil || !strings.HasPrefix(err.Error(), "writing ") {
		t.Errorf("got %v", err)
	}
}

func TestAddHostOnlyReplacesAKey(t *testing.T) {
	const file = "apiVersion: k0sctl.k0sproject.io/v1beta1\nkind: Cluster\nspec:\n  hosts:\n" +
		"    - role: controller\n      ssh:\n        address: 10.10.0.2\n"
	for _, c := range []struct{ have, given, want string }{
		{"        keyPath: /keys/own\n", "/keys/new", "/keys/new"},
		{"        keyPath: /keys/own\n", "", "/keys/own"},
		{"", "/keys/new", ""},
	} {
		added, err := source("cluster.yaml").AddHost([]byte(file+c.have), "10.10.9.2", c.given, "")
		if err != nil {
			t.Fatal(err)
		}
		if _, got, _ := strings.Cut(added.Entry, "keyPath: "); got != c.want {
			t.Errorf("%+v: got\n%s", c, added.Entry)
		}
	}
}

func FuzzAddHost(f *testing.F) {
	addSeeds(f)
	for _, data := range readTestdata(f, "testdata/add/*.yaml") {
		f.Add(data)
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		const target = "root@203.0.113.77:2022"
		before, err := source("file.yaml").Parse(data)
		added, addErr := source("file.yaml").AddHost(data, target, "", "")
		if addErr != nil {
			return
		}
		if err != nil {
			t.Fatalf("added a host to an invalid file: %v", err)
		}
		checkAdded(t, data, added.Data)
		after, err := source("file.yaml").Parse(added.Data)
		if err != nil {
			t.Fatal(err)
		}
		h := after.Cluster.Find(target)
		if h == nil || !h.IsController() {
			t.Fatalf("the host isn't in the file:\n%s", added.Data)
		}
		if restored, err := source("file.yaml").textWithout(added.Data, h.Conn); err != nil || !bytes.Equal(restored, data) {
			t.Fatalf("removing the host again doesn't restore the file: %v\n%q\n%q", err, data, restored)
		}
		var rest []*HostEntry
		for _, other := range after.Cluster.Hosts {
			if other != h {
				rest = append(rest, other)
			}
		}
		after.Cluster.Hosts = rest
		if want, got := withoutLines(t, before), withoutLines(t, after); got != want {
			t.Fatalf("something else in the file changed:\n%s\n%s\n%s", want, got, added.Data)
		}
	})
}

// withoutLines returns a file's content as text, without line numbers.
func withoutLines(t *testing.T, f *File) string {
	t.Helper()
	f.Cluster.Line = 0
	for _, h := range f.Cluster.Hosts {
		h.Line = 0
		for i := range h.Files {
			h.Files[i].Line = 0
		}
	}
	if f.LoadBalancer != nil {
		f.LoadBalancer.Line = 0
		for _, h := range f.LoadBalancer.Hosts {
			h.Line = 0
		}
	}
	return fmt.Sprint(asJSON(t, f.Cluster), asJSON(t, f.LoadBalancer))
}
