package host

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/k0sproject/rig/v2/protocol"
	"golang.org/x/crypto/ssh"

	"github.com/kubectl-ha/kubectl-ha/pkg/config"
)

// wire is the connection to a host. It runs commands as the login user, and Host adds sudo.
//
// StartProcess ignores the end of its context, because the host may already have started the process. So Host waits
// until the process has started, and then terminates it. If the process has a Close method, that closes its session.
type wire interface {
	protocol.ProcessStarter
	// dial connects from the host. It returns errNoForwarding if the host doesn't allow that.
	dial(ctx context.Context, network, address string) (net.Conn, error)
	// lost returns the reason why the connection ended, or nil while it's open.
	lost() error
	io.Closer
}

// sshWire connects with Go's SSH client, golang.org/x/crypto/ssh.
//
// We don't use rig's own SSH connection, because it isn't safe. It adds unknown host keys to known_hosts without
// asking. An empty $SSH_KNOWN_HOSTS or ssh_config can turn verification off. If it can't open a session, it reconnects
// without telling us, so checking the key beforehand doesn't help. sshWire verifies the host key of each connection that
// it uses, and never replaces one: if one is lost, all end.
type sshWire struct {
	client *hopClient  // the first connection
	before []io.Closer // connections to the bastions, in order

	sessions *sessionPool
	spare    chan opening // sessions for the next commands
	filling  sync.Once

	noForwarding atomic.Bool // sshd has refused TCP forwarding

	alive context.Context // ends with the connection, and has the cause
	cut   context.CancelCauseFunc
}

func newSSHWire(client *hopClient) *sshWire {
	w := &sshWire{client: client, spare: make(chan opening, spareSessions)}
	w.sessions = newSessionPool(client, w.connectAgain)
	w.alive, w.cut = context.WithCancelCause(context.Background())
	return w
}

// connectAgain opens another connection to the host, which ends with the first one.
func (w *sshWire) connectAgain() (*hopClient, error) {
	client, err := w.client.again(w.alive)
	if err == nil && !sameKey(client.hostKey, w.client.hostKey) {
		client.Close()
		err = errors.New("a machine with another host key has responded")
	}
	if err != nil {
		if gone := w.client.ping(); gone != nil {
			return nil, gone
		}
		return nil, &noSessionError{fmt.Sprintf("sshd allows too few sessions in one connection, and opening another "+
			"one failed: %v: set MaxSessions in sshd_config to 10", err)}
	}
	context.AfterFunc(w.alive, func() { client.Close() })
	go w.watch(client)
	go w.probe(client)
	return client, nil
}

// connectSSH connects to the host through its bastions. It verifies the host keys of all of them.
func (c *Connector) connectSSH(ctx context.Context, s *config.SSH, from sshConfig) (*sshWire, error) {
	hops, err := c.route(ctx, s, from)
	if err != nil {
		return nil, err
	}
	dial := (&net.Dialer{}).DialContext
	if command := hops[0].proxyCommand; command != "" {
		dial = runProxyCommand(command)
	}
	return c.connectThrough(ctx, hops, dial)
}

// connectThrough connects to the last hop through the others. It uses dial for the first one.
func (c *Connector) connectThrough(ctx context.Context, hops []hop, dial dialFunc) (*sshWire, error) {
	var clients []*hopClient
	closeAll := func() {
		for i := len(clients) - 1; i >= 0; i-- {
			clients[i].Close()
		}
	}
	limit := newStopwatch(ctx, c.timeout())
	defer limit.stop()
	for i, hop := range hops {
		client, err := c.enter(limit, hop, dial)
		if err != nil {
			closeAll()
			if i < len(hops)-1 {
				var unreachable *UnreachableError
				if errors.As(err, &unreachable) {
					unreachable.Address = netip.Addr{} // it's the bastion's
				}
				return nil, fmt.Errorf("bastion %s: %w", hop, err)
			}
			return nil, err
		}
		clients = append(clients, client)
		dial = client.DialContext
	}
	last := len(clients) - 1
	w := newSSHWire(clients[last])
	for _, client := range clients[:last] {
		w.before = append(w.before, client)
	}
	go w.watch(w.client)
	go w.probe(w.client)
	return w, nil
}

// hopClient is a connection to a hop, after login.
type hopClient struct {
	*ssh.Client
	conn    *heardConn
	hostKey ssh.PublicKey
	again   func(ctx context.Context) (*hopClient, error) // opens another connection in the same way
}

// ping waits until the host responds, or the connection ends.
func (c *hopClient) ping() error {
	_, _, err := c.SendRequest("keepalive@openssh.com", true, nil)
	return err
}

