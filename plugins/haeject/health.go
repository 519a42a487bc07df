package haeject

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/kubectl-ha/kubectl-ha/pkg/etcd"
	"github.com/kubectl-ha/kubectl-ha/pkg/haproxy"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/operation"
)

// verifications returns the checks that nothing is left of the controller, and that the remaining ones are healthy.
func (l *removal) verifications(op *operation.Operation) []operation.Check {
	cp := op.ControlPlane
	return []operation.Check{
		{Name: "etcd", Run: func(ctx context.Context) (string, error) {
			s, err := l.state(ctx, cp)
			if err == nil && s.listed {
				err = fmt.Errorf("etcd still lists %s", l.member)
			}
			if err != nil {
				return "", err
			}
			return operation.DescribeVoters(s.Members), l.checkMembers(s.State)
		}},
		{Name: "objects", Run: func(ctx context.Context) (string, error) {
			k, err := cp.API(ctx)
			if err != nil {
				return "", err
			}
			left, err := l.findObjects(ctx, k)
			if err == nil && left != (objects{}) {
				err = fmt.Errorf("%s still exists", left)
			}
			return "deleted", err
		}},
		{Name: "load balancer", Run: op.CheckAPI},
		op.CheckServers(func() ([]haproxy.BackendServer, bool) {
			servers, complete := cp.MemberServers()
			for i, s := range servers {
				servers[i].Active = !slices.ContainsFunc(l.down, func(m etcd.Member) bool { return m.HasAddress(s.Address) })
			}
			return servers, complete
		}),
	}
}

// checkMembers returns an error for each unhealthy member, except for those that were down before.
func (l *removal) checkMembers(s etcd.State) error {
	var errs []error
	for _, m := range s.Members {
		if problem := s.Problem(m); problem != nil && !m.In(l.down) {
			errs = append(errs, problem)
		}
	}
	return errors.Join(errs...)
}
