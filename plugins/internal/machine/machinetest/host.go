// Package machinetest has hosts in memory for tests.
package machinetest

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"net/netip"
	"regexp"
	"strings"
	"sync"
	"testing"

	"github.com/kubectl-ha/kubectl-ha/pkg/config"
	"github.com/kubectl-ha/kubectl-ha/pkg/host"
	"github.com/kubectl-ha/kubectl-ha/pkg/shell"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
)

// Conn is a connection to a host in memory. It logs what's done to it.
type Conn struct {
	t    *testing.T
	name string
	// State is the result of Facts.
	State host.Facts
	// Answer returns a command's output. If it's nil or returns nothing, the command is only logged. Commands that look
	// for files use the field Files instead.
	Answer func(command string) (string, error)
	// Dial opens connections from the host. If it's nil, all connections are refused.
	Dial func(network, address string) (net.Conn, error)
	// LockErr is the error of Lock.
	LockErr error
	// OnStop is called when a service stops.
	OnStop func()
	// NoPackages means that no package is available.
	NoPackages bool
	// NoForwarding means that sshd doesn't allow forwarding.
	NoForwarding bool
	// Fail contains errors to return, by the action's line in the log.
	Fail  map[string]error
	Files map[string]string
	Modes map[string]fs.FileMode

	mu  sync.Mutex
	log []string
}

// ErrBroken is an error for Conn.Fail.
var ErrBroken = errors.New("broken")

// NewConn returns a host with Debian's tools and no files.
func NewConn(t *testing.T, conn config.Connection, hostname string, addresses ...string) *Conn {
	t.Helper()
	h := &Conn{
		t: t, name: conn.String(), Fail: map[string]error{}, Files: map[string]string{}, Modes: map[string]fs.FileMode{},
		State: host.Facts{
			Hostname: hostname, Arch: "amd64", InitSystem: "systemd", PackageManager: "apt",
			ListeningTCP: map[int]string{}, Services: map[string]string{},
		},
	}
	for _, a := range addresses {
		h.State.Addresses = append(h.State.Addresses, netip.MustParseAddr(a))
	}
	return h
}

// Forget clears the log.
func (h *Conn) Forget() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.log = nil
}

// Log logs an action. It returns the action's error from Fail.
func (h *Conn) Log(format string, args ...any) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	line := fmt.Sprintf(format, args...)
	h.log = append(h.log, line)
	return h.Fail[line]
}

// Did returns the log.
func (h *Conn) Did() string {
	h.mu.Lock()
	defer h.mu.Unlock()
	return strings.Join(h.log, "\n")
}

// Name returns the connection's name.
func (h *Conn) Name() string { return h.name }

// Facts returns State.
func (h *Conn) Facts(context.Context) (*host.Facts, error) {
	facts := h.State
	return &facts, nil
}

// Query is the same as Output.
func (h *Conn) Query(ctx context.Context, script shell.Command) (string, error) {
	return h.Output(ctx, script, nil)
}

// Output runs a command.
func (h *Conn) Output(_ context.Context, script shell.Command, _ io.Reader) (string, error) {
	command := script.String()
	if strings.Contains(command, "challenge.pub") {
		return h.signChallenge(command)
	}
	if file, looks := strings.CutPrefix(command, "if [ -e "); looks {
		file, _, _ = strings.Cut(file, " ]")
		if h.Has(file) {
			return "yes", nil
		}
		return "no", nil
	}
	if strings.Contains(command, `readlink -f -- "$1" || echo`) {
		return firstArgument(command), nil
	}
	if rest, looks := strings.CutPrefix(command, "[ ! -f "); looks {
		file, _, _ := strings.Cut(rest, " ]")
		if content, err := h.content(file); err == nil {
			return fmt.Sprintf("%x  -", sha256.Sum256(content)), nil
		}
		return "", nil
	}
	if strings.HasSuffix(command, `"$opened" && sha256sum <&3`) {
		if content, err := h.content(firstArgument(command)); err == nil {
			return fmt.Sprintf("%d\n%x  -", len(content), sha256.Sum256(content)), nil
		}
		return "", nil
	}
	if h.Answer != nil {
		if out, err := h.Answer(command); out != "" || err != nil {
			return out, err
		}
	}
	if paths, looks := strings.CutPrefix(command, "for file in "); looks { // for the first that can be written
		file, _, _ := strings.Cut(paths, " ")
		return strings.TrimSuffix(file, ";"), nil
	}
	if rest, looks := strings.CutPrefix(command, "ls -A "); looks {
		folder, _, _ := strings.Cut(rest, " ")
		return h.anyFileIn(folder), nil
	}
	if match := resetScript.FindStringSubmatch(command); match != nil {
		command = match[1]
	}
	return "", h.Log("run %s", command)
}

// firstArgument returns $1 of a shell.Script.
func firstArgument(script string) string { return strings.Trim(strings.Fields(script)[2], "'") }

