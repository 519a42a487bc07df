package rollout

import (
	"context"

	"github.com/kubectl-ha/kubectl-ha/pkg/step"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
)

// RestartWorker returns the restart of k0s on a worker. Its pods keep running, unless the caller adds a drain.
func RestartWorker(m *machine.Machine) *Rollout {
	restart := step.Step{Title: "restarting k0s", Run: m.RestartK0s}
	return &Rollout{Host: Host{Name: m.Name()}, Change: Change{Apply: restart}}
}

// Repoint returns the step that restarts a worker's k0s with another URL of the API.
func Repoint(m *machine.Machine, server string) step.Step {
	return step.Step{Title: "changing its API server", Run: func(ctx context.Context) error {
		return m.At(m.Repoint(ctx, server))
	}}
}
