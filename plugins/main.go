package plugins

import (
	"fmt"
	"io"
	"os/exec"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"
	"k8s.io/cli-runtime/pkg/genericiooptions"
	"k8s.io/klog/v2"
	"k8s.io/klog/v2/textlogger"

	"github.com/kubectl-ha/kubectl-ha/pkg/report"
	"github.com/kubectl-ha/kubectl-ha/pkg/shell"
	"github.com/kubectl-ha/kubectl-ha/plugins/etcdmembers"
	"github.com/kubectl-ha/kubectl-ha/plugins/habackup"
	"github.com/kubectl-ha/kubectl-ha/plugins/haeject"
	"github.com/kubectl-ha/kubectl-ha/plugins/hainit"
	"github.com/kubectl-ha/kubectl-ha/plugins/hajoin"
	"github.com/kubectl-ha/kubectl-ha/plugins/harecover"
	"github.com/kubectl-ha/kubectl-ha/plugins/hareset"
	"github.com/kubectl-ha/kubectl-ha/plugins/hastatus"
	"github.com/kubectl-ha/kubectl-ha/plugins/haupdate"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/cli"
)

// plugin is a command that users run as `kubectl NAME` or `kubectl ha SHORT`.
type plugin struct {
	name, short string
	create      func(genericiooptions.IOStreams) *cobra.Command
}

// program returns the name of the executable that kubectl runs.
func (p plugin) program() string { return "kubectl-" + strings.ReplaceAll(p.name, "-", "_") }

func all() []plugin {
	return []plugin{
		{"ha-init", "init", hainit.New},
		{"ha-join", "join", hajoin.New},
		{"ha-update", "update", haupdate.New},
		{"ha-eject", "eject", haeject.New},
		{"ha-status", "status", hastatus.New},
		{"ha-backup", "backup", habackup.New},
		{"ha-recover", "recover", harecover.New},
		{"ha-reset", "reset", hareset.New},
		{"etcd-members", "etcd-members", etcdmembers.New},
	}
}

// Main runs a command and returns the exit code. The program's name selects the command: kubectl-ha_join is
// `kubectl ha-join`. If it has another name, the first argument selects the command, as in `kubectl ha join`.
func Main(args []string, streams genericiooptions.IOStreams) int {
	streams.Out, streams.ErrOut = report.NewFilter(streams.Out), report.NewFilter(streams.ErrOut)
	command := choose(args[0], streams)
	command.PersistentPreRun = func(c *cobra.Command, _ []string) { routeLogs(c, streams.ErrOut) }
	command.SetArgs(args[1:])
	command.SetOut(streams.Out)
	command.SetErr(streams.ErrOut)
	return Run(command, streams.ErrOut)
}

// routeLogs sends client-go's logs to out if -v is set, and otherwise drops them.
func routeLogs(command *cobra.Command, out io.Writer) {
	if verbose, _ := command.Flags().GetBool(cli.VerboseFlag); !verbose { // without the flag, it's false
		out = io.Discard
	}
	config := textlogger.NewConfig(textlogger.Output(out))
	klog.SetLogger(textlogger.NewLogger(config))
}

func choose(program string, streams genericiooptions.IOStreams) *cobra.Command {
	name := strings.TrimSuffix(filepath.Base(program), ".exe")
	for _, p := range all() {
		if p.program() == name {
			return p.create(streams)
		}
	}
	spelling := report.Spelling{Program: typed(program, exec.LookPath), Subcommands: map[string]string{}}
	for _, p := range all() {
		spelling.Subcommands[p.name] = p.short
	}
	report.Respell(streams.Out, spelling)
	report.Respell(streams.ErrOut, spelling)
	return newRoot(shell.Join(spelling.Program), streams)
}

// typed returns what the user has typed to start the program with all commands. kubectl starts a plugin by the path
// that it finds in $PATH. A shell passes on the user's own word.
func typed(program string, lookPath func(string) (string, error)) []string {
	if found, err := lookPath("kubectl-ha"); err != nil || found != program {
		return []string{program}
	}
	if _, err := lookPath("kubectl"); err != nil { // it may be `k0s kubectl`
		return []string{"kubectl-ha"}
	}
	return []string{"kubectl", "ha"}
}

// newRoot returns the command that has all plugins as subcommands. Its name is what the user types: "kubectl ha".
func newRoot(name string, streams genericiooptions.IOStreams) *cobra.Command {
	root := &cobra.Command{
		Use:               "kubectl-ha",
		Annotations:       map[string]string{cobra.CommandDisplayNameAnnotation: name},
		Short:             "Build and maintain a highly available k0s control plane",
		SilenceErrors:     true,
		CompletionOptions: cobra.CompletionOptions{DisableDefaultCmd: true},
		Args: func(_ *cobra.Command, args []string) error {
			if len(args) > 0 {
				return &cli.UsageError{Err: fmt.Errorf("unknown command %q: run %s --help", args[0], name)}
			}
			return nil
		},
		RunE: func(command *cobra.Command, _ []string) error { return command.Help() },
	}
	cli.AddVersion(root)
	cli.AddHelp(root)
	for _, p := range all() {
		command := p.create(streams)
		command.Use = strings.Replace(command.Use, p.program(), p.short, 1)
		delete(command.Annotations, cobra.CommandDisplayNameAnnotation)
		root.AddCommand(command)
	}
	return root
}
