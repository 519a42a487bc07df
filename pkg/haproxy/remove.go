package haproxy

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/kubectl-ha/kubectl-ha/pkg/ipaddr"
	"github.com/kubectl-ha/kubectl-ha/pkg/shell"
)

// Removal is the plan for removing the managed block.
type Removal struct {
	// Config is the file without the block. Every byte outside the block stays.
	Config []byte
	// Idle says that HAProxy only serves this cluster. It can refuse to run without a frontend, so it has to stop.
	Idle bool
	// Backup is the path of the file from before the block replaced hand-written sections, or empty if there's none.
	Backup string
	// Restores says that Config has these sections again, and so equals the backup.
	Restores bool

	cur *Current
}

// planRemoval returns the plan for removing the managed block. It's nil if there's no block, and HAProxy has noticed
// that. It restores the backup, unless that would undo a later edit, or put other sites at risk.
func planRemoval(cur *Current, backup File) (*Removal, error) {
	block, found, err := FindBlock(cur.Config)
	if err != nil || !found && !cur.Unconfirmed {
		return nil, err
	}
	plan := &Removal{Config: slices.Concat(cur.Config[:block.Start], cur.Config[block.End:]), Backup: backup.Path, cur: cur}
	sections, err := readUserSections(plan.Config, cur.Others)
	if err != nil {
		return nil, err
	}
	plan.Idle = !slices.ContainsFunc(sections.all(), func(s *section) bool {
		// The other sections, such as resolvers, only support these.
		return s.isFrontend() || slices.Contains([]string{"log-forward", "peers", "program"}, s.keyword)
	})
	original := completeLine(backup.Content)
	adopted, unedited := adoptedFrontends(original, plan.Config, cur.Spec.Ports)
	if backup.Path != "" && unedited && (plan.Idle || !slices.ContainsFunc(adopted, (*frontend).risky)) {
		plan.Config, plan.Restores = original, true
	}
	return plan, nil
}

// adoptedFrontends returns the frontends on these ports that the original file has, and the rest lacks. unedited says
// that they and their backends are the only difference.
func adoptedFrontends(original, rest []byte, ports Ports) (adopted []*frontend, unedited bool) {
	user, remaining := userSections{own: parseSections(original)}, parseSections(rest)
	var gone []*section
	served := map[int]bool{}
	for _, f := range user.frontends(ports) {
		if slices.ContainsFunc(remaining, func(s *section) bool { return s.String() == f.String() }) {
			continue
		}
		for _, port := range f.ports {
			if served[port] { // the user may have deleted the frontend of another cluster
				return nil, false
			}
			served[port] = true
		}
		adopted = append(adopted, f)
		gone = slices.Concat(gone, []*section{f.section}, user.backends(f.section, "default_backend"))
	}
	inOrder := slices.DeleteFunc(user.own, func(s *section) bool { return !slices.Contains(gone, s) })
	return adopted, bytes.Equal((&Adoption{cfg: original, sections: inOrder}).Remaining(), rest)
}

// risky reports whether the frontend of a deleted cluster could harm HAProxy's other sites. HAProxy doesn't start if a
// bind address or a server's DNS name is gone, and a loop uses up all its connections.
func (f *frontend) risky() bool {
	needsAddress := func(b BoundPort) bool {
		address, known := bindAddress(b.Address)
		return !known || !isWildcard(address)
	}
	needsDNS := func(server string) bool {
		host, _, _ := net.SplitHostPort(server)
		_, err := ipaddr.Parse(host)
		return err != nil
	}
	return f.loops() || slices.ContainsFunc(f.binds, needsAddress) || slices.ContainsFunc(f.servers, needsDNS)
}

// PlanRemoval returns the plan for removing the managed block, or nil if there's nothing to do.
func (b *Balancer) PlanRemoval(ctx context.Context) (*Removal, error) {
	cur, err := b.Current(ctx)
	if err != nil {
		return nil, err
	}
	backup, err := b.original(ctx)
	if err != nil {
		return nil, err
	}
	return planRemoval(cur, backup)
}

// RemoveBlock removes the managed block from the file, and reloads HAProxy. If HAProxy serves nothing else, RemoveBlock
// calls stop instead. If it's interrupted, the next call finishes the work.
func (b *Balancer) RemoveBlock(ctx context.Context, stop func(context.Context) error) error {
	return b.locked(ctx, func() error {
		plan, err := b.PlanRemoval(ctx)
		if err != nil || plan == nil {
			return err
		}
		if plan.Idle { // first, because a restored file no longer shows that it's idle
			err = stop(ctx)
		}
		if err == nil {
			err = b.writeWithout(ctx, plan)
		}
		if err == nil && !plan.Idle && plan.cur.Running {
			err = b.reloadWithout(ctx)
		}
		if err == nil {
			err = b.remove(ctx, b.spec.SocketPath)
		}
		if err == nil && plan.Restores { // otherwise, the reset of a later cluster could restore it again
			err = b.remove(ctx, plan.Backup)
		}
		if err != nil {
			return err
		}
		return b.remove(ctx, unconfirmedPath(plan.cur.Path))
	})
}

// original reads the latest backup without the block. If there's none, it returns the zero File.
func (b *Balancer) original(ctx context.Context) (File, error) {
	path, err := b.machine.Output(ctx, shell.Format(
		`for f in %s*; do [ ! -f "$f" ] || [ -L "$f" ] || grep -qF %s "$f" || echo "$f"; done | tail -n 1`,
		b.config+backupInfix, beginMarker), nil)
	if path = strings.TrimSpace(path); err != nil || path == "" {
		return File{}, err
	}
	content, err := b.machine.ReadFile(ctx, path)
	return File{Path: path, Content: content}, err
}

// writeWithout writes the file without the block. If the block was all that it had, it deletes the file.
func (b *Balancer) writeWithout(ctx context.Context, plan *Removal) error {
	cur := plan.cur
	if !plan.Idle && (cur.HasBlock || cur.Running) {
		err := b.Validate(ctx, plan.Config)
		if _, rejected := errors.AsType[*ValidationError](err); rejected && plan.Restores {
			return fmt.Errorf("%w: to continue without your old sections, move %s to another folder", err, plan.Backup)
		}
		if err != nil {
			return err
		}
	}
	if err := b.unconfirm(ctx, cur); err != nil {
		return err
	}
	if plan.Idle && len(bytes.TrimSpace(plan.Config)) == 0 {
		return b.remove(ctx, cur.Path)
	}
	return b.machine.WriteFile(ctx, cur.Path, plan.Config, 0)
}

// reloadWithout reloads HAProxy, and waits until the block's runtime socket is closed.
func (b *Balancer) reloadWithout(ctx context.Context) error {
	if err := b.service.Reload(ctx); err != nil {
		return err
	}
	err := b.poll(ctx, time.Now().Add(b.options.ReloadTimeout), func() (bool, error) {
		if _, err := b.runtime(ctx); !errors.Is(err, errNoSocket) {
			return false, nil
		}
		return b.service.Running(ctx)
	})
	if err != nil {
		return fmt.Errorf("waiting until HAProxy runs without the kubectl-ha block: %w: see its log", err)
	}
	return nil
}
