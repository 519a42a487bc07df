//go:build linux

package lbhelper

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/kubectl-ha/kubectl-ha/pkg/shell"
)

// machine gives root access to the host that the helper runs on.
type machine struct{}

// searchPath is used for all commands, whatever the SSH session's environment contains.
const searchPath = "PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"

// lockInterval is the time between two attempts to take a lock.
const lockInterval = 50 * time.Millisecond

// maxStderr limits how much of a failed command's standard error is reported.
const maxStderr = 2 << 10

// Query is the same as Output.
func (m machine) Query(ctx context.Context, script shell.Command) (string, error) {
	return m.Output(ctx, script, nil)
}

// Output runs a shell command in a clean environment.
func (machine) Output(ctx context.Context, command shell.Command, stdin io.Reader) (string, error) {
	cmd := exec.CommandContext(ctx, "/bin/sh", "-c", command.String())
	var stderr bytes.Buffer
	cmd.Env, cmd.Dir, cmd.Stdin, cmd.Stderr = []string{searchPath, "LC_ALL=C", "HOME=/"}, "/", stdin, &stderr
	// A separate process group lets us also kill the command's children.
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	cmd.WaitDelay = time.Second
	out, err := cmd.Output()
	if ctx.Err() != nil {
		return "", ctx.Err()
	}
	if err != nil {
		output := strings.TrimSpace(stderr.String())
		line, _, _ := strings.Cut(command.String(), "\n")
		return "", fmt.Errorf("running `%s`: %s: %w", line, output[:min(len(output), maxStderr)], err)
	}
	return strings.TrimSuffix(string(out), "\n"), nil
}

// ReadFile reads a file.
func (machine) ReadFile(_ context.Context, path string) ([]byte, error) { return os.ReadFile(path) }

// WriteFile replaces a file atomically. With mode 0, the new file keeps the owner, mode, ACL and SELinux context of the
// old one.
func (machine) WriteFile(_ context.Context, path string, data []byte, mode fs.FileMode) (err error) {
	defer func() {
		// A PathError contains the temporary file's random name. The syncer only reports an error again if its text
		// changes.
		if cause := (*fs.PathError)(nil); errors.As(err, &cause) {
			err = cause.Err
		}
		if err != nil {
			err = fmt.Errorf("writing %s: %w", path, err)
		}
	}()
	if resolved, err := filepath.EvalSymlinks(path); err == nil {
		path = resolved
	}
	random := make([]byte, 6)
	if _, err := rand.Read(random); err != nil {
		return err
	}
	part := path + ".part-" + hex.EncodeToString(random)
	file, err := os.OpenFile(part, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	defer os.Remove(part) //nolint:errcheck // it no longer exists after the rename
	_, err = file.Write(data)
	if err == nil {
		err = copyMode(file, path, mode)
	}
	if err == nil {
		err = file.Sync()
	}
	if err = errors.Join(err, file.Close()); err != nil {
		return err
	}
	if err := os.Rename(part, path); err != nil {
		return err
	}
	return syncFolder(filepath.Dir(path))
}

// copyMode sets the file's mode. With mode 0, it copies the owner, mode and extended attributes of the file at path.
func copyMode(file *os.File, path string, mode fs.FileMode) error {
	info, err := os.Stat(path)
	if mode != 0 || errors.Is(err, fs.ErrNotExist) {
		if mode == 0 {
			mode = 0o644
		}
		return file.Chmod(mode.Perm())
	}
	if err != nil {
		return err
	}
	if stat, ok := info.Sys().(*syscall.Stat_t); ok {
		if err := file.Chown(int(stat.Uid), int(stat.Gid)); err != nil {
			return err
		}
	}
	if err := file.Chmod(info.Mode().Perm()); err != nil {
		return err
	}
	for _, attribute := range []string{"security.selinux", "system.posix_acl_access"} {
		if err := copyAttribute(path, file.Name(), attribute); err != nil {
			return err
		}
	}
	return nil
}

// copyAttribute copies an extended attribute, if the file has it.
func copyAttribute(from, to, attribute string) error {
	value := make([]byte, 4<<10)
	n, err := syscall.Getxattr(from, attribute, value)
	if errors.Is(err, syscall.ENODATA) || errors.Is(err, syscall.ENOTSUP) {
		return nil
	}
	if err == nil {
		err = syscall.Setxattr(to, attribute, value[:n], 0)
	}
	if err != nil {
		return fmt.Errorf("copying its attribute %s: %w", attribute, err)
	}
	return nil
}

func syncFolder(path string) error {
	folder, err := os.Open(path)
	if err != nil {
		return err
	}
	defer folder.Close()
	return folder.Sync()
}

// DialContext connects to a socket on this host.
func (machine) DialContext(ctx context.Context, network, address string) (net.Conn, error) {
	var dialer net.Dialer
	return dialer.DialContext(ctx, network, address)
}

// lockedError says that another process is changing HAProxy.
type lockedError struct{ path, holder string }

func (e *lockedError) Error() string {
	return fmt.Sprintf("another process is changing HAProxy: %s is locked by %s", e.path, e.holder)
}

// Lock does nothing, because Helper.change already holds the lock.
func (machine) Lock(context.Context, string) (unlock func() error, err error) {
	return func() error { return nil }, nil
}

// lock locks a file. If another process holds the lock for longer than wait, the error is a lockedError. The lock is
// also released when this process ends.
func lock(ctx context.Context, path, holder string, wait time.Duration) (unlock func(), err error) {
	err = os.MkdirAll(filepath.Dir(path), 0o700)
	var file *os.File
	if err == nil {
		file, err = os.OpenFile(path, os.O_CREATE|os.O_RDWR|syscall.O_NOFOLLOW, 0o600)
	}
	if err != nil {
		return nil, fmt.Errorf("locking %s: %w", path, err)
	}
	end := time.Now().Add(wait)
	for {
		err := syscall.Flock(int(file.Fd()), syscall.LOCK_EX|syscall.LOCK_NB)
		if err == nil {
			break
		}
		if !errors.Is(err, syscall.EWOULDBLOCK) {
			file.Close()
			return nil, fmt.Errorf("locking %s: %w", path, err)
		}
		if !time.Now().Before(end) {
			defer file.Close()
			return nil, &lockedError{path: path, holder: holderOf(file)}
		}
		timer := time.NewTimer(lockInterval)
		select {
		case <-ctx.Done():
			timer.Stop()
			file.Close()
			return nil, ctx.Err()
		case <-timer.C:
		}
	}
	text := fmt.Sprintf("%s, since %s\n%d\n", holder, time.Now().UTC().Format(time.RFC3339), os.Getpid())
	// The lock works even if writing the holder's name fails.
	_ = file.Truncate(0)
	_, _ = file.WriteAt([]byte(text), 0)
	return func() {
		_ = file.Truncate(0)
		_ = file.Close()
	}, nil
}

// holderOf returns the holder's name from a lock file.
func holderOf(file *os.File) string {
	text := make([]byte, 512)
	n, _ := file.ReadAt(text, 0) // use whatever could be read
	holder, _, _ := strings.Cut(strings.TrimSpace(string(text[:n])), "\n")
	if holder == "" {
		return "an unknown process"
	}
	return holder
}
