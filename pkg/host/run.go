package host

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os/exec"
	"strings"
	"sync"
	"time"

	"github.com/k0sproject/rig/v2/protocol"
	"golang.org/x/crypto/ssh"

	"github.com/kubectl-ha/kubectl-ha/pkg/shell"
)

// CommandError means that a command on a host failed.
type CommandError struct {
	Host     string
	Command  string // empty for this package's own scripts, whose text wouldn't help anyone
	ExitCode int    // 128 or more if a signal terminated the command
	Stderr   string // the last few kilobytes
}

// Error returns the host, the command's first line and its error output.
func (e *CommandError) Error() string {
	if e.Command == "" {
		return e.detail()
	}
	line, rest, _ := strings.Cut(strings.TrimSpace(e.Command), "\n")
	if len(line) > 100 || rest != "" {
		line = truncate(line, 100) + "…"
	}
	return fmt.Sprintf("running `%s` on %s: %s", line, e.Host, e.detail())
}

// detail returns the error output and the exit code.
func (e *CommandError) detail() string {
	stderr := strings.TrimSpace(e.Stderr)
	if stderr == "" {
		return fmt.Sprintf("exit code %d", e.ExitCode)
	}
	return fmt.Sprintf("%s (exit code %d)", stderr, e.ExitCode)
}

// ofScript removes the text of our own script from an error.
func ofScript(err error) error {
	var failed *CommandError
	if errors.As(err, &failed) {
		return &CommandError{Host: failed.Host, ExitCode: failed.ExitCode, Stderr: failed.Stderr}
	}
	return err
}

// truncate keeps whole words, because the start of a secret wouldn't be recognized and hidden.
func truncate(s string, length int) string {
	if len(s) <= length {
		return s
	}
	return s[:strings.LastIndexByte(s[:length], ' ')+1]
}

// Output runs a shell command as root and returns its standard output without the final newline. If the exit code isn't
// 0, it returns a *CommandError. If ctx ends or the output exceeds MaxOutput, the command is terminated on the host.
//
// The command runs in `sh -c` with LC_ALL=C, umask 022, and the usual folders in PATH. Pass secrets through stdin,
// because the command is visible in the host's process list and in sudo's log.
func (h *Conn) Output(ctx context.Context, command shell.Command, stdin io.Reader) (string, error) {
	var stdout bytes.Buffer
	if err := h.collect(ctx, command, stdin, &stdout); err != nil {
		return "", err
	}
	return strings.TrimSuffix(stdout.String(), "\n"), nil
}

// Stream is like Output, but writes the output to stdout while the command runs. If stdout is nil, it discards the
// output.
func (h *Conn) Stream(ctx context.Context, command shell.Command, stdin io.Reader, stdout io.Writer) error {
	return h.run(ctx, command.String(), stdin, stdout, endOnCancel)
}

// Script runs a shell script as root. The script can contain secrets: it's sent through standard input, so it isn't
// visible in the host's process list or in sudo's log.
func (h *Conn) Script(ctx context.Context, script shell.Command) error {
	runInput := shell.Script(`script=$(cat); eval "$script" </dev/null`)
	return ofScript(h.Stream(ctx, runInput, strings.NewReader(script.String()), nil))
}

// onCancel decides what happens to a command on the host if its context ends.
type onCancel bool

const (
	endOnCancel   onCancel = true
	leaveOnCancel onCancel = false // let the command finish, because an interruption would do harm
)

// pidMark marks the first line that each command writes to standard error, which has its process ID.
const pidMark = "kubectl-ha-pid "

// prologue precedes every command. It extends PATH, because on some systems sudo's secure_path doesn't include
// /usr/local/bin. On Flatcar, k0s is in /opt/bin. It sets the usual umask, because k0s's components don't run as root,
// and have to enter the folders that we create.
const prologue = `echo "` + pidMark + `$$" >&2; echo ` + outputMark + `; umask 022; ` +
	`export LC_ALL=C PATH="$PATH:/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin:/opt/bin"` + "\n"

// process is a command on a host.
type process struct {
	started chan struct{}   // closed when waiter is set
	waiter  protocol.Waiter // nil if the command couldn't start
	ended   chan struct{}   // closed when err is set
	err     error           // the command's result, or the reason why it couldn't start
}

func newProcess() *process {
	return &process{started: make(chan struct{}), ended: make(chan struct{})}
}

// run starts the command and waits for its end.
func (p *process) run(start func() (protocol.Waiter, error)) {
	defer close(p.ended)
	p.waiter, p.err = start()
	close(p.started)
	if p.err == nil {
		p.err = p.waiter.Wait()
	}
}

