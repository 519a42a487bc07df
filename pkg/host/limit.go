package host

import (
	"context"
	"fmt"
	"io"

	"github.com/kubectl-ha/kubectl-ha/pkg/shell"
)

// MaxOutput is how many bytes of a command's output or of a file we keep in memory. Otherwise, a host could use up all
// memory. Use Stream for anything whose size we don't control.
const MaxOutput = 16 << 20

var errTooLarge = fmt.Errorf("the output is larger than %d MiB", MaxOutput>>20)

// collect is like Stream, but terminates the command if its output exceeds MaxOutput.
func (h *Conn) collect(ctx context.Context, command shell.Command, stdin io.Reader, stdout io.Writer) error {
	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	return h.Stream(ctx, command, stdin, &limitedWriter{w: stdout, exceeded: stop})
}

// limitedWriter passes on up to MaxOutput bytes.
type limitedWriter struct {
	w        io.Writer
	written  int
	exceeded func(error)
}

func (l *limitedWriter) Write(p []byte) (int, error) {
	if l.written += len(p); l.written > MaxOutput {
		l.exceeded(errTooLarge)
		return 0, errTooLarge
	}
	return l.w.Write(p)
}
