package update

import (
	"context"
	"fmt"
	"time"

	"github.com/kubectl-ha/kubectl-ha/pkg/etcd"
	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
	"github.com/kubectl-ha/kubectl-ha/pkg/plan"
	"github.com/kubectl-ha/kubectl-ha/pkg/step"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/cli"
)

// DropMember carries out plan.DropMember. It asks etcd right before it stops k0s, and before it removes the member.
func (r *Updater) DropMember(a plan.DropMember) step.Step {
	cp, m := r.cp, r.cp.FindAll(a.Hosts)[0]
	return step.Step{Run: func(ctx context.Context) error {
		if err := etcd.CanRemove(cp.Poll(ctx).State, a.Member.ID); err != nil {
			return cli.Refuse("refused to replace the etcd member of %s: %w", m.Name(), err)
		}
		line, kept := cp.Report.Host(m.Name()), k0s.KeptDataPath(time.Now())
		line.Update("stopping k0s")
		if err := m.DropMember(ctx, kept); err != nil {
			return err
		}
		if cp.Observed(m).EtcdData {
			cp.Report.Warn(fmt.Sprintf("the damaged etcd data of %s is now in %s: it contains every Secret, so delete it "+
				"once everything works", m.Name(), kept))
		}
		line.Update("removing its member")
		// etcd refuses until its members have been connected for a few seconds.
		err := cp.Await(ctx, "etcd has removed "+a.Member.String(), func(ctx context.Context) error {
			s := cp.Poll(ctx)
			if s.HasQuorum() && !a.Member.In(s.Members) {
				return nil
			}
			if err := etcd.CanRemove(s.State, a.Member.ID); err != nil {
				return err
			}
			client, err := cp.Etcd(ctx)
			if err != nil {
				return err
			}
			return client.Remove(ctx, a.Member)
		})
		if err == nil {
			line.Done("no longer a member")
		}
		return err
	}}
}
