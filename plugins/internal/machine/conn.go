package machine

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"sync"
	"time"

	"github.com/kubectl-ha/kubectl-ha/pkg/config"
	"github.com/kubectl-ha/kubectl-ha/pkg/haproxy"
	"github.com/kubectl-ha/kubectl-ha/pkg/host"
	"github.com/kubectl-ha/kubectl-ha/pkg/shell"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/cli"
)

// Conn is a connection to a host: a *host.Conn, or a fake in tests.
type Conn interface {
	haproxy.Conn
	Name() string
	Facts(ctx context.Context) (*host.Facts, error)
	Stream(ctx context.Context, command shell.Command, stdin io.Reader, stdout io.Writer) error
	Script(ctx context.Context, script shell.Command) error
	Upload(ctx context.Context, src io.Reader, size int64, sha256hex, path string, mode fs.FileMode,
		progress func(done int64)) (skipped bool, err error)
	PackageAvailable(ctx context.Context, name string) (bool, error)
	InstallPackages(ctx context.Context, names ...string) error
	Service(name string) Service
	Forwards(ctx context.Context) bool
	Close() error
}

// Service controls a system service on a host.
type Service interface {
	haproxy.Service
	Stop(ctx context.Context) error
	Restart(ctx context.Context) error
	Disable(ctx context.Context) error
}

// connected adapts a *host.Conn to the Conn interface.
type connected struct{ *host.Conn }

func (c connected) Service(name string) Service { return c.Conn.Service(name) }

// ConnectFunc connects to a host.
type ConnectFunc func(ctx context.Context, conn config.Connection) (Conn, error)

// ConnectBy returns a ConnectFunc that uses the connector.
func ConnectBy(connector *host.Connector) ConnectFunc {
	return func(ctx context.Context, conn config.Connection) (Conn, error) {
		h, err := connector.Connect(ctx, conn)
		if err != nil {
			return nil, err
		}
		return connected{h}, nil
	}
}

// WithTimeout limits how long each question to a host can take. A host whose disk has failed can accept connections,
// but never finish a command.
func (connect ConnectFunc) WithTimeout(timeout time.Duration) ConnectFunc {
	return func(ctx context.Context, to config.Connection) (Conn, error) {
		conn, err := connect(ctx, to)
		if err != nil {
			return nil, err
		}
		return limited{conn, timeout}, nil
	}
}

// limited is a connection with a timeout for each question.
type limited struct {
	Conn
	timeout time.Duration
}

func (l limited) limit(ctx context.Context) (context.Context, context.CancelFunc) {
	return context.WithTimeoutCause(ctx, l.timeout, fmt.Errorf("no response within %s", l.timeout))
}

func (l limited) Facts(ctx context.Context) (*host.Facts, error) {
	ctx, cancel := l.limit(ctx)
	defer cancel()
	return l.Conn.Facts(ctx)
}

func (l limited) Output(ctx context.Context, command shell.Command, stdin io.Reader) (string, error) {
	ctx, cancel := l.limit(ctx)
	defer cancel()
	return l.Conn.Output(ctx, command, stdin)
}

func (l limited) Query(ctx context.Context, script shell.Command) (string, error) {
	ctx, cancel := l.limit(ctx)
	defer cancel()
	return l.Conn.Query(ctx, script)
}

func (l limited) ReadFile(ctx context.Context, path string) ([]byte, error) {
	ctx, cancel := l.limit(ctx)
	defer cancel()
	return l.Conn.ReadFile(ctx, path)
}

// LockAll locks the path on every host. If one of them can't be locked, it unlocks the others and returns an error.
// Callers sort the hosts, so that two commands can't block each other. The timeout applies to each host.
func LockAll[H interface {
	Lock(ctx context.Context, path string) (unlock func() error, err error)
}](ctx context.Context, hosts []H, path string, timeout time.Duration) (unlock func(), err error) {
	lock := func(h H) (func() error, error) {
		ctx, cancel := context.WithTimeout(ctx, timeout)
		defer cancel()
		return h.Lock(ctx, path)
	}
	var held []func() error
	unlock = func() {
		var releasing sync.WaitGroup
		for _, release := range held {
			releasing.Go(func() { _ = release() }) // closing the connection also releases the lock
		}
		releasing.Wait()
	}
	for _, h := range hosts {
		release, err := lock(h)
		var locked *host.LockedError
		if errors.As(err, &locked) {
			err = cli.Refuse("another command is changing the control plane: %w", err)
		}
		if err != nil {
			unlock()
			return nil, err
		}
		held = append(held, release)
	}
	return unlock, nil
}
