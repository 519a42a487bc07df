package loadbalancer

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/kubectl-ha/kubectl-ha/pkg/config"
	"github.com/kubectl-ha/kubectl-ha/pkg/haproxy"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/controlplane"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
)

// scripted is an external load balancer with a program in spec.command. So a controller can be drained for a restart.
type scripted struct{ external }

// pause drains the controller once the load balancer forwards to all others.
func (k scripted) pause(m *controlplane.Controller) (run, undo action) {
	t := targetOf(m)
	run = func(ctx context.Context) error {
		members, _ := k.cp.MemberServers()
		others := slices.DeleteFunc(members, func(s haproxy.BackendServer) bool { return s.Name == t.Name })
		if err := awaitForwarding(ctx, k.cp, others); err != nil {
			return err
		}
		if err := k.run(ctx, "drain", t.Servers); err != nil {
			return err
		}
		return awaitDrained(ctx, k.cp, t)
	}
	return run, func(ctx context.Context) error { return k.run(ctx, "add", t.Servers) }
}

func (scripted) RestartEffect() string { return "" }

func (k scripted) CheckPorts(ctx context.Context, hosts []*machine.Machine, running bool) []error {
	_, err := exec.LookPath(k.lb.Command)
	if err != nil {
		err = fmt.Errorf("spec.command of the LoadBalancer: %w: correct the path, or make the file executable", err)
	}
	return append(machine.Problems(err), k.external.CheckPorts(ctx, hosts, running)...)
}

// arguments returns the command line that changes a server in the load balancer.
func (k external) arguments(verb string, s haproxy.BackendServer) []string {
	return []string{k.lb.Command, verb, s.Name, s.Address.String()}
}

// run runs the user's program for one server after another.
func (k external) run(ctx context.Context, verb string, servers []haproxy.BackendServer) error {
	for _, s := range servers {
		// Both can come from the cluster, and the program may pass them to a shell.
		if !config.IsHostName(s.Name) || s.Address.Zone() != "" {
			return fmt.Errorf("can't pass the invalid backend server %q at %q to %s: %s it yourself",
				s.Name, s.Address, k.lb.Command, verb)
		}
		line := k.arguments(verb, s)
		if err := execute(ctx, k.cp.Settings, line); err != nil {
			return fmt.Errorf("running `%s`: %w: fix the program, and rerun this command", strings.Join(line, " "), err)
		}
	}
	return nil
}

// execute runs a program on this machine, without a shell. Its output appears in the progress output.
func execute(ctx context.Context, settings *machine.Settings, line []string) error {
	ctx, cancel := settings.WithTimeout(ctx)
	defer cancel()
	out, in := io.Pipe()
	var showing sync.WaitGroup
	showing.Go(func() {
		lines := bufio.NewScanner(out)
		for lines.Scan() {
			settings.Report.Info(filepath.Base(line[0]) + ": " + lines.Text())
		}
		_, _ = io.Copy(io.Discard, out) // after a line that's too long
	})
	command := exec.CommandContext(ctx, line[0], line[1:]...)
	command.Stdout, command.Stderr = in, in
	command.WaitDelay = time.Second
	err := command.Run()
	in.Close()
	showing.Wait()
	switch {
	case ctx.Err() != nil:
		return context.Cause(ctx)
	case errors.Is(err, exec.ErrWaitDelay):
		return nil // it succeeded, but left a process behind that keeps the output open, like ssh's ControlPersist
	}
	return err
}
