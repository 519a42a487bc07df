// Package completion provides shell completion for the commands. It runs while the user types, so it never prompts,
// never connects to a host over SSH, and returns nothing if the API takes too long.
package completion

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/kubectl-ha/kubectl-ha/pkg/report"
)

// timeout limits the time that the user waits for the API after pressing Tab.
const timeout = 2 * time.Second

// source returns suggestions. It ignores errors, because there's no place to show them.
type source func(ctx context.Context, f flags) []candidate

// candidate is a word to suggest, with the description that some shells show next to it.
type candidate struct{ word, description string }

// Flags adds completion for the values of flags, to a command and all its subcommands.
func Flags(command *cobra.Command) {
	for flag, words := range map[string][]string{
		"dry-run":  {"none", "client"},
		"output":   {"json"}, // unless the command has registered more formats
		"progress": {"auto", "tty", "plain", "json"},
		"role":     {"controller", "controller+worker"},
	} {
		register(command, flag, func(context.Context, flags) []candidate { return withoutDescriptions(words) })
	}
	register(command, "context", contexts)
	register(command, "cluster", clusters)
	register(command, "user", users)
	register(command, "replace-with", hosts)
	for _, set := range []*pflag.FlagSet{command.Flags(), command.PersistentFlags()} {
		if set.Lookup("filename") != nil {
			// This only fails if the flag doesn't exist.
			_ = cobra.MarkFlagFilename(set, "filename", "yaml", "yml")
		}
		set.VisitAll(func(flag *pflag.Flag) {
			if !takesFile(flag.Name) {
				register(command, flag.Name, func(context.Context, flags) []candidate { return nil })
			}
		})
	}
	for _, child := range command.Commands() {
		Flags(child)
	}
}

// takesFile reports whether a flag's value is a local file. The shell completes those itself.
func takesFile(flag string) bool {
	return slices.Contains([]string{
		"filename", "kubeconfig", "write-kubeconfig", "ssh-key", "ssh-config", "snapshot", "output-file", "from-backup",
		"plan",
	}, flag)
}

// register adds completion for a flag, if the command has the flag and no completion for it yet.
func register(command *cobra.Command, flag string, find source) {
	if command.Flag(flag) == nil {
		return
	}
	if _, registered := command.GetFlagCompletionFunc(flag); registered {
		return
	}
	_ = command.RegisterFlagCompletionFunc(flag, complete(find, func([]string) bool { return true }))
}

// Controller adds completion to a command whose only argument is a controller.
func Controller(command *cobra.Command) *cobra.Command {
	command.ValidArgsFunction = complete(controllers, func(args []string) bool { return len(args) == 0 })
	return command
}

// Member adds completion to a command whose only argument is an etcd member.
func Member(command *cobra.Command) *cobra.Command {
	command.ValidArgsFunction = complete(members, func(args []string) bool { return len(args) == 0 })
	return command
}

// Hosts adds completion to a command whose arguments are controllers from the cluster file.
func Hosts(command *cobra.Command) *cobra.Command {
	command.ValidArgsFunction = complete(hosts, func([]string) bool { return true })
	return command
}

// AnyHost adds completion to a command whose only argument is a controller, a worker or a load balancer.
func AnyHost(command *cobra.Command) *cobra.Command {
	command.ValidArgsFunction = complete(allHosts, func(args []string) bool { return len(args) == 0 })
	return command
}

// AnyHosts is like AnyHost, for any number of arguments.
func AnyHosts(command *cobra.Command) *cobra.Command {
	command.ValidArgsFunction = complete(allHosts, func([]string) bool { return true })
	return command
}

// complete turns a source into a completion function for cobra. accepts reports whether another argument may follow.
// The shell never suggests files.
func complete(find source, accepts func(args []string) bool) cobra.CompletionFunc {
	return func(command *cobra.Command, args []string, prefix string) ([]cobra.Completion, cobra.ShellCompDirective) {
		if !accepts(args) {
			return nil, cobra.ShellCompDirectiveNoFileComp
		}
		ctx := command.Context()
		if ctx == nil {
			ctx = context.Background()
		}
		ctx, cancel := context.WithTimeout(ctx, timeout)
		defer cancel()
		return matching(find(ctx, flags{command}), args, prefix), cobra.ShellCompDirectiveNoFileComp
	}
}

// matching returns the candidates that start with prefix, sorted, without duplicates and without words that are already
// on the command line.
func matching(candidates []candidate, args []string, prefix string) []cobra.Completion {
	var words []cobra.Completion
	var seen []string
	for _, c := range candidates {
		used := slices.Contains(args, c.word) || slices.Contains(seen, c.word)
		if c.word == "" || !strings.HasPrefix(c.word, prefix) || used {
			continue
		}
		if strings.ContainsAny(c.word, "\n$`") || report.Printable(c.word) != c.word {
			continue // it may come from the cluster, and some shells expand the words
		}
		seen = append(seen, c.word)
		c.description = strings.ReplaceAll(report.Printable(c.description), "\n", " ")
		if c.description == "" {
			words = append(words, c.word)
		} else {
			words = append(words, cobra.CompletionWithDesc(c.word, c.description))
		}
	}
	slices.Sort(words)
	return words
}

func withoutDescriptions(words []string) []candidate {
	candidates := make([]candidate, len(words))
	for i, word := range words {
		candidates[i].word = word
	}
	return candidates
}
