package options

import (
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
	file := writeClusterFile(t)
	t.Chdir(filepath.Dir(file))
	for name, c := range map[string]struct {
		recorded, ca, args string
		want               []string // the file and the load balancers; nil for a usage error
	}{
		"recorded":        {file, machinetest.CA, "", []string{file, "lb1"}},
		"--lb":            {file, machinetest.CA, "--lb lb2", []string{file, "lb2"}},
		"-f":              {file, machinetest.CA, "-f mine.yaml", []string{"mine.yaml"}},
		"another context": {file, machinetest.CA, "--context other", nil},
		"no record":       {"", machinetest.CA, "", nil},
		"missing file":    {file + ".gone", machinetest.CA, "", nil},
		"relative path":   {"cluster.yaml", machinetest.CA, "", nil},
		"no CA":           {file, "", "", nil},
	} {
		t.Run(name, func(t *testing.T) {
			t.Setenv("KUBECONFIG", recording(t, kube.ClusterFile{Path: c.recorded, LoadBalancers: []string{"lb1"}}, "lb", c.ca))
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
			if got := append([]string{o.File}, o.LoadBalancers...); err != nil || !slices.Equal(got, c.want) {
				t.Errorf("got %q, %v", got, err)
			}
			if named := strings.Contains(out.String(), file); named != (o.File == file) {
				t.Errorf("got the output %q", &out)
			}
		})
	}
}

// No API responds in this test.
func TestRecordedFileMustBeForTheKubeconfigsCluster(t *testing.T) {
	record := kube.ClusterFile{Path: writeClusterFile(t)}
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
