// Package lbclient sends requests to ha-lb-helper on an HAProxy host. The syncer uses it, and the plugins use it to
// test the syncer's key.
package lbclient

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"

	"golang.org/x/crypto/ssh"

	"github.com/kubectl-ha/kubectl-ha/pkg/lbhelper/wire"
)

// Client starts the helper for each request, over an SSH connection that stays open.
type Client struct{ *ssh.Client }

// State requests the state of HAProxy.
func (c Client) State(ctx context.Context) (*wire.Report, error) {
	response, err := c.send(ctx, &wire.Request{})
	if err != nil {
		return nil, err
	}
	return response.Report, nil
}

// Apply requests a list of servers.
func (c Client) Apply(ctx context.Context, servers []wire.BackendServer) (*wire.Response, error) {
	return c.send(ctx, &wire.Request{Apply: &wire.Apply{Servers: servers}})
}

// send sends a request. If ctx ends first, it closes the connection, because the host may no longer respond.
func (c Client) send(ctx context.Context, request *wire.Request) (*wire.Response, error) {
	type result struct {
		response *wire.Response
		err      error
	}
	done := make(chan result, 1)
	// x/crypto's client never returns if a session is requested at the moment when the connection ends (mux.openChannel
	// after mux.loop has dropped all channels).
	go func() {
		response, err := run(c.Client, request)
		done <- result{response, err}
	}()
	select {
	case r := <-done:
		return r.response, r.err
	case <-ctx.Done():
		_ = c.Close() // it's already unusable
		return nil, fmt.Errorf("waiting for ha-lb-helper: %w", context.Cause(ctx))
	}
}

// maxStderr limits how much of the helper's error output is reported.
const maxStderr = 1 << 10

// run starts the helper and returns its response.
func run(client *ssh.Client, request *wire.Request) (*wire.Response, error) {
	text, err := json.Marshal(request)
	if err != nil {
		return nil, err
	}
	session, err := client.NewSession()
	if err != nil {
		return nil, err
	}
	defer session.Close()
	session.Stdin = bytes.NewReader(text)
	out, err := session.StdoutPipe()
	if err != nil {
		return nil, err
	}
	stderr, err := session.StderrPipe()
	if err != nil {
		return nil, err
	}
	// sshd ignores the command's name, and runs the command that authorized_keys sets for the key.
	if err := session.Start("ha-lb-helper"); err != nil {
		return nil, err
	}
	response, err := readResponse(io.LimitReader(out, wire.MaxResponse))
	switch {
	case err != nil:
		said, _ := io.ReadAll(io.LimitReader(stderr, maxStderr)) // report what arrived
		return nil, fmt.Errorf("reading the response of ha-lb-helper: %w: %s", err, bytes.TrimSpace(said))
	case response.Error != nil:
		return nil, response.Error
	case response.Report == nil:
		return nil, errors.New("the response of ha-lb-helper has no report")
	}
	return response, nil
}

// readResponse skips everything before the JSON object, because the user's login shell can print a greeting.
func readResponse(output io.Reader) (*wire.Response, error) {
	r := bufio.NewReader(output)
	var greeting []byte
	for {
		start, err := r.Peek(2)
		if err != nil {
			if text := bytes.TrimSpace(append(greeting, start...)); len(text) > 0 {
				err = fmt.Errorf("%w after %.200q", err, text)
			}
			return nil, err
		}
		if string(start) == `{"` || string(start) == "{}" {
			response := &wire.Response{}
			return response, json.NewDecoder(r).Decode(response)
		}
		greeting = append(greeting, start[0])
		_, _ = r.Discard(1) // Peek has read it
	}
}
