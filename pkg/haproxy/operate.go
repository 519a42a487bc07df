package haproxy

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"
)

// SetServerState sets the state of a controller's servers in all managed backends of the running HAProxy. The file
// stays the same. If this would remove the last server of a backend, the error is a LastServerError. A server in
// maintenance has to pass a health check before it becomes ready, or else the error is a NotCheckedError. If HAProxy
// has no server with the controller's address, that's only an error for Ready.
func (b *Balancer) SetServerState(ctx context.Context, server BackendServer, state AdminState) error {
	return b.locked(ctx, func() error {
		runtime, err := b.runtime(ctx)
		if err != nil {
			return err
		}
		s := &session{Balancer: b, pid: runtime.PID}
		var lines, unchecked []Line
		found := runtime.servers(b.spec, server)
		for _, f := range found {
			line := Line{Backend: f.Backend, Slot: f.Slot, Port: f.Port}
			if f.Admin != state {
				lines = append(lines, line)
			}
			if f.Admin == Maint && state == Ready {
				unchecked = append(unchecked, line)
			}
		}
		switch {
		case len(found) == 0 && state == Ready:
			return fmt.Errorf("setting %s to %s: HAProxy has no server with this address", serverLabel(server), state)
		case len(lines) == 0:
			return nil
		case state != Ready:
			if err := s.refuseLastServer(ctx, server, lines); err != nil {
				return err
			}
		case len(unchecked) > 0:
			if err := s.startChecks(ctx, unchecked); err != nil {
				return err
			}
			deadline := time.Now().Add(b.options.CheckTimeout)
			if err := s.awaitChecked(ctx, server, unchecked, deadline); err != nil {
				return err
			}
		}
		return s.setState(ctx, lines, state)
	})
}

// WaitDrained waits until the controller's servers have no connections left, and returns how many remain after the
// timeout. HTTP/2 clients stay connected until the server disconnects them. Connections of workers from before a reload
// aren't counted.
func (b *Balancer) WaitDrained(ctx context.Context, server BackendServer, timeout time.Duration) (left int, err error) {
	err = b.poll(ctx, time.Now().Add(timeout), func() (bool, error) {
		runtime, err := b.runtime(ctx)
		if err != nil {
			return false, err
		}
		left = 0
		for _, s := range runtime.servers(b.spec, server) {
			left += s.Sessions
		}
		return left == 0, nil
	})
	if errors.Is(err, errTimeout) {
		return left, nil
	}
	return left, err
}

// Settled says whether HAProxy sends the controller's servers no new connections and hasn't done so for the given time,
// in whole seconds. By then, clients have had time to finish connecting.
func (b *Balancer) Settled(ctx context.Context, server BackendServer, quiet time.Duration) (bool, error) {
	runtime, err := b.runtime(ctx)
	if err != nil {
		return false, err
	}
	return !slices.ContainsFunc(runtime.servers(b.spec, server), func(s ServerState) bool {
		return s.Admin == Ready || s.LastSession >= 0 && s.LastSession < quiet
	}), nil
}

// ShutdownSessions closes the remaining connections of the controller's servers.
func (b *Balancer) ShutdownSessions(ctx context.Context, server BackendServer) error {
	runtime, err := b.runtime(ctx)
	if err != nil {
		return err
	}
	s := &session{Balancer: b, pid: runtime.PID}
	var commands []string
	for _, f := range runtime.servers(b.spec, server) {
		commands = append(commands, fmt.Sprintf("shutdown sessions server %s/%s", f.Backend, f.Slot))
	}
	if len(commands) == 0 {
		return nil
	}
	return s.commands(ctx, empty, commands)
}