// run waits until few enough commands are running, and then executes one.
func (h *Conn) run(ctx context.Context, command string, stdin io.Reader, stdout io.Writer, cancel onCancel) error {
	select {
	case h.sessions <- struct{}{}:
	case <-ctx.Done():
		return h.interrupted(ctx, withoutFunctions(command))
	}
	if h.trace != nil {
		h.trace(h.name, withoutFunctions(command))
	}
	return h.execute(ctx, command, stdin, stdout, cancel, func() { <-h.sessions })
}

// withoutFunctions removes pkg/shell's functions from a command, because they would only clutter traces and errors.
func withoutFunctions(command string) string {
	return strings.Replace(strings.Replace(command, shell.RemoveFunctions, "", 1), shell.FileFunctions, "", 1)
}

// execute runs a command. It calls ended when the command's session has ended, which can be later than it returns.
func (h *Conn) execute(ctx context.Context, command string, stdin io.Reader, stdout io.Writer, cancel onCancel,
	ended func()) error {
	script := prologue + command
	command = withoutFunctions(command)
	if stdout == nil {
		stdout = io.Discard
	}
	out, stderr := &gate{w: stdout}, newStderrTail()
	var input *inputReader
	var in io.Reader
	if stdin != nil {
		input = &inputReader{r: stdin}
		in = input
	}
	p := newProcess()
	go func() {
		defer ended()
		p.run(func() (protocol.Waiter, error) {
			return h.wire.StartProcess(ctx, h.asRoot(script), in, &afterGreeting{w: out}, stderr)
		})
	}()
	select {
	case <-p.ended:
	case <-ctx.Done():
		out.close()
		h.abandon(p, stderr, cancel)
		return h.interrupted(ctx, command)
	}
	if err := input.failed(); err != nil { // report this first, because the command may have failed for the same reason
		return fmt.Errorf("running a command on %s: reading its input: %w", h.name, err)
	}
	if p.err != nil {
		return h.failed(ctx, command, p.err, stderr.text())
	}
	return out.failed()
}

// asRoot returns a command line that runs the script as root. With exec, there's one process less, and $$ is the leader
// of the session's process group.
func (h *Conn) asRoot(script string) string {
	if h.elevate == "" {
		return "exec " + portableShell(script)
	}
	return "exec " + h.elevate + " -n " + portableShell(script)
}

func (h *Conn) interrupted(ctx context.Context, command string) error {
	line, _, _ := strings.Cut(strings.TrimSpace(command), "\n")
	return fmt.Errorf("running `%s` on %s: %w", truncate(line, 100), h.name, context.Cause(ctx))
}

// failed returns a CommandError if the command failed, or ErrDisconnected if the connection did.
func (h *Conn) failed(ctx context.Context, command string, err error, stderr string) error {
	if code, ok := exitCode(err); ok {
		return &CommandError{Host: h.name, Command: command, ExitCode: code, Stderr: stderr}
	}
	if ctx.Err() != nil {
		return h.interrupted(ctx, command)
	}
	if refused, ok := errors.AsType[*noSessionError](err); ok {
		return fmt.Errorf("running a command on %s: %w", h.name, refused)
	}
	cause := h.wire.lost()
	if cause == nil {
		cause = err
		if text := strings.TrimSpace(stderr); text != "" {
			cause = fmt.Errorf("%s: %w", text, err)
		}
	}
	return fmt.Errorf("%s: %w: %w", h.name, ErrDisconnected, cause)
}

func exitCode(err error) (int, bool) {
	var remote *ssh.ExitError
	if errors.As(err, &remote) {
		return remote.ExitStatus(), true
	}
	var local *exec.ExitError
	if errors.As(err, &local) {
		if local.ExitCode() < 0 {
			return 128, true
		}
		return local.ExitCode(), true
	}
	return 0, false
}

// endTimeout limits how long Close waits until a canceled command has started, and then until it's terminated.
const endTimeout = 4 * time.Second

// abandon terminates a canceled command in the background, and Close waits for that. If the command hasn't started yet,
// it may already be running on the host, so abandon first waits until it has.
func (h *Conn) abandon(p *process, stderr *stderrTail, cancel onCancel) {
	h.closingMu.Lock()
	defer h.closingMu.Unlock()
	if h.closing {
		return
	}
	h.ending.Go(func() {
		select {
		case <-p.started:
		case <-time.After(endTimeout):
			return
		}
		if cancel == endOnCancel && p.waiter != nil {
			h.end(p, stderr)
		}
	})
}

