package haupdate

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/kubectl-ha/kubectl-ha/pkg/config"
	"github.com/kubectl-ha/kubectl-ha/pkg/etcd"
	"github.com/kubectl-ha/kubectl-ha/pkg/step"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/controlplane"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/operation"
)

// raiseQuota gives a full etcd the quota in the cluster file, and then disarms the alarm. Any member with the old quota
// would raise it again.
func raiseQuota(ctx context.Context, op *operation.Operation, s etcd.State) (*repair, error) {
	cp := op.ControlPlane
	quota := quotaIn(cp.File.Cluster.K0s.Config)
	problems := slices.Concat(cp.Problems(), cp.CompareMembers(s.Members), machine.Problems(checkQuota(s, quota)))
	for _, unlisted := range cp.Unlisted {
		problems = append(problems, fmt.Errorf("controller %s needs the new quota, too: add %s to the cluster file",
			unlisted.Name, unlisted.Address))
	}
	if err := op.Preflight(ctx, problems); err != nil {
		return nil, err
	}
	var restarts []*controlplane.Controller
	var lines []string
	changes := map[*controlplane.Controller]step.Step{}
	for _, m := range cp.Controllers() {
		member, _ := etcd.ByAddress(s.Members, m.Address)
		change, changed := withSettings(cp, m, config.EtcdQuotaField, "spec.storage.etcd.rawArgs")
		if m.Voter && (len(changed) > 0 || s.Views[member.ID].Status.DBQuota != quota) {
			changes[m], restarts = change, append(restarts, m)
			lines = append(append(lines, changed...), m.Name()+": restart k0s")
		}
	}
	slices.SortStableFunc(restarts, func(a, b *controlplane.Controller) int { return urgency(s, a) - urgency(s, b) })
	raise := func(ctx context.Context) error {
		for _, m := range restarts {
			if err := cp.RestartMember(m, changes[m]).Run(ctx, cp.Report); err != nil {
				return err
			}
			cp.Report.Host(m.Name()).Done("has the new quota")
		}
		return nil
	}
	return &repair{
		plan: "etcd is full. To make it accept writes again:\n  " +
			strings.Join(append(slices.Clone(lines), "disarm the alarm"), "\n  ") +
			"\nThis restarts k0s on one controller after the other. Some reads can fail.\n",
		steps: []step.Step{
			{ID: "raise-quota", Title: "Raise etcd's quota", Detail: fixed(lines), Run: raise},
			disarm("Disarm the alarm", cp),
			controlplane.AwaitRepaired("Wait for the controllers", cp, restarts),
		},
	}, nil
}

func quotaIn(object config.Object) int64 {
	const etcdDefault = 2 << 30
	return cmp.Or(object.EtcdQuota(), etcdDefault)
}

// urgency puts a controller first that doesn't work, and etcd's leader last.
func urgency(s etcd.State, m *controlplane.Controller) int {
	switch member, _ := etcd.ByAddress(s.Members, m.Address); {
	case !s.Healthy(member):
		return 0
	case member.ID != s.Leader():
		return 1
	}
	return 2
}

// checkQuota returns an error unless every database fits into the quota. etcd raises the alarm before a database has
// reached it, so there has to be some room.
func checkQuota(s etcd.State, quota int64) error {
	var size int64
	for _, view := range s.Views {
		size = max(size, view.Status.DBSize)
	}
	if unlimited := quota < 0; unlimited || size+size/20 < quota {
		return nil
	}
	return fmt.Errorf("etcd is full: its database has %d bytes, and its quota in the cluster file is %d: "+
		"raise spec.k0s.config.%s, for example to \"%d\"", size, quota, config.EtcdQuotaField, 2*max(size, quota))
}

func disarm(title string, cp *controlplane.ControlPlane) step.Step {
	return step.Step{ID: "disarm-alarm", Title: title, Run: func(ctx context.Context) error {
		return cp.Await(ctx, "etcd has no alarm", func(ctx context.Context) error {
			s, clients, _ := cp.Ask(ctx, cp.Controllers()) // CanDisarm reports the members that it needs
			if err := etcd.CanDisarm(s); err != nil || !s.Full() {
				return err
			}
			leader := clients[s.Leader()]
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
