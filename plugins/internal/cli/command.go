package cli

import (
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// NewCommand completes one of the commands of `kubectl ha`: it adds the flags, --version and the help.
func NewCommand(addFlags func(*pflag.FlagSet), command *cobra.Command) *cobra.Command {
	command.Annotations = map[string]string{cobra.CommandDisplayNameAnnotation: "kubectl ha " + command.Name()}
	command.SilenceErrors, command.CompletionOptions.DisableDefaultCmd = true, true
	AddVersion(command)
	AddHelp(command)
	addFlags(command.Flags())
	return command
}
