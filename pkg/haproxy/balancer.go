package haproxy

import (
	"context"
	"crypto/sha256"
	"errors"
	"time"

	"github.com/kubectl-ha/kubectl-ha/pkg/shell"
)

// Locks on an HAProxy host. Only root can access their folder, because anyone who can open a lock file can hold its
// lock.
const (
	// OperationLock is held by a command for as long as it changes the control plane. The syncer's helper only checks
	// it, and changes nothing while a command holds it. Since the helper never holds this lock, it can't block a
	// command.
	OperationLock = "/run/kubectl-ha/operation.lock"
	// ChangeLock is held during each change of HAProxy.
	ChangeLock = "/run/kubectl-ha/haproxy.lock"
)

// Options of a Balancer. The zero value has sensible defaults.
type Options struct {
	// LockPath is the lock file on the HAProxy host, by default ChangeLock.
	LockPath string
	// Executable is the HAProxy binary that validates files.
	Executable string
	// Unit is HAProxy's systemd unit. Its arguments and its log are used too.
	Unit string
	// Interval is the time between two polls.
	Interval time.Duration
	// CheckTimeout is how long all new servers together can take to pass their health checks.
	CheckTimeout time.Duration
	// ReloadTimeout is how long HAProxy can take to load a new file.
	ReloadTimeout time.Duration
	// Observe is called before each action, if it isn't nil.
	Observe func(Action)
}

func (o Options) withDefaults() Options {
	setDuration := func(p *time.Duration, v time.Duration) {
		if *p == 0 {
			*p = v
		}
	}
	setString := func(p *string, v string) {
		if *p == "" {
			*p = v
		}
	}
	setString(&o.LockPath, ChangeLock)
	setString(&o.Executable, "haproxy")
	setString(&o.Unit, "haproxy")
	setDuration(&o.Interval, 200*time.Millisecond)
	setDuration(&o.CheckTimeout, 30*time.Second)
	setDuration(&o.ReloadTimeout, 15*time.Second)
	if o.Observe == nil {
		o.Observe = func(Action) {}
	}
	return o
}

// Balancer reads and changes one HAProxy. It isn't safe for concurrent use. Several Balancers can change the same
// HAProxy, because each one takes the lock on its host.
type Balancer struct {
	machine Conn
	service Service
	spec    Spec
	options Options
	socket  *runtimeSocket
	// config is the path of the file after resolving symbolic links, and others are the other files that HAProxy reads.
	// config is empty until it's needed.
	config string
	others Others
	// arguments are HAProxy's other arguments.
	arguments shell.Command
	// valid is the hash of the last content that passed Validate.
	valid [sha256.Size]byte
}

// NewBalancer returns a Balancer that configures HAProxy on a machine according to spec.
func NewBalancer(machine Conn, service Service, spec Spec, options Options) *Balancer {
	spec = spec.WithDefaults()
	return &Balancer{
		machine: machine, service: service, spec: spec, options: options.withDefaults(),
		socket: &runtimeSocket{machine: machine, path: spec.SocketPath, timeout: exchangeTimeout},
	}
}

// locked runs f while holding HAProxy's lock.
func (b *Balancer) locked(ctx context.Context, f func() error) (err error) {
	unlock, err := b.machine.Lock(ctx, b.options.LockPath)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, unlock()) }()
	return f()
}

// errTimeout is the error of poll after its deadline.
var errTimeout = errors.New("timed out")

// poll calls done immediately and then at intervals, until it returns true or an error, or until the deadline.
func (b *Balancer) poll(ctx context.Context, deadline time.Time, done func() (bool, error)) error {
	for {
		ok, err := done()
		if ok || err != nil {
			return err
		}
		if !time.Now().Add(b.options.Interval).Before(deadline) {
			return errTimeout
		}
		timer := time.NewTimer(b.options.Interval)
		select {
		case <-ctx.Done():
			timer.Stop()
			return ctx.Err()
		case <-timer.C:
		}
	}
}
