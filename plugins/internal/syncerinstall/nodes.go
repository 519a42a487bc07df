package syncerinstall

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
	"github.com/kubectl-ha/kubectl-ha/pkg/step"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/controlplane"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
)

// A Node that runs one of the syncer's pods can read its SSH key. So the pods need kube.SyncerNodeLabel.

// podHosts returns the hosts that may run the syncer's pods: the controllers with a kubelet, or else the workers.
func podHosts(hosts []*machine.Machine) []*machine.Machine {
	var controllers, workers []*machine.Machine
	for _, m := range machine.Working(hosts) {
		switch {
		case !m.Entry.IsController():
			workers = append(workers, m)
		case m.Entry.RunsKubelet():
			controllers = append(controllers, m)
		}
	}
	if len(controllers) > 0 {
		return controllers
	}
	return workers
}

// NewPodWorkers returns the new workers among the hosts, if the syncer's pods belong on workers. Only Install can
// prepare them: no controller has the image then, and we never copy it from a worker.
func NewPodWorkers(hosts []*machine.Machine) []*machine.Machine {
	return machine.Filter(podHosts(hosts), func(m *machine.Machine) bool { return m.New && !m.Entry.IsController() })
}

// nodeOf returns the host's Node, or nil. A new worker had no certificate for its Node when it was inspected. It gains
// nothing by naming another Node, because it would get the label itself.
func nodeOf(m *machine.Machine, nodes []kube.Node) *kube.Node {
	if m.New && !m.Entry.IsController() {
		return m.Node(nodes)
	}
	return m.OwnNode(nodes)
}

// unlabeled returns the hosts whose Nodes need the label. That includes new hosts that don't have a Node yet.
func unlabeled(ctx context.Context, cp *controlplane.Scope, all []*machine.Machine) ([]*machine.Machine, error) {
	nodes, err := cp.Nodes(ctx)
	if err != nil && !errors.Is(err, controlplane.ErrNotRunning) { // in a dry run, there may be no API yet
		return nil, err
	}
	return slices.DeleteFunc(podHosts(all), func(m *machine.Machine) bool {
		n := nodeOf(m, nodes)
		return n == nil && !m.New || n != nil && n.MayRunSyncer
	}), nil
}

func labelLines(hosts []*machine.Machine) []string {
	var lines []string
	for _, m := range hosts {
		lines = append(lines, m.Name()+": label its Node with "+kube.SyncerNodeLabel)
	}
	return lines
}

// label labels the Nodes of the hosts, once they exist.
func label(ctx context.Context, cp *controlplane.Scope, hosts []*machine.Machine) error {
	k, err := cp.API(ctx)
	if err != nil {
		return err
	}
	return cp.EachHost(ctx, hosts, func(ctx context.Context, m *machine.Machine) error {
		return cp.Await(ctx, m.Name()+" has a Node", func(ctx context.Context) error {
			nodes, err := k.Nodes(ctx)
			if err != nil {
				return err
			}
			if n := nodeOf(m, nodes); n != nil {
				return k.AllowSyncerOn(ctx, n.Name)
			}
			return fmt.Errorf("there is no Node %q yet", m.NodeName())
		})
	})
}

// LabelNodes lets the pods of an installed syncer run on the controllers that have joined.
func LabelNodes(cp *controlplane.Scope) step.Step {
	return step.Step{
		Skip: func(ctx context.Context) (string, error) {
			k, err := cp.API(ctx)
			if errors.Is(err, controlplane.ErrNotRunning) {
				return "", nil // a dry run
			}
			if err != nil {
				return "", err
			}
			if installed, err := k.HasSyncer(ctx); err != nil || !installed {
				return "the syncer isn't installed", err
			}
			if hosts, err := unlabeled(ctx, cp, controlplane.Machines(cp.Controllers())); err != nil || len(hosts) > 0 {
				return "", err
			}
			return "nothing to change", nil
		},
		Detail: func(ctx context.Context) ([]string, error) {
			hosts, err := unlabeled(ctx, cp, controlplane.Machines(cp.Controllers()))
			return labelLines(hosts), err
		},
		Run: func(ctx context.Context) error {
			hosts, err := unlabeled(ctx, cp, controlplane.Machines(cp.Controllers()))
			if err != nil {
				return err
			}
			return label(ctx, cp, hosts)
		},
	}
}
