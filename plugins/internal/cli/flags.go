package cli

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// NoArguments is the Args function of commands that only have flags.
func NoArguments(_ *cobra.Command, args []string) error {
	if len(args) > 0 {
		return &UsageError{Err: fmt.Errorf("unexpected argument %q: use -f FILE for the cluster file", args[0])}
	}
	return nil
}

// VerboseFlag is the name of -v.
const VerboseFlag = "verbose"

// AddOutput adds -o, with completion. The first format is the default.
func AddOutput(command *cobra.Command, value *string, formats []string) {
	command.Flags().StringVarP(value, "output", "o", formats[0], "output format: "+strings.Join(formats, ", "))
	complete := cobra.FixedCompletions(formats, cobra.ShellCompDirectiveNoFileComp)
	_ = command.RegisterFlagCompletionFunc("output", complete) // this only fails if the flag doesn't exist
}

// CheckOutput returns an error unless the value of -o is one of the formats.
func CheckOutput(value string, formats []string) error {
	if !slices.Contains(formats, value) {
		return fmt.Errorf("--output=%s: want one of %s", value, strings.Join(formats, ", "))
	}
	return nil
}

// AddWatch adds --watch and --interval.
func AddWatch(flags *pflag.FlagSet, watch *bool, interval *time.Duration) {
	flags.BoolVarP(watch, "watch", "w", false, "refresh until interrupted")
	flags.DurationVar(interval, "interval", *interval, "time between refreshes")
}
