package kube

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"sync"
	"time"

	"github.com/go-logr/logr"
	coordinationv1 "k8s.io/api/coordination/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/tools/leaderelection"
	"k8s.io/client-go/tools/leaderelection/resourcelock"
	"k8s.io/client-go/util/retry"
	"k8s.io/klog/v2"
)

// OperationLease is the Lease in kube-system that a command holds while it changes the control plane.
const OperationLease = "kubectl-ha"

// OperationHold is the time after which the Lease expires if its holder doesn't renew it.
const OperationHold = time.Minute

// The other durations of the leader election for that Lease.
const (
	renewDeadline = 45 * time.Second
	retryPeriod   = 2 * time.Second
)

// OperationHeldError means that another command is changing the control plane.
type OperationHeldError struct {
	Holder string
	Since  time.Time
}

func (e *OperationHeldError) Error() string {
	holder := regexp.MustCompile(`, boot [^,]*`).ReplaceAllString(e.Holder, "") // only cli.Abandoned needs it
	return fmt.Sprintf("another command is changing the control plane: %s, since %s. Wait until it's done. If it no "+
		"longer runs, its lock expires within %s. To delete the lock now, run `kubectl -n %s delete lease %s`", holder,
		e.Since.Local().Format(time.DateTime), OperationHold, metav1.NamespaceSystem, OperationLease)
}

// errLeaseLost is the cause if a command stops because another one has its Lease.
var errLeaseLost = errors.New("lost the lock on the control plane, because another command has taken its Lease: " +
	"once that's done, run the same command again")

// LockOperation takes the Lease, so that no other command can change the control plane. If another command holds it, it
// returns an OperationHeldError. The returned context ends if another command takes the Lease, and release releases
// the Lease. It isn't lost while the API is down, because the holder may be about to repair that.
//
// abandoned reports whether a holder no longer exists, for example because its process on this machine was killed.
// LockOperation then takes the Lease without waiting until it expires.
func (c *Cluster) LockOperation(ctx context.Context, holder string,
	abandoned func(holder string) bool) (locked context.Context, release func(), err error) {
	if err := c.ClearOperation(ctx, abandoned); err != nil {
		return nil, nil, err
	}
	running, lose := context.WithCancelCause(ctx)
	// The elector's log messages would only confuse users.
	electing, stop := context.WithCancel(klog.NewContext(context.WithoutCancel(ctx), logr.Discard()))
	acquired, ended, permanent := make(chan struct{}), make(chan struct{}), make(chan error, 1)
	markAcquired := sync.OnceFunc(func() { close(acquired) })
	election := leaderelection.LeaderElectionConfig{
		Name: OperationLease,
		Lock: failFastLock{&resourcelock.LeaseLock{
			LeaseMeta:  metav1.ObjectMeta{Namespace: metav1.NamespaceSystem, Name: OperationLease},
			Client:     c.Client.CoordinationV1(),
			LockConfig: resourcelock.ResourceLockConfig{Identity: holder},
		}, permanent},
		LeaseDuration: OperationHold, RenewDeadline: renewDeadline, RetryPeriod: retryPeriod,
		Callbacks: leaderelection.LeaderCallbacks{
			OnStartedLeading: func(context.Context) { markAcquired() },
			OnStoppedLeading: func() {},
			OnNewLeader: func(identity string) {
				select {
				case <-acquired:
					if identity != holder && identity != "" {
						lose(errLeaseLost)
						stop()
					}
				default:
				}
			},
		},
	}
	go func() {
		defer close(ended)
		for electing.Err() == nil { // an election ends if the Lease can't be renewed in time
			leaderelection.RunOrDie(electing, election)
		}
	}()
	release = func() {
		stop()
		<-ended
		releasing, cancel := context.WithTimeout(context.WithoutCancel(ctx), renewDeadline)
		defer cancel()
		_ = c.releaseOperation(releasing, holder) // if this fails, the Lease expires
		lose(nil)
	}
	select {
	case <-acquired:
		return running, release, nil
	case <-ctx.Done():
		err = context.Cause(ctx)
	case err = <-permanent:
		err = fmt.Errorf("locking the control plane: %w", err)
	case <-time.After(OperationHold + 2*retryPeriod):
		err = errors.New("locking the control plane: can't take its Lease: check it with " +
			"`kubectl -n kube-system get lease kubectl-ha`")
	}
	release()
	return nil, nil, err
}

