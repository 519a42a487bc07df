package host

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/user"
	"strings"
	"sync"
	"time"

	"github.com/kubectl-ha/kubectl-ha/pkg/config"
)

// Connector connects to hosts. The zero value works without a terminal: it refuses unknown host keys, and private keys
// with a passphrase. A Connector is safe for concurrent use.
type Connector struct {
	// KnownHosts are the known_hosts files. New keys are added to the first one. Default: $SSH_KNOWN_HOSTS, or else the
	// files from ssh_config, such as ~/.ssh/known_hosts.
	KnownHosts []string
	// SSHConfig replaces ~/.ssh/config and /etc/ssh/ssh_config, like ssh -F.
	SSHConfig string
	// Confirm asks the user whether to accept an unknown host key. If it's nil, unknown keys are refused.
	Confirm func(ctx context.Context, key UnknownKey) (bool, error)
	// Passphrase asks the user for the passphrase of a private key file, up to three times. If it's nil, such keys
	// can't be used. Confirm and Passphrase are never called at the same time.
	Passphrase func(ctx context.Context, keyPath string) ([]byte, error)
	// Trace is called with each command before it runs on a host. The commands contain no secrets, because those go
	// through standard input. It's called from several goroutines at the same time.
	Trace func(host, command string)
	// Timeout limits the time to connect to one host, including its bastions, but without the time that the user takes
	// to answer questions. Default: 10 s.
	Timeout time.Duration

	asking   sync.Mutex // held while asking the user and while writing known_hosts
	refused  map[UnknownKey]bool
	unlocked map[string]unlocked
}

const (
	defaultTimeout = 10 * time.Second
	// keepAlive is the interval between keepalive messages, like ServerAliveInterval in ssh_config.
	keepAlive = 5 * time.Second
	// missedKeepAlives is the number of unanswered keepalive messages after which the connection counts as lost, like
	// ServerAliveCountMax in ssh_config.
	missedKeepAlives = 3
)

func (c *Connector) timeout() time.Duration {
	if c.Timeout > 0 {
		return c.Timeout
	}
	return defaultTimeout
}

// Connect connects to a machine, verifies its host key, and checks how to run commands as root. The caller closes the
// Host.
func (c *Connector) Connect(ctx context.Context, conn config.Connection) (*Conn, error) {
	var w wire
	var err error
	switch {
	case conn.SSH != nil:
		w, err = c.connectSSH(ctx, conn.SSH, sshConfig{file: c.SSHConfig, options: conn.SSH.Options})
	case conn.OpenSSH != nil:
		o := conn.OpenSSH
		w, err = c.connectSSH(ctx, &config.SSH{Address: o.Address, User: o.User, Port: o.Port, KeyPath: o.KeyPath},
			sshConfig{file: cmp.Or(o.ConfigPath, c.SSHConfig), options: o.Options})
	case conn.Localhost:
		w, err = newLocalWire()
	default:
		err = errors.New("it needs one of ssh, openSSH and localhost")
	}
	if err != nil {
		return nil, fmt.Errorf("connecting to %s: %w", conn, err)
	}
	h := newHost(conn.String(), w, holder())
	h.trace = c.Trace
	within, cancel := context.WithTimeoutCause(ctx, c.timeout(), fmt.Errorf("the first command got no response "+
		"within %v", c.timeout()))
	defer cancel()
	if err := h.becomeRoot(within); err != nil {
		return nil, errors.Join(fmt.Errorf("connecting to %s: %w", conn, err), h.Close())
	}
	return h, nil
}

// holder describes this process for lock files: "anna@laptop, process 4711".
func holder() string {
	name := os.Getenv("USER")
	if u, err := user.Current(); err == nil {
		name = u.Username
	}
	machine, err := os.Hostname()
	if err != nil {
		machine = "an unknown machine"
	}
	return fmt.Sprintf("%s@%s, process %d", strings.TrimSpace(name), machine, os.Getpid())
}
