package update

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"slices"

	"github.com/kubectl-ha/kubectl-ha/pkg/config"
	"github.com/kubectl-ha/kubectl-ha/pkg/etcd"
	"github.com/kubectl-ha/kubectl-ha/pkg/health"
	"github.com/kubectl-ha/kubectl-ha/pkg/plan"
	"github.com/kubectl-ha/kubectl-ha/pkg/step"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/cli"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/controlplane"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/rollout"
)

// RenewCertificates carries out plan.RenewCertificates.
func (r *Updater) RenewCertificates(a plan.RenewCertificates) step.Step {
	cp, expired := r.cp, r.cp.FindAll(a.Hosts)
	writes, lines := r.eachWithSettings(a.Hosts, config.CertificateLifetimes()...)
	return step.Step{Detail: fixed(lines), Run: func(ctx context.Context) error {
		for i, m := range expired {
			restart := rollout.RestartBroken(cp, m, writes[i])
			restart.Host.Check = func(ctx context.Context) error { return checkServing(ctx, cp, m, expired) }
			restart.Host.Await = []step.Step{awaitPeerPort(cp, m)}
			if err := renewCustom(ctx, m, restart); err != nil {
				return err
			}
			if err := restart.Run(ctx, cp.Report); err != nil {
				return err
			}
			cp.Report.Host(m.Name()).Done("renewed")
		}
		return nil
	}}
}

// checkServing returns a cli.RefusedError if a restart would cost the quorum while a controller with valid certificates
// serves clients. Expired certificates keep us from asking etcd, so the function looks at the peer ports.
func checkServing(ctx context.Context, cp *controlplane.Scope, m *controlplane.Controller,
	expired []*controlplane.Controller) error {
	serves := func(c *controlplane.Controller) bool { return !slices.Contains(expired, c) && c.Ready(ctx) == nil }
	if !slices.ContainsFunc(cp.Controllers(), serves) || !machine.CompletesHandshake(ctx, m.Conn, peerPort(m)) {
		return nil
	}
	var down []string
	voters := 0
	for _, c := range slices.Concat(cp.Controllers(), cp.Unreachable()) {
		if c.Inspected && !cp.Observed(c).EtcdData {
			continue
		}
		if voters++; !machine.CompletesHandshake(ctx, m.Conn, peerPort(c)) {
			down = append(down, c.Entry.Conn.String())
		}
	}
	if len(down) == 0 || len(down) < etcd.Tolerates(voters) {
		return nil
	}
	return cli.Refuse("refused to restart k0s on %s, because etcd would lose its quorum while it's down on %s: "+
		"fix that, and run the same command again", m.Name(), health.List(down))
}

func peerPort(m *controlplane.Controller) string {
	if !m.Address.IsValid() { // it's unreachable
		return net.JoinHostPort(m.Entry.Address(), "2380")
	}
	return netip.AddrPortFrom(m.Address, 2380).String()
}

// awaitPeerPort waits until etcd presents a valid certificate to its peers. etcd does that without a quorum.
func awaitPeerPort(cp *controlplane.Scope, m *controlplane.Controller) step.Step {
	return step.Step{Title: "waiting for etcd", Run: func(ctx context.Context) error {
		return cp.AwaitK0s(ctx, m.Machine, "etcd runs on "+m.Name(), func(ctx context.Context) error {
			certificate, err := machine.ServingCertificate(ctx, m.Conn, peerPort(m))
			if err == nil && certificate.NotAfter.Before(m.Restarted) {
				err = fmt.Errorf("%s has expired: issue a new one with your CA", m.K0s.PKI("etcd/peer.crt"))
			}
			return err
		})
	}}
}

// renewCustom makes a restart renew the certificates from a custom etcd CA, too.
func renewCustom(ctx context.Context, m *controlplane.Controller, r *rollout.Rollout) error {
	names, err := m.K0s.CustomEtcdCertificates(ctx)
	if err != nil || len(names) == 0 {
		return m.At(err)
	}
	r.Change.Offline = step.Step{
		Title: "moving etcd's certificates",
		Run: func(ctx context.Context) error {
			if err := m.Stop(ctx); err != nil { // etcd reads the certificates for every connection
				return m.At(err)
			}
			return m.At(m.K0s.MoveCertificates(ctx, names))
		},
		Undo: func(ctx context.Context) error { return m.At(m.K0s.RestoreCertificates(ctx, names)) },
	}
	r.Host.Await = append(r.Host.Await, step.Step{Run: func(ctx context.Context) error {
		return m.At(m.K0s.CheckRenewed(ctx, names, m.Restarted))
	}})
	return nil
}
