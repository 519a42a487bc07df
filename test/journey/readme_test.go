package journey

import (
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// readme is the text of README.md.
type readme string

func readREADME(t *testing.T) readme {
	t.Helper()
	text, err := os.ReadFile("../../README.md")
	if err != nil {
		t.Fatal(err)
	}
	return readme(text)
}

func (r readme) section(heading string) string {
	_, text, _ := strings.Cut(string(r), "\n## "+heading+"\n")
	text, _, _ = strings.Cut(text, "\n## ")
	return text
}

// block returns the section's code block that begins with a text, without its indentation.
func (r readme) block(t *testing.T, heading, beginning string) string {
	t.Helper()
	for paragraph := range strings.SplitSeq(r.section(heading), "\n\n") {
		if text, found := strings.CutPrefix(paragraph, "    "); found && strings.HasPrefix(text, beginning) {
			return strings.ReplaceAll(text, "\n    ", "\n")
		}
	}
	t.Fatalf("the README's section %q has no code that begins with %q", heading, beginning)
	return ""
}

// commands returns the commands in the table of everyday tasks. A command's name is its subcommands and long flags, such
// as "eject --replace-with".
func (r readme) commands() map[string]string {
	isArgument := func(word string) bool { return !regexp.MustCompile(`^(--)?[a-z][a-z-]*$`).MatchString(word) }
	commands := map[string]string{}
	for _, row := range regexp.MustCompile("(?m)^\\|.*\\| `(.*)` \\|$").FindAllStringSubmatch(r.section("Everyday tasks"), -1) {
		words := strings.Fields(strings.TrimPrefix(row[1], "kubectl ha "))
		commands[strings.Join(slices.DeleteFunc(words, isArgument), " ")] = row[1]
	}
	return commands
}

// TestEveryRowHasATask needs no hosts, so `make test` notices a new row before a release does.
func TestEveryRowHasATask(t *testing.T) {
	text := readREADME(t)
	if rows := strings.Count(text.section("Everyday tasks"), "\n|") - 2; rows != len(text.commands()) {
		t.Errorf("the README has %d rows, but only %d different commands", rows, len(text.commands()))
	}
	names := []string{"init --lb"} // it's for a cluster without a load balancer; see TestAClusterMadeByOtherMeansIsAdopted
	for _, task := range inOrder(1) {
		names = append(names, task.name)
	}
	slices.Sort(names)
	if rows := slices.Sorted(maps.Keys(text.commands())); !slices.Equal(rows, names) {
		t.Errorf("the README has the rows\n%q, but the journey has the tasks\n%q", rows, names)
	}
}
