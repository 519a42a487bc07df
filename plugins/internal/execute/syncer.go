package execute

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/kubectl-ha/kubectl-ha/pkg/etcd"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
)

// If the cluster has the syncer, commands show the problems that it reports. At the end, they wait until it manages
// HAProxy again. If any of this fails, it's only a warning.

// syncerTimeout is how long a command waits for the syncer. objectsTimeout is how long it waits for the EtcdMembers of
// new controllers.
const (
	syncerTimeout  = 5 * time.Second
	objectsTimeout = 15 * time.Second
)

// warnOfSyncerProblems ignores locks. The command reports those itself, and they can be its own.
func (e *Executor) warnOfSyncerProblems(statuses []kube.SyncerStatus) {
	for _, s := range statuses {
		if s.Result != kube.SyncerSuccess && !s.Blocked() {
			e.cp.Report.Warn(fmt.Sprintf("the syncer reports a problem with the load balancer %s since %s: %s: %s",
				s.LoadBalancer, s.Since.Local().Format(time.DateTime), s.Result, s.Message))
		}
	}
}

// awaitObjects waits until every controller that has joined etcd has an EtcdMember. The syncer finds controllers by
// these objects, and would remove all others from HAProxy.
func (e *Executor) awaitObjects(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, objectsTimeout)
	defer cancel()
	err := kube.Wait(ctx, machine.PollInterval, func(ctx context.Context) error {
		k, err := e.cp.API(ctx)
		if err != nil {
			return err
		}
		objects, err := k.EtcdMembers(ctx)
		if err != nil {
			return err
		}
		members, err := e.cp.EtcdMembers(ctx)
		if err != nil {
			return err
		}
		var errs []error
		for _, m := range e.cp.Controllers() {
			_, joined := etcd.ByAddress(members, m.Address)
			if joined && !slices.ContainsFunc(objects, func(o kube.EtcdMember) bool {
				return o.PeerAddress.Unmap() == m.Address
			}) {
				errs = append(errs, fmt.Errorf("%s has no EtcdMember yet", m.Name()))
			}
		}
		return errors.Join(errs...)
	})
	if err != nil {
		e.cp.Report.Warn(fmt.Sprintf("the syncer may remove controllers from HAProxy until they have an "+
			"EtcdMember: %v", err))
	}
}

// awaitSyncer waits until the syncer manages HAProxy again, and warns about the problems that it reports.
func (e *Executor) awaitSyncer(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, syncerTimeout)
	defer cancel()
	var statuses []kube.SyncerStatus
	err := kube.Wait(ctx, machine.PollInterval, func(ctx context.Context) error {
		k, err := e.cp.API(ctx)
		if err != nil {
			return err
		}
		if statuses, err = k.SyncerStatuses(ctx); err != nil {
			return err
		}
		for _, s := range statuses {
			if s.Blocked() {
				return fmt.Errorf("it still waits for this command to release the load balancer %s", s.LoadBalancer)
			}
		}
		return nil
	})
	if err != nil {
		e.cp.Report.Warn(fmt.Sprintf("the syncer hasn't resumed yet: %v: see `kubectl -n %s get pods`", err,
			kube.SyncerNamespace))
	}
	e.warnOfSyncerProblems(statuses)
}
