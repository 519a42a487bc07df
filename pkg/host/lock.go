package host

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"sync"
	"time"

	"github.com/kubectl-ha/kubectl-ha/pkg/shell"
)

// LockedError means that another process holds the lock.
type LockedError struct {
	Host   string
	Path   string
	Holder string // "anna@laptop, process 4711, since 2026-01-02T15:04:05Z"
	PID    string // process ID on the host
}

// Error returns the lock's holder, and how to release the lock if its holder no longer exists.
func (e *LockedError) Error() string {
	return fmt.Sprintf("%s on %s is locked by %s: wait until it's done, or, if it's no longer running, run `kill %s` "+
		"on that host", e.Path, e.Host, e.Holder, e.PID)
}

// lockWait is how long Lock waits if its context has no deadline.
const lockWait = 30 * time.Second

// The holder of a lock sends a byte every lockBeat. If the host receives nothing for lockTimeout, it releases the
// lock.
const (
	lockBeat    = 4 * time.Second
	lockTimeout = 20 * time.Second
)

// lockScript holds a lock on $path while it receives bytes from standard input. It prints "locked", or else "busy" and
// the content of the file, which describes the holder. It polls, because busybox's flock can't wait with a timeout. Its
// child processes don't keep the lock file open, so killing the process in the file releases the lock.
const lockScript = `set -eu
umask 077
mkdir -p -- "${path%/*}/"
exec 9>>"$path"
end=$(($(date +%s) + wait))
until flock -n 9; do
	if [ "$(date +%s)" -ge "$end" ]; then
		echo busy
		cat -- "$path"
		exit 0
	fi
	sleep 0.2 2>/dev/null || sleep 1
done
printf '%s\n%s\n' "$holder" $$ >"$path"
echo locked
code=0
while beat=$(exec 9>&-; exec timeout "$timeout" head -c 1) || code=$?; [ -n "$beat" ]; do :; done
: >"$path"
exit "$code"
`

// Lock takes an exclusive lock on a file on the host. A process on the host holds the lock as long as our SSH session
// exists. So unlock, Close or the end of this process release it. If the network breaks or this process is suspended,
// the lock expires after 20 s.
//
// If another process holds the lock, Lock waits until shortly before ctx's deadline, or for 30 s if there's none. Then
// it returns a *LockedError. unlock returns an error if the lock was lost before.
func (h *Conn) Lock(ctx context.Context, path string) (unlock func() error, err error) {
	wait := lockWait
	if deadline, ok := ctx.Deadline(); ok {
		wait = max(0, time.Until(deadline)-2*time.Second)
	}
	owner := fmt.Sprintf("%s, since %s", h.holder, time.Now().UTC().Format(time.RFC3339))
	command := shell.Script(lockScript).With("path", path).With("wait", int(wait.Seconds())).With("holder", owner).
		With("timeout", int(lockTimeout.Seconds()))

	input, release := io.Pipe()
	output, written := io.Pipe()
	ended := make(chan error, 1)
	held, stop := context.WithCancelCause(context.WithoutCancel(ctx))
	go func() {
		err := h.collect(held, command, input, written)
		written.CloseWithError(err)
		input.CloseWithError(err)
		ended <- err
	}()
	stopWaiting := context.AfterFunc(ctx, func() { stop(context.Cause(ctx)) })
	answer := bufio.NewReader(output)
	word, err := answer.ReadString('\n')
	if !stopWaiting() && err == nil {
		err = context.Cause(ctx) // the context ended in the meantime, so release the lock again
	}
	if err == nil && strings.TrimSpace(word) == "locked" {
		go io.Copy(io.Discard, answer)
		go beat(held, release)
		return sync.OnceValue(func() error {
			defer stop(nil)
			release.Close()
			if err := <-ended; err != nil {
				return fmt.Errorf("the lock %s on %s was lost before it was released: %w", path, h.name, err)
			}
			return nil
		}), nil
	}
	release.Close()
	rest, _ := io.ReadAll(answer)
	failed := <-ended
	stop(nil)
	if err == nil {
		holder, pid, _ := strings.Cut(strings.TrimSpace(string(rest)), "\n")
		if holder == "" {
			holder = "an unknown process"
		}
		return nil, &LockedError{Host: h.name, Path: path, Holder: holder, PID: strings.TrimSpace(pid)}
	}
	if errors.Is(err, io.EOF) || failed != nil {
		err = failed
	}
	return nil, fmt.Errorf("locking %s on %s: %w", path, h.name, ofScript(err))
}

// beat sends the bytes that keep the lock, until ctx or the session ends.
func beat(ctx context.Context, session io.Writer) {
	ticker := time.NewTicker(lockBeat)
	defer ticker.Stop()
	for {
		if _, err := session.Write([]byte{'x'}); err != nil {
			return
		}
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
		}
	}
}
