package report

import (
	"io"
	"slices"
	"strings"

	"github.com/kubectl-ha/kubectl-ha/pkg/shell"
)

// Spelling is how the user runs our commands. All code writes them as kubectl plugins, such as "kubectl ha-init", and a
// Filter translates that, even in messages from the syncer. The zero value changes nothing.
type Spelling struct {
	// Program is what the user types before a subcommand, such as "kubectl" and "ha".
	Program []string
	// Subcommands has the subcommand of each plugin, such as "init" for "ha-init".
	Subcommands map[string]string
}

// Respell makes a Filter translate commands. Call it before the first write. It does nothing to other streams.
func Respell(out io.Writer, s Spelling) {
	if f, ok := out.(*Filter); ok {
		f.spelling = s
	}
}

// apply translates the commands in a text.
func (s Spelling) apply(text string) string {
	for plugin, subcommand := range s.Subcommands {
		text = strings.ReplaceAll(text, "kubectl "+plugin, shell.Join(s.Program)+" "+subcommand)
	}
	return text
}

// Command translates a command line for the stream that it's printed to. Other commands than ours stay the same.
func Command(out io.Writer, words []string) []string {
	f, filtered := out.(*Filter)
	if !filtered || len(words) < 2 || words[0] != "kubectl" {
		return words
	}
	subcommand, ours := f.spelling.Subcommands[words[1]]
	if !ours {
		return words
	}
	return slices.Concat(f.spelling.Program, []string{subcommand}, words[2:])
}
