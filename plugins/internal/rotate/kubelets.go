package rotate

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/kubectl-ha/kubectl-ha/pkg/host"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
	"github.com/kubectl-ha/kubectl-ha/pkg/pki"
	"github.com/kubectl-ha/kubectl-ha/pkg/plan"
	"github.com/kubectl-ha/kubectl-ha/pkg/step"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/controlplane"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
)

// SwitchKubelets carries out plan.SwitchKubelets on its hosts.
func SwitchKubelets(cp *controlplane.Scope, a plan.SwitchKubelets, hosts []*machine.Machine) step.Step {
	return step.Step{Run: func(ctx context.Context) error {
		ca, err := cp.Seed.Authority(ctx)
		if err != nil {
			return err
		}
		k, err := cp.API(ctx)
		if err != nil {
			return err
		}
		s := kubeletSwitch{cp, k, ca}
		for _, batch := range slices.Concat([][]*machine.Machine{hosts[:1]}, slices.Collect(slices.Chunk(hosts[1:], a.BatchSize))) {
			if err := host.Each(ctx, batch, 0, func(ctx context.Context, m *machine.Machine) error {
				return m.At(s.run(ctx, m, a.Nodes[m.ID()]))
			}); err != nil {
				return err
			}
		}
		return nil
	}}
}

type kubeletSwitch struct {
	cp  *controlplane.Scope
	api *kube.Cluster
	ca  pki.Authority
}

// run only returns an error for a worker if the change may have broken it. Otherwise, the run continues without that worker.
func (s kubeletSwitch) run(ctx context.Context, m *machine.Machine, name string) error {
	line := s.cp.Report.Host(m.Name())
	orContinue := func(f func(context.Context, *machine.Machine) error) error {
		return s.cp.EachHost(ctx, machine.Working([]*machine.Machine{m}), f)
	}
	hasNode := slices.ContainsFunc(s.cp.State.Objects.Nodes, func(n kube.Node) bool { return n.Name == name })
	reach := func(ctx context.Context) error {
		ctx, cancel := s.cp.WithRequestTimeout(ctx)
		defer cancel()
		return s.api.CheckKubelet(ctx, name)
	}
	worked := hasNode && reach(ctx) == nil
	line.Update("restarting its kubelet")
	if err := orContinue(func(ctx context.Context, m *machine.Machine) error {
		if hasNode { // once the files have changed, nothing else would tell the next run about the restart
			if err := s.api.MarkForRestart(ctx, name); err != nil {
				return err
			}
		}
		if err := m.CertifyKubelet(ctx, s.ca, name); err != nil {
			return err
		}
		return m.RestartKubelet(ctx)
	}); err != nil || m.Failed() {
		return err
	}
	if worked {
		line.Update("waiting for its kubelet")
		if err := s.cp.AwaitK0s(ctx, m, "the API server reaches the kubelet of "+name, reach); err != nil {
			return err
		}
	}
	return orContinue(func(ctx context.Context, m *machine.Machine) error {
		if hasNode {
			if err := s.api.MarkRestarted(ctx, name); err != nil {
				return err
			}
		}
		err := s.cp.Await(ctx, "the kubelet has replaced its key", func(ctx context.Context) error {
			certificate, err := m.K0s.KubeletCertificate(ctx)
			if err == nil && !s.ca.HasRenewed(certificate) {
				err = errors.New("it still has the previous one: check that its profile has rotateCertificates, and see `" +
					m.LogCommand() + "`")
			}
			return err
		})
		if err == nil {
			line.Done("has a new key")
		}
		return err
	})
}

// tokenPeriod is how long programs keep a token before they read its file again (client-go, transport/token_source.go).
const tokenPeriod = time.Minute

// AwaitTokens carries out plan.AwaitTokens. Nothing shows which token a program has, so it can only wait.
func AwaitTokens() step.Step {
	return step.Step{ReadOnly: true, Run: func(ctx context.Context) error {
		select {
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-time.After(tokenPeriod):
			return nil
		}
	}}
}

// VerifyKubelets carries out plan.VerifyKubelets. A single kubelet is enough, because one host must not block all others.
func VerifyKubelets(cp *controlplane.Scope) step.Step {
	ready := machine.Filter(cp.State.Objects.Nodes, func(n kube.Node) bool { return n.Ready })
	verify := func(ctx context.Context, m *controlplane.Controller) error {
		attempts := 0
		return cp.Await(ctx, "the API server on "+m.Name()+" reaches a kubelet", func(ctx context.Context) error {
			k, err := m.API(ctx)
			if attempts++; err != nil {
				return err
			}
			ctx, cancel := cp.WithRequestTimeout(ctx)
			defer cancel()
			return k.CheckKubelet(ctx, ready[attempts%len(ready)].Name)
		})
	}
	return step.Step{
		ReadOnly: true, Skip: step.SkipIfNone(func() []kube.Node { return ready }, "no Node is ready"),
		Run: func(ctx context.Context) error { return host.Each(ctx, cp.Controllers(), 0, verify) },
	}
}
