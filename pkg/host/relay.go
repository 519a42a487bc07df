package host

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"strings"

	"github.com/kubectl-ha/kubectl-ha/pkg/shell"
)

// errNoForwarding means that sshd doesn't allow TCP forwarding.
var errNoForwarding = errors.New("sshd doesn't allow TCP forwarding")

// relayScript connects to the host $1 and port $2, and prints one byte. Then it copies between the connection and its
// own input and output, until one side closes. Only Alpine's variant of BusyBox's nc has -v. It needs two to report a
// refused connection.
//
// It copies with dd, because BusyBox's cat uses sendfile. That locks the session's pipe while it waits for data, and so
// blocks sshd with all of the connection's sessions.
const relayScript = `copy='printf + >&5; exec 2>/dev/null
(exec <&4 >&3 5>&-; dd bs=65536; kill $$) & exec dd bs=65536 <&3 >&5'
exec 4<&0 5>&1
if command -v bash >/dev/null; then
	exec bash --norc -c 'exec 3<>"/dev/tcp/$1/$2" || exit; '"$copy" bash "$@"
fi
case $(busybox nc --help 2>&1) in
*'-e PROG'*Verbose*) set -- -vv "$@" ;;
*'-e PROG'*) ;;
*) echo 'install bash, or set AllowTcpForwarding in sshd_config' >&2 && exit 127 ;;
esac
exec busybox nc "$@" -e sh -c "exec 3<&0; $copy"`

// relay opens a TCP connection from the host through a session. It's for hosts that don't allow TCP forwarding.
func (h *Conn) relay(ctx context.Context, address string) (net.Conn, error) {
	name, port, err := net.SplitHostPort(address)
	if err != nil {
		return nil, err
	}
	near, far := net.Pipe()
	running, stop := context.WithCancelCause(context.WithoutCancel(ctx))
	ended := make(chan error, 1)
	go func() {
		defer stop(nil)
		defer far.Close()
		// A relay doesn't count in h.sessions. It can stay open for long, and other commands would wait for it.
		script := shell.Script(relayScript, name, port)
		ended <- h.execute(running, script.String(), far, far, endOnCancel, func() {})
	}()
	stopWaiting := context.AfterFunc(ctx, func() {
		near.Close()
		stop(context.Cause(ctx))
	})
	_, err = near.Read(make([]byte, 1))
	if !stopWaiting() {
		// After this, Close waits until the relay is terminated.
		<-ended //nolint:errcheck // it only repeats that the context is done
		return nil, context.Cause(ctx)
	}
	if err == nil {
		return near, nil
	}
	return nil, relayError(cmp.Or(<-ended, err))
}

// relayError shortens the error of relayScript to its cause, such as "Connection refused".
func relayError(err error) error {
	failed, ok := errors.AsType[*CommandError](err)
	if !ok {
		return err
	}
	if failed.ExitCode == exitNotFound {
		return fmt.Errorf("%w: %s", errNoForwarding, failed.detail())
	}
	parts := strings.Split(failed.Stderr, ": ")
	cause, _, _ := strings.Cut(parts[len(parts)-1], "\n")
	return errors.New(cmp.Or(cause, failed.detail()))
}

// Forwards reports whether sshd allows forwarding. Without it, DialContext can't connect to Unix sockets. If ctx has
// ended, it only reports false if sshd has refused before.
func (h *Conn) Forwards(ctx context.Context) bool {
	conn, err := h.wire.dial(ctx, "tcp", "127.0.0.1:1")
	if err == nil {
		conn.Close()
	}
	return !errors.Is(err, errNoForwarding)
}
