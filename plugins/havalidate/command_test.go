package havalidate

import (
	"os"
	"strings"
	"testing"

	"k8s.io/cli-runtime/pkg/genericiooptions"

	"github.com/kubectl-ha/kubectl-ha/plugins/internal/cli"
)

func TestValidate(t *testing.T) {
	const text = `apiVersion: k0sctl.k0sproject.io/v1beta1
kind: Cluster
spec:
  hosts:
    - role: controller
      localhost: {enabled: true}
      k0sBinaryPath: missing
      hooks: {install: {before: [touch ran]}}
      files: [{dst: /key, data: $NOT_SET}]
`
	for name, c := range map[string]struct {
		file, args, stdin string
		code              int
		want              string
	}{
		"cluster.yaml":   {"cluster.yaml", "", "", cli.ExitDone, "using the cluster file ./cluster.yaml"},
		"k0sctl.yaml":    {"k0sctl.yaml", "", "", cli.ExitDone, "warning: k0sctl.yaml:9: the environment variable NOT_SET"},
		"no file":        {"other.yaml", "", "", cli.ExitUsage, ""},
		"standard input": {"other.yaml", "-f -", text, cli.ExitDone, "<stdin>:9"},
		"a problem":      {"other.yaml", "-f . -f -", "kind: Secret", cli.ExitError, "warning: other.yaml:9"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Chdir(t.TempDir())
			if err := os.WriteFile(c.file, []byte(text), 0o600); err != nil {
				t.Fatal(err)
			}
			streams, in, out, errOut := genericiooptions.NewTestIOStreams()
			in.WriteString(c.stdin)
			command := New(streams)
			command.SetArgs(strings.Fields(c.args))
			err := command.Execute()
			if cli.ExitCode(err) != c.code || !strings.Contains(errOut.String(), c.want) || (out.Len() > 0) != (err == nil) {
				t.Errorf("got %v\n%s%s", err, errOut, out)
			}
		})
	}
}