// end terminates a process that has started, and closes its session.
func (h *Conn) end(p *process, stderr *stderrTail) {
	ctx, stop := context.WithTimeout(context.Background(), endTimeout)
	defer stop()
	// The line with the process ID may not have arrived yet.
	select {
	case <-stderr.announced:
	case <-p.ended:
		return
	case <-ctx.Done():
	}
	if pid := stderr.processID(); pid != "" && h.wire.lost() == nil {
		kill := newProcess()
		go kill.run(func() (protocol.Waiter, error) {
			script := shell.Script(endScript).With("pid", pid)
			return h.wire.StartProcess(ctx, h.asRoot(script.String()), nil, io.Discard, io.Discard)
		})
		kill.wait(ctx)
	}
	if closer, ok := p.waiter.(io.Closer); ok {
		_ = closer.Close() // we no longer need its result
	}
	p.wait(ctx)
}

// wait waits until the process or ctx ends.
func (p *process) wait(ctx context.Context) {
	select {
	case <-p.ended:
	case <-ctx.Done():
	}
}

// endScript terminates the process $pid and its process group. sshd creates a process group for each session. Its
// leader is our shell, or the sudo or doas that runs it. If the leader is another process, the group also contains
// processes that aren't ours, so the script only terminates $pid.
const endScript = `
read -r stat </proc/$pid/stat || exit 0
set -- ${stat##*) }
group=$3
[ "$group" = "$pid" ] || case $(cat /proc/$group/comm) in sudo | doas) ;; *) group= ;; esac
target=${group:+-$group}
target=${target:-$pid}
kill -TERM $target
for i in 1 2 3 4 5 6 7 8 9 10; do
	kill -0 $target 2>/dev/null || exit 0
	sleep 0.2 2>/dev/null || sleep 1
done
kill -KILL $target
`

// gate passes writes on until it's closed. After that, the caller can safely use its buffer again.
type gate struct {
	mu     sync.Mutex
	w      io.Writer
	err    error
	closed bool
}

func (g *gate) Write(p []byte) (int, error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.closed || g.err != nil {
		return len(p), nil // without an error, so that the command neither hangs nor dies
	}
	if _, err := g.w.Write(p); err != nil {
		g.err = err
	}
	return len(p), nil
}

// close waits for a write in progress. If the caller's writer hangs, it gives up after hangingWriter.
func (g *gate) close() {
	closed := make(chan struct{})
	go func() {
		g.mu.Lock()
		g.closed = true
		g.mu.Unlock()
		close(closed)
	}()
	select {
	case <-closed:
	case <-time.After(hangingWriter):
	}
}

// hangingWriter is how long a write to the caller's writer can take after the context has ended.
const hangingWriter = 500 * time.Millisecond

func (g *gate) failed() error {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.err
}

// inputReader keeps the error if reading the input fails, because the command only sees an early end of its input.
type inputReader struct {
	mu  sync.Mutex
	r   io.Reader
	err error
}

func (i *inputReader) Read(p []byte) (int, error) {
	n, err := i.r.Read(p)
	if err != nil && !errors.Is(err, io.EOF) {
		i.mu.Lock()
		i.err = err
		i.mu.Unlock()
	}
	return n, err
}

func (i *inputReader) failed() error {
	if i == nil {
		return nil
	}
	i.mu.Lock()
	defer i.mu.Unlock()
	return i.err
}

// maxStderr is the maximum size of the error output that we keep, from its end.
const maxStderr = 4 << 10

// stderrTail keeps the end of the error output, and the process ID from the prologue.
type stderrTail struct {
	announced chan struct{} // closed when the process ID is known

	mu   sync.Mutex
	tail []byte
	pid  string
}

func newStderrTail() *stderrTail { return &stderrTail{announced: make(chan struct{})} }

func (s *stderrTail) Write(p []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.tail = append(s.tail, p...)
	if s.pid == "" {
		s.takePid()
	}
	if over := len(s.tail) - maxStderr; over > 0 && s.pid != "" || over > maxStderr {
		s.tail = append(s.tail[:0], s.tail[over:]...)
	}
	return len(p), nil
}

// takePid removes the prologue's line, and everything that the login shell has printed before it.
func (s *stderrTail) takePid() {
	at := bytes.Index(s.tail, []byte(pidMark))
	if at < 0 {
		return
	}
	line, rest, complete := bytes.Cut(s.tail[at+len(pidMark):], []byte("\n"))
	if !complete {
		return
	}
	s.pid = string(line)
	close(s.announced)
	s.tail = rest
}

func (s *stderrTail) processID() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	if strings.Trim(s.pid, "0123456789") != "" {
		return ""
	}
	return s.pid
}

func (s *stderrTail) text() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return string(s.tail)
}