type dialFunc func(ctx context.Context, network, address string) (net.Conn, error)

// enter logs in to one hop. If the host key is unknown, the first attempt fails. After the user has accepted the key,
// enter tries again.
func (c *Connector) enter(limit *stopwatch, hop hop, dial dialFunc) (*hopClient, error) {
	known, err := hop.knownKeys()
	if err != nil {
		return nil, err
	}
	for {
		client, err := c.login(limit, hop, known, dial)
		var unknown *unknownKeyError
		if !errors.As(err, &unknown) {
			return client, err
		}
		if err := limit.paused(func(ctx context.Context) error { return c.accept(ctx, hop, unknown) }); err != nil {
			return nil, err
		}
		known = append(known, knownHost{file: "accepted", patterns: unknown.address, key: unknown.key})
	}
}

// login makes one attempt to log in to a hop.
func (c *Connector) login(limit *stopwatch, hop hop, known knownHosts, dial dialFunc) (*hopClient, error) {
	ids, err := c.identities(hop, func(path string, data []byte) (signer ssh.Signer, err error) {
		err = limit.paused(func(ctx context.Context) error {
			signer, err = c.unlock(ctx, path, data)
			return err
		})
		return signer, err
	})
	if err != nil {
		return nil, err
	}
	defer ids.close()
	address := net.JoinHostPort(hop.address, hop.portString())
	dialed, err := dial(limit.ctx, "tcp", address)
	if err != nil {
		return nil, dialError(limit.ctx, hop, err)
	}
	conn := newHeardConn(dialed)
	// ssh.NewClientConn doesn't take a context, so close the connection when the context ends.
	stopClosing := context.AfterFunc(limit.ctx, func() { conn.Close() })
	keys := hostKeys{hop: hop, known: known}
	client := &hopClient{conn: conn, again: func(ctx context.Context) (*hopClient, error) {
		limit := newStopwatch(ctx, c.timeout())
		defer limit.stop()
		return c.login(limit, hop, known, dial)
	}}
	keepKey := sync.Once{} // the callback is also called for later key exchanges
	sshConn, channels, requests, err := ssh.NewClientConn(conn, address, &ssh.ClientConfig{
		User: hop.user,
		Auth: []ssh.AuthMethod{ids.authMethod()},
		HostKeyCallback: func(name string, remote net.Addr, key ssh.PublicKey) error {
			keepKey.Do(func() { client.hostKey = key })
			return keys.callback(name, remote, key)
		},
		HostKeyAlgorithms: keys.algorithms(),
	})
	if !stopClosing() || err != nil {
		conn.Close()
		return nil, loginError(limit.ctx, hop, ids, err)
	}
	client.Client = ssh.NewClient(sshConn, channels, requests)
	return client, nil
}

// UnreachableError means that a host doesn't accept connections, or doesn't respond.
type UnreachableError struct {
	Err     error
	Address netip.Addr // of the host; invalid if it's unknown, such as behind a bastion
}

func (e *UnreachableError) Error() string { return e.Err.Error() }

// Unwrap returns the cause.
func (e *UnreachableError) Unwrap() error { return e.Err }

func dialError(ctx context.Context, hop hop, err error) error {
	return &UnreachableError{explainDialError(ctx, hop, err), addressIn(err)}
}

// addressIn returns the IP address in a network error, or an invalid one. That's how we learn where a name or an alias
// leads.
func addressIn(err error) netip.Addr {
	var failed *net.OpError
	if errors.As(err, &failed) {
		if address, ok := failed.Addr.(*net.TCPAddr); ok {
			return address.AddrPort().Addr().Unmap()
		}
	}
	return netip.Addr{}
}

func explainDialError(ctx context.Context, hop hop, err error) error {
	var dns *net.DNSError
	var refused *ssh.OpenChannelError
	switch {
	case ctx.Err() != nil:
		return fmt.Errorf("%w: check the address, routes and firewalls", context.Cause(ctx))
	case errors.Is(err, syscall.ECONNREFUSED):
		return fmt.Errorf("%w: check that sshd is running there on port %d", err, hop.port)
	case errors.As(err, &dns):
		return fmt.Errorf("%w: check the address", err)
	case errors.As(err, &refused):
		return fmt.Errorf("the bastion can't reach it: %w", err)
	}
	return err
}

