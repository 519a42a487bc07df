package cli

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// helpWidth leaves room in 100 columns for the longest spelling of a command, `kubectl ha etcd-members`.
const helpWidth = 97

// flagGroup is a section of the help. A flag's name has the same meaning in all commands, so it decides the group.
type flagGroup struct {
	title string
	names []string
}

// flagGroups returns the groups in their order. The first one has all flags that no other one names.
func flagGroups() []flagGroup {
	return []flagGroup{
		{"Flags", nil},
		{"Drain flags", []string{
			"skip-drain", "force", "delete-emptydir-data", "ignore-daemonsets", "disable-eviction", "pod-selector",
			"grace-period", "skip-wait-for-delete-timeout", "workload-timeout",
		}},
		{"Cluster flags", []string{"filename", "lb", "kubeconfig", "context", "cluster", "user", "data-dir"}},
		{"SSH flags", []string{"ssh-key", "ssh-user", "ssh-port", "ssh-config"}},
		{"General flags", []string{
			"dry-run", "yes", "timeout", "request-timeout", "parallel", "progress", "verbose", "version", "help",
		}},
	}
}

// AddHelp groups the flags in the help of a command and its subcommands, and wraps the text.
func AddHelp(command *cobra.Command) {
	command.SetUsageFunc(func(c *cobra.Command) error {
		_, err := fmt.Fprint(c.OutOrStderr(), usage(c))
		return err
	})
	command.SetHelpFunc(func(c *cobra.Command, _ []string) {
		description := wrapParagraphs(cmp.Or(c.Long, c.Short))
		fmt.Fprint(c.OutOrStdout(), description+"\n"+usage(c))
	})
}

// usage returns the help without the description.
func usage(command *cobra.Command) string {
	sections := []string{"Usage:\n  " + command.UseLine() + "\n"}
	if command.HasExample() {
		sections = append(sections, "Examples:\n"+command.Example+"\n")
	}
	if command.HasAvailableSubCommands() {
		sections = append(append(sections, commandSections(command)...),
			"For more about one of them, run: "+command.CommandPath()+" COMMAND --help\n")
	}
	return strings.Join(append(sections, flagSections(command)...), "\n")
}

// commandSections returns a text for each group of subcommands.
func commandSections(command *cobra.Command) []string {
	groups := command.Groups()
	if len(groups) == 0 {
		groups = []*cobra.Group{{Title: "Commands"}}
	}
	var sections []string
	for _, g := range groups {
		list := g.Title + ":\n"
		for _, child := range command.Commands() {
			if child.IsAvailableCommand() && child.GroupID == g.ID {
				list += fmt.Sprintf("  %-*s  %s\n", child.NamePadding(), child.Name(), child.Short)
			}
		}
		sections = append(sections, list)
	}
	return sections
}

// flagSections returns a text for each group that has flags of the command.
func flagSections(command *cobra.Command) []string {
	groups := flagGroups()
	sets := make([]pflag.FlagSet, len(groups))
	add := func(flag *pflag.Flag) {
		i := slices.IndexFunc(groups, func(g flagGroup) bool { return slices.Contains(g.names, flag.Name) })
		shown := *flag
		shown.Usage = bind(flag.Usage)
		if flag.Name == "help" { // cobra's text has the command's name
			shown.Usage = "show this help"
		}
		sets[max(i, 0)].AddFlag(&shown)
	}
	command.LocalFlags().VisitAll(add)
	command.InheritedFlags().VisitAll(add)
	var sections []string
	for i, g := range groups {
		if set := &sets[i]; set.HasAvailableFlags() {
			set.SortFlags = true
			sections = append(sections, g.title+":\n"+unbind(set.FlagUsagesWrapped(helpWidth)))
		}
	}
	return sections
}

// wrapParagraphs fills the lines of each paragraph.
func wrapParagraphs(text string) string {
	var paragraphs []string
	for paragraph := range strings.SplitSeq(text, "\n\n") {
		oneLine := strings.ReplaceAll(paragraph, "\n", " ")
		var lines []string
		for _, word := range strings.Fields(bind(oneLine)) {
			if last := len(lines) - 1; last >= 0 && len(lines[last])+1+len(word) <= helpWidth {
				lines[last] += " " + word
			} else {
				lines = append(lines, word)
			}
		}
		paragraphs = append(paragraphs, strings.Join(lines, "\n")+"\n")
	}
	return unbind(strings.Join(paragraphs, "\n"))
}

// bind makes the name of a command a single word. If a line break split it, its spelling couldn't be changed.
func bind(text string) string {
	return strings.NewReplacer("kubectl ha ", "kubectl\x01ha\x01", "kubectl ", "kubectl\x01").Replace(text)
}

func unbind(text string) string { return strings.ReplaceAll(text, "\x01", " ") }

// DeclareSubcommandFlags lets flags come before the subcommand. Cobra assumes that an unknown flag has a value, so it
// would skip "start" in "--yes start". The subcommand still parses all flags itself.
func DeclareSubcommandFlags(command *cobra.Command) {
	for _, child := range command.Commands() {
		child.Flags().VisitAll(func(flag *pflag.Flag) {
			if command.Flags().Lookup(flag.Name) == nil {
				hidden := *flag
				hidden.Hidden = true
				command.Flags().AddFlag(&hidden)
			}
		})
	}
}
