package host

import (
	"bufio"
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"net/textproto"
	"strconv"
	"strings"
	"time"

	"github.com/kubectl-ha/kubectl-ha/pkg/shell"
)

// queryShell is a root shell that stays open, and runs short scripts that change nothing. Any number of parallel
// queries take one round trip and no new session. So nothing has to be cached, and a query never returns old data.
type queryShell struct {
	alive  context.Context // ends with the shell, and has the cause
	stop   context.CancelCauseFunc
	order  textproto.Pipeline
	input  io.WriteCloser
	output *bufio.Reader
	mark   string // separates the answers; it's random, so that no file can contain it
}

// answer is the result of a query.
type answer struct {
	stdout   []byte
	stderr   string
	exitCode int
	began    time.Time // when its first byte arrived
}

// errAbandoned is the cause if a shell ends because of another query.
var errAbandoned = errors.New("another query was canceled")

// Query is like Output, but needs no new session. It's for scripts that change nothing, and that are done in a moment.
func (h *Conn) Query(ctx context.Context, script shell.Command) (string, error) {
	if h.trace != nil {
		h.trace(h.name, withoutFunctions(script.String()))
	}
	a, err := h.query(ctx, script)
	return strings.TrimSuffix(string(a.stdout), "\n"), err
}

// query runs a script as root that changes nothing, and that's done in a moment. If its exit code isn't 0, it returns a
// *CommandError. If ctx ends, the script is terminated, because it would block later queries.
func (h *Conn) query(ctx context.Context, script shell.Command) (answer, error) {
	for mayRetry := true; ctx.Err() == nil; {
		a, err := h.openShell().ask(ctx, script)
		switch {
		case err == nil && a.exitCode != 0:
			return a, &CommandError{Host: h.name, ExitCode: a.exitCode, Stderr: a.stderr}
		case err == nil:
			return a, nil
		case errors.Is(err, errAbandoned):
		case mayRetry && !errors.Is(err, errTooLarge): // sshd may just have closed an idle session
			mayRetry = false
		default:
			return a, ofScript(err)
		}
	}
	return answer{}, context.Cause(ctx)
}

// openShell returns the shell for queries. If there's none, it starts one.
func (h *Conn) openShell() *queryShell {
	h.querying.Lock()
	defer h.querying.Unlock()
	if h.queries != nil && h.queries.alive.Err() == nil {
		return h.queries
	}
	stdin, input := io.Pipe()
	output, stdout := io.Pipe()
	s := &queryShell{input: input, output: bufio.NewReader(output), mark: "\n" + rand.Text() + "\n"}
	s.alive, s.stop = context.WithCancelCause(context.Background())
	context.AfterFunc(s.alive, func() {
		input.Close()
		output.Close()
	})
	go func() {
		err := h.Stream(s.alive, shell.Script("exec sh -s 4>&1"), stdin, stdout)
		if err == nil {
			err = errors.New("the shell has ended")
		}
		s.stop(err)
	}()
	h.queries = s
	return s
}

// close ends the shell, without a round trip.
func (s *queryShell) close() { s.input.Close() }

// askScript runs a script in a subshell. It prints the output, a mark, the exit code with the error output, and another
// mark.
const askScript = `error=$(exec 2>&1 >&4 4>&- </dev/null; eval %[1]s); printf '%%s' %[2]s "$? $error" %[2]s` + "\n"

// ask sends a script without waiting for the answers to earlier ones. After an error, the shell has ended.
func (s *queryShell) ask(ctx context.Context, script shell.Command) (answer, error) {
	defer context.AfterFunc(ctx, func() { s.stop(errAbandoned) })()
	id := s.order.Next()
	s.order.StartRequest(id)
	// If this fails, the shell has ended, and reading fails too.
	_, _ = io.WriteString(s.input, shell.Format(askScript, script.String(), s.mark).String())
	s.order.EndRequest(id)
	s.order.StartResponse(id)
	defer s.order.EndResponse(id)
	a, err := s.readAnswer()
	if cause := context.Cause(s.alive); cause != nil { // what's left in the buffer can belong to another query
		return answer{}, cause
	}
	if err != nil {
		s.stop(errAbandoned)
	}
	return a, err
}

func (s *queryShell) readAnswer() (a answer, err error) {
	if _, err := s.output.Peek(1); err != nil {
		return a, err
	}
	a.began = time.Now()
	if a.stdout, err = s.readPart(); err != nil {
		return a, err
	}
	result, err := s.readPart()
	if err != nil {
		return a, err
	}
	code, stderr, _ := strings.Cut(string(result), " ")
	a.stderr = stderr[max(0, len(stderr)-maxStderr):]
	if a.exitCode, err = strconv.Atoi(code); err != nil {
		return a, fmt.Errorf("%.20q isn't an exit code: check that /bin/sh is a POSIX shell there", code)
	}
	return a, nil
}

// readPart returns the output up to the next mark.
func (s *queryShell) readPart() ([]byte, error) {
	var part []byte
	for len(part) <= MaxOutput+len(s.mark) {
		line, err := s.output.ReadSlice('\n')
		if err != nil && !errors.Is(err, bufio.ErrBufferFull) {
			return nil, err
		}
		part = append(part, line...)
		if content, complete := bytes.CutSuffix(part, []byte(s.mark)); complete {
			return content, nil
		}
	}
	return nil, errTooLarge
}
