package plugins

import (
	"fmt"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"
	"k8s.io/cli-runtime/pkg/genericiooptions"
	"k8s.io/klog/v2"
	"k8s.io/klog/v2/textlogger"

	"github.com/kubectl-ha/kubectl-ha/pkg/report"
	"github.com/kubectl-ha/kubectl-ha/plugins/etcdmembers"
	"github.com/kubectl-ha/kubectl-ha/plugins/habackup"
	"github.com/kubectl-ha/kubectl-ha/plugins/haeject"
	"github.com/kubectl-ha/kubectl-ha/plugins/hainit"
	"github.com/kubectl-ha/kubectl-ha/plugins/hajoin"
	"github.com/kubectl-ha/kubectl-ha/plugins/harecover"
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
		{"ha-recover", "recover", newRecover},
		{"etcd-members", "etcd-members", etcdmembers.New},
	}
}

// newRecover returns `kubectl ha-recover`, which continues a restore with the steps of ha-init.
func newRecover(streams genericiooptions.IOStreams) *cobra.Command {
	return harecover.New(streams, hainit.SetUp)
}

// Main runs a command and returns the exit code. The program's name selects the command: kubectl-ha_join is
// `kubectl ha-join`. If it has another name, the first argument selects the command, as in `kubectl ha join`.
func Main(args []string, streams genericiooptions.IOStreams) int {
	streams.Out, streams.ErrOut = report.NewFilter(streams.Out), report.NewFilter(streams.ErrOut)
	klog.SetLogger(textlogger.NewLogger(textlogger.NewConfig(textlogger.Output(streams.ErrOut)))) // client-go's messages
	command := choose(args[0], streams)
	command.SetArgs(args[1:])
	command.SetOut(streams.Out)
	command.SetErr(streams.ErrOut)
	return Run(command, streams.ErrOut)
}

func choose(program string, streams genericiooptions.IOStreams) *cobra.Command {
	name := strings.TrimSuffix(filepath.Base(program), ".exe")
	for _, p := range all() {
		if p.program() == name {
			return p.create(streams)
		}
	}
	return newRoot(streams)
}

// newRoot returns `kubectl ha`, which has all plugins as subcommands.
func newRoot(streams genericiooptions.IOStreams) *cobra.Command {
	root := &cobra.Command{
		Use:               "kubectl-ha",
		Annotations:       map[string]string{cobra.CommandDisplayNameAnnotation: "kubectl ha"},
		Short:             "Build and maintain a highly available k0s control plane",
		SilenceErrors:     true,
		CompletionOptions: cobra.CompletionOptions{DisableDefaultCmd: true},
		Args: func(_ *cobra.Command, args []string) error {
			if len(args) > 0 {
				return &cli.UsageError{Err: fmt.Errorf("unknown command %q: run kubectl ha --help", args[0])}
			}
			return nil
		},
		RunE: func(command *cobra.Command, _ []string) error { return command.Help() },
	}
	cli.AddVersion(root)
	var names []string
	for _, p := range all() {
		names = append(names, "kubectl "+p.name, "kubectl ha "+p.short)
	}
	asSubcommand := strings.NewReplacer(names...)
	for _, p := range all() {
		command := p.create(streams)
		command.Use = strings.Replace(command.Use, p.program(), p.short, 1)
		delete(command.Annotations, cobra.CommandDisplayNameAnnotation)
		rename(command, asSubcommand)
		root.AddCommand(command)
	}
	return root
}

// rename replaces command names in the help texts of a command and its subcommands.
func rename(command *cobra.Command, names *strings.Replacer) {
	command.Long, command.Example = names.Replace(command.Long), names.Replace(command.Example)
	for _, child := range command.Commands() {
		rename(child, names)
	}
}
