package report

import (
	"io"
	"slices"
	"strings"

	"github.com/kubectl-ha/kubectl-ha/pkg/shell"
)

// Spelling is how the user runs our commands. All code writes them like "kubectl ha init", and a Filter translates that,
// even in messages from the syncer. The zero value changes nothing.
type Spelling struct {
	// Program is what the user types instead of "kubectl ha".
	Program []string
	// Plugins has the commands that the user runs as separate plugins, such as "ha-init" for "init".
	Plugins map[string]string
}

// Respell makes a Filter translate commands. Call it before the first write. It does nothing to other streams.
func Respell(out io.Writer, s Spelling) {
	if f, ok := out.(*Filter); ok {
		f.spelling = s
	}
}

// apply translates the commands in a text.
func (s Spelling) apply(text string) string {
	for name, plugin := range s.Plugins {
		text = strings.ReplaceAll(text, "kubectl ha "+name, "kubectl "+plugin)
	}
	if len(s.Program) > 0 {
		text = strings.ReplaceAll(text, "kubectl ha ", shell.Join(s.Program)+" ")
	}
	return text
}

// Command translates a command line for the stream that it's printed to. Other commands than ours stay the same.
func Command(out io.Writer, words []string) []string {
	f, filtered := out.(*Filter)
	switch {
	case !filtered || len(words) < 3 || words[0] != "kubectl" || words[1] != "ha":
	case f.spelling.Plugins[words[2]] != "":
		return slices.Concat([]string{"kubectl", f.spelling.Plugins[words[2]]}, words[3:])
	case len(f.spelling.Program) > 0:
		return slices.Concat(f.spelling.Program, words[2:])
	}
	return words
}
