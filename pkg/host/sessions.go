package host

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"sync"

	"golang.org/x/crypto/ssh"
)

// sessionPool opens sessions on a host. sshd limits their number for each connection (MaxSessions), and doesn't tell
// its limit. Locks, queries and relays keep their sessions, so waiting for a free one could take forever. Instead, the
// pool learns the limit from refusals, and adds connections when all are full.
type sessionPool struct {
	connect func() (*hopClient, error) // logs in to the same host again
	logins  chan struct{}              // limits the logins in progress

	mu      sync.Mutex
	links   []*link
	limit   int           // sessions for each connection
	changed chan struct{} // closed and replaced when there may be room again
}

// maxLogins is the number of parallel logins. sshd refuses some if all of its clients together have 10 (MaxStartups).
const maxLogins = 2

// link is a connection in a pool.
type link struct {
	client *hopClient
	used   int // sessions that are open or being opened
}

func newSessionPool(first *hopClient, connect func() (*hopClient, error)) *sessionPool {
	return &sessionPool{
		connect: connect, logins: make(chan struct{}, maxLogins),
		links: []*link{{client: first}}, limit: math.MaxInt, changed: make(chan struct{}),
	}
}

// session is an open session. release tells the pool that it has ended.
type session struct {
	*ssh.Session
	release func()
}

func (s *session) close() {
	s.Close()
	s.release()
}

// opening waits until a session is open.
type opening func() (*session, error)

// errNoRoom means that no connection can have another session.
var errNoRoom = errors.New("no connection has room for another session")

// openAhead opens a session in the background. It never adds a connection, and fails with errNoRoom instead.
func (p *sessionPool) openAhead() opening {
	l, limit := p.reserve()
	if l == nil {
		return func() (*session, error) { return nil, errNoRoom }
	}
	var opened *session
	var err error
	done := make(chan struct{})
	go func() {
		defer close(done)
		opened, err = p.openOn(l, limit)
	}()
	return func() (*session, error) {
		<-done
		return opened, err
	}
}

// open opens a session, and adds a connection if it has to.
func (p *sessionPool) open(ctx context.Context) (*session, error) {
	for ctx.Err() == nil {
		p.mu.Lock()
		changed := p.changed
		p.mu.Unlock()
		if s, err := p.openAhead()(); !errors.Is(err, errNoRoom) {
			return s, err
		}
		select {
		case <-ctx.Done():
		case <-changed:
		case p.logins <- struct{}{}:
			err := p.addLink(changed)
			<-p.logins
			if err != nil {
				return nil, err
			}
		}
	}
	return nil, context.Cause(ctx)
}

// reserve counts a session on the first connection that has room, and returns that with the current limit. If all are
// full, it returns nil.
func (p *sessionPool) reserve() (_ *link, limit int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	i := slices.IndexFunc(p.links, func(l *link) bool { return l.used < p.limit })
	if i < 0 {
		return nil, p.limit
	}
	p.links[i].used++
	return p.links[i], p.limit
}

// openOn opens a session that was reserved with this limit.
func (p *sessionPool) openOn(l *link, limit int) (*session, error) {
	opened, err := l.client.NewSession()
	if isRefusedChannel(err) { // sshd still counts a session for a moment after it was closed
		opened, err = l.client.NewSession()
	}
	release := func() { p.change(func() { l.used-- }) }
	switch {
	case err == nil:
		return &session{opened, sync.OnceFunc(release)}, nil
	case isRefusedChannel(err) && limit > 1:
		p.change(func() {
			l.used--
			p.limit = max(1, min(p.limit, l.used))
		})
		return nil, errNoRoom
	case isRefusedChannel(err):
		err = &noSessionError{fmt.Sprintf("sshd refuses sessions (%v): check MaxSessions in sshd_config", err)}
	}
	release()
	return nil, err
}

// addLink adds a connection, unless there may be room again.
func (p *sessionPool) addLink(changed <-chan struct{}) error {
	select {
	case <-changed:
		return nil
	default:
	}
	client, err := p.connect()
	if err == nil {
		p.change(func() { p.links = append(p.links, &link{client: client}) })
	}
	return err
}

// change changes the pool, and wakes the callers that wait for room.
func (p *sessionPool) change(f func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	f()
	close(p.changed)
	p.changed = make(chan struct{})
}

func isRefusedChannel(err error) bool {
	_, refused := errors.AsType[*ssh.OpenChannelError](err)
	return refused
}

// noSessionError means that a command didn't start, although the host responds.
type noSessionError struct{ reason string }

func (e *noSessionError) Error() string { return e.reason }
