package operation

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/kubectl-ha/kubectl-ha/pkg/config"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/loadbalancer"
)

// Reconnect replaces all connections after hosts have rebooted, because one of those hosts may be the bastion of all
// others. It also replaces ControlPlane, LoadBalancer, Workers and Snapshot.
//
// Only waiting ends with the context limited. `k0s status` runs later, and needs a context that lasts.
func (op *Operation) Reconnect(ctx, limited context.Context) error {
	op.began = time.Now()
	op.disconnect()
	op.ResetWaits()
	op.ControlPlane = op.Options.NewControlPlane(op.Settings, op.connect)
	op.LoadBalancer = loadbalancer.New(op.Settings, op.Options.Cluster.LoadBalancer)
	op.Inspect(ctx)
	return op.Settle(limited)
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
