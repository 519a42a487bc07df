package machine

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/kubectl-ha/kubectl-ha/pkg/config"
	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
)

// bypasses reports whether a worker's kubelet connects to another address than that of the load balancer.
func (m *Machine) bypasses(lb *config.LoadBalancer) bool {
	address, _ := kube.ServerHost(m.kubelet.server)
	isIt := func(wanted string) bool { return config.SameAddress(address, wanted) }
	if lb.Internal() {
		return !m.New && len(lb.ForWorkers) > 0 && !slices.ContainsFunc(lb.ForWorkers, isIt)
	}
	return !m.New && !isIt(lb.Address)
}

// CheckResolves returns an error if the host can't resolve a new address of the control plane.
func (m *Machine) CheckResolves(ctx context.Context, address string) error {
	if _, err := Resolve(ctx, m.Conn, address); err != nil {
		return fmt.Errorf("resolving the new address %s: %w: add the name to DNS, or to /etc/hosts", address, err)
	}
	return nil
}

// Repoint changes the kubelet's server while k0s is stopped. If it's interrupted, the next run starts k0s and makes the
// change if it's missing. Pods keep running.
func (m *Machine) Repoint(ctx context.Context, server string) error {
	service := m.Conn.Service(k0s.WorkerService)
	if err := service.Stop(ctx); err != nil {
		return err
	}
	return errors.Join(m.K0s.SetKubeletServer(ctx, server), service.Start(ctx))
}
