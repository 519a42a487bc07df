package haproxy

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"strings"
	"syscall"
	"time"

	"github.com/kubectl-ha/kubectl-ha/pkg/shell"
)

// errNoSocket says that nothing listens on the runtime socket. HAProxy isn't running, or runs without the managed
// block.
var errNoSocket = errors.New("HAProxy doesn't respond on its runtime socket")

// errInterrupted says that HAProxy closed the connection before it had sent all answers.
var errInterrupted = errors.New("HAProxy closed the connection early")

// exchangeTimeout limits one exchange over the socket. HAProxy responds immediately. Its own limit is `stats timeout`,
// 10 s.
const exchangeTimeout = 10 * time.Second

// maxAnswer limits what's read from the socket. Each server takes about 500 bytes in `show stat`.
const maxAnswer = 16 << 20

// prompt is printed by HAProxy before it reads the next command, after it has received the command `prompt`.
const prompt = "\n> "

// runtimeSocket uses HAProxy's runtime API. Each exchange opens a connection and sends all commands at once. So it
// takes a single round trip over SSH, and no state remains between exchanges.
type runtimeSocket struct {
	machine Conn
	path    string
	// byCommand is set after a direct connection has failed. Usually that's because the SSH user isn't root, while
	// commands run as root through sudo.
	byCommand bool
	timeout   time.Duration
}

// exchange runs the commands in order and returns an answer for each, without leading and trailing newlines. HAProxy
// runs all of them, even if one fails.
func (s *runtimeSocket) exchange(ctx context.Context, commands ...string) ([]string, error) {
	for _, command := range commands {
		if strings.ContainsAny(command, ";\n\\") {
			return nil, fmt.Errorf("runtime command %q: contains a separator", command)
		}
	}
	ctx, cancel := context.WithTimeout(ctx, s.timeout)
	defer cancel()
	// The prompt distinguishes an empty answer from a missing one.
	request := "prompt\n" + strings.Join(commands, "\n") + "\nquit\n"
	answer, err := s.send(ctx, request)
	if err != nil {
		return nil, err
	}
	answers, err := splitAnswers(answer, len(commands))
	if err != nil {
		return nil, fmt.Errorf("runtime socket %s: %w", s.path, err)
	}
	return answers, nil
}

// splitAnswers splits HAProxy's output after the command `prompt` into the answers to the commands that followed.
func splitAnswers(text string, commands int) ([]string, error) {
	parts := strings.Split(text, prompt)
	last := len(parts) - 1
	if last != commands+1 || parts[last] != "" {
		return nil, fmt.Errorf("%w: %d complete answers to %d commands, then %q", errInterrupted, max(last-1, 0), commands,
			firstLine(parts[last]))
	}
	answers := parts[1:last]
	for i := range answers {
		answers[i] = strings.Trim(answers[i], "\n")
	}
	return answers, nil
}

func (s *runtimeSocket) send(ctx context.Context, request string) (string, error) {
	if !s.byCommand {
		answer, dialled, err := s.sendByDial(ctx, request)
		if dialled {
			return answer, err
		}
		if errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ECONNREFUSED) {
			return "", errNoSocket
		}
		answer, commandErr := s.sendByCommand(ctx, request)
		switch {
		case commandErr == nil:
			s.byCommand = true
			return answer, nil
		case errors.Is(commandErr, errNoSocket):
			return "", commandErr
		}
		return "", errors.Join(err, commandErr)
	}
	return s.sendByCommand(ctx, request)
}

// sendByDial returns whether it could connect. Over SSH, the error doesn't say why a connection was refused.
func (s *runtimeSocket) sendByDial(ctx context.Context, request string) (answer string, dialled bool, err error) {
	conn, err := s.machine.DialContext(ctx, "unix", s.path)
	if err != nil {
		return "", false, fmt.Errorf("connecting to runtime socket %s: %w", s.path, err)
	}
	defer conn.Close()
	// SSH connections don't support deadlines. Closing them is the only way to stop reads and writes.
	stop := context.AfterFunc(ctx, func() { conn.Close() })
	defer stop()
	if _, err = io.WriteString(conn, request); err != nil {
		return "", true, s.broken(ctx, err)
	}
	var buf bytes.Buffer
	if _, err = io.Copy(&buf, io.LimitReader(conn, maxAnswer)); err != nil {
		return "", true, s.broken(ctx, err)
	}
	return buf.String(), true, nil
}

// broken returns the error for a connection that failed after it was opened.
func (s *runtimeSocket) broken(ctx context.Context, err error) error {
	if ctx.Err() != nil {
		return fmt.Errorf("waiting for runtime socket %s: %w", s.path, ctx.Err())
	}
	return fmt.Errorf("runtime socket %s: %w: %w", s.path, errInterrupted, err)
}

// Output of the script in sendByCommand. No answer from HAProxy begins with it.
const (
	scriptNoSocket = "kubectl-ha: no socket"
	scriptNoSocat  = "kubectl-ha: no socat"
)

func (s *runtimeSocket) sendByCommand(ctx context.Context, request string) (string, error) {
	// Without the dot, the last newline would be trimmed, and it's part of the last prompt.
	script := shell.Script(`PATH=$PATH:/usr/sbin:/sbin:/usr/local/bin
if ! [ -S "$s" ]; then echo '`+scriptNoSocket+`'
elif ! command -v socat >/dev/null; then echo '`+scriptNoSocat+`'
else socat -t 10 - "UNIX-CONNECT:$s" || echo '`+scriptNoSocket+`'; echo .; fi`).With("s", s.path)
	out, err := s.machine.Output(ctx, script, strings.NewReader(request))
	switch {
	case err != nil:
		return "", fmt.Errorf("querying runtime socket %s: %w", s.path, err)
	case strings.HasPrefix(out, scriptNoSocket):
		return "", errNoSocket
	case strings.HasPrefix(out, scriptNoSocat):
		return "", fmt.Errorf("querying runtime socket %s: socat isn't installed on this host: "+
			"install it, or log in as root and allow AllowStreamLocalForwarding in sshd_config", s.path)
	}
	return strings.TrimSuffix(out, "."), nil
}
