package syncerinstall

import (
	"bytes"
	"context"
	"fmt"
	"path"
	"strings"

	"github.com/kubectl-ha/kubectl-ha/pkg/lbhelper"
	"github.com/kubectl-ha/kubectl-ha/pkg/shell"
	"github.com/kubectl-ha/kubectl-ha/pkg/step"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/loadbalancer"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
)

// helperPath is the path of ha-lb-helper on a load balancer.
const helperPath = "/usr/local/lib/kubectl-ha/ha-lb-helper"

// InstallHelper installs the syncer's helper and its policy on every load balancer, if the cluster file enables the
// syncer. This has to happen before HAProxy's file changes, or else the syncer would undo that change.
func InstallHelper(s *Installation) step.Step {
	return step.Step{
		Skip: func(ctx context.Context) (string, error) {
			if !s.lb.Config.Syncer.Enabled {
				return notEnabled, nil
			}
			lines, err := s.detailHelper(ctx)
			if err != nil || len(lines) > 0 {
				return "", err
			}
			return "already installed", nil
		},
		Detail: s.detailHelper,
		Run:    func(ctx context.Context) error { return s.lb.Each(ctx, s.installHelper) },
	}
}

// helperChanges is what has to change on a load balancer to install the syncer's helper.
type helperChanges struct {
	upload *machine.File // nil if the helper is up to date
	policy []byte        // nil if the policy is up to date
	lines  []string
}

func (s *Installation) helperChanges(ctx context.Context, h *loadbalancer.HAProxyMachine) (c helperChanges, err error) {
	helper := s.helpers[h.Facts.Arch]
	installed, err := machine.Digest(ctx, h.Conn, helperPath)
	if err != nil {
		return c, err
	}
	if installed != helper.SHA256 {
		c.upload = &helper
		c.lines = append(c.lines, fmt.Sprintf("%s: upload %s to %s", h.Conn.Name(), helper.Path, helperPath))
	}
	before, text, err := h.ReadPolicy(ctx)
	if err != nil {
		return c, err
	}
	if before == nil {
		before = &lbhelper.Policy{MaxServers: lbhelper.DefaultMaxServers}
	}
	servers, _ := s.cp.AllServers()
	policy := s.lb.Policy(*before, servers)
	after, err := loadbalancer.PolicyText(policy)
	if err == nil && !bytes.Equal(text, after) {
		c.policy = after
		c.lines = append(c.lines, fmt.Sprintf("%s: write %s, which allows servers in %s", h.Conn.Name(),
			lbhelper.DefaultPolicyPath, list(policy.Networks)))
	}
	return c, err
}

// list joins the items with commas.
func list[T fmt.Stringer](items []T) string {
	texts := make([]string, len(items))
	for i, item := range items {
		texts[i] = item.String()
	}
	return strings.Join(texts, ", ")
}

func (s *Installation) detailHelper(ctx context.Context) ([]string, error) {
	var lines []string
	for _, h := range s.lb.Hosts {
		c, err := s.helperChanges(ctx, h)
		if err != nil {
			return nil, h.At(err)
		}
		lines = append(lines, c.lines...)
	}
	return lines, nil
}

func (s *Installation) installHelper(ctx context.Context, h *loadbalancer.HAProxyMachine) error {
	c, err := s.helperChanges(ctx, h)
	if err != nil || len(c.lines) == 0 {
		return err
	}
	makeDirs := shell.Exec("mkdir", "-p", "-m", "0755", path.Dir(helperPath), path.Dir(lbhelper.DefaultPolicyPath))
	_, err = h.Conn.Output(ctx, makeDirs, nil)
	if err == nil && c.upload != nil {
		_, err = s.lb.Upload(ctx, h.Conn, h.Conn.Name(), *c.upload, helperPath, 0o755)
	}
	if err == nil && c.policy != nil {
		err = h.WritePolicy(ctx, c.policy)
	}
	if err == nil {
		_, err = h.Conn.Output(ctx, shell.Exec(helperPath, "-check"), nil)
	}
	if err != nil {
		return fmt.Errorf("installing ha-lb-helper: %w", err)
	}
	s.lb.Report.Host(h.Conn.Name()).Done("done")
	return nil
}
