package haproxy

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"sync"
)

// Current is the state of one HAProxy: its configuration file and its running process.
type Current struct {
	// Spec is the desired spec, adapted to the user's part of the file.
	Spec Spec
	// Path is the path of the file after resolving symbolic links.
	Path string
	// Config is the whole file, or nil if there's none.
	Config []byte
	Hash   [sha256.Size]byte
	// Others are the other files that HAProxy reads.
	Others Others
	// HasBlock says that the file contains the managed block. Slots are the server lines in it.
	HasBlock bool
	Slots    []Slot
	// Running says that the service is running, with or without the managed block.
	Running bool
	// Runtime is the state of the running process. It's nil if HAProxy isn't running or hasn't loaded the block.
	Runtime *Runtime
	// Unconfirmed says that the file has changed since the last successful reload.
	Unconfirmed bool
	// before is the file from before that change.
	before []byte
	// wanted is the spec before it was adapted to the file.
	wanted Spec
}

// Current reads the file and queries the running process.
func (b *Balancer) Current(ctx context.Context) (*Current, error) {
	path := cmp.Or(b.config, b.spec.ConfigPath) // it's rarely a link, so don't wait for locate
	var unlocated error
	var locating sync.WaitGroup
	locating.Go(func() { unlocated = b.locate(ctx) })
	r := b.read(ctx, path)
	if locating.Wait(); unlocated != nil {
		return nil, cmp.Or(context.Cause(ctx), unlocated) // a canceled script may only report its signal
	}
	if b.config != path {
		r = b.read(ctx, b.config)
	}
	return b.complete(ctx, r, b.others)
}

// Reuse returns what Current would return if nothing has changed since another Balancer read this state.
func (b *Balancer) Reuse(state Current) (*Current, error) {
	if err := state.parse(b.spec); err != nil {
		return nil, fmt.Errorf("%s: %w", state.Path, err)
	}
	return &state, nil
}

// Status is a faster Current for reports. It doesn't resolve symbolic links or ask systemd for HAProxy's other files,
// so don't make a plan from its result.
func (b *Balancer) Status(ctx context.Context) (*Current, error) {
	return b.complete(ctx, b.read(ctx, b.spec.ConfigPath), Others{})
}

// reading has the files and the runtime state of a Current, and the error of each.
type reading struct {
	*Current
	configErr, beforeErr, runtimeErr error
}

func (b *Balancer) read(ctx context.Context, path string) reading {
	r := reading{Current: &Current{Path: path}}
	var files sync.WaitGroup // at the same time, because each takes a round trip
	files.Go(func() { r.Config, r.configErr = b.machine.ReadFile(ctx, path) })
	files.Go(func() { r.before, r.beforeErr = b.machine.ReadFile(ctx, unconfirmedPath(path)) })
	r.Runtime, r.runtimeErr = b.runtime(ctx)
	files.Wait()
	return r
}

// complete parses a reading. If HAProxy hasn't responded, it finds out why.
func (b *Balancer) complete(ctx context.Context, r reading, others Others) (*Current, error) {
	cur, err := r.Current, r.runtimeErr
	cur.Others = others
	for _, err := range []error{r.configErr, r.beforeErr} {
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return nil, err
		}
	}
	cur.Hash, cur.Unconfirmed = sha256.Sum256(cur.Config), r.beforeErr == nil
	if err := cur.parse(b.spec); err != nil {
		return nil, fmt.Errorf("%s: %w", cur.Path, err)
	}
	if errors.Is(err, errInterrupted) {
		if err = b.awaitRestart(ctx); err == nil {
			cur.Runtime, err = b.runtime(ctx)
		}
	}
	if err == nil {
		cur.Running = true
		return cur, nil
	}
	running, serviceErr := b.service.Running(ctx)
	if serviceErr != nil {
		return nil, fmt.Errorf("checking whether HAProxy is running: %w", serviceErr)
	}
	cur.Running = running
	if running && !errors.Is(err, errNoSocket) {
		return nil, err
	}
	return cur, nil
}

// parse reads the file's content and adapts the spec to it.
func (c *Current) parse(spec Spec) error {
	c.wanted = spec
	var err error
	if c.Spec, err = spec.FitTo(c.Config, c.Others); err != nil {
		return err
	}
	block, found, err := FindBlock(c.Config)
	if err != nil || !found {
		return err
	}
	parsed, err := ParseBlock(c.Config[block.Start:block.End])
	if err != nil {
		return err
	}
	c.HasBlock, c.Slots = true, parsed.Slots
	return nil
}

// Loaded says whether the running process has as many server lines as the file. It doesn't compare addresses, because
// they can differ while controllers are added or removed.
func (c *Current) Loaded() bool {
	if c.Runtime == nil || !c.HasBlock || c.Unconfirmed {
		return false
	}
	for _, backend := range c.Spec.Backends() {
		if len(c.Runtime.Backend(backend.Name)) != len(c.Slots) {
			return false
		}
	}
	return true
}

// Servers returns the state of the controller's servers in all managed backends.
func (c *Current) Servers(server BackendServer) []ServerState {
	return c.Runtime.servers(c.Spec, server)
}

func (r *Runtime) servers(spec Spec, server BackendServer) []ServerState {
	spec.Check = CheckReadyz // HAProxy keeps KubeAPIOpenBackend until it reloads, even if the spec no longer has it
	var servers []ServerState
	for _, backend := range spec.Backends() {
		for _, s := range r.Backend(backend.Name) {
			if s.Address == server.Address && s.Port == backend.Port {
				servers = append(servers, s)
			}
		}
	}
	return servers
}

// NotUp returns a line for each active server that's down, not checked yet or missing in one of the backends. states
// are the servers of the running process.
func NotUp(backends []string, states []ServerState, servers []BackendServer) []string {
	var lines []string
	for _, server := range servers {
		if !server.Active {
			continue
		}
		for _, backend := range backends {
			i := slices.IndexFunc(states, func(s ServerState) bool {
				return s.Backend == backend && s.Address == server.Address
			})
			switch {
			case i < 0:
				lines = append(lines, fmt.Sprintf("%s isn't in %s", serverLabel(server), backend))
			case !states[i].Up() || !states[i].Checked():
				lines = append(lines, fmt.Sprintf("%s is %s in %s (%s)", serverLabel(server), states[i].Status, backend,
					states[i].CheckText))
			}
		}
	}
	return lines
}

func (b *Balancer) runtime(ctx context.Context) (*Runtime, error) {
	answers, err := b.socket.exchange(ctx, stateCommands()...)
	if err != nil {
		return nil, err
	}
	return parseRuntime(answers)
}
