//go:build e2e

package e2e

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/kubectl-ha/kubectl-ha/pkg/health"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
	"github.com/kubectl-ha/kubectl-ha/pkg/shell"
	"github.com/kubectl-ha/kubectl-ha/test/lab"
	"github.com/kubectl-ha/kubectl-ha/test/terminal"
)

// incident is a way in which a healthy cluster breaks.
type incident struct {
	name    string
	finding health.ID   // the only one that ha status may report; empty if the cause has its own checks
	cause   func(*site) // breaks the cluster
	// byHand is what a person does before the commands of the fix, if the fix has an instruction.
	byHand func(*site)
	// otherwise says that the first fix isn't possible, so the test uses the finding's other one.
	otherwise bool
	// then is what else has to happen after the fix, until the lab is as before.
	then func(*site)
}

// TestIncidents proves that the advice of ha status works. Each row breaks a healthy cluster, expects one finding, runs its
// fix exactly as `ha status -o json` gives it, and expects a healthy cluster with all its data.
func TestIncidents(t *testing.T) {
	surviveAll(t, []string{"guide"}, resetFile, slices.Concat(
		hostIncidents(), componentIncidents(), etcdIncidents(), balancerIncidents(), restartIncidents(), addressIncidents(),
		fileIncidents(), commandIncidents(), lastIncidents()))
	surviveAll(t, []string{"guide", secondBalancer, worker1, worker2, spareWorker}, resetNodesFile, slices.Concat(
		kubeletIncidents(), nodeIncidents(), failoverIncidents(), rolloutIncidents()))
}

// surviveAll runs rows on a lab with these hosts. They share it until one of them fails.
func surviveAll(t *testing.T, hosts []string, writeFile func(*site), rows []incident) {
	var shared *site
	for i, row := range rows {
		passed := t.Run(row.name, func(sub *testing.T) {
			if shared == nil {
				shared = newSite(t, hosts...)
				s := shared.in(sub)
				writeFile(s)
				s.keepSnapshot(health.NoControlPlane)
				s.mustInit()
				s.awaitFinding("")
			}
			s := shared.in(sub)
			defer func() {
				if sub.Failed() {
					s.keepLogs(t.Context())
				}
			}()
			s.survive(row)
		})
		if (!passed || i == len(rows)-1) && shared != nil {
			shared.must(shared.Down(t.Context()))
			shared = nil
		}
	}
}

func (s *site) survive(row incident) {
	proof := fmt.Sprintf("before-%d", time.Now().Unix())
	s.createObject(proof)
	row.cause(s)
	if row.finding != "" {
		s.followAdvice(row)
	}
	if row.then != nil {
		row.then(s)
	}
	s.awaitFinding("")
	s.eventually("the user's kubeconfig reads the data from before the incident", func(ctx context.Context) error {
		list, err := s.api().Client.CoreV1().ConfigMaps(metav1.NamespaceDefault).List(ctx, metav1.ListOptions{})
		isProof := func(object corev1.ConfigMap) bool { return strings.Contains(object.Name, proof) }
		if err == nil && !slices.ContainsFunc(list.Items, isProof) {
			err = errors.New("it's lost")
		}
		return err
	})
}

func (s *site) followAdvice(row incident) {
	f := s.awaitFinding(row.finding)
	s.t.Logf("%s:\n%v", f.ID, f)
	s.keepSnapshot(f.ID)

	actions := f.Fix
	if row.otherwise {
		actions = f.Otherwise
	}
	instructed := slices.ContainsFunc(actions, func(a health.Action) bool { return len(a.Command) == 0 })
	if instructed && row.byHand == nil || len(actions) == 0 {
		s.t.Fatal("the fix needs a person, but the row doesn't say what that person does")
	}
	if row.byHand != nil {
		row.byHand(s)
	}
	for _, a := range actions {
		s.act(a)
	}
}

