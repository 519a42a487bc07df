package host

import (
	"context"
	"errors"
	"io"
	"testing"

	"golang.org/x/crypto/ssh"
)

// hangingConn is a connection that ended at the moment of a request. x/crypto's mux has already dropped its channels, so the
// request never returns.
type hangingConn struct {
	ssh.Conn
	requested chan struct{}
}

func (c hangingConn) OpenChannel(string, []byte) (ssh.Channel, <-chan *ssh.Request, error) {
	c.requested <- struct{}{}
	select {}
}

func (hangingConn) Close() error { return io.EOF }

func TestRequestsReturnWhenConnectionEnds(t *testing.T) {
	for name, request := range map[string]func(*sshWire) error{
		"command": func(w *sshWire) error {
			_, err := w.StartProcess(context.Background(), "true", nil, io.Discard, io.Discard)
			return err
		},
		"connection": func(w *sshWire) error {
			_, err := w.dial(context.Background(), "tcp", "127.0.0.1:2379")
			return err
		},
	} {
		t.Run(name, func(t *testing.T) {
			conn := hangingConn{requested: make(chan struct{})}
			w := newSSHWire(&hopClient{Client: &ssh.Client{Conn: conn}})
			done := make(chan error, 1)
			go func() { done <- request(w) }()
			<-conn.requested
			cause := errors.New("the host closed the connection")
			w.end(cause)
			if err := <-done; err == nil || !errors.Is(w.lost(), cause) {
				t.Errorf("got %v, cause %v", err, w.lost())
			}
		})
	}
}
