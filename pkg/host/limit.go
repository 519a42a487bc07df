package host

import (
	"context"
	"fmt"
	"io"

	"github.com/kubectl-ha/kubectl-ha/pkg/shell"
)

// maxOutput limits the output of a command that we keep in memory. Otherwise, a host could use up all of it.
const maxOutput = 16 << 20

var errTooLarge = fmt.Errorf("the output is larger than %d MiB", maxOutput>>20)

// collect is like Stream, but terminates the command if its output exceeds maxOutput.
func (h *Conn) collect(ctx context.Context, command shell.Command, stdin io.Reader, stdout io.Writer) error {
	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	return h.Stream(ctx, command, stdin, &limitedWriter{w: stdout, exceeded: stop})
}

// limitedWriter passes on up to maxOutput bytes.
type limitedWriter struct {
	w        io.Writer
	written  int
	exceeded func(error)
}

func (l *limitedWriter) Write(p []byte) (int, error) {
	if l.written += len(p); l.written > maxOutput {
		l.exceeded(errTooLarge)
		return 0, errTooLarge
	}
	return l.w.Write(p)
}
