package k0s

import (
	"context"
	"errors"
	"fmt"

	"github.com/kubectl-ha/kubectl-ha/pkg/shell"
)

// ErrNoRoom means that a host has too little free memory or disk space.
var ErrNoRoom = errors.New("not enough room")

// kilobytes runs a script that prints a number of kilobytes, and returns it in bytes.
func (n *Instance) kilobytes(ctx context.Context, what string, script shell.Command) (number int64, err error) {
	out, err := n.Conn.Output(ctx, script, nil)
	if err == nil {
		_, err = fmt.Sscan(out, &number)
	}
	if err != nil {
		return 0, fmt.Errorf("checking %s: %w", what, err)
	}
	return number << 10, nil
}

// diskUsage returns the size of the paths that exist, in bytes.
func (n *Instance) diskUsage(ctx context.Context, paths ...string) (int64, error) {
	return n.kilobytes(ctx, "the size of k0s's data", shell.Script(`du -sckL "$@" 2>/dev/null | tail -n 1`, paths...))
}

// checkSpace returns ErrNoRoom if this many bytes would fill the disk of a folder, which doesn't have to exist.
func (n *Instance) checkSpace(ctx context.Context, what, folder string, needed int64) error {
	const script = `until [ -d "$to/" ]; do to=${to%/*}; done; df -Pk "$to/" | awk 'NR == 2 { print $4 }'`
	const reserve = 100 << 20
	free, err := n.kilobytes(ctx, "the free disk space", shell.Script(script).With("to", folder))
	if err == nil && free < needed+reserve {
		err = fmt.Errorf("%w: %s needs %d MB in %s, but only %d MB are free: delete files that you don't need",
			ErrNoRoom, what, (needed+reserve)>>20, folder, free>>20)
	}
	return err
}

// checkMemory returns ErrNoRoom if fewer bytes of memory are available.
func (n *Instance) checkMemory(ctx context.Context, what string, needed int64) error {
	free, err := n.kilobytes(ctx, "the free memory", shell.Script(`awk '/^MemAvailable:/ { print $2 }' /proc/meminfo`))
	if err == nil && free < needed {
		err = fmt.Errorf("%w: %s needs %d MB of memory, but only %d MB are available: add memory, or stop other programs",
			ErrNoRoom, what, needed>>20, free>>20)
	}
	return err
}
