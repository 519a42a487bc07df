//go:build e2e

package e2e

import (
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
	"github.com/kubectl-ha/kubectl-ha/test/terminal"
)

func TestADryRunPrintsThePlanThatARunExecutes(t *testing.T) {
	t.Parallel()
	s := bareSite(t, "guide")
	s.write(clusterFile{members: controller(guide...)})
	before := s.everything()
	if lines := strings.Count(s.mustInit("--dry-run").stdout, "\n"); lines > 200 {
		t.Errorf("without -v, the dry run has %d lines", lines)
	}
	dry := s.mustInit("--dry-run=client", "-v")
	if after := s.everything(); after != before {
		t.Errorf("a dry run changed something: before\n%s\nafter\n%s", before, after)
	}
	planned := titles(`(?m)^\W+\d+\. run +(.*)$`, dry.stdout)
	screen := s.initOnATerminal()
	if ran := titles(`(?m)^✓ (.*) \(\d+\.\ds\)$`, screen); len(planned) == 0 || !slices.Equal(planned, ran) {
		t.Errorf("the dry run shows the steps\n%q\nbut ha init ran\n%q", planned, ran)
	}
	// `option tcplog` depends on the distribution's configuration, which only exists after the package is installed.
	file := s.sh(loadBalancer, "grep -v '^    option tcplog$' "+haproxyConfig)
	if promised := added(haproxyConfig, dry.stdout); promised == "" || !strings.Contains(file, promised) {
		t.Errorf("the dry run shows\n%s\nbut the file is\n%s", promised, file)
	}
	last := s.sh(guide[len(guide)-1], "cat "+k0s.ConfigPath)
	if promised := added(k0s.ConfigPath, dry.stdout); promised != last {
		t.Errorf("the dry run shows\n%s\nbut the last k0s.yaml is\n%s", promised, last)
	}
	t.Run("k0s kubectl", func(t *testing.T) { s.in(t).checkK0sKubectl() })
}

// added returns the lines that a dry run adds to a file, from the file's last diff in the output.
func added(path, tree string) string {
	var lines []string
	plus := regexp.MustCompile(`^[│ ]+\+(.*)$`)
	diff := tree[strings.LastIndex(tree, "+++ "+path)+1:]
	for line := range strings.Lines(diff) {
		if match := plus.FindStringSubmatch(strings.TrimRight(line, "\n")); match != nil {
			lines = append(lines, match[1])
		} else if len(lines) > 0 {
			break
		}
	}
	return strings.Join(lines, "\n")
}

// titles returns the titles of the steps in an output. The pattern's first group is the title.
func titles(pattern, text string) []string {
	var found []string
	for _, match := range regexp.MustCompile(pattern).FindAllStringSubmatch(text, -1) {
		found = append(found, match[1])
	}
	return found
}

// initOnATerminal runs ha init on a terminal, and widens the terminal while k0s is being uploaded. It returns the final screen.
// The live progress must be gone by then, and the result must be below the steps.
func (s *site) initOnATerminal() string {
	s.t.Helper()
	var pty *terminal.PTY
	var widen sync.Once
	uploading := regexp.MustCompile(`└ .*: \d+% of \d+ MB, \d+ MB/s, [\d.]+s left\n`)
	pty, err := terminal.Open(80, 24, func(screen *terminal.Screen) {
		if uploading.MatchString(screen.String()) {
			widen.Do(func() {
				s.t.Logf("before resizing:\n%s", screen)
				if err := pty.Resize(200, 50); err != nil {
					s.t.Error(err)
				}
			})
		}
	})
	if err != nil {
		s.t.Fatal(err)
	}
	defer pty.Close()
	command := s.command(s.t.Context(), haInit, "-f", s.path("cluster.yaml"))
	command.Env = append(command.Env, "TERM=xterm-256color", "LC_ALL=C.UTF-8", "NO_COLOR=")
	ran := pty.Run(command)
	screen, err := pty.Settle()
	s.t.Logf("at the end:\n%s", screen)
	if ran != nil || err != nil {
		s.t.Fatal(ran)
	}
	if columns, _ := screen.Size(); columns != 200 {
		s.t.Error("no upload was shown with its rate and remaining time")
	}
	if !screen.AtLineStart() || !screen.Coloured() || strings.ContainsAny(screen.String(), "└⠋⠙⠹⠸⠼⠴⠦⠧⠇⠏") {
		s.t.Error("the final screen must have colours and no live progress, and end with a newline")
	}
	if !strings.Contains(screen.String(), "3 controllers, of which 1 can fail") {
		s.t.Error("the result is missing")
	}
	return screen.String()
}