// awaitFinding waits until ha status reports only the finding with this ID, or none for an empty ID. A lab's disk is
// often slow, so that warning doesn't count.
func (s *site) awaitFinding(id health.ID) (found health.Finding) {
	s.t.Helper()
	var last string
	ctx, cancel := context.WithTimeout(s.t.Context(), 4*time.Minute)
	defer cancel()
	const pause = 3 * time.Second // on a small machine, the command would otherwise slow down k0s's start
	err := kube.Wait(ctx, pause, func(ctx context.Context) error {
		r := s.run(ctx, haStatus, "-f", "cluster.yaml", "-o", "json", "--request-timeout=10s")
		var status struct{ Findings health.Findings }
		if err := json.Unmarshal([]byte(r.stdout), &status); err != nil {
			return fmt.Errorf("%w: %s", err, r.stderr)
		}
		findings := status.Findings.Without(health.EtcdSlow)
		if id == "" && len(findings) == 0 && r.code == 0 {
			return nil
		}
		if len(findings) == 1 && findings[0].ID == id && (r.code == 0) == (findings[0].Severity == health.Warning) {
			found = findings[0]
			return nil
		}
		if text := fmt.Sprintf("exit code %d, findings: %v", r.code, findings); text != last {
			last = text
			s.t.Log("not yet:", text)
		}
		return fmt.Errorf("got %s", last)
	})
	if err != nil {
		s.t.Fatalf("waiting until ha status reports only %q: %v", id, err)
	}
	return found
}

// keepSnapshot waits for a snapshot that only has this finding, and saves it in bin/e2e-logs, for pkg/health's tests.
func (s *site) keepSnapshot(id health.ID) {
	s.eventually("ha status only finds "+string(id), func(ctx context.Context) error {
		text := []byte(s.run(ctx, haStatus, "-f", "cluster.yaml", "-o", "snapshot", "--request-timeout=10s").stdout)
		var snapshot health.Snapshot
		var compact bytes.Buffer
		if err := errors.Join(json.Unmarshal(text, &snapshot), json.Compact(&compact, text)); err != nil {
			return err
		}
		findings := health.Diagnose(&snapshot).Findings
		if len(findings.With(id)) == 0 || len(findings.Without(id, health.EtcdSlow)) > 0 {
			return fmt.Errorf("got %v", findings)
		}
		folder := filepath.Join(bin, "e2e-logs", filepath.Dir(s.t.Name()))
		s.must(os.MkdirAll(folder, 0o755))
		return os.WriteFile(filepath.Join(folder, string(id)+".json"), compact.Bytes(), 0o644)
	})
}

// act runs the command of an action, on its hosts or on this machine.
func (s *site) act(a health.Action) {
	s.t.Helper()
	for _, name := range a.Hosts {
		i := slices.IndexFunc(s.Hosts(), func(h *lab.Host) bool { return h.Name() == name || h.Address().String() == name })
		if i < 0 {
			s.t.Fatalf("the lab has no host %s", name)
		}
		s.sh(s.Hosts()[i].Name(), shell.Join(a.Command))
	}
	if len(a.Hosts) == 0 && len(a.Command) > 0 {
		s.runAsUser(a.Command)
	}
}

// runAsUser runs one of our commands on a terminal, and confirms what it asks.
func (s *site) runAsUser(words []string) {
	s.t.Helper()
	command := s.command(s.t.Context(), words[2], words[3:]...)
	if words[1] != "ha" { // one of kubectl's own commands
		command = s.command(s.t.Context(), k0sExecutable, words...)
		command.Env = append(command.Env, "KUBECONFIG="+s.path("kubeconfig"))
	}
	command.Env = append(command.Env, "TERM=dumb")
	var pty *terminal.PTY
	var answered string
	pty, err := terminal.Open(200, 500, func(screen *terminal.Screen) {
		text := strings.TrimSpace(screen.String())
		if answer := answerTo(text[strings.LastIndex(text, "\n")+1:]); answer != "" && text != answered {
			answered = text
			go pty.Type(answer + "\n") //nolint:errcheck // without an answer, the command fails
		}
	})
	s.must(err)
	defer pty.Close()
	began := time.Now()
	ran := pty.Run(command)
	screen, _ := pty.Settle()
	s.t.Logf("$ %s (%s)\n%s", shell.Join(words), time.Since(began).Round(time.Second), screen)
	s.checkPredictions(result{stderr: screen.String()})
	s.must(ran)
}

// answerTo returns what a user types to confirm a prompt, or "" if the line isn't one.
func answerTo(line string) string {
	if rest, found := strings.CutPrefix(line, "Type "); found && strings.HasSuffix(line, ":") {
		return strings.Fields(rest)[0]
	}
	if strings.HasSuffix(line, "[y/N]") {
		return "y"
	}
	return ""
}
