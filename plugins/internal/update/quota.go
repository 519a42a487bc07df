package update

import (
	"cmp"
	"context"
	"errors"

	"github.com/kubectl-ha/kubectl-ha/pkg/config"
	"github.com/kubectl-ha/kubectl-ha/pkg/etcd"
	"github.com/kubectl-ha/kubectl-ha/pkg/plan"
	"github.com/kubectl-ha/kubectl-ha/pkg/step"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/rollout"
)

// RaiseQuota carries out plan.RaiseQuota.
func (r *Updater) RaiseQuota(a plan.RaiseQuota) step.Step {
	writes, lines := r.eachWithSettings(a.Hosts, quotaFields()...)
	return step.Step{Detail: fixed(lines), Run: func(ctx context.Context) error {
		for i, m := range r.cp.FindAll(a.Hosts) {
			if err := rollout.RestartMember(r.cp, m, writes[i]).Run(ctx, r.cp.Report); err != nil {
				return err
			}
			r.cp.Report.Host(m.Name()).Done("has the new quota")
		}
		return nil
	}}
}

// quotaFields returns the fields of k0s.yaml that can have etcd's quota.
func quotaFields() []string { return []string{config.EtcdQuotaField, "spec.storage.etcd.rawArgs"} }

func quotaIn(object config.Object) int64 {
	const etcdDefault = 2 << 30
	return cmp.Or(object.EtcdQuota(), etcdDefault)
}

// DisarmAlarm carries out plan.DisarmAlarm.
func (r *Updater) DisarmAlarm() step.Step {
	cp := r.cp
	return step.Step{Run: func(ctx context.Context) error {
		return cp.Await(ctx, "etcd has no alarm", func(ctx context.Context) error {
			s := cp.Poll(ctx)
			if err := etcd.CanDisarm(s.State); err != nil || !s.Full() {
				return err
			}
			leader := s.Clients[s.Leader()]
			if leader == nil {
				return errors.New("etcd has no leader")
			}
			for _, alarm := range s.Alarms() {
				if err := leader.Disarm(ctx, alarm); err != nil {
					return err
				}
			}
			return errors.New("etcd is still full") // unless the next check finds otherwise
		})
	}}
}
