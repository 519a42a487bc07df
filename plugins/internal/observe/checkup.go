package observe

import (
	"cmp"
	"context"
	"errors"
	"sync"

	"github.com/kubectl-ha/kubectl-ha/pkg/config"
	"github.com/kubectl-ha/kubectl-ha/pkg/health"
	"github.com/kubectl-ha/kubectl-ha/pkg/host"
	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/controlplane"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
)

// This file has the questions that only ha status asks. They're about the Nodes, and about the next reboot.

// checkup has the fields of health.Host that checkups fills.
type checkup struct {
	result    k0s.Checkup
	unchecked *health.Cause
}

// checkups looks at the disks and files of all hosts on which k0s is installed. The result is by health.Host.ID.
func checkups(ctx context.Context, cp *controlplane.Scope) map[string]checkup {
	var mu sync.Mutex
	all := map[string]checkup{}
	_ = host.Each(ctx, machine.Filter(cp.Hosts(), (*machine.Machine).Installed), 0,
		func(ctx context.Context, m *machine.Machine) error {
			var needed []config.NeededFile
			if c := cp.Find(m.ID()); c != nil {
				needed = c.Config.NeededFiles()
			}
			result, err := m.Checkup(ctx, needed)
			mu.Lock()
			defer mu.Unlock()
			all[m.ID()] = checkup{result, machine.CauseOf(err)}
			return nil
		})
	return all
}

// mostProbes limits the requests to kubelets that one API server has at the same time. Each one can last until it times
// out.
const mostProbes = 100

// probeKubelets asks each API server to connect to the kubelet of each ready Node. The result is by health.Host.ID.
func probeKubelets(ctx context.Context, cp *controlplane.Scope, nodes []kube.Node) map[string]health.Probes {
	var mu sync.Mutex
	all := map[string]health.Probes{}
	probe := func(ctx context.Context, m *controlplane.Controller, n kube.Node) error {
		ctx, cancel := cp.WithRequestTimeout(ctx)
		defer cancel()
		k, err := m.API(ctx)
		if err != nil {
			return err // the controller has a finding of its own
		}
		err = k.CheckKubelet(ctx, n.Name)
		mu.Lock()
		defer mu.Unlock()
		p := all[m.ID()]
		switch {
		case errors.Is(err, kube.ErrNoAgent):
			p.NoAgent = true
		case err != nil:
			p.Failed = append(p.Failed, health.Probe{Node: n.Name, Text: machine.CauseOf(cmp.Or(context.Cause(ctx), err)).Text})
		default:
			p.Passed++
		}
		all[m.ID()] = p
		return nil
	}
	ready := machine.Filter(nodes, func(n kube.Node) bool { return n.Ready })
	_ = host.Each(ctx, cp.Controllers(), 0, func(ctx context.Context, m *controlplane.Controller) error {
		return host.Each(ctx, ready, mostProbes, func(ctx context.Context, n kube.Node) error { return probe(ctx, m, n) })
	})
	return all
}
