package options

import (
	"cmp"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	clientcmdapi "k8s.io/client-go/tools/clientcmd/api"

	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/cli"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine/machinetest"
)

// recording returns the path of a kubeconfig whose current context has the record. Its context "other" has none.
func recording(t *testing.T, record kube.ClusterFile, host, ca string) string {
	t.Helper()
	content := clientcmdapi.NewConfig()
	content.Clusters["prod"] = &clientcmdapi.Cluster{Server: "https://" + host + ":6443", CertificateAuthorityData: []byte(ca)}
	content.AuthInfos["me"] = &clientcmdapi.AuthInfo{Token: "a"}
	for _, name := range []string{"prod", "other"} {
		content.Contexts[name] = &clientcmdapi.Context{Cluster: "prod", AuthInfo: "me"}
	}
	content.CurrentContext = "prod"
	path := filepath.Join(t.TempDir(), "kubeconfig")
	if err := record.RecordIn(content.Contexts["prod"]); err != nil {
		t.Fatal(err)
	}
	if err := kube.WriteKubeconfig(path, content); err != nil {
		t.Fatal(err)
	}
	return path
}

func writeClusterFile(t *testing.T) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "cluster.yaml")
	if err := os.WriteFile(path, []byte(machinetest.ClusterFile), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

func TestSelectFile(t *testing.T) {
	file, here := writeClusterFile(t), writeClusterFile(t)
	const ca, local = machinetest.CA, "cluster.yaml"
	for name, c := range map[string]struct {
		dir, recorded, ca, args string
		want                    []string // the files and the load balancers; nil for a usage error
	}{
		"recorded":                   {"", file, ca, "", []string{file, "lb1"}},
		"a recorded folder":          {"", filepath.Dir(file), ca, "", []string{filepath.Dir(file), "lb1"}},
		"--lb":                       {"", file, ca, "--lb lb2", []string{file, "lb2"}},
		"-f":                         {here, file, ca, "-f mine.yaml -f -", []string{"mine.yaml", "-"}},
		"another context":            {"", file, ca, "--context other", nil},
		"no record":                  {"", "", ca, "", nil},
		"missing file":               {here, file + ".gone", ca, "", nil},
		"relative path":              {"", local, ca, "", nil},
		"no CA":                      {"", file, "", "", nil},
		"only a local file":          {here, "", ca, "", []string{local}},
		"a local file, but no CA":    {here, "", "", "", nil},
		"the local file is recorded": {here, here, ca, "", []string{here, "lb1"}},
		"two files":                  {here, file, ca, "", nil},
		"two files and --context":    {here, file, ca, "--context prod", []string{file, "lb1"}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Chdir(filepath.Dir(cmp.Or(c.dir, t.TempDir()+"/")))
			record := kube.ClusterFile{LoadBalancers: []string{"lb1"}}
			if c.recorded != "" {
				record.Paths = []string{c.recorded}
			}
			t.Setenv("KUBECONFIG", recording(t, record, "lb", c.ca))
			var out strings.Builder
			o := parse(t, strings.Fields(c.args)...)
			o.ErrOut = &out
			err := o.SelectFile()
			if c.want == nil {
				if cli.ExitCode(err) != cli.ExitUsage || !strings.Contains(err.Error(), "-f FILE") {
					t.Errorf("got %v", err)
				}
				return
			}
			if got := slices.Concat(o.Files, o.LoadBalancers); err != nil || !slices.Equal(got, c.want) {
				t.Fatalf("got %q, %v", got, err)
			}
			if chosen := name != "-f"; strings.Contains(out.String(), o.Files[0]) != chosen || (o.recordedFor != nil) != chosen {
				t.Errorf("a chosen file has to be named and checked: got %q, %v", &out, o.recordedFor)
			}
		})
	}
}

func TestSelectOptionalFile(t *testing.T) {
	for name, c := range map[string]struct {
		context    bool
		args, want string
		mode       os.FileMode
		code       int
	}{
		"no context":          {false, "", "cluster.yaml", 0o644, cli.ExitDone},
		"a context":           {true, "", "", 0o644, cli.ExitDone},
		"--context":           {false, "--context prod", "", 0o644, cli.ExitDone},
		"anyone can write it": {false, "", "", 0o666, cli.ExitRefused},
	} {
		t.Run(name, func(t *testing.T) {
			file := writeClusterFile(t)
			t.Chdir(filepath.Dir(file))
			if t.Setenv("KUBECONFIG", file+".none"); c.context {
				t.Setenv("KUBECONFIG", recording(t, kube.ClusterFile{}, "lb", machinetest.CA))
			}
			o := parse(t, strings.Fields(c.args)...)
			o.ErrOut = io.Discard
			if err := cmp.Or(os.Chmod(file, c.mode), o.SelectOptionalFile()); cli.ExitCode(err) != c.code || o.fileName() != c.want {
				t.Errorf("got %q, %v", o.Files, err)
			}
		})
	}
}

// No API responds in this test.
func TestRecordedFileMustBeForTheKubeconfigsCluster(t *testing.T) {
	record := kube.ClusterFile{Paths: []string{writeClusterFile(t)}}
	for name, c := range map[string]struct {
		host, ca string
		code     int
	}{
		"load balancer":   {"10.10.4.10", machinetest.CA, cli.ExitDone},
		"controller":      {"10.10.0.2", machinetest.CA, cli.ExitDone},
		"another cluster": {"10.10.4.10", machinetest.OtherCA, cli.ExitRefused},
		"restored copy":   {"10.20.4.10", machinetest.CA, cli.ExitRefused},
		"tunnel":          {"127.0.0.1", machinetest.CA, cli.ExitRefused},
	} {
		o := parse(t)
		o.ErrOut, o.KubeFlags = io.Discard, newKubeFlags(new(recording(t, record, c.host, c.ca)))
		if err := o.SelectFile(); err != nil {
			t.Fatal(err)
		}
		if err := o.CheckKubeconfig(t.Context(), runningState()); cli.ExitCode(err) != c.code {
			t.Errorf("%s: got %v", name, err)
		}
	}
}
