package host

import (
	"errors"
	"io"
	"net"
	"sync"
)

// deadlineConn adds deadlines to an SSH channel, because HTTP, TLS and gRPC need them. It copies all data through a
// pipe, which supports deadlines.
type deadlineConn struct {
	net.Conn // our end of the pipe; data that was written before Close is still sent
	channel  net.Conn

	mu  sync.Mutex
	err error // error from reading the channel
}

func withDeadlines(channel net.Conn) *deadlineConn {
	near, far := net.Pipe()
	c := &deadlineConn{Conn: near, channel: channel}
	go func() {
		_, err := io.Copy(far, channel)
		c.mu.Lock()
		c.err = err
		c.mu.Unlock()
		far.Close()
	}()
	go func() {
		_, _ = io.Copy(channel, far)
		channel.Close()
		far.Close()
	}()
	return c
}

// Read returns the channel's error instead of the pipe's EOF.
func (c *deadlineConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if errors.Is(err, io.EOF) {
		c.mu.Lock()
		defer c.mu.Unlock()
		if c.err != nil {
			err = c.err
		}
	}
	return n, err
}

// LocalAddr returns the channel's local address.
func (c *deadlineConn) LocalAddr() net.Addr { return c.channel.LocalAddr() }

// RemoteAddr returns the channel's remote address.
func (c *deadlineConn) RemoteAddr() net.Addr { return c.channel.RemoteAddr() }
