package plugins

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"k8s.io/cli-runtime/pkg/genericiooptions"

	"github.com/kubectl-ha/kubectl-ha/pkg/health"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/cli"
)

// walk calls visit with each command and subcommand, and the arguments of `kubectl ha` that select it.
func walk(visit func(command *cobra.Command, args []string)) {
	var descend func([]*cobra.Command, []string)
	descend = func(commands []*cobra.Command, parents []string) {
		for _, command := range commands {
			args := append(slices.Clone(parents), command.Name())
			visit(command, args)
			descend(command.Commands(), args)
		}
	}
	descend(Commands(genericiooptions.NewTestIOStreamsDiscard()), nil)
}

// walkConnecting is like walk, without the commands that connect to nothing or need a subcommand.
func walkConnecting(visit func(command *cobra.Command, args []string)) {
	walk(func(command *cobra.Command, args []string) {
		if !slices.Contains([]string{"script", "validate", "maintenance", "rotate"}, command.Name()) {
			visit(command, args)
		}
	})
}

func TestAFlagMeansTheSameEverywhere(t *testing.T) {
	type use struct{ command, meaning string }
	first := map[string]use{}
	walk(func(command *cobra.Command, _ []string) {
		check := func(flag *pflag.Flag) {
			description := flag.Usage
			if flag.Name == "output" { // the formats differ
				description, _, _ = strings.Cut(description, ":")
			}
			if flag.Name == "data-dir" { // `kubectl ha reset script` has no other source for it
				description, _, _ = strings.Cut(description, ",")
			}
			meaning := fmt.Sprintf("-%s --%s %s[=%s] %q", flag.Shorthand, flag.Name, flag.Value.Type(), flag.NoOptDefVal,
				description)
			for _, name := range []string{flag.Name, flag.Shorthand} {
				if other, seen := first[name]; !seen {
					first[name] = use{command.CommandPath(), meaning}
				} else if name != "" && other.meaning != meaning {
					t.Errorf("%s has %s, but %s has %s", command.CommandPath(), meaning, other.command, other.meaning)
				}
			}
		}
		command.LocalFlags().VisitAll(check)
		command.InheritedFlags().VisitAll(check)
	})
	if len(first) < 50 {
		t.Errorf("found only %d flags", len(first))
	}
}

func TestAllCommandsReachHostsInTheSameWay(t *testing.T) {
	shared := strings.Fields("filename lb kubeconfig ssh-key ssh-user ssh-port ssh-config request-timeout verbose")
	walkConnecting(func(command *cobra.Command, _ []string) {
		for _, name := range shared {
			if command.Flag(name) == nil {
				t.Errorf("%s has no --%s", command.CommandPath(), name)
			}
		}
	})
}

func TestCommandsAcceptTheFlagsThatWeSuggest(t *testing.T) {
	selection := health.Selection{File: "cluster.yaml", Balancers: []string{"lb"}}
	for _, name := range strings.Fields("kubeconfig context cluster user data-dir ssh-key ssh-user ssh-port ssh-config") {
		selection.Flags = append(selection.Flags, "--"+name, "1")
	}
	walkConnecting(func(command *cobra.Command, args []string) {
		line := selection.Command(args[0], args[1:]...)
		if err := command.ParseFlags(line[2+len(args):]); err != nil {
			t.Errorf("%s: %v", line, err)
		}
		if !command.Flag("lb").Changed {
			t.Errorf("%s drops --lb", line)
		}
	})
}

