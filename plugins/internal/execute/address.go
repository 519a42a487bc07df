package execute

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	clientcmdapi "k8s.io/client-go/tools/clientcmd/api"

	"github.com/kubectl-ha/kubectl-ha/pkg/health"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
	"github.com/kubectl-ha/kubectl-ha/pkg/plan"
	"github.com/kubectl-ha/kubectl-ha/pkg/step"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/drift"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/preview"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/rollout"
)

// certifyAddress restarts one controller after the other with the new address among its SANs.
func (e *Executor) certifyAddress(a plan.CertifyAddress) step.Step {
	cp, lb := e.cp, e.lb
	return step.Step{Run: func(ctx context.Context) error {
		for _, m := range cp.FindAll(a.Hosts) {
			object, _ := m.Config.ForController("", "", []string{lb.Config.Address})
			restart := rollout.Restart(cp, m, lb.Pause(cp, m), m.ChangeConfig(object))
			restart.Change.Prepare = []step.Step{{Run: m.CheckCanStart}}
			if err := restart.Run(ctx, cp.Report); err != nil {
				return err
			}
			cp.Report.Host(m.Name()).Done("accepts " + lb.Config.Address)
		}
		return nil
	}}
}

func (e *Executor) movedKubeconfigs(a plan.MoveKubeconfigs) map[string]*clientcmdapi.Config {
	return kube.MovedKubeconfigs(e.options.AllKubeconfigs(), e.cp.State.PresentCA(), a.From, e.lb.Config.Address)
}

// moveKubeconfigs only warns about a file that it can't write, because the previous address keeps working.
func (e *Executor) moveKubeconfigs(a plan.MoveKubeconfigs) step.Step {
	files := func() []string { return slices.Sorted(maps.Keys(e.movedKubeconfigs(a))) }
	server := e.lb.Config.APIServer()
	return step.Step{
		Skip:   step.SkipIfNone(files, "none has the previous address"),
		Detail: func(context.Context) ([]string, error) { return files(), nil },
		Run: func(context.Context) error {
			for file, content := range e.movedKubeconfigs(a) {
				if err := kube.WriteKubeconfig(file, content); err != nil {
					e.cp.Report.Warn(fmt.Sprintf("writing %s: %v: change its server to %s", file, err, server))
					continue
				}
				e.cp.Report.Host(file).Done("uses " + server)
			}
			return nil
		},
	}
}

// podsTimeout limits how long to wait for pods while the previous address keeps working. Kubernetes replaces the pods of
// a DaemonSet one after the other, which takes long in a large cluster.
const podsTimeout = 2 * time.Minute

func (e *Executor) awaitPods(a plan.AwaitPods) step.Step {
	cp := e.cp
	check := func(ctx context.Context) error {
		current, err := machine.Resolve(ctx, cp.Seed.Conn, cp.File.LoadBalancer.Address)
		if err != nil {
			return err
		}
		k, err := cp.API(ctx)
		if err != nil {
			return err
		}
		return k.CheckPodsMoved(ctx, a.From, current)
	}
	return step.Step{ReadOnly: true, Run: func(ctx context.Context) error {
		if a.Required {
			return cp.AwaitEvery(ctx, time.Second, "pods use the new address", check)
		}
		waiting, cancel := context.WithTimeout(ctx, min(podsTimeout, cp.Timeout))
		defer cancel()
		if err := kube.Wait(waiting, time.Second, check); err != nil && ctx.Err() == nil {
			cp.Report.Warn(fmt.Sprintf("pods still need the previous address, so keep it working: %v", err))
		}
		return ctx.Err()
	}}
}

// previewAddress adds what an action of a new address does, apart from the hosts that begin to use it.
func (e *Executor) previewAddress(v *preview.Preview, action plan.Action) {
	switch a := action.(type) {
	case plan.CertifyAddress:
		for _, h := range a.Hosts {
			v.Append(preview.Update, h.Name, drift.Change{Where: "certificate", Text: "add " + e.lb.Config.Address})
		}
	case plan.MoveKubeconfigs:
		for _, file := range slices.Sorted(maps.Keys(e.movedKubeconfigs(a))) {
			v.Append(preview.Update, "your kubeconfig", drift.Change{Where: file, Text: "use " + e.lb.Config.Address})
		}
	case plan.ReleasePrevious:
		v.Append(preview.Update, "the control plane", drift.Change{Where: "address", Text: "release " + health.List(a.Addresses)})
	case plan.TakeOutBalancer:
		v.Append(preview.Remove, a.Hosts[0].Name, drift.Change{Where: "role", Text: "load balancer"})
	}
}
