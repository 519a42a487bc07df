package haproxy

import (
	"context"
	"io"
	"io/fs"
	"net"

	"github.com/kubectl-ha/kubectl-ha/pkg/shell"
)

// Conn gives root access to the host that HAProxy runs on. The plugins use SSH. A program on that host accesses it
// directly.
type Conn interface {
	// Output runs a shell command and returns its standard output without the last newline. If the command fails, the
	// error includes its standard error.
	Output(ctx context.Context, command shell.Command, stdin io.Reader) (string, error)
	// Query is like Output, but may be faster. It's for scripts that change nothing, and that are done in a moment.
	Query(ctx context.Context, script shell.Command) (string, error)
	// ReadFile returns fs.ErrNotExist if the file doesn't exist.
	ReadFile(ctx context.Context, path string) ([]byte, error)
	// WriteFile replaces a file atomically (temporary file in the same folder, fsync, rename). With mode 0, the new
	// file keeps the owner, mode and SELinux context of the old one.
	WriteFile(ctx context.Context, path string, data []byte, mode fs.FileMode) error
	// DialContext connects from that host. The network is "unix".
	DialContext(ctx context.Context, network, address string) (net.Conn, error)
	// Lock locks the file for this process. If another process holds the lock, it waits until ctx ends.
	Lock(ctx context.Context, path string) (unlock func() error, err error)
}

// Service controls HAProxy through the host's service manager.
type Service interface {
	Running(ctx context.Context) (bool, error)
	Start(ctx context.Context) error
	Reload(ctx context.Context) error
	// Enable makes HAProxy start at boot.
	Enable(ctx context.Context) error
}
