package syncer

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"sync"
	"time"
)

// dialTimeout limits an attempt to reach one API server before the next one is tried.
const dialTimeout = time.Second

// maxFailures is how many requests in a row can fail before the syncer switches to another API server.
const maxFailures = 2

// apiServers connects all API requests directly to an API server. The address of kubernetes.default goes through the
// load balancer, which may be what the syncer has to repair, so it's only the last resort. TLS verifies that the server
// really is an API server.
type apiServers struct {
	port   int
	dial   func(ctx context.Context, network, address string) (net.Conn, error)
	last   string        // the last resort as "host:port", or empty
	some   chan struct{} // closed by found once there's an address to connect to
	found  func()
	mu     sync.Mutex
	known  []netip.Addr // the one in use first
	open   map[net.Conn]struct{}
	failed int
}

func newAPIServers(port int, last string, first []netip.Addr) *apiServers {
	dialer := &net.Dialer{Timeout: dialTimeout}
	a := &apiServers{
		port: port, dial: dialer.DialContext, last: last, some: make(chan struct{}), open: map[net.Conn]struct{}{},
	}
	a.found = sync.OnceFunc(func() { close(a.some) })
	if last != "" {
		a.found()
	}
	a.add(first...)
	return a
}

// add adds API servers. Known ones keep their order, so that a working connection stays open.
func (a *apiServers) add(addresses ...netip.Addr) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, address := range addresses {
		if !slices.Contains(a.known, address) {
			a.known = append(a.known, address)
		}
		a.found()
	}
}

// keep removes all API servers except these. An empty list changes nothing.
func (a *apiServers) keep(addresses []netip.Addr) {
	if len(addresses) == 0 {
		return
	}
	a.add(addresses...)
	a.mu.Lock()
	defer a.mu.Unlock()
	a.known = slices.DeleteFunc(a.known, func(k netip.Addr) bool { return !slices.Contains(addresses, k) })
}

// targets lists the addresses to try, in order.
func (a *apiServers) targets() []string {
	a.mu.Lock()
	defer a.mu.Unlock()
	targets := make([]string, 0, len(a.known)+1)
	for _, address := range a.known {
		targets = append(targets, netip.AddrPortFrom(address, uint16(a.port)).String())
	}
	if a.last != "" {
		targets = append(targets, a.last)
	}
	return targets
}

// DialContext ignores the given address and connects to the first API server that it can reach. If none is known, it
// waits for the first address.
func (a *apiServers) DialContext(ctx context.Context, network, _ string) (net.Conn, error) {
	select {
	case <-a.some:
	case <-ctx.Done():
		return nil, fmt.Errorf("no API server address is known: %w", context.Cause(ctx))
	}
	var errs []error
	for _, target := range a.targets() {
		conn, err := a.dial(ctx, network, target)
		if err == nil {
			a.prefer(target)
			return a.track(conn), nil
		}
		errs = append(errs, err)
		if ctx.Err() != nil {
			break
		}
	}
	return nil, fmt.Errorf("connecting to an API server: %w", errors.Join(errs...))
}

// prefer moves an API server that was reached to the front, so that the unreachable ones before it don't slow down
// every connection.
func (a *apiServers) prefer(target string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	isTarget := func(k netip.Addr) bool { return netip.AddrPortFrom(k, uint16(a.port)).String() == target }
	i := slices.IndexFunc(a.known, isTarget)
	if i > 0 {
		a.known = slices.Concat(a.known[i:], a.known[:i])
	}
}

// trackedConn is a connection that calls a function when it's closed.
type trackedConn struct {
	net.Conn
	closed func()
}

func (c *trackedConn) Close() error {
	c.closed()
	return c.Conn.Close()
}

func (a *apiServers) track(conn net.Conn) net.Conn {
	tracked := &trackedConn{Conn: conn}
	tracked.closed = func() {
		a.mu.Lock()
		defer a.mu.Unlock()
		delete(a.open, tracked)
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	a.open[tracked] = struct{}{}
	return tracked
}

// record counts failed requests, and switches to another API server after several in a row.
func (a *apiServers) record(failed bool) {
	a.mu.Lock()
	if !failed {
		a.failed = 0
	} else if a.failed++; a.failed < maxFailures {
		failed = false
	}
	a.mu.Unlock()
	if failed {
		a.rotate()
	}
}

// rotate moves the first API server to the end and closes all connections. An API server that hangs or has lost etcd
// still accepts connections.
func (a *apiServers) rotate() {
	a.mu.Lock()
	a.failed = 0
	if len(a.known) > 1 {
		a.known = append(a.known[1:], a.known[0])
	}
	var open []net.Conn
	for conn := range a.open {
		open = append(open, conn)
	}
	a.mu.Unlock()
	for _, conn := range open {
		conn.Close()
	}
}

// wrap returns a transport that records the result of each request.
func (a *apiServers) wrap(next http.RoundTripper) http.RoundTripper {
	return roundTripper(func(request *http.Request) (*http.Response, error) {
		response, err := next.RoundTrip(request)
		// If the caller canceled the request, that says nothing about the API server.
		cancelled := err != nil && errors.Is(context.Cause(request.Context()), context.Canceled)
		if !cancelled {
			a.record(err != nil || response.StatusCode >= http.StatusInternalServerError)
		}
		return response, err
	})
}

type roundTripper func(*http.Request) (*http.Response, error)

func (f roundTripper) RoundTrip(request *http.Request) (*http.Response, error) { return f(request) }
