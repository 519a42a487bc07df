package plugins

import (
	"bytes"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"k8s.io/cli-runtime/pkg/genericiooptions"

	"github.com/kubectl-ha/kubectl-ha/plugins/haeject"
	"github.com/kubectl-ha/kubectl-ha/plugins/hamaintenance"
	"github.com/kubectl-ha/kubectl-ha/plugins/hareboot"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/completion"
)

// TestOnlyFileFlagsSuggestFiles requests suggestions for every flag that takes a value.
func TestOnlyFileFlagsSuggestFiles(t *testing.T) {
	t.Setenv("KUBECONFIG", filepath.Join(t.TempDir(), "none"))
	seen := map[string]bool{}
	for i, command := range Commands(genericiooptions.NewTestIOStreamsDiscard()) {
		create := func(streams genericiooptions.IOStreams) *cobra.Command { return Commands(streams)[i] }
		for _, c := range append(command.Commands(), command) {
			var path []string
			if c != command {
				path = []string{c.Name()}
			}
			check := func(flag *pflag.Flag) {
				if flag.Value.Type() == "bool" {
					return
				}
				want := ":4" // ShellCompDirectiveNoFileComp
				switch flag.Name {
				case "filename":
					want = ":8" // ShellCompDirectiveFilterFileExt
				case "kubeconfig", "write-kubeconfig", "ssh-key", "ssh-config", "snapshot", "from-backup", "output-file", "plan":
					want = ":0" // ShellCompDirectiveDefault, which suggests files
				}
				seen[flag.Name] = true
				value := []string{"--" + flag.Name, ""}
				if flag.NoOptDefVal != "" { // the value is optional, so it needs "="
					value = []string{"--" + flag.Name + "="}
				}
				_, got := completed(t, create, append(path, value...)...)
				if got != want {
					t.Errorf("%s --%s: got %s, want %s", c.CommandPath(), flag.Name, got, want)
				}
			}
			c.LocalFlags().VisitAll(check)
			c.InheritedFlags().VisitAll(check)
		}
	}
	if len(seen) < 20 {
		t.Errorf("found only %d flags", len(seen))
	}
}

func TestHostsFromTheFile(t *testing.T) {
	file := filepath.Join(t.TempDir(), "cluster.yaml")
	if err := os.WriteFile(file, []byte(`apiVersion: k0sctl.k0sproject.io/v1beta1
kind: Cluster
spec:
  hosts:
    - {role: controller, hostname: cp1, ssh: {address: 10.10.0.2}}
    - {role: controller, hostname: cp2, ssh: {address: 10.10.1.2}}
    - {role: worker, hostname: w1, ssh: {address: 10.10.20.2}}
---
apiVersion: kubectl-ha.io/v1alpha1
kind: LoadBalancer
spec:
  hosts: [{ssh: {address: 10.10.4.10}}]
`), 0o600); err != nil {
		t.Fatal(err)
	}
	got, _ := completed(t, haeject.New, "cp1", "-f", file, "--replace-with", "")
	if want := []string{"cp2\t10.10.1.2"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
	got, _ = completed(t, hareboot.New, "-f", file, "cp1", "")
	if want := []string{"10.10.4.10\tload balancer", "cp2\t10.10.1.2", "w1\t10.10.20.2"}; !slices.Equal(got, want) {
		t.Errorf("reboot: got %q, want %q", got, want)
	}
	if got, _ = completed(t, hamaintenance.New, "end", "-f", file, "w"); !slices.Equal(got, []string{"w1\t10.10.20.2"}) {
		t.Errorf("maintenance: got %q", got)
	}
}

// completed returns a command's suggestions for a command line, and cobra's directive.
func completed(
	t *testing.T, create func(genericiooptions.IOStreams) *cobra.Command, line ...string,
) (words []string, directive string) {
	t.Helper()
	command := create(genericiooptions.NewTestIOStreamsDiscard())
	completion.Flags(command)
	var out bytes.Buffer
	command.SetOut(&out)
	command.SetErr(&bytes.Buffer{})
	command.SetArgs(append([]string{cobra.ShellCompRequestCmd}, line...))
	if err := command.ExecuteContext(t.Context()); err != nil {
		t.Fatal(err)
	}
	lines := strings.Split(strings.TrimSpace(out.String()), "\n")
	return lines[:len(lines)-1], lines[len(lines)-1]
}