// loginError explains an error after the TCP connection was established.
func loginError(ctx context.Context, hop hop, ids *identities, err error) error {
	var unknown *unknownKeyError
	var changed *changedKeyError
	var revoked *revokedKeyError
	var locked *lockedError
	switch {
	case errors.As(err, &unknown):
		return unknown
	case errors.As(err, &changed):
		return changed
	case errors.As(err, &revoked):
		return revoked
	case errors.As(err, &locked):
		return fmt.Errorf("using the private key that the host accepts: %w", locked)
	case ctx.Err() != nil:
		return &UnreachableError{fmt.Errorf("%w: the host accepts connections, but doesn't complete the SSH handshake",
			context.Cause(ctx)), addressIn(err)}
	case isRefusedLogin(err) && len(ids.untried()) > 0:
		// Trying the others in new connections could make fail2ban lock the user out.
		return fmt.Errorf("user %q: the host ended the login after %d keys (MaxAuthTries), so these weren't tried: %s: "+
			"set keyPath to the right key, or to its public key if it's in the SSH agent",
			hop.user, ids.offered, strings.Join(ids.untried(), ", "))
	case isRefusedLogin(err):
		return fmt.Errorf("user %q: the host accepts none of the keys (%s): add one to its authorized_keys, or set "+
			"keyPath to another key", hop.user, ids.describe())
	}
	return err
}

// isRefusedLogin reports whether the host refused the login. It has to compare texts, because x/crypto has no error
// types for this.
func isRefusedLogin(err error) bool {
	return strings.Contains(err.Error(), "unable to authenticate") ||
		strings.Contains(strings.ToLower(err.Error()), "too many authentication failures")
}

// errNoAnswer is the cause of a context that ended because a host took too long.
var errNoAnswer = errors.New("no response")

// stopwatch limits the time for connecting to a host. It doesn't count the time that the user takes to answer
// questions.
type stopwatch struct {
	ctx    context.Context
	cancel context.CancelCauseFunc
	limit  time.Duration
	timer  *time.Timer
}

func newStopwatch(parent context.Context, limit time.Duration) *stopwatch {
	ctx, cancel := context.WithCancelCause(parent)
	return &stopwatch{
		ctx: ctx, cancel: cancel, limit: limit,
		timer: time.AfterFunc(limit, func() { cancel(fmt.Errorf("%w within %v", errNoAnswer, limit)) }),
	}
}

func (s *stopwatch) stop() {
	s.timer.Stop()
	s.cancel(nil)
}

// paused stops the time while f asks the user a question. After that, the full time is available again.
func (s *stopwatch) paused(f func(ctx context.Context) error) error {
	s.timer.Stop()
	defer s.timer.Reset(s.limit)
	return f(s.ctx)
}

// whileAlive returns a context that also ends with the connection. Otherwise, requests could hang forever: x/crypto
// never returns if we open a session or a connection at the moment when the SSH connection ends (mux.openChannel, after
// mux.loop has dropped all channels).
func (w *sshWire) whileAlive(ctx context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancelCause(ctx)
	stop := context.AfterFunc(w.alive, func() { cancel(w.lost()) })
	return ctx, func() { stop(); cancel(nil) }
}

// StartProcess runs a command in its own session. If the connection ends, it returns immediately, for the same reason
// as whileAlive.
func (w *sshWire) StartProcess(ctx context.Context, command string, stdin io.Reader, stdout,
	stderr io.Writer) (protocol.Waiter, error) {
	type started struct {
		process protocol.Waiter
		err     error
	}
	result := make(chan started, 1)
	go func() {
		process, err := w.start(ctx, command, stdin, stdout, stderr)
		result <- started{process, err}
	}()
	select {
	case s := <-result:
		return s.process, s.err
	case <-w.alive.Done(): // this also ends a session that's still being opened
		return nil, w.lost()
	}
}

// spareSessions is how many sessions are opened ahead of time. With one of them, a command takes one round trip instead
// of two.
const spareSessions = 2

// start runs a command in a spare session. sshd may have refused or closed those a while ago, so the last attempt
// uses a new one.
func (w *sshWire) start(ctx context.Context, command string, stdin io.Reader, stdout,
	stderr io.Writer) (p protocol.Waiter, err error) {
	w.filling.Do(func() {
		for range spareSessions {
			w.spare <- w.sessions.openAhead()
		}
	})
	for range spareSessions + 1 {
		if w.lost() != nil {
			return nil, w.lost()
		}
		next := <-w.spare
		w.spare <- w.sessions.openAhead()
		if p, err = next.start(command, stdin, stdout, stderr); err == nil {
			return p, nil
		}
	}
	if !errors.Is(err, errNoRoom) {
		return nil, err
	}
	ctx, stop := w.whileAlive(ctx)
	defer stop()
	withLogin := opening(func() (*session, error) { return w.sessions.open(ctx) })
	return withLogin.start(command, stdin, stdout, stderr)
}

