package cli

import (
	"bytes"
	"fmt"
	"slices"
	"strings"

	"github.com/kubectl-ha/kubectl-ha/pkg/config"
	"github.com/kubectl-ha/kubectl-ha/pkg/haproxy"
)

// Preflight returns an error that lists the problems that a command found before its first change. If there are none,
// it returns nil.
func Preflight(problems []error) error {
	if len(problems) == 0 {
		return nil
	}
	return &RefusedError{Err: preflightError(distinct(problems))}
}

// distinct removes duplicate problems.
func distinct(problems []error) []error {
	found := map[string]bool{}
	return slices.DeleteFunc(slices.Clone(problems), func(err error) bool {
		before := found[err.Error()]
		found[err.Error()] = true
		return before
	})
}

type preflightError []error

func (e preflightError) Error() string {
	lines := make([]string, len(e))
	for i, problem := range e {
		lines[i] = "  - " + strings.ReplaceAll(problem.Error(), "\n", "\n    ")
	}
	return fmt.Sprintf("preflight found %s; nothing was changed:\n%s",
		Count(len(e), "problem"), strings.Join(lines, "\n"))
}

func (e preflightError) Unwrap() []error { return e }

// Diff returns the diff of a cluster file or a k0s.yaml without secrets. If it can't show the changes without secrets,
// it returns a line that says so.
func Diff(path string, before, after []byte) []string {
	if bytes.Equal(before, after) {
		return nil
	}
	shownBefore, errBefore := config.Redact(before)
	shownAfter, errAfter := config.Redact(after)
	diff := haproxy.Diff(path, shownBefore, shownAfter)
	if diff == "" || errBefore != nil || errAfter != nil {
		return []string{path + ": the changes may contain secrets and aren't shown"}
	}
	return strings.Split(strings.TrimRight(diff, "\n"), "\n")
}
