package preflight

import (
	"context"
	"fmt"
	"net"
	"net/netip"

	"github.com/kubectl-ha/kubectl-ha/pkg/health"
	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/controlplane"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
)

// Workers returns the errors of WorkerRoles, and one for each worker that has joined another cluster.
func Workers(ctx context.Context, cp *controlplane.Scope, workers []*machine.Machine) []error {
	problems := WorkerRoles(ctx, cp, workers)
	for _, m := range workers {
		problems = append(problems, cp.State.Identity().CheckWorkers(cp.ObservedWorker(m))...)
	}
	return problems
}

// WorkerRoles returns an error for each of the reachable workers that runs a controller, has its data elsewhere, or uses
// a restored copy of the control plane.
func WorkerRoles(ctx context.Context, cp *controlplane.Scope, workers []*machine.Machine) []error {
	problems := checkServers(ctx, cp, workers)
	for _, m := range workers {
		if m.Facts.Services[k0s.ControllerService] == "active" {
			problems = append(problems, m.At(fmt.Errorf("k0s runs as a controller, not as a worker: correct the host's "+
				"role, or reset it with `%s`", machine.ResetCommand(m.Entry))))
		}
		problems = append(problems, machine.Problems(m.At(checkDataDir(m)))...)
	}
	return problems
}

// checkServers returns an error for each worker that uses a running restored copy of the control plane, or its
// original. A server that doesn't respond proves nothing: the worker may still have an address from before a restore.
func checkServers(ctx context.Context, cp *controlplane.Scope, workers []*machine.Machine) []error {
	id := cp.State.Identity()
	return machine.Problems(machine.Each(ctx, workers, cp.Parallel, func(ctx context.Context, m *machine.Machine) error {
		w := cp.ObservedWorker(m)
		if !cp.Existed() || !id.UsesOtherAddress(w) {
			return nil
		}
		certificate, err := machine.ServingCertificate(ctx, m.Conn, net.JoinHostPort(kube.ServerHost(w.Server)))
		if err != nil {
			return nil //nolint:nilerr // the server doesn't respond
		}
		ca, err := cp.Seed.Conn.ReadFile(ctx, cp.Seed.K0s.PKI("ca.crt"))
		if err != nil || !machine.SignedBy(certificate, ca) {
			return cp.Seed.At(err)
		}
		var addresses []netip.Addr
		for _, ip := range certificate.IPAddresses {
			address, _ := netip.AddrFromSlice(ip) // x509 has checked the length
			addresses = append(addresses, address.Unmap())
		}
		if id.Server(cp.Observed(cp.Seed).CA, addresses) != health.Elsewhere {
			return nil
		}
		return fmt.Errorf("it's a worker of another control plane with the same CA, at %s: if that's a removed "+
			"controller, reset it. Otherwise, remove the worker from the cluster file. If this cluster is a restored copy, "+
			"delete the worker's Node with `kubectl delete node`", w.Server)
	}))
}