// start only reads the input once the command is running.
func (o opening) start(command string, stdin io.Reader, stdout, stderr io.Writer) (protocol.Waiter, error) {
	session, err := o()
	if err != nil {
		return nil, fmt.Errorf("opening a session: %w", err)
	}
	session.Stdout, session.Stderr = stdout, stderr
	var input io.WriteCloser
	if stdin != nil {
		// Don't use session.Stdin: Wait would return an error if the command exits without reading all of it.
		if input, err = session.StdinPipe(); err != nil {
			session.close()
			return nil, fmt.Errorf("opening a session: %w", err)
		}
	}
	if err := session.Start(command); err != nil {
		session.close()
		return nil, fmt.Errorf("starting a command: %w", err)
	}
	if stdin != nil {
		go func() {
			_, _ = io.CopyBuffer(struct{ io.Writer }{input}, struct{ io.Reader }{stdin}, make([]byte, copyBuffer))
			input.Close()
		}()
	}
	return &sshProcess{session}, nil
}

// copyBuffer is the size of the buffer for sending standard input to a host. It holds several SSH packets of 32 KiB.
const copyBuffer = 256 << 10

// sshProcess is a running command.
type sshProcess struct{ *session }

// Wait returns nil for exit code 0 and an *ssh.ExitError for others.
func (p *sshProcess) Wait() error {
	defer p.close()
	return p.Session.Wait()
}

// Close asks the host to terminate the command, which OpenSSH supports since 7.9, and closes the session.
func (p *sshProcess) Close() error {
	_ = p.Signal(ssh.SIGTERM)
	return p.Session.Close()
}

func (w *sshWire) dial(ctx context.Context, network, address string) (net.Conn, error) {
	if network == "tcp" && w.noForwarding.Load() {
		return nil, errNoForwarding
	}
	ctx, stop := w.whileAlive(ctx)
	defer stop()
	channel, err := w.client.DialContext(ctx, network, address)
	refused, ok := errors.AsType[*ssh.OpenChannelError](err)
	if ok && network == "tcp" && refused.Reason == ssh.Prohibited {
		w.noForwarding.Store(true)
		return nil, errNoForwarding
	}
	if err != nil {
		return nil, err
	}
	return withDeadlines(channel), nil
}

// watch waits for the end of a connection.
func (w *sshWire) watch(client *hopClient) {
	err := client.Wait()
	if err == nil || errors.Is(err, io.EOF) {
		err = errors.New("the host closed the connection")
	}
	w.end(err)
}

// probe ends the connection if the host no longer responds, for example because it's frozen or the network is down.
// When the host has sent nothing for a while, probe sends a keepalive request. Any data from the host counts as a
// response, because on a slow connection the request can wait behind other data. Time during which this process was
// suspended counts too, because its locks on the host may have expired.
func (w *sshWire) probe(client *hopClient) {
	ticks := time.NewTicker(keepAlive)
	defer ticks.Stop()
	asking := make(chan struct{}, 1)
	for {
		select {
		case <-w.alive.Done():
			return
		case <-ticks.C:
		}
		silent := client.conn.silence()
		if silent < keepAlive {
			continue
		}
		if silent >= keepAlive*missedKeepAlives {
			w.end(fmt.Errorf("the host hasn't responded for %v", keepAlive*missedKeepAlives))
			return
		}
		select {
		case asking <- struct{}{}:
			go func() {
				_ = client.ping()
				<-asking
			}()
		default:
		}
	}
}

// heardConn records when it last received data.
type heardConn struct {
	net.Conn
	start time.Time    // uses the monotonic clock, which doesn't advance while a laptop sleeps
	heard atomic.Int64 // nanoseconds after start
}

func newHeardConn(conn net.Conn) *heardConn { return &heardConn{Conn: conn, start: time.Now()} }

func (c *heardConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if n > 0 {
		c.heard.Store(int64(time.Since(c.start)))
	}
	return n, err
}

func (c *heardConn) silence() time.Duration {
	return time.Since(c.start) - time.Duration(c.heard.Load())
}

// end closes the connection. Only the first cause is kept.
func (w *sshWire) end(cause error) {
	w.cut(cause)
	w.client.Close()
	for i := len(w.before) - 1; i >= 0; i-- {
		w.before[i].Close()
	}
}

func (w *sshWire) lost() error { return context.Cause(w.alive) }

var errClosed = errors.New("the connection was closed")

// Close closes the connection and everything that uses it.
func (w *sshWire) Close() error {
	w.end(errClosed)
	return nil
}
