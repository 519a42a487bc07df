package host

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync"

	"github.com/k0sproject/rig/v2/cmd"
	"github.com/k0sproject/rig/v2/protocol"
)

// runner runs commands for rig's init systems and package managers, as root.
func (h *Conn) runner(cancel onCancel) cmd.ContextRunner {
	return cmd.NewExecutor(&rootStarter{host: h, cancel: cancel})
}

// rootStarter runs commands as root for rig.
type rootStarter struct {
	host   *Conn
	cancel onCancel
}

// StartProcess starts a command. Wait returns the same errors as Stream.
func (r *rootStarter) StartProcess(ctx context.Context, command string, stdin io.Reader, stdout,
	stderr io.Writer) (protocol.Waiter, error) {
	if r.cancel == leaveOnCancel {
		command = fmt.Sprintf(outliveScript, command)
	}
	ended := make(chan error, 1)
	go func() {
		ctx, stop := context.WithCancelCause(ctx)
		defer stop(nil)
		if stdout != nil {
			stdout = &limitedWriter{w: stdout, exceeded: stop}
		}
		err := r.host.run(ctx, command, stdin, stdout, r.cancel)
		var failed *CommandError
		if errors.As(err, &failed) && stderr != nil {
			_, _ = io.WriteString(stderr, failed.Stderr)
		}
		ended <- err
	}()
	return waiter(sync.OnceValue(func() error { return <-ended })), nil
}

// outliveScript lets a command continue after the SSH session ends. Its output goes to a file, because the session's
// output streams no longer work then.
const outliveScript = `log=$(mktemp) && trap 'rm -f "$log"' EXIT || exit
( %s
) >"$log" 2>&1 </dev/null
code=$?
cat "$log" >&2
exit $code`

// IsWindows returns false, so that rig doesn't check. k0s controllers only run on Linux.
func (r *rootStarter) IsWindows() bool { return false }

// String returns the host's name.
func (r *rootStarter) String() string { return r.host.name }

type waiter func() error

func (w waiter) Wait() error { return w() }

// plain removes rig's text from a CommandError, because it repeats the command's output.
func plain(err error) error {
	var failed *CommandError
	if errors.As(err, &failed) {
		return failed
	}
	return err
}
