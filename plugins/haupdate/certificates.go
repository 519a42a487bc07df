package haupdate

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"

	"github.com/kubectl-ha/kubectl-ha/pkg/config"
	"github.com/kubectl-ha/kubectl-ha/pkg/etcd"
	"github.com/kubectl-ha/kubectl-ha/pkg/health"
	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
	"github.com/kubectl-ha/kubectl-ha/pkg/step"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/cli"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/controlplane"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/rollout"
)

// withoutCertificates returns the controllers whose certificates have expired, and those on which an interrupted
// renewal has moved them.
func withoutCertificates(s *health.Snapshot) []string {
	var names []string
	findings := health.Diagnose(s).Findings
	for _, f := range findings.With(health.CertificateExpired) {
		names = append(names, f.Hosts...)
	}
	isPeer := func(c k0s.Certificate) bool { return c.File == "etcd/peer.crt" }
	for _, f := range findings.With(health.K0sStopped) {
		for _, c := range s.Controllers {
			if slices.Contains(f.Hosts, c.Name) && !slices.ContainsFunc(c.Certificates, isPeer) {
				names = append(names, c.Name)
			}
		}
	}
	return names
}

// renewExpired restarts k0s on one controller after the other. A renewed etcd member can't connect to expired ones, so
// it may only get a quorum after the next restart. Until then, the others keep theirs over old connections.
func renewExpired(cp *controlplane.ControlPlane, names []string) *repair {
	unaffected := func(m *controlplane.Controller) bool { return !slices.Contains(names, m.Name()) }
	expired := slices.DeleteFunc(cp.Controllers(), unaffected)
	var lines []string
	changes := map[*controlplane.Controller]step.Step{}
	for _, m := range expired {
		change, changed := withSettings(cp, m, config.CertificateLifetimes()...)
		changes[m] = change
		lines = append(append(lines, changed...), m.Name()+": restart k0s")
	}
	renew := func(ctx context.Context) error {
		for _, m := range expired {
			r := cp.RestartBroken(m, changes[m])
			r.Host.Check = func(ctx context.Context) error { return checkServing(ctx, cp, m, expired) }
			r.Host.Await = []step.Step{awaitPeerPort(cp, m)}
			if err := renewCustom(ctx, m, r); err != nil {
				return err
			}
			if err := r.Run(ctx, cp.Report); err != nil {
				return err
			}
			cp.Report.Host(m.Name()).Done("renewed")
		}
		return nil
	}
	return &repair{
		plan: "Certificates have expired. To renew them:\n  " + strings.Join(lines, "\n  ") +
			"\nThis restarts k0s on one controller after the other. If the API still works, it can be interrupted.\n",
		renews: names,
		steps: []step.Step{
			{ID: "renew-certificates", Title: "Renew the expired certificates", Detail: fixed(lines), Run: renew},
			controlplane.AwaitRepaired("Wait for the controllers", cp, expired),
		},
	}
}

// checkServing returns a cli.RefusedError if a controller with valid certificates serves clients, and needs this one
// for its quorum because another one is down. It can't ask etcd, so it looks at the peer ports.
func checkServing(ctx context.Context, cp *controlplane.ControlPlane, m *controlplane.Controller,
	expired []*controlplane.Controller) error {
	serves := func(c *controlplane.Controller) bool { return !slices.Contains(expired, c) && c.Ready(ctx) == nil }
	if !slices.ContainsFunc(cp.Controllers(), serves) || !machine.CompletesHandshake(ctx, m.Conn, peerPort(m)) {
		return nil
	}
	var down []string
	voters := 0
	for _, c := range slices.Concat(cp.Controllers(), cp.Unreachable()) {
		if c.Inspected && !c.EtcdData {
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

// awaitPeerPort waits until etcd presents a valid certificate to its peers. It does that without a quorum.
func awaitPeerPort(cp *controlplane.ControlPlane, m *controlplane.Controller) step.Step {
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
			if err := m.Stop(ctx); err != nil { // etcd reads them for every connection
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
