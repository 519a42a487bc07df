package docs

import (
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"k8s.io/cli-runtime/pkg/genericiooptions"

	"github.com/kubectl-ha/kubectl-ha/plugins"
)

// matches returns what the pattern's group matches in a text, sorted and without duplicates.
func matches(pattern, text string) []string {
	var found []string
	for _, match := range regexp.MustCompile(pattern).FindAllStringSubmatch(text, -1) {
		found = append(found, match[1])
	}
	slices.Sort(found)
	return slices.Compact(found)
}

// commandsIn returns the commands that a text names, as kubectl ha init or kubectl-ha-init.md.
func commandsIn(text string, all []string) []string {
	named := matches(`kubectl[ -]ha[ -]([a-z][a-z-]*)`, text)
	return slices.DeleteFunc(named, func(name string) bool { return !slices.Contains(all, name) })
}

// programCommands returns the names of the commands that the program offers.
func programCommands(t *testing.T) []string {
	t.Helper()
	streams, _, out, errOut := genericiooptions.NewTestIOStreams()
	if code := plugins.Main([]string{"kubectl-ha", "__complete", ""}, streams); code != 0 {
		t.Fatalf("completion exited with %d: %s", code, errOut)
	}
	return slices.DeleteFunc(matches(`(?m)^([a-z-]+)\t`, out.String()), func(name string) bool { return name == "help" })
}

// TestEveryCommandIsListed checks the places that have to name all commands.
func TestEveryCommandIsListed(t *testing.T) {
	all := programCommands(t)
	references, err := filepath.Glob(filepath.Join(root, "docs/reference/kubectl-*.md"))
	if err != nil || len(all) == 0 {
		t.Fatalf("found the commands %v: %v", all, err)
	}
	if len(references) != len(all) {
		t.Errorf("the commands are %v, but the reference pages are %v", all, references)
	}
	for place, list := range map[string]string{
		"the README's table":  section(t, text(t, "README.md"), "Everyday tasks"),
		"docs/README.md":      section(t, text(t, "docs/README.md"), "Reference"),
		"CHANGELOG.md":        text(t, "CHANGELOG.md"),
		"the reference pages": strings.Join(references, " "),
	} {
		if got := commandsIn(list, all); !slices.Equal(got, all) {
			t.Errorf("%s: found the commands %v, want %v", place, got, all)
		}
	}
}

// TestDependenciesAreListed checks that dependencies.md has a row for each direct dependency, and no other.
func TestDependenciesAreListed(t *testing.T) {
	required := matches(`(?m)^(?:\t|require )(\S+) v\S+$`, text(t, "go.mod"))
	listed := matches("(?m)^\\| `([^`]+)` \\|", text(t, "docs/contributing/dependencies.md"))
	if len(required) == 0 || !slices.Equal(listed, required) {
		t.Errorf("the page lists\n%v\nbut go.mod requires\n%v", listed, required)
	}
}
