package host

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"strings"
	"sync"

	"github.com/k0sproject/rig/v2/protocol"
)

// runProxyCommand returns a dialFunc that connects through ssh_config's ProxyCommand. The command runs in the user's
// shell, like with ssh. Its standard input and output are the connection.
func runProxyCommand(command string) dialFunc {
	return func(ctx context.Context, _, _ string) (net.Conn, error) {
		near, far := net.Pipe()
		running, stop := context.WithCancel(context.WithoutCancel(ctx))
		conn := &proxyConn{Conn: near, stop: stop}
		process, err := startWithPipe(far, func(stdin io.Reader) (protocol.Waiter, error) {
			process := exec.CommandContext(running, cmp.Or(os.Getenv("SHELL"), "/bin/sh"), "-c", "exec "+command)
			process.Stdin, process.Stdout, process.Stderr = stdin, far, proxyErrors{conn}
			return process, process.Start()
		})
		if err != nil {
			stop()
			return nil, fmt.Errorf("starting the ProxyCommand from ssh_config: %w", err)
		}
		go func() {
			_ = process.Wait() // if it fails, Read returns its error output
			far.Close()
			stop()
		}()
		return conn, nil
	}
}

// proxyConn is a connection through a ProxyCommand. Close also ends the command.
type proxyConn struct {
	net.Conn
	stop func()

	mu     sync.Mutex
	stderr []byte
}

// proxyErrors is the command's standard error.
type proxyErrors struct{ conn *proxyConn }

// Write keeps the first 1,000 bytes.
func (e proxyErrors) Write(p []byte) (int, error) {
	e.conn.mu.Lock()
	defer e.conn.mu.Unlock()
	e.conn.stderr = append(e.conn.stderr, p[:min(len(p), 1000-len(e.conn.stderr))]...)
	return len(p), nil
}

// Read returns the command's error output if the connection ends.
func (c *proxyConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if errors.Is(err, io.EOF) {
		c.mu.Lock()
		defer c.mu.Unlock()
		if text := strings.TrimSpace(string(c.stderr)); text != "" {
			err = fmt.Errorf("the ProxyCommand from ssh_config ended: %s", text)
		}
	}
	return n, err
}

// Close ends the command.
func (c *proxyConn) Close() error {
	err := c.Conn.Close()
	c.stop()
	return err
}
