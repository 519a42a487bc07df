package execute

import (
	"context"
	"fmt"
	"net"
	"net/url"
	"slices"
	"strconv"

	"github.com/kubectl-ha/kubectl-ha/pkg/config"
	"github.com/kubectl-ha/kubectl-ha/pkg/host"
	"github.com/kubectl-ha/kubectl-ha/pkg/pki"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/backup"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/controlplane"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
)

// checkOriginalIsGone returns an error for each way in which the restore would take over from a control plane that still
// runs: through its address, its load balancers or its workers. A restore beside it, with its own address, is fine.
func (e *Executor) checkOriginalIsGone(ctx context.Context) []error {
	cp, lb := e.cp, e.lb
	port := strconv.Itoa(lb.Config.Ports.KubeAPI)
	var checks []func(context.Context) error
	isGone := func(from machine.Conn, address, fix string) {
		checks = append(checks, func(ctx context.Context) error {
			switch alive, err := servedBy(ctx, e.Backup, from, address); { // an error is the normal case
			case alive:
				return fmt.Errorf("the backup's control plane still runs at %s: power off its controllers. To rehearse a "+
					"restore, %s", address, fix)
			case err == nil && address == net.JoinHostPort(lb.Config.Address, port):
				return fmt.Errorf("another cluster runs at %s: give the control plane another address", address)
			}
			return nil
		})
	}
	for _, h := range lb.Hosts {
		checks = append(checks, func(ctx context.Context) error {
			address, err := lb.RunningOther(ctx, h, e.cp.State.Identity())
			if address.IsValid() {
				return h.At(fmt.Errorf("it forwards to the controller %s, which still runs: power that one off. To rehearse a "+
					"restore, use another load balancer", address))
			}
			return err
		})
	}
	ours := slices.ContainsFunc(cp.Controllers(), func(m *controlplane.Controller) bool {
		return cp.Observed(m).EtcdData && cp.Observed(m).Starts()
	})
	if !ours { // otherwise, the controllers in the file respond
		addresses := append([]string{lb.Config.Address}, e.found.restore.config.VirtualAddresses()...)
		if config.SameAddress(e.Backup.Address(), lb.Config.Address) {
			addresses = append(addresses, e.Backup.Settings.PeerAddress()) // the load balancer may have failed
		}
		for _, address := range slices.DeleteFunc(addresses, func(a string) bool { return a == "" }) {
			isGone(cp.Seed.Conn, net.JoinHostPort(address, port), "give the control plane another address")
		}
		for _, m := range e.cp.Workers() {
			if server, err := url.Parse(cp.ObservedWorker(m).Server); err == nil && server.Host != "" {
				isGone(m.Conn, server.Host, "remove its workers from the cluster file")
			}
		}
	}
	return machine.Problems(host.Each(ctx, checks, 0, func(ctx context.Context, check func(context.Context) error) error {
		return check(ctx)
	}))
}

// servedBy reports whether the server at an address has a certificate from the backup's CA, even an expired one.
func servedBy(ctx context.Context, file *backup.File, from machine.Conn, address string) (bool, error) {
	certificate, err := machine.ServingCertificate(ctx, from, address)
	if err != nil {
		return false, fmt.Errorf("connecting to %s: %w", address, err)
	}
	return machine.SignedBy(certificate, pki.Bundle(file.CA, file.Bundle)), nil
}
