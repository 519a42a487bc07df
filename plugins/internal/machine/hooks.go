package machine

import (
	"context"
	"errors"
	"fmt"
	"io/fs"

	"github.com/kubectl-ha/kubectl-ha/pkg/report"
	"github.com/kubectl-ha/kubectl-ha/pkg/shell"
	"github.com/kubectl-ha/kubectl-ha/pkg/step"
)

// pendingHooks exists on a host while its "after" hooks have yet to run. They only run on hosts that this run sets up.
// If a run is interrupted before the "after" hooks, the host already looks set up to the next run. Only this file then
// shows that the hooks still have to run.
const pendingHooks = "/etc/k0s/kubectl-ha.hooks"

// RunHooks runs the commands that the cluster file has for new hosts. The stage is "before" or "after".
func RunHooks(s *Settings, hosts []*Machine, stage string) step.Step {
	due := func() []*Machine {
		return Filter(Working(hosts), func(m *Machine) bool { return len(m.hooks(stage)) > 0 })
	}
	return step.Step{
		Skip: step.SkipIfNone(due, "no new host has hooks"),
		Detail: func(context.Context) ([]string, error) {
			var lines []string
			for _, m := range due() {
				for _, command := range m.hooks(stage) {
					lines = append(lines, m.Name()+": "+m.Entry.Written(command))
				}
			}
			return lines, nil
		},
		Run: func(ctx context.Context) error {
			return s.EachHost(ctx, due(), func(ctx context.Context, m *Machine) error {
				return m.runHooks(ctx, s.Report.Host(m.Name()), stage)
			})
		},
	}
}

func (m *Machine) hooks(stage string) []string {
	if stage == "before" {
		return m.Entry.Hooks.Before
	}
	return m.Entry.Hooks.After
}

func (m *Machine) runHooks(ctx context.Context, line *report.HostLine, stage string) error {
	if err := m.RunCommands(ctx, line, stage, m.hooks(stage)); err != nil || stage != "after" {
		return err
	}
	_, err := m.Conn.Output(ctx, shell.Script("rm -f "+pendingHooks), nil)
	return err
}

// RunCommands runs hooks until one fails. The stage is "before" or "after".
func (m *Machine) RunCommands(ctx context.Context, line *report.HostLine, stage string, commands []string) error {
	for i, command := range commands {
		line.Update(fmt.Sprintf("hook %d of %d", i+1, len(commands)))
		if err := m.Conn.Script(ctx, shell.Trusted(command)); err != nil { //nolint:forbidigo // the user's own command
			return m.At(fmt.Errorf("%q hook %d of %d: %w", stage, i+1, len(commands), err))
		}
	}
	return nil
}

// MarkPendingHooks records on a new host that its "after" hooks have yet to run, if it has any.
func (m *Machine) MarkPendingHooks(ctx context.Context) error {
	if !m.New || len(m.hooks("after")) == 0 {
		return nil
	}
	return m.Conn.WriteFile(ctx, pendingHooks, []byte("# the hooks of apply.after have yet to run\n"), 0o644)
}

// findPendingHooks checks whether pendingHooks exists.
func (m *Machine) findPendingHooks(ctx context.Context) error {
	if len(m.hooks("after")) == 0 {
		return nil
	}
	_, err := m.Conn.ReadFile(ctx, pendingHooks)
	m.hooksPending = err == nil
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}
