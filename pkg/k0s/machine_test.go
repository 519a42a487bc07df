package k0s

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"slices"
	"strings"
	"testing"

	"github.com/kubectl-ha/kubectl-ha/pkg/shell"
)

// scriptedMachine returns prepared answers to commands, and stores files. Unexpected commands fail.
type scriptedMachine struct {
	t       *testing.T
	answers map[string]answer
	files   map[string]file

	commands []string
}

type answer struct {
	output string
	err    error
}

type file struct {
	data string
	mode fs.FileMode
}

func newMachine(t *testing.T, answers map[string]answer) *scriptedMachine {
	t.Helper()
	return &scriptedMachine{t: t, answers: answers, files: map[string]file{}}
}

func (m *scriptedMachine) Output(_ context.Context, script shell.Command, stdin io.Reader) (string, error) {
	command := script.String()
	m.commands = append(m.commands, command)
	if stdin != nil {
		m.t.Errorf("%s has standard input", command)
	}
	a, known := m.answers[command]
	if !known {
		return "", fmt.Errorf("unexpected command: %s", command)
	}
	return a.output, a.err
}

func (m *scriptedMachine) Stream(_ context.Context, command shell.Command, _ io.Reader, _ io.Writer) error {
	return fmt.Errorf("unexpected command: %s", command)
}

func (m *scriptedMachine) ReadFile(_ context.Context, path string) ([]byte, error) {
	f, found := m.files[path]
	if !found {
		return nil, fmt.Errorf("reading %s: %w", path, fs.ErrNotExist)
	}
	return []byte(f.data), nil
}

func (m *scriptedMachine) WriteFile(_ context.Context, path string, data []byte, mode fs.FileMode) error {
	m.files[path] = file{string(data), mode}
	return nil
}

func (m *scriptedMachine) expect(commands ...string) {
	m.t.Helper()
	if !slices.Equal(m.commands, commands) {
		m.t.Errorf("got commands:\n%s\nwant:\n%s", strings.Join(m.commands, "\n"), strings.Join(commands, "\n"))
	}
}

var errBroken = errors.New("broken")
