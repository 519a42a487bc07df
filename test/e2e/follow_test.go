//go:build e2e

package e2e

import (
	"bufio"
	"bytes"
	"encoding/json"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"time"
)

// follow runs a plugin with the site's cluster file, and calls act at each moment that the plugin reports. At the start of a
// step, the moment is the step's ID. While the step works on a host, it's "ID: " and the first two words of the text. The plugin
// is stopped (SIGSTOP) until act returns. If act returns true, the plugin is killed (SIGKILL), and the exit code is -1.
func (s *site) follow(plugin string, act func(moment string) (kill bool), args ...string) result {
	s.t.Helper()
	command := s.command(s.t.Context(), plugin, append([]string{"-f", s.path("cluster.yaml"), "--progress=json"}, args...)...)
	var stdout bytes.Buffer
	command.Stdout = &stdout
	stderr, err := command.StderrPipe()
	if err == nil {
		err = command.Start()
	}
	if err != nil {
		s.t.Fatal(err)
	}
	start, id, said := time.Now(), "", ""
	for lines := bufio.NewScanner(stderr); lines.Scan(); {
		var event struct{ Event, ID, Text, Error string }
		if json.Unmarshal(lines.Bytes(), &event) != nil {
			said += lines.Text() + "\n"
			continue
		}
		moment := ""
		switch event.Event {
		case "step-started":
			id = event.ID
			moment = id
		case "host":
			moment = id + ": " + wordsOf(event.Text, 2)
		case "progress":
			moment = id + ": copying"
		case "warning":
			said += event.Text + "\n"
		}
		if moment == "" {
			continue
		}
		s.signal(command.Process, syscall.SIGSTOP)
		if act(moment) {
			s.signal(command.Process, syscall.SIGKILL)
			break
		}
		s.signal(command.Process, syscall.SIGCONT)
	}
	_, _ = io.Copy(io.Discard, stderr)
	_ = command.Wait() // the exit code is returned below
	r := result{stdout: stdout.String(), stderr: said, code: command.ProcessState.ExitCode(), took: time.Since(start)}
	s.checkPredictions(r)
	if r.code != -1 {
		s.t.Logf("%s %s: exit code %d after %s\n%s%s", filepath.Base(plugin), strings.Join(args, " "), r.code, r.took.Round(time.Millisecond), r.stderr, r.stdout)
	}
	return r
}

func (s *site) signal(process *os.Process, signal os.Signal) {
	s.t.Helper()
	if err := process.Signal(signal); err != nil && !errors.Is(err, os.ErrProcessDone) {
		s.t.Fatal(err)
	}
}

// killedAt kills a plugin at the first moment with this prefix.
func (s *site) killedAt(moment, plugin string, args ...string) {
	s.t.Helper()
	r := s.follow(plugin, func(now string) bool { return strings.HasPrefix(now, moment) }, args...)
	if r.code != -1 {
		s.t.Errorf("the run never reached %q", moment)
	}
}

// wordsOf returns the first n words of a text, without the name of the host.
func wordsOf(text string, n int) string {
	if _, after, found := strings.Cut(text, "): "); found { // "name (address): what is done"
		text = after
	}
	words := strings.Fields(text)
	return strings.Join(words[:min(n, len(words))], " ")
}