// resetScript matches the script around `k0s reset`. The log only has that command.
var resetScript = regexp.MustCompile(`(?m)^set -- (\S+ reset.*)$`)

// Has reports whether the file exists.
func (h *Conn) Has(path string) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	_, found := h.Files[path]
	return found
}

// anyFileIn returns the path of one of the files below a folder, or "".
func (h *Conn) anyFileIn(folder string) string {
	h.mu.Lock()
	defer h.mu.Unlock()
	for path := range h.Files {
		if strings.HasPrefix(path, folder+"/") {
			return path
		}
	}
	return ""
}

// ReadFile reads a file. It has the same limit as a real connection.
func (h *Conn) ReadFile(_ context.Context, path string) ([]byte, error) {
	data, err := h.content(path)
	if len(data) > host.MaxOutput {
		return nil, fmt.Errorf("reading %s on %s: the output is too large", path, h.name)
	}
	return data, err
}

func (h *Conn) content(path string) ([]byte, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	data, found := h.Files[path]
	if !found {
		return nil, fmt.Errorf("reading %s on %s: %w", path, h.name, fs.ErrNotExist)
	}
	return []byte(data), nil
}

// WriteFile writes a file.
func (h *Conn) WriteFile(_ context.Context, path string, data []byte, mode fs.FileMode) error {
	if err := h.Log("write %s", path); err != nil {
		return err
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	h.Files[path], h.Modes[path] = string(data), mode
	return nil
}

// Script logs a script.
func (h *Conn) Script(_ context.Context, script shell.Command) error { return h.Log("run %s", script) }

// Stream streams a file, or the output of another command.
func (h *Conn) Stream(ctx context.Context, command shell.Command, stdin io.Reader, stdout io.Writer) error {
	if !strings.HasSuffix(command.String(), "cat <&3") {
		out, err := h.Output(ctx, command, stdin)
		if stdout != nil && err == nil {
			_, err = io.WriteString(stdout, out)
		}
		return err
	}
	data, err := h.content(firstArgument(command.String()))
	if err == nil {
		_, err = stdout.Write(data)
	}
	return err
}

// Upload writes a file, if its content has this SHA-256.
func (h *Conn) Upload(_ context.Context, src io.Reader, size int64, sum, path string, mode fs.FileMode,
	_ func(int64)) (bool, error) {
	data, err := io.ReadAll(io.LimitReader(src, size))
	if got := fmt.Sprintf("%x", sha256.Sum256(data)); err == nil && got != sum {
		err = fmt.Errorf("the SHA-256 of the received file is %s, expected %s", got, sum)
	}
	if err == nil {
		err = h.Log("upload %s", path)
	}
	if err != nil {
		return false, err
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	h.Files[path], h.Modes[path] = string(data), mode
	return false, nil
}

// DialContext calls Dial. HAProxy never responds.
func (h *Conn) DialContext(_ context.Context, network, address string) (net.Conn, error) {
	if network == "unix" {
		return nil, fs.ErrNotExist // HAProxy isn't running
	}
	if h.Dial != nil {
		return h.Dial(network, address)
	}
	return nil, fmt.Errorf("dialing %s from %s: connection refused", address, h.name)
}

// Forwards returns the opposite of NoForwarding.
func (h *Conn) Forwards(context.Context) bool { return !h.NoForwarding }

// Lock returns LockErr.
func (h *Conn) Lock(context.Context, string) (func() error, error) {
	return func() error { return nil }, h.LockErr
}

// PackageAvailable reports whether packages are available.
func (h *Conn) PackageAvailable(context.Context, string) (bool, error) { return !h.NoPackages, nil }

// InstallPackages logs the packages. All except socat start a service with their name.
func (h *Conn) InstallPackages(_ context.Context, names ...string) error {
	for _, name := range names {
		if name == "socat" {
			h.State.Socat = true
		} else {
			h.State.Services[name] = "active"
		}
	}
	return h.Log("install %s", strings.Join(names, " "))
}

// Service returns a service that logs what's done to it.
func (h *Conn) Service(name string) machine.Service { return service{h, name} }

// Close does nothing.
func (h *Conn) Close() error { return nil }

type service struct {
	host *Conn
	name string
}

func (s service) Running(context.Context) (bool, error) { return false, nil }

func (s service) Start(context.Context) error { return s.host.Log("start %s", s.name) }

func (s service) Stop(context.Context) error {
	if s.host.OnStop != nil {
		s.host.OnStop()
	}
	return s.host.Log("stop %s", s.name)
}

func (s service) Restart(context.Context) error { return s.host.Log("restart %s", s.name) }

func (s service) Reload(context.Context) error { return s.host.Log("reload %s", s.name) }

func (s service) Enable(context.Context) error { return s.host.Log("enable %s", s.name) }

func (s service) Disable(context.Context) error { return s.host.Log("disable %s", s.name) }
