//go:build e2e

package e2e

import (
	"bufio"
	"bytes"
	"encoding/json"
	"errors"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"
)

// runbook is the set of step IDs that a command has reported.
type runbook map[string]bool

// follow runs a plugin with the site's cluster file, and calls act at each moment that the plugin reports. At the start of a
// step, the moment is the step's ID. While the step works on a host, it's "ID: " and the first two words of the text. The plugin
// is stopped (SIGSTOP) until act returns. If act returns true, the plugin is killed (SIGKILL), and the exit code is -1.
func (s *site) follow(plugin string, ids runbook, act func(moment string) (kill bool), args ...string) result {
	s.t.Helper()
	command := exec.CommandContext(s.t.Context(), absolute(s.t, plugin), append([]string{"-f", s.path("cluster.yaml"), "--progress=json"}, args...)...)
	command.Dir = s.dir
	command.Env = append(os.Environ(), "SSH_KNOWN_HOSTS="+s.KnownHosts(), "SSH_AUTH_SOCK=")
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
		if event.ID != "" && ids != nil {
			ids[event.ID] = true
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

// killedEverywhere runs a plugin again and again, until a run completes. It kills each run at the first moment at which no
// earlier run was killed. Every step that the plugin reports must have been interrupted once, except those in idle, which have
// nothing to do, and those for backups, the syncer and k0s's own load balancing.
func (s *site) killedEverywhere(plugin string, idle []string, args ...string) result {
	s.t.Helper()
	idle = append(idle, "schedule-backups", "remove-backups", "update-peers", "label-nodes", "renew-kubeconfig", "copy-files")
	var killed []string
	ids := runbook{}
	for {
		r := s.follow(plugin, ids, func(moment string) bool {
			if slices.Contains(killed, moment) {
				return false
			}
			killed = append(killed, moment)
			return true
		}, args...)
		if len(killed) > 80 {
			s.t.Fatalf("the command still doesn't complete after it was killed at %q", killed)
		}
		if r.code == -1 {
			continue
		}
		s.t.Logf("killed %d times, at: %s", len(killed), strings.Join(killed, "; "))
		for id := range ids {
			hit := slices.ContainsFunc(killed, func(moment string) bool { return moment == id || strings.HasPrefix(moment, id+": ") })
			if !hit && !slices.Contains(idle, id) {
				s.t.Errorf("no run was killed in step %q", id)
			}
		}
		return r
	}
}

// killedAt kills a plugin at the first moment with this prefix.
func (s *site) killedAt(moment, plugin string, args ...string) {
	s.t.Helper()
	r := s.follow(plugin, nil, func(now string) bool { return strings.HasPrefix(now, moment) }, args...)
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
