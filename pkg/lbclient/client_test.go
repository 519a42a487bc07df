package lbclient

import (
	"context"
	"errors"
	"strings"
	"testing"

	"golang.org/x/crypto/ssh"
)

// hangingConn simulates a connection that ends at the moment when a session is requested. x/crypto's mux has already dropped its
// channels, so the request never returns.
type hangingConn struct {
	ssh.Conn
	requested, closed chan struct{}
}

func (f hangingConn) OpenChannel(string, []byte) (ssh.Channel, <-chan *ssh.Request, error) {
	close(f.requested)
	select {}
}

func (f hangingConn) Close() error {
	close(f.closed)
	return nil
}

func TestRequestTimesOut(t *testing.T) {
	conn := hangingConn{requested: make(chan struct{}), closed: make(chan struct{})}
	ctx, cancel := context.WithCancelCause(t.Context())
	done := make(chan error, 1)
	go func() {
		_, err := Client{&ssh.Client{Conn: conn}}.State(ctx)
		done <- err
	}()
	<-conn.requested
	cause := errors.New("timed out")
	cancel(cause)
	if err := <-done; !errors.Is(err, cause) {
		t.Errorf("got %v, want %v", err, cause)
	}
	<-conn.closed
}

func TestResponseAfterGreeting(t *testing.T) {
	for _, greeting := range []string{"", "Authorized use only {really}\n", "no newline"} {
		response, err := readResponse(strings.NewReader(greeting + `{"report":{}}` + "\n"))
		if err != nil || response.Report == nil {
			t.Errorf("after %q: got %+v, %v", greeting, response, err)
		}
	}
}
