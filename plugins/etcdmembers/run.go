package etcdmembers

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/kubectl-ha/kubectl-ha/pkg/report"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/cli"
)

// Run shows the members, once or repeatedly. It returns an error if there's a problem, or if it can't check.
func (o *Options) Run(ctx context.Context) error {
	if o.Watch {
		return o.watch(ctx)
	}
	r := o.open(ctx)
	if r.connection != nil {
		defer r.connection.close()
	}
	if ctx.Err() != nil {
		return ctx.Err()
	}
	if r.err != nil {
		return r.err
	}
	if r.list.Warning != "" {
		fmt.Fprintf(o.ErrOut, "warning: %s\n", r.list.Warning)
	}
	return errors.Join(r.list.print(o.Out, o.Output, report.NewPainter(o.Out)), o.healthError(r.list))
}

// refresh is the latest list, and the connections for the next one.
type refresh struct {
	connection *connection // nil if connecting failed
	list       memberList
	complete   bool // everything responded
	err        error
}

// open connects to the members and lists them.
func (o *Options) open(ctx context.Context) refresh {
	conn, err := o.connect(ctx)
	if err != nil {
		return refresh{err: err}
	}
	return conn.refresh(ctx)
}

func (conn *connection) refresh(ctx context.Context) refresh {
	r := refresh{connection: conn}
	r.list, r.complete, r.err = conn.list(ctx)
	return r
}

// healthError returns an error unless the list shows a healthy cluster.
func (o *Options) healthError(l memberList) error {
	if !o.SSH {
		return nil
	}
	if l.Healthy == nil {
		return errors.New("can't check etcd's health: fix the SSH connection to the members, or set --ssh-user and --ssh-key")
	}
	if *l.Healthy {
		return nil
	}
	found := "found " + cli.Count(len(l.Problems), "problem")
	if o.Output == "name" { // this format doesn't include the problems
		found += ":\n  " + indented(strings.Join(l.Problems, "\n"))
	}
	return errors.New(found)
}

// watch shows the members repeatedly. An interrupt is the normal way to end it, so it isn't an error. If something
// doesn't respond, watch opens new connections in the background, so that the other members stay up to date.
func (o *Options) watch(ctx context.Context) error {
	screen, paint := report.NewScreen(o.Out), report.NewPainter(o.Out)
	board := dashboard{title: o.title(), wide: o.Output == "wide", paint: paint}
	ticker := time.NewTicker(o.Interval)
	defer ticker.Stop()
	opened := make(chan refresh)
	open := func() {
		select {
		case opened <- o.open(ctx):
		case <-ctx.Done():
		}
	}
	go open()
	opening, latest := true, refresh{}
	for {
		select {
		case <-ctx.Done():
			return nil
		case r := <-opened:
			opening = false
			if r.connection == nil && latest.connection != nil {
				continue // the old connections may still work
			}
			if latest.connection != nil {
				go latest.connection.close() // it may wait for a host
			}
			latest = r
		case <-ticker.C:
			if !opening && !latest.complete {
				opening = true
				go open()
			}
			if latest.connection == nil {
				continue
			}
			polling, cancel := withTimeout(ctx, o.RequestTimeout)
			latest = latest.connection.refresh(polling)
			cancel()
		}
		if ctx.Err() != nil {
			return nil
		}
		var text strings.Builder
		switch {
		case latest.err != nil:
			fmt.Fprintf(&text, "%s %s\n", paint.Bad("error:"), indented(latest.err.Error()))
		case screen.Replaces() && (o.Output == "table" || o.Output == "wide"):
			board.draw(&text, latest.list, time.Now())
		default:
			if err := latest.list.print(&text, o.Output, paint); err != nil {
				return err
			}
		}
		if latest.list.Warning != "" {
			fmt.Fprintf(&text, "%s %s\n", paint.Doubtful("warning:"), latest.list.Warning)
		}
		screen.Show(text.String())
	}
}

// title says which cluster the dashboard shows.
func (o *Options) title() string {
	name := ""
	if len(o.Files) > 0 {
		name = o.Cluster.Cluster.Name
	} else if selected, _, err := o.KubeFlags.SelectedContext(); err == nil {
		name = selected
	}
	return strings.TrimSuffix("etcd members of "+report.Printable(name), " of ")
}
