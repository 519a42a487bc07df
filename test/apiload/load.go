// Package apiload sends requests to a Kubernetes API at a steady rate, like various kinds of clients, and reports every request
// that failed. Requests don't wait for earlier ones, so a slow response can't hide other failures.
package apiload

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"time"

	"k8s.io/client-go/rest"
)

// Config describes the load.
type Config struct {
	API *rest.Config

	NewConnections float64 // requests per second, each on a new connection
	FarConnections float64 // the same, but these clients wait for Far before the TLS handshake, like distant ones
	Far            time.Duration
	Clients        int           // clients that keep one HTTP/2 connection
	ClientRate     float64       // requests per second of each of these clients
	Watches        int           // number of open watches
	Timeout        time.Duration // after this time, a request has failed
}

// Defaults returns the load that we used for docs/measurements.md.
func Defaults(api *rest.Config) Config {
	return Config{API: api, NewConnections: 30, FarConnections: 10, Far: 500 * time.Millisecond, Clients: 4, ClientRate: 10, Watches: 4, Timeout: 10 * time.Second}
}

// Load is a running load.
type Load struct {
	cfg     Config
	stop    context.CancelFunc
	done    sync.WaitGroup
	journal journal
}

// Start starts the load. It runs until Stop is called or ctx ends.
func Start(ctx context.Context, cfg Config) (*Load, error) {
	if cfg.API == nil || cfg.NewConnections < 0 || cfg.FarConnections < 0 || cfg.Clients < 0 || cfg.Watches < 0 || cfg.Timeout <= 0 || cfg.Clients > 0 && cfg.ClientRate <= 0 {
		return nil, errors.New("starting the load: the config needs an API, a positive timeout and rates")
	}
	ctx, stop := context.WithCancel(ctx)
	l := &Load{cfg: cfg, stop: stop}
	l.journal.start = time.Now()
	if err := l.startAll(ctx); err != nil {
		stop()
		l.done.Wait()
		return nil, fmt.Errorf("starting the load: %w", err)
	}
	return l, nil
}

func (l *Load) startAll(ctx context.Context) error {
	if l.cfg.NewConnections > 0 {
		l.every(ctx, l.cfg.NewConnections, func() { l.ask(ctx, KindNew, l.askOnce(0)) })
	}
	if l.cfg.FarConnections > 0 {
		l.every(ctx, l.cfg.FarConnections, func() { l.ask(ctx, KindFar, l.askOnce(l.cfg.Far)) })
	}
	for range l.cfg.Clients {
		c, err := newClient(l.cfg.API, true, 0)
		if err != nil {
			return err
		}
		l.every(ctx, l.cfg.ClientRate, func() { l.ask(ctx, KindKept, l.patiently(c)) })
	}
	for range l.cfg.Watches {
		c, err := newClient(l.cfg.API, true, 0)
		if err != nil {
			return err
		}
		l.done.Go(func() { l.watch(ctx, c) })
	}
	return nil
}

// every calls f at a steady rate, each time in a new goroutine.
func (l *Load) every(ctx context.Context, perSecond float64, f func()) {
	l.done.Go(func() {
		ticker := time.NewTicker(time.Duration(float64(time.Second) / perSecond))
		defer ticker.Stop()
		for {
			select {
			case <-ctx.Done():
				return
			case <-ticker.C:
				l.done.Go(f)
			}
		}
	})
}

// ask sends one request and records the result. If the load is stopped meanwhile, ask still completes the request.
func (l *Load) ask(ctx context.Context, kind Kind, request func(context.Context) error) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), l.cfg.Timeout)
	defer cancel()
	began := time.Now()
	err := request(ctx)
	l.journal.add(entry{kind, began, time.Since(began), err})
}

// patiently sends requests like client-go: it keeps the connection, and retries if the server tells it to.
func (l *Load) patiently(c *client) func(context.Context) error {
	return func(ctx context.Context) error {
		told, err := c.getPatiently(ctx)
		l.journal.tell(told)
		return err
	}
}

// askOnce sends each request on a new connection.
func (l *Load) askOnce(far time.Duration) func(context.Context) error {
	return func(ctx context.Context) error {
		c, err := newClient(l.cfg.API, false, far)
		if err != nil {
			return err
		}
		defer c.close()
		return c.get(ctx)
	}
}

// watch keeps a watch open. When an API server shuts down, it ends its watches, and the client opens new ones. So only watches
// that can't be opened or that break off are failures. If the server tells the client to retry later, the client does so.
func (l *Load) watch(ctx context.Context, c *client) {
	defer c.close()
	for ctx.Err() == nil {
		began := time.Now()
		err := c.watch(ctx, l.cfg.Timeout)
		if ctx.Err() != nil {
			return
		}
		if err == io.EOF { //nolint:errorlint // a wrapped one means that the watch couldn't be opened
			err = nil
		}
		if later := (*retryLater)(nil); errors.As(err, &later) && later.after <= l.cfg.Timeout {
			l.journal.tell(1)
			wait(ctx, later.after)
			continue
		}
		l.journal.add(entry{KindWatch, began, time.Since(began), err})
		if err != nil {
			wait(ctx, retryWatch)
		}
	}
}

func wait(ctx context.Context, d time.Duration) {
	select {
	case <-ctx.Done():
	case <-time.After(d):
	}
}

// retryWatch is the pause after a watch that failed.
const retryWatch = 100 * time.Millisecond

// Stop ends the load, waits for running requests, and returns the report.
func (l *Load) Stop() Report {
	l.stop()
	end := time.Now() // waiting for the last requests isn't part of the longest gap
	l.done.Wait()
	return l.journal.report(end)
}
