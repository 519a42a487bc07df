package completion

import (
	"bytes"
	"context"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/spf13/cobra"
)

func TestMatching(t *testing.T) {
	candidates := []candidate{{"cp2", "10.10.1.2"}, {"cp1", ""}, {"cp2", "again"}, {"db1", ""}, {"", "no name"}}
	for name, c := range map[string]struct {
		args   []string
		prefix string
		want   []string
	}{
		"everything":                {nil, "", []string{"cp1", "cp2\t10.10.1.2", "db1"}},
		"a prefix":                  {nil, "cp", []string{"cp1", "cp2\t10.10.1.2"}},
		"a prefix that nothing has": {nil, "x", nil},
		"a word that's already on the command line": {[]string{"cp1"}, "", []string{"cp2\t10.10.1.2", "db1"}},
	} {
		t.Run(name, func(t *testing.T) {
			if got := matching(candidates, c.args, c.prefix); !slices.Equal(got, c.want) {
				t.Errorf("got %q, want %q", got, c.want)
			}
		})
	}
}

const clusterFile = `apiVersion: k0sctl.k0sproject.io/v1beta1
kind: Cluster
metadata: {name: prod}
spec:
  hosts:
    - {role: controller, hostname: cp1, ssh: {address: 10.10.0.2}}
    - {role: controller+worker, ssh: {address: 10.10.1.2}}
    - {role: worker, hostname: w1, ssh: {address: 10.10.2.2}}
`

const kubeconfig = `apiVersion: v1
kind: Config
current-context: here
contexts:
  - {name: here, context: {cluster: this, user: anna}}
  - {name: there, context: {cluster: that, user: anna}}
  - name: with-file
    context: {cluster: that, user: anna, extensions: [{name: kubectl-ha.io/cluster-file, extension: {paths: ["FILE"]}}]}
clusters:
  - {name: this, cluster: {server: "SERVER"}}
  - {name: that, cluster: {server: "http://127.0.0.1:1"}}
users:
  - {name: anna}
`

const etcdMemberObjects = `{"kind":"EtcdMemberList","apiVersion":"etcd.k0sproject.io/v1beta1","metadata":{},"items":[
  {"metadata":{"name":"cp3"},"status":{"peerAddress":"10.10.3.2"}}, {"metadata":{"name":"cp4"}}]}`

// serve starts an API server that returns the given lists, by URL path.
func serve(t *testing.T, lists map[string]string) *httptest.Server {
	t.Helper()
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		list, ok := lists[r.URL.Path]
		if !ok {
			http.NotFound(w, r)
			return
		}
		w.Header().Set("Content-Type", "application/json")
		_, _ = w.Write([]byte(list))
	}))
	t.Cleanup(server.Close)
	return server
}

