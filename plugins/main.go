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
	"github.com/kubectl-ha/kubectl-ha/plugins/haapply"
	"github.com/kubectl-ha/kubectl-ha/plugins/habackup"
	"github.com/kubectl-ha/kubectl-ha/plugins/haeject"
	"github.com/kubectl-ha/kubectl-ha/plugins/hainit"
	"github.com/kubectl-ha/kubectl-ha/plugins/hajoin"
	"github.com/kubectl-ha/kubectl-ha/plugins/hakubeconfig"
	"github.com/kubectl-ha/kubectl-ha/plugins/hamaintenance"
	"github.com/kubectl-ha/kubectl-ha/plugins/hareboot"
	"github.com/kubectl-ha/kubectl-ha/plugins/harecover"
	"github.com/kubectl-ha/kubectl-ha/plugins/hareset"
	"github.com/kubectl-ha/kubectl-ha/plugins/harestart"
	"github.com/kubectl-ha/kubectl-ha/plugins/harotate"
	"github.com/kubectl-ha/kubectl-ha/plugins/hastatus"
	"github.com/kubectl-ha/kubectl-ha/plugins/havalidate"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/cli"
)

// group is a section of the list of commands.
type group struct {
	title    string
	commands []func(genericiooptions.IOStreams) *cobra.Command
}

func groups() []group {
	type commands = []func(genericiooptions.IOStreams) *cobra.Command
	return []group{
		{"Manage the cluster with its file", commands{haapply.New, havalidate.New, hakubeconfig.New}},
		{"Make a single change", commands{hainit.New, hajoin.New, haeject.New, hareset.New}},
		{"Look at the cluster", commands{hastatus.New, etcdmembers.New}},
		{"Maintain the hosts", commands{hareboot.New, harestart.New, hamaintenance.New, harotate.New}},
		{"Back up and recover", commands{habackup.New, harecover.New}},
	}
}

// Commands returns all commands of `kubectl ha`, in the order of its help.
func Commands(streams genericiooptions.IOStreams) []*cobra.Command {
	var all []*cobra.Command
	for _, g := range groups() {
		for _, create := range g.commands {
			command := create(streams)
			command.GroupID = g.title
			all = append(all, command)
		}
	}
	return all
}

// separatePlugins returns the commands that are also plugins of their own, and the names of these plugins.
func separatePlugins() map[string]string {
	return map[string]string{"init": "ha-init", "join": "ha-join", "eject": "ha-eject", "etcd-members": "etcd-members"}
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
	respell := func(spelling report.Spelling) {
		report.Respell(streams.Out, spelling)
		report.Respell(streams.ErrOut, spelling)
	}
	executable, commands := strings.TrimSuffix(filepath.Base(program), ".exe"), Commands(streams)
	for _, command := range commands {
		if plugin := separatePlugins()[command.Name()]; executable == "kubectl-"+strings.ReplaceAll(plugin, "-", "_") {
			respell(report.Spelling{Plugins: separatePlugins()})
			command.Annotations[cobra.CommandDisplayNameAnnotation] = "kubectl " + plugin
			return command
		}
	}
	words := typed(program, exec.LookPath)
	respell(report.Spelling{Program: words})
	return newRoot(shell.Join(words), commands)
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

// newRoot returns the command that has all others as subcommands. Its name is what the user types: "kubectl ha".
func newRoot(name string, commands []*cobra.Command) *cobra.Command {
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
	for _, g := range groups() {
		root.AddGroup(&cobra.Group{ID: g.title, Title: g.title})
	}
	for _, command := range commands {
		delete(command.Annotations, cobra.CommandDisplayNameAnnotation)
		root.AddCommand(command)
	}
	return root
}
