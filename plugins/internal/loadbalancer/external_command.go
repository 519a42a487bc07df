package loadbalancer

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/kubectl-ha/kubectl-ha/pkg/config"
	"github.com/kubectl-ha/kubectl-ha/pkg/haproxy"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
)

// arguments returns the command line that changes a server in the load balancer.
func arguments(lb *config.LoadBalancer, action string, s haproxy.BackendServer) []string {
	return []string{lb.Command, action, s.Name, s.Address.String()}
}

// runCommand runs the user's program for one server after another. Without a program, it does nothing.
func runCommand(ctx context.Context, settings *machine.Settings, lb *config.LoadBalancer, action string, servers []haproxy.BackendServer) error {
	if lb.Command == "" {
		return nil
	}
	for _, s := range servers {
		// Both can come from the cluster, and the program may pass them to a shell.
		if !config.IsHostName(s.Name) || s.Address.Zone() != "" {
			return fmt.Errorf("can't pass the invalid backend server %q at %q to %s: %s it yourself",
				s.Name, s.Address, lb.Command, action)
		}
		line := arguments(lb, action, s)
		if err := execute(ctx, settings, line); err != nil {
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
