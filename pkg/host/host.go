package host

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strconv"
	"strings"
	"sync"

	"github.com/k0sproject/rig/v2/initsystem"
	"github.com/k0sproject/rig/v2/packagemanager"

	"github.com/kubectl-ha/kubectl-ha/pkg/shell"
)

// Conn is a connection to a host. Every command runs as root, either directly or through passwordless sudo or doas. Its
// methods are safe for concurrent use.
type Conn struct {
	name   string
	wire   wire
	holder string // describes this process in lock files
	trace  func(host, command string)

	elevate string // program that runs a command as root: "sudo" or "doas", or "" for root

	// sessions limits how many commands run in parallel, so that one connection is enough. By default, sshd allows 10
	// sessions in it (MaxSessions). Spare sessions count too, and terminating a command needs one more.
	sessions chan struct{}
	// ending counts the canceled commands that still have to be terminated on the host.
	ending sync.WaitGroup
	// closing is set once Close waits for ending, which then must not grow.
	closing   bool
	closingMu sync.Mutex

	querying sync.Mutex
	queries  *queryShell // nil until it's needed

	mu       sync.Mutex
	services initsystem.ServiceManager
	packages packagemanager.PackageManager
}

const maxSessions = 8 - spareSessions

// ErrDisconnected means that the connection broke. A command that was running may or may not have finished.
var ErrDisconnected = errors.New("connection lost")

func newHost(name string, w wire, holder string) *Conn {
	return &Conn{name: name, wire: w, holder: holder, sessions: make(chan struct{}, maxSessions)}
}

// Name returns "user@address:port".
func (h *Conn) Name() string { return h.name }

// rootScript prints the user's ID. It fails unless that's root, or sudo or doas work without a password. If it tries
// doas, it prints that, too.
const rootScript = `uid=$(id -u) && echo "$uid" || exit
[ "$uid" = 0 ] || sudo -n sh -c : || { command -v doas >/dev/null && echo doas && doas -n sh -c :; }`

// becomeRoot finds out how to run commands as root.
func (h *Conn) becomeRoot(ctx context.Context) error {
	output, err := h.query(ctx, shell.Script(rootScript))
	uid, triedDoas := strings.CutSuffix(strings.TrimSpace(string(output.stdout)), "\ndoas")
	if err == nil && uid != "0" {
		h.queries.close() // the next shell runs as root
		h.queries, h.elevate = nil, "sudo"
		if triedDoas {
			h.elevate = "doas"
		}
	}
	failed, refused := errors.AsType[*CommandError](err)
	if !refused {
		return err
	}
	if _, notNumber := strconv.Atoi(uid); notNumber != nil {
		return fmt.Errorf("running a command: %w: check that the user is allowed to run commands there", err)
	}
	user, address, _ := strings.Cut(h.name, "@")
	if address == "" {
		user, address = "uid "+uid, h.name
	}
	fix := fmt.Sprintf("create a file in /etc/sudoers.d with this line: %s ALL=(ALL) NOPASSWD: ALL", user)
	if triedDoas {
		fix = fmt.Sprintf("add `permit nopass %s` to /etc/doas.conf, or %s", user, fix)
	}
	return fmt.Errorf("user %q on %s needs passwordless sudo: %s: log in as root, or %s", user, address,
		failed.detail(), fix)
}

// DialContext opens a connection from the host. For the network "tcp", the address is "host:port", as seen from the
// host. For "unix", it's the path of a socket that the SSH user can open. The connection supports deadlines.
//
// If sshd doesn't allow TCP forwarding, a command on the host relays the connection.
func (h *Conn) DialContext(ctx context.Context, network, address string) (net.Conn, error) {
	conn, err := h.wire.dial(ctx, network, address)
	if errors.Is(err, errNoForwarding) {
		conn, err = h.relay(ctx, address)
	}
	if err != nil {
		if cause := h.wire.lost(); cause != nil {
			err = fmt.Errorf("%w: %w", ErrDisconnected, cause)
		}
		return nil, fmt.Errorf("dialing %s from %s: %w", address, h.name, err)
	}
	return conn, nil
}

// Close closes the connection. Before that, it waits until canceled commands are terminated on the host.
func (h *Conn) Close() error {
	h.closingMu.Lock()
	h.closing = true
	h.closingMu.Unlock()
	h.ending.Wait()
	h.querying.Lock()
	defer h.querying.Unlock()
	if h.queries != nil {
		h.queries.close()
	}
	if err := h.wire.Close(); err != nil {
		return fmt.Errorf("closing the connection to %s: %w", h.name, err)
	}
	return nil
}
