package machine

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/kubectl-ha/kubectl-ha/pkg/shell"
	"github.com/kubectl-ha/kubectl-ha/pkg/step"
)

// Host is a controller, a worker or a load balancer.
type Host interface {
	// At adds the host to an error that doesn't name it yet.
	At(err error) error
	// Where returns the name of the connection to the host.
	Where() string
}

// Where returns the name of the connection to the host, which may be unreachable.
func (m *Machine) Where() string { return m.Entry.Conn.String() }

// Cleanup removes something from the hosts that still have it.
type Cleanup[H Host] struct {
	Hosts []H
	// Due returns what Run would do on a host, one action per line. It changes nothing.
	Due func(context.Context, H) ([]string, error)
	// Run does that.
	Run func(context.Context, H) error
}

// Step returns the step that cleans up all hosts in parallel.
func (c Cleanup[H]) Step(s *Settings) step.Step {
	due := func(ctx context.Context) (hosts []H, lines []string, err error) {
		actions := make([][]string, len(c.Hosts))
		err = Each(ctx, c.Hosts, s.Parallel, func(ctx context.Context, h H) (err error) {
			i := slices.IndexFunc(c.Hosts, func(other H) bool { return Host(other) == Host(h) })
			actions[i], err = c.Due(ctx, h)
			return err
		})
		for i, h := range c.Hosts {
			if len(actions[i]) > 0 {
				hosts = append(hosts, h)
			}
			for _, action := range actions[i] {
				lines = append(lines, h.Where()+": "+action)
			}
		}
		return hosts, lines, err
	}
	return step.Step{
		Skip: func(ctx context.Context) (string, error) {
			if hosts, _, err := due(ctx); err != nil || len(hosts) > 0 {
				return "", err
			}
			return "no host needs it", nil
		},
		Detail: func(ctx context.Context) ([]string, error) {
			_, lines, err := due(ctx)
			return lines, err
		},
		Run: func(ctx context.Context) error {
			hosts, _, err := due(ctx)
			if err != nil {
				return err
			}
			return Each(ctx, hosts, s.Parallel, func(ctx context.Context, h H) error {
				err := c.Run(ctx, h)
				if err == nil {
					s.Report.Host(h.Where()).Done("done")
				}
				return err
			})
		},
	}
}

// Removals returns the action that removes the paths, for Cleanup.Due. Without paths, there's none.
func Removals(paths []string) []string {
	if len(paths) == 0 {
		return nil
	}
	return []string{"remove " + strings.Join(paths, ", ")}
}

// Existing returns the paths that exist on a host.
func Existing(ctx context.Context, on Conn, paths ...string) ([]string, error) {
	out, err := on.Output(ctx, shell.Script(`for path; do [ ! -e "$path" ] || echo "$path"; done`, paths...), nil)
	if err != nil {
		return nil, fmt.Errorf("looking for leftover files: %w", err)
	}
	found := strings.Split(out, "\n")
	return Filter(paths, func(path string) bool { return slices.Contains(found, path) }), nil
}
