package docs

import (
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"k8s.io/cli-runtime/pkg/genericiooptions"

	"github.com/kubectl-ha/kubectl-ha/plugins"
	"github.com/kubectl-ha/kubectl-ha/test/golden"
)

const root = "../.." // the repository

func commands() []*cobra.Command { return plugins.Commands(genericiooptions.NewTestIOStreamsDiscard()) }

const generated = "<!-- Generated from the help texts by `go test ./test/docs -update`. -->\n\n"

// TestReference checks that docs/reference/*.md match the commands.
func TestReference(t *testing.T) {
	shared := sharedFlags(commands())
	var rows []string
	for _, name := range slices.Sorted(maps.Keys(shared)) {
		rows = append(rows, shared[name])
	}
	const intro = "# Shared flags\n\nEach command's page says which of these it has.\n\n"
	golden.File(t, filepath.Join(root, "docs/reference/flags.md"), generated+intro+flagTable(rows))
	for _, command := range commands() {
		name := strings.ReplaceAll(command.DisplayName(), " ", "-")
		t.Run(name, func(t *testing.T) {
			var page strings.Builder
			page.WriteString(generated)
			describe(&page, command, 1, shared)
			golden.File(t, filepath.Join(root, "docs/reference", name+".md"), page.String())
		})
	}
}

// sharedFlags returns the rows of the flags that at least three commands have, by name. If the commands describe a flag
// differently, it returns the most frequent row.
func sharedFlags(queue []*cobra.Command) map[string]string {
	shared, count := map[string]string{}, map[string]int{}
	for i := 0; i < len(queue); i++ {
		queue = append(queue, queue[i].Commands()...)
		for name, row := range flagRows(queue[i]) {
			count[row]++
			if count[row] >= 3 && count[row] > count[shared[name]] {
				shared[name] = row
			}
		}
	}
	return shared
}

// describe writes the reference of a command and its subcommands.
func describe(page *strings.Builder, command *cobra.Command, level int, shared map[string]string) {
	command.InitDefaultHelpFlag()
	fmt.Fprintf(page, "%s %s\n\n%s\n\n", strings.Repeat("#", level), command.CommandPath(), strings.TrimSpace(command.Long))
	if command.Runnable() {
		fmt.Fprintf(page, "    %s\n\n", command.UseLine())
	}
	if command.Example != "" {
		for line := range strings.Lines(command.Example) {
			if strings.TrimSpace(line) == "" {
				page.WriteString("\n")
				continue
			}
			page.WriteString("  " + line)
		}
		page.WriteString("\n\n")
	}
	describeFlags(page, flagRows(command), shared)
	for _, child := range command.Commands() {
		if child.IsAvailableCommand() {
			describe(page, child, level+1, shared)
		}
	}
}

// describeFlags writes a table of a command's own flags, and the names of the shared ones.
func describeFlags(page *strings.Builder, rows, shared map[string]string) {
	var own, names []string
	for _, name := range slices.Sorted(maps.Keys(rows)) {
		if rows[name] == shared[name] {
			names = append(names, "`--"+name+"`")
		} else {
			own = append(own, rows[name])
		}
	}
	if len(own) > 0 {
		page.WriteString(flagTable(own) + "\n")
	}
	if len(names) > 0 {
		fmt.Fprintf(page, "[Shared flags](flags.md): %s.\n\n", strings.Join(names, ", "))
	}
}

func flagTable(rows []string) string {
	return "| flag | default | |\n|---|---|---|\n" + strings.Join(rows, "")
}

// flagRows returns a table row for each flag of a command, by name. It leaves out --help, which every command has.
func flagRows(command *cobra.Command) map[string]string {
	rows := map[string]string{}
	add := func(flag *pflag.Flag) {
		if flag.Name == "help" || flag.Hidden {
			return
		}
		name := "`--" + flag.Name + "`"
		if flag.Shorthand != "" {
			name = "`-" + flag.Shorthand + "`, " + name
		}
		value := ""
		if !slices.Contains([]string{"", "[]", "false", "0"}, flag.DefValue) {
			value = "`" + flag.DefValue + "`"
		}
		_, usage := pflag.UnquoteUsage(flag)
		if flag.Name == "progress" {
			usage = strings.Replace(usage, "json", "[json](progress.md)", 1)
		}
		rows[flag.Name] = fmt.Sprintf("| %s | %s | %s |\n", name, value, strings.ReplaceAll(usage, "|", `\|`))
	}
	command.NonInheritedFlags().VisitAll(add)
	command.InheritedFlags().VisitAll(add)
	return rows
}
