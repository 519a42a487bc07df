package operation

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/kubectl-ha/kubectl-ha/pkg/config"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/loadbalancer"
)

// Reconnect replaces all connections after hosts have rebooted, and waits until the API works. One of those hosts may
// be the bastion of all others. It also replaces ControlPlane, LoadBalancer, Workers and Snapshot.
//
// During Run, it takes the locks again. Another command may have run in between.
func (op *Operation) Reconnect(ctx context.Context) error {
	wasLocked := op.unlock != nil
	op.release()
	return op.Settings.AwaitEvery(ctx, settleInterval, "the control plane responds", func(limited context.Context) error {
		op.began = time.Now()
		err := op.connectAgain(ctx, limited)
		if err == nil && wasLocked {
			err = op.hold(ctx) // without a clean shutdown of the bastion, our own locks have to expire first
		}
		if err != nil {
			return errors.New(err.Error()) // even a lost connection is worth another attempt
		}
		op.ignoreOwnLease()
		return nil
	})
}

// ignoreOwnLease corrects a snapshot from a time when this command held the Lease.
func (op *Operation) ignoreOwnLease() {
	if op.unlock != nil {
		op.Snapshot.Objects.Held = nil
	}
}

// connectAgain needs two contexts, because inspecting a controller leaves questions for later.
func (op *Operation) connectAgain(ctx, limited context.Context) error {
	op.disconnect()
	op.ResetWaits()
	op.ControlPlane = op.Options.NewControlPlane(op.Settings, op.connect)
	op.LoadBalancer = loadbalancer.New(op.Settings, op.Options.Cluster.LoadBalancer)
	op.Inspect(ctx)
	if err := op.Settle(limited); err != nil {
		return err
	}
	if unknown := op.Snapshot.Objects.Unknown; unknown != nil {
		return errors.New(unknown.Text)
	}
	_, problems := op.ControlPlane.Members(op.Snapshot)
	return errors.Join(problems...)
}

// ErrNotRebooted means that a host responds, but still has the same boot ID.
var ErrNotRebooted = errors.New("it hasn't shut down")

// CheckRebooted connects to a host, and returns an error unless it has another boot ID than before.
func (op *Operation) CheckRebooted(ctx context.Context, to config.Connection, before string) error {
	conn, err := op.connect.Host(ctx, to)
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close() }() // the host may be shutting down
	facts, err := conn.Facts(ctx)
	if err == nil && facts.BootID == before {
		err = fmt.Errorf("%s: %w", to, ErrNotRebooted)
	}
	return err
}