// releaseOperation releases the Lease, if the holder still has it. The elector's ReleaseOnCancel only tries once. It
// fails if a renewal that it has just canceled still reaches etcd.
func (c *Cluster) releaseOperation(ctx context.Context, holder string) error {
	return retry.RetryOnConflict(retry.DefaultRetry, func() error {
		lease, err := c.operationLease(ctx)
		if err != nil || lease.Spec.HolderIdentity == nil || *lease.Spec.HolderIdentity != holder {
			return err
		}
		lease.Spec.HolderIdentity, lease.Spec.RenewTime = new(string), new(metav1.NowMicro())
		_, err = c.Client.CoordinationV1().Leases(metav1.NamespaceSystem).Update(ctx, lease, metav1.UpdateOptions{})
		return err
	})
}

// failFastLock reports errors that won't go away, because the elector itself retries after every error.
type failFastLock struct {
	resourcelock.Interface
	permanent chan<- error
}

func (l failFastLock) Create(ctx context.Context, record resourcelock.LeaderElectionRecord) error {
	return l.check(l.Interface.Create(ctx, record))
}

func (l failFastLock) Update(ctx context.Context, record resourcelock.LeaderElectionRecord) error {
	return l.check(l.Interface.Update(ctx, record))
}

func (l failFastLock) check(err error) error {
	if err = markAlarm(err); errors.Is(err, ErrAlarm) || apierrors.IsForbidden(err) {
		select {
		case l.permanent <- err:
		default: // only the first error matters
		}
	}
	return err
}

// operationLease returns the Lease, or an empty one if no command has ever held it.
func (c *Cluster) operationLease(ctx context.Context) (*coordinationv1.Lease, error) {
	lease, err := c.Client.CoordinationV1().Leases(metav1.NamespaceSystem).Get(ctx, OperationLease, metav1.GetOptions{})
	if apierrors.IsNotFound(err) {
		return &coordinationv1.Lease{}, nil
	}
	if err != nil {
		return nil, fmt.Errorf("checking the lock on the control plane: %w", err)
	}
	return lease, nil
}

// Operation is what the Lease says about other commands.
type Operation struct {
	Held        *OperationHeldError // that LockOperation would return; nil if the Lease is free
	Interrupted string              // the holder, if it has ended without releasing the Lease
}

// Operation reads the Lease without taking it.
func (c *Cluster) Operation(ctx context.Context, abandoned func(holder string) bool) (Operation, error) {
	lease, err := c.operationLease(ctx)
	if err != nil || lease.Spec.HolderIdentity == nil {
		return Operation{}, err
	}
	if held := heldBy(lease, abandoned, time.Now()); held != nil {
		return Operation{Held: held}, nil
	}
	return Operation{Interrupted: *lease.Spec.HolderIdentity}, nil
}

// OutdatedError means that another command has run while this one held no lock.
type OutdatedError struct{}

func (*OutdatedError) Error() string {
	return "another command has changed the control plane in the meantime: run the same command again"
}

// heldBy returns an error with the Lease's holder, or nil if the Lease is free, expired or abandoned.
func heldBy(lease *coordinationv1.Lease, abandoned func(holder string) bool, now time.Time) *OperationHeldError {
	holder := lease.Spec.HolderIdentity
	// If the Lease looks expired, the elector itself waits to see whether its holder still renews it.
	if holder == nil || *holder == "" || abandoned(*holder) || expired(lease, now) {
		return nil
	}
	held := &OperationHeldError{Holder: *holder}
	if lease.Spec.AcquireTime != nil {
		held.Since = lease.Spec.AcquireTime.Time
	}
	return held
}

// ClearOperation returns an error if another command holds the Lease. If its holder no longer exists, it releases the
// Lease.
func (c *Cluster) ClearOperation(ctx context.Context, abandoned func(holder string) bool) error {
	lease, err := c.operationLease(ctx)
	if err != nil {
		return err
	}
	if held := heldBy(lease, abandoned, time.Now()); held != nil {
		return held
	}
	if holder := lease.Spec.HolderIdentity; holder == nil || *holder == "" || !abandoned(*holder) {
		return nil
	}
	lease.Spec.HolderIdentity = new(string)
	leases := c.Client.CoordinationV1().Leases(metav1.NamespaceSystem)
	if _, err := leases.Update(ctx, lease, metav1.UpdateOptions{}); err != nil { // a conflict means that another command was faster
		return fmt.Errorf("locking the control plane: %w", err)
	}
	return nil
}

func expired(lease *coordinationv1.Lease, now time.Time) bool {
	return lease.Spec.RenewTime == nil || now.Sub(lease.Spec.RenewTime.Time) > OperationHold
}
