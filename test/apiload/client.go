package apiload

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strconv"
	"strings"
	"time"

	"k8s.io/client-go/rest"
)

// These resources exist in every cluster. For each request, the API server reads the object from etcd, which needs a quorum.
const (
	object  = "/api/v1/namespaces/kube-system"
	watched = "/api/v1/namespaces/kube-system/configmaps?watch=true&allowWatchBookmarks=true&timeoutSeconds=3600"
)

// client is an API client that shares no connections with others.
type client struct {
	http      *http.Client
	transport *http.Transport
	host      string
}

// newClient returns a client. With http2, it sends all requests on one connection. Between connecting and the TLS handshake, it
// waits for far, like a distant client.
func newClient(api *rest.Config, http2 bool, far time.Duration) (*client, error) {
	cfg := rest.CopyConfig(api)
	tls, err := rest.TLSConfigFor(cfg)
	if err != nil {
		return nil, err
	}
	protocols := new(http.Protocols)
	protocols.SetHTTP1(!http2)
	protocols.SetHTTP2(http2)
	own := &http.Transport{TLSClientConfig: tls, Protocols: protocols, DisableKeepAlives: !http2,
		HTTP2: &http.HTTP2Config{SendPingTimeout: pingAfter, PingTimeout: pingTimeout}}
	own.DialContext = func(ctx context.Context, network, address string) (net.Conn, error) {
		conn, err := new(net.Dialer).DialContext(ctx, network, address)
		if err == nil {
			wait(ctx, far)
		}
		return conn, err
	}
	wrapped, err := rest.HTTPWrappersForConfig(cfg, own)
	if err != nil {
		return nil, err
	}
	url, _, err := rest.DefaultServerUrlFor(cfg)
	if err != nil {
		return nil, err
	}
	return &client{&http.Client{Transport: wrapped}, own, strings.TrimSuffix(url.String(), "/")}, nil
}

// client-go closes unresponsive connections after the same time by default (k8s.io/apimachinery, util/net).
const (
	pingAfter   = 30 * time.Second
	pingTimeout = 15 * time.Second
)

func (c *client) close() { c.transport.CloseIdleConnections() }

func (c *client) do(ctx context.Context, path string) (*http.Response, error) {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, c.host+path, nil)
	if err != nil {
		return nil, err
	}
	response, err := c.http.Do(request)
	if err != nil {
		return nil, err
	}
	if response.StatusCode != http.StatusOK {
		body, _ := io.ReadAll(io.LimitReader(response.Body, 200))
		response.Body.Close()
		err := fmt.Errorf("%s: %s", response.Status, body)
		if seconds, parseErr := strconv.Atoi(response.Header.Get("Retry-After")); parseErr == nil {
			return nil, &retryLater{err, time.Duration(seconds) * time.Second}
		}
		return nil, err
	}
	return response, nil
}

// retryLater is a response with a Retry-After header. API servers that are shutting down send it on connections that are still
// open.
type retryLater struct {
	error
	after time.Duration
}

// get sends one request, and reads the whole response.
func (c *client) get(ctx context.Context) error {
	response, err := c.do(ctx, object)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	_, err = io.Copy(io.Discard, response.Body)
	return err
}

// getPatiently is like get, but retries like client-go if the response has a Retry-After header. It returns the number of
// retries.
func (c *client) getPatiently(ctx context.Context) (told int, err error) {
	for {
		err := c.get(ctx)
		later := (*retryLater)(nil)
		if !errors.As(err, &later) || told == maxRetries {
			return told, err
		}
		told++
		wait(ctx, later.after)
		if ctx.Err() != nil {
			return told, fmt.Errorf("gave up after %d retries: %w", told, err)
		}
	}
}

// maxRetries is the same as in client-go (k8s.io/client-go, rest/request.go).
const maxRetries = 10

// watch opens a watch, and returns when it ends. If the server ended it, the error is io.EOF. The timeout only limits the time to
// open it.
func (c *client) watch(ctx context.Context, timeout time.Duration) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	opening := time.AfterFunc(timeout, func() { cancel(errors.New("the watch wasn't opened in time")) })
	response, err := c.do(ctx, watched)
	if !opening.Stop() && err != nil {
		return context.Cause(ctx)
	}
	if err != nil {
		return err
	}
	defer response.Body.Close()
	events := bufio.NewReader(response.Body)
	for {
		if _, err := events.ReadSlice('\n'); err != nil && !errors.Is(err, bufio.ErrBufferFull) {
			return err
		}
	}
}