func TestHelpFitsAndHasTheUsersSpelling(t *testing.T) {
	byKubectl := install(t, "kubectl", "kubectl-ha")
	mention := regexp.MustCompile(`kubectl[\s-](ha[\s-][a-z]+|etcd-members)`)
	walk(func(_ *cobra.Command, args []string) {
		starts := map[string][]string{"^kubectl ha ": {byKubectl, args[0]}, "^kubectl-ha ": {"kubectl-ha", args[0]}}
		if plugin, separate := separatePlugins()[args[0]]; separate {
			const spelling = "^kubectl (ha-(init|join|eject)|etcd-members|ha (apply|status|backup|recover|reset))$"
			starts[spelling] = []string{"kubectl-" + strings.ReplaceAll(plugin, "-", "_")}
		}
		for spelling, start := range starts {
			line := slices.Concat(start, args[1:], []string{"--help"})
			streams, _, out, _ := genericiooptions.NewTestIOStreams()
			if code := Main(line, streams); code != cli.ExitDone || !strings.Contains(out.String(), "\nGeneral flags:\n") {
				t.Errorf("%s: exit code %d, and the flags must be grouped:\n%s", line, code, out)
			}
			for text := range strings.SplitSeq(out.String(), "\n") {
				if columns := utf8.RuneCountInString(text); columns > 100 {
					t.Errorf("%s: a line has %d columns: %s", line, columns, text)
				}
			}
			for _, found := range mention.FindAllString(strings.ReplaceAll(out.String(), "/kubectl-ha", ""), -1) {
				if !regexp.MustCompile(spelling).MatchString(found) {
					t.Errorf("%s mentions %q", line, found)
				}
			}
		}
	})
}

// unreachableKubeconfig returns the path of a kubeconfig whose API is down, and which records no cluster file.
func unreachableKubeconfig(t *testing.T) string {
	t.Helper()
	kubeconfig := filepath.Join(t.TempDir(), "kubeconfig")
	const text = `{apiVersion: v1, kind: Config, current-context: x, users: [{name: x, user: {token: a}}],
contexts: [{name: x, context: {cluster: x, user: x}}], clusters: [{name: x, cluster: {server: 'https://127.0.0.1:1'}}]}`
	if err := os.WriteFile(kubeconfig, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return kubeconfig
}

func TestReadingCommandsExitWithRetryIfTheAPIIsDown(t *testing.T) {
	kubeconfig := unreachableKubeconfig(t)
	for _, line := range []string{"status", "etcd-members", "etcd-members alarms", "etcd-members --ssh=false"} {
		streams, _, _, errOut := genericiooptions.NewTestIOStreams()
		args := slices.Concat([]string{"kubectl-ha"}, strings.Fields(line), []string{"--kubeconfig", kubeconfig})
		if code := Main(args, streams); code != cli.ExitRetry {
			t.Errorf("%s: exit code %d: %s", line, code, errOut)
		}
	}
}

func TestOtherCommandsNeedAClusterFile(t *testing.T) {
	kubeconfig := unreachableKubeconfig(t)
	for _, line := range []string{
		"eject cp1", "join cp4", "backup", "backup list", "backup schedule", "backup unschedule", "backup verify x",
		"etcd-members remove cp1", "etcd-members promote cp1", "etcd-members move-leader", "etcd-members defrag",
		"etcd-members alarms disarm",
	} {
		streams, _, _, errOut := genericiooptions.NewTestIOStreams()
		args := slices.Concat([]string{"kubectl-ha"}, strings.Fields(line), []string{"--kubeconfig", kubeconfig})
		if code := Main(args, streams); code != cli.ExitUsage || !strings.Contains(errOut.String(), "-f FILE") {
			t.Errorf("%s: exit code %d: %s", line, code, errOut)
		}
	}
}

func TestUnknownFieldsGetOneWarning(t *testing.T) {
	file := filepath.Join(t.TempDir(), "cluster.yaml")
	const text = `apiVersion: k0sctl.k0sproject.io/v1beta1
kind: Cluster
spec:
  hosts: [{role: controller, ssh: {address: 127.0.0.1, port: 1}}]
  k0s: {airgap: {enabled: true}}
`
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	const repeated = "status --lb=192.0.2.1 --request-timeout=50ms --wait=300ms --interval=1ms"
	for _, line := range []string{repeated, "backup list", "etcd-members"} {
		streams, _, _, errOut := genericiooptions.NewTestIOStreams()
		Main(slices.Concat([]string{"kubectl-ha"}, strings.Fields(line), []string{"-f", file}), streams)
		if strings.Count(errOut.String(), "spec.k0s.airgap: ignored") != 1 {
			t.Errorf("%s: got %s", line, errOut)
		}
	}
}
