package rollout

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"strings"
	"time"

	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
	"github.com/kubectl-ha/kubectl-ha/pkg/node"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/controlplane"
)

// Gate is what has to be true between two hosts of a rollout, besides a healthy control plane.
type Gate struct {
	WorkloadTimeout time.Duration // see node.Options
	HealthCheck     string        // the user's command for this machine's shell; may be empty
}

// checkInterval is the time between two attempts of the user's command.
const checkInterval = 5 * time.Second

// Await waits until the next hosts may be interrupted. It also applies to the first ones, because an earlier run may
// have stopped here.
func (g Gate) Await(ctx context.Context, cp *controlplane.Scope, next ...string) error {
	if err := g.AwaitWorkloads(ctx, cp); err != nil {
		return err
	}
	return g.AwaitCheck(ctx, cp, next...)
}

// AwaitCheck is the part of Await that runs the user's command. It's enough before a change that evicts no pods, or that
// only drains a single Node.
func (g Gate) AwaitCheck(ctx context.Context, cp *controlplane.Scope, next ...string) error {
	if g.HealthCheck == "" {
		return nil
	}
	line := cp.Report.Host("health check")
	line.Update("running it")
	limited, cancel := cp.WithTimeout(ctx)
	defer cancel()
	if err := kube.Wait(limited, checkInterval, func(ctx context.Context) error { return g.check(ctx, next) }); err != nil {
		return fmt.Errorf("stopped before %s, because the command of --health-check fails: %w\nOnce it succeeds, run the "+
			"same command again", strings.Join(next, ", "), err)
	}
	line.Done("passed")
	return nil
}

// AwaitWorkloads is the part of Await that also follows the last host.
func (g Gate) AwaitWorkloads(ctx context.Context, cp *controlplane.Scope) error {
	k, err := cp.API(ctx)
	if err != nil {
		return err
	}
	line, waited := cp.Report.Host("workloads"), false
	err = node.AwaitWorkloads(ctx, k.Client, g.WorkloadTimeout, func(text string) {
		waited = true
		line.Update(text)
	})
	if err == nil && waited {
		line.Done("available again")
	}
	return err
}

// check runs the user's command once. The error has the last line of its output.
func (g Gate) check(ctx context.Context, next []string) error {
	command := exec.CommandContext(ctx, "sh", "-c", g.HealthCheck)
	if runtime.GOOS == "windows" {
		command = exec.CommandContext(ctx, "powershell", "-NoProfile", "-Command", g.HealthCheck)
	}
	command.Env, command.WaitDelay = append(os.Environ(), "KUBECTL_HA_NEXT_HOSTS="+strings.Join(next, " ")), time.Second
	out, err := command.CombinedOutput()
	if err == nil || command.ProcessState != nil && command.ProcessState.Success() { // it may have left a process behind
		return nil
	}
	lines := strings.Split(strings.TrimSpace(string(out)), "\n")
	if last := lines[len(lines)-1]; last != "" {
		return fmt.Errorf("%w: %.300s", err, last)
	}
	return err
}