func TestSuggestions(t *testing.T) {
	server := serve(t, map[string]string{"/apis/etcd.k0sproject.io/v1beta1/etcdmembers": etcdMemberObjects})
	dir := t.TempDir()
	file, mine, broken := filepath.Join(dir, "cluster.yaml"), filepath.Join(dir, "config"), filepath.Join(dir, "broken.yaml")
	put(t, file, clusterFile)
	put(t, mine, strings.NewReplacer("SERVER", server.URL, "FILE", file).Replace(kubeconfig))
	put(t, broken, "kind: [")
	t.Setenv("KUBECONFIG", mine)
	const nothing = ""
	for name, c := range map[string]struct {
		args []string
		want string
	}{
		"controllers from the API":  {[]string{"eject", ""}, "cp3\t10.10.3.2 cp4"},
		"controllers from the file": {[]string{"eject", "-f", file, ""}, "10.10.1.2\tcontroller+worker cp1\t10.10.0.2"},
		"controllers from both": {
			[]string{"eject", "-f", file, "--context", "here", "cp"}, "cp1\t10.10.0.2 cp3\t10.10.3.2 cp4",
		},
		"a second controller":                    {[]string{"eject", "cp3", ""}, nothing},
		"members from the API":                   {[]string{"remove", ""}, "cp3\t10.10.3.2 cp4"},
		"members from the file":                  {[]string{"remove", "-f", file, ""}, "cp1\t10.10.0.2"},
		"hosts from the file":                    {[]string{"join", "-f", file, "cp1", ""}, "10.10.1.2\tcontroller+worker"},
		"hosts without a file":                   {[]string{"join", ""}, nothing},
		"hosts from the recorded file":           {[]string{"join", "--context", "with-file", "cp"}, "cp1\t10.10.0.2"},
		"an invalid file":                        {[]string{"join", "-f", broken, ""}, nothing},
		"an API that doesn't respond":            {[]string{"eject", "--context", "there", ""}, nothing},
		"a missing context":                      {[]string{"eject", "--context", "nowhere", ""}, nothing},
		"a missing kubeconfig":                   {[]string{"eject", "--kubeconfig", file + "x", ""}, nothing},
		"contexts":                               {[]string{"eject", "--context", ""}, "here there with-file"},
		"contexts from another kubeconfig":       {[]string{"eject", "--kubeconfig", file, "--context", ""}, nothing},
		"clusters":                               {[]string{"eject", "--cluster", "tha"}, "that"},
		"users":                                  {[]string{"eject", "--user", ""}, "anna"},
		"values of a flag":                       {[]string{"eject", "--dry-run", ""}, "client none"},
		"values of a flag, after an equals sign": {[]string{"eject", "--dry-run=c"}, "client"},
	} {
		t.Run(name, func(t *testing.T) {
			got, _ := completed(t, t.Context(), c.args)
			if strings.Join(got, " ") != c.want {
				t.Errorf("got %q, want %q", strings.Join(got, " "), c.want)
			}
		})
	}
	t.Run("YAML files", func(t *testing.T) {
		got, directive := completed(t, t.Context(), []string{"eject", "-f", ""})
		if strings.Join(got, " ") != "yaml yml" || directive != ":8" { // ShellCompDirectiveFilterFileExt
			t.Errorf("got %q %s, want the extensions of YAML files", got, directive)
		}
	})
}

func TestCompletionStopsWhenItsContextEnds(t *testing.T) {
	asked := make(chan struct{})
	api := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		close(asked)
		<-r.Context().Done()
	}))
	t.Cleanup(api.Close)
	mine := filepath.Join(t.TempDir(), "config")
	put(t, mine, strings.ReplaceAll(kubeconfig, "SERVER", api.URL))
	t.Setenv("KUBECONFIG", mine)
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	go func() {
		<-asked
		cancel()
	}()
	if got, _ := completed(t, ctx, []string{"eject", ""}); len(got) != 0 {
		t.Errorf("got %q from an API that doesn't respond", got)
	}
}

// completed requests suggestions like kubectl does, from a command with three subcommands. It returns the words and
// cobra's directive.
func completed(t *testing.T, ctx context.Context, args []string) (words []string, directive string) { //nolint:revive // t first
	t.Helper()
	command := &cobra.Command{Use: "plugin"}
	for _, child := range []*cobra.Command{
		Controller(&cobra.Command{Use: "eject"}), Member(&cobra.Command{Use: "remove"}), Hosts(&cobra.Command{Use: "join"}),
	} {
		child.Run = func(*cobra.Command, []string) { t.Error("the command ran") }
		child.Flags().StringArrayP("filename", "f", nil, "")
		for _, name := range []string{"kubeconfig", "context", "cluster", "user", "dry-run"} {
			child.Flags().String(name, "", "")
		}
		command.AddCommand(child)
	}
	Flags(command)
	var out bytes.Buffer
	command.SetOut(&out)
	command.SetErr(&bytes.Buffer{})
	command.SetArgs(append([]string{cobra.ShellCompRequestCmd}, args...))
	if err := command.ExecuteContext(ctx); err != nil {
		t.Fatal(err)
	}
	lines := strings.Split(strings.TrimSpace(out.String()), "\n")
	return lines[:len(lines)-1], lines[len(lines)-1]
}

func put(t *testing.T, path, content string) {
	t.Helper()
	if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
		t.Fatal(err)
	}
}
