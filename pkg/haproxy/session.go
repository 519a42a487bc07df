package haproxy

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"
)

// errRestarted says that something else restarted or reloaded HAProxy, which discards all runtime changes.
var errRestarted = errors.New("HAProxy was restarted in the meantime")

// NotCheckedError says that a server didn't pass its health check in time. It receives no traffic.
type NotCheckedError struct {
	Server BackendServer
	// Lines has the result of the check for each server line.
	Lines []string
}

func (e *NotCheckedError) Error() string {
	return fmt.Sprintf("%s fails its health check and receives no traffic: %s", serverLabel(e.Server),
		strings.Join(e.Lines, "; "))
}

// session changes one running worker.
type session struct {
	*Balancer
	pid int
}

// state queries the state of the servers.
func (s *session) state(ctx context.Context) (*Runtime, error) {
	runtime, err := s.runtime(ctx)
	switch {
	case errors.Is(err, errNoSocket) || errors.Is(err, errInterrupted):
		return nil, errRestarted
	case err != nil:
		return nil, err
	case runtime.PID != s.pid:
		return nil, errRestarted
	}
	return runtime, nil
}

// commands runs commands that change something, and checks each answer with accept. On success, most commands return an
// empty answer.
func (s *session) commands(ctx context.Context, accept func(answer string) bool, commands []string) error {
	answers, err := s.socket.exchange(ctx, append([]string{"show info"}, commands...)...)
	if errors.Is(err, errNoSocket) || errors.Is(err, errInterrupted) {
		return errRestarted
	}
	if err != nil {
		return err
	}
	info, err := parseInfo(answers[0])
	if err != nil {
		return err
	}
	if info.PID != s.pid {
		return errRestarted
	}
	var errs []error
	for i, answer := range answers[1:] {
		if !accept(answer) {
			errs = append(errs, fmt.Errorf("HAProxy's runtime command %q: %s", commands[i], answer))
		}
	}
	return errors.Join(errs...)
}

func empty(answer string) bool { return answer == "" }

func (s *session) setState(ctx context.Context, lines []Line, state AdminState) error {
	var commands []string
	for _, line := range lines {
		commands = append(commands, fmt.Sprintf("set server %s state %s", line, state))
	}
	return s.commands(ctx, empty, commands)
}

// startChecks starts health checks without sending traffic to the servers. `state ready` would send them traffic before
// the first check.
func (s *session) startChecks(ctx context.Context, lines []Line) error {
	var commands []string
	for _, line := range lines {
		commands = append(commands, fmt.Sprintf("set server %s state drain", line), fmt.Sprintf("enable health %s", line))
	}
	return s.commands(ctx, empty, commands)
}

// setAddress changes the address of server lines and waits until HAProxy shows the new one. HAProxy 3 answers shortly
// before it makes the change, and a check of the old address must not count for the new one.
func (s *session) setAddress(ctx context.Context, lines []Line, address netip.Addr, port func(Line) int) error {
	var commands []string
	for _, line := range lines {
		commands = append(commands, fmt.Sprintf("set server %s addr %s port %d", line, address, port(line)))
	}
	done := func(answer string) bool {
		return strings.Contains(answer, " changed from ") || strings.Contains(answer, "no need to change") ||
			strings.Contains(answer, "nothing changed")
	}
	if err := s.commands(ctx, done, commands); err != nil {
		return err
	}
	err := s.poll(ctx, time.Now().Add(exchangeTimeout), func() (bool, error) {
		runtime, err := s.state(ctx)
		if err != nil {
			return false, err
		}
		return !slices.ContainsFunc(lines, func(line Line) bool {
			state, _ := runtime.find(line)
			return state.Address != address || state.Port != port(line)
		}), nil
	})
	if errors.Is(err, errTimeout) {
		return fmt.Errorf("setting the address %s: HAProxy still shows the old one", address)
	}
	return err
}

// awaitChecked waits until every server line has passed a check.
func (s *session) awaitChecked(ctx context.Context, server BackendServer, lines []Line, deadline time.Time) error {
	var missing []string
	err := s.poll(ctx, deadline, func() (bool, error) {
		runtime, err := s.state(ctx)
		if err != nil {
			return false, err
		}
		missing = nil
		for _, line := range lines {
			if state, ok := runtime.find(line); !ok || !state.Checked() {
				missing = append(missing, fmt.Sprintf("%s %s (%s)", line, state.Status, state.CheckText))
			}
		}
		return len(missing) == 0, nil
	})
	if errors.Is(err, errTimeout) {
		return &NotCheckedError{Server: server, Lines: missing}
	}
	return err
}

// refuseLastServer returns an error if no other server of the backend would receive traffic without these lines.
func (s *session) refuseLastServer(ctx context.Context, server BackendServer, lines []Line) error {
	runtime, err := s.state(ctx)
	if err != nil {
		return err
	}
	for _, line := range lines {
		state, ok := runtime.find(line)
		if !ok || state.Admin != Ready {
			continue
		}
		ready, up := false, false
		for _, other := range runtime.Backend(line.Backend) {
			removed := slices.ContainsFunc(lines, func(l Line) bool {
				return l.Backend == other.Backend && l.Slot == other.Slot
			})
			if removed || other.Admin != Ready {
				continue
			}
			ready = true
			up = up || other.Up()
		}
		if !ready || state.Up() && !up {
			return &LastServerError{Backend: line.Backend, Server: serverLabel(server)}
		}
	}
	return nil
}

func (r *Runtime) find(line Line) (ServerState, bool) {
	i := slices.IndexFunc(r.Servers, func(s ServerState) bool {
		return s.Backend == line.Backend && s.Slot == line.Slot
	})
	if i < 0 {
		return ServerState{}, false
	}
	return r.Servers[i], true
}
