package plan

import (
	"fmt"
	"slices"

	"github.com/kubectl-ha/kubectl-ha/pkg/etcd"
	"github.com/kubectl-ha/kubectl-ha/pkg/health"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
)

// This file is about hosts that have a new role in the cluster file. A controller gains or loses its kubelet in an
// update, and stays an etcd member. Its Node is deleted last, so the Node shows that the change isn't finished.

// ReplaceHost is the fix for a change that needs a new installation of k0s.
const ReplaceHost = "undo that edit. To set up the host again, add `reset: true` to its previous entry, and apply " +
	"that before the edit"

func losesNode(d health.Drift) bool { return d.LosesNode }

// controllersAsWorkers returns an error for each etcd member whose host has the role worker in the cluster file.
func controllersAsWorkers(s *health.Snapshot) []error {
	var problems []error
	for _, w := range s.Workers {
		runs := func(m etcd.Member) bool { return slices.ContainsFunc(w.Addresses, m.HasAddress) }
		if slices.ContainsFunc(otherVoters(filter(s.Controllers, isListed), s.Etcd.Members), runs) {
			problems = append(problems, fmt.Errorf("%s: a controller can't become a worker: %s", w.ID, ReplaceHost))
		}
	}
	return problems
}

func isListed(c controller) bool { return c.Listed }

// checkSyncerKeepsNode returns an error if the syncer would have no Node once these controllers have lost theirs. Its
// pods belong on the controllers with a kubelet, or else on the workers. The stage before the update prepares those.
func checkSyncerKeepsNode(s *health.Snapshot, losing On) error {
	if losing.isEmpty() || !s.Drift.NeedsSyncer {
		return nil
	}
	others := filter(s.Controllers, func(c controller) bool { return c.Node != "" && !c.Drift.LosesNode })
	if slices.ContainsFunc(others, func(c controller) bool { return !c.Drift.GainsNode }) ||
		len(others) == 0 && slices.ContainsFunc(s.Workers, func(w worker) bool { return w.Joined() && !w.Leaving }) {
		return nil
	}
	return fmt.Errorf("can't change the role of %s, because the syncer would have no Node to run on: keep the role "+
		"controller+worker until another host runs pods, or set spec.syncer.enabled to false",
		health.List(Names(losing.Hosts)))
}

// DeleteNodes stops the containers on controllers that no longer run a kubelet, and then deletes their Nodes. It deletes
// no files of pods or volumes.
type DeleteNodes struct{ On }

// Describe implements Action.
func (a DeleteNodes) Describe() Description {
	return a.describe("delete-nodes", "Delete the controllers' Nodes", Consequence{
		EvictsPods, "Pods will no longer run on %s. Any that remain after a drain are killed. Volumes keep their files.",
		a.Hosts,
	})
}

func (a DeleteNodes) effect(p prediction) {
	p.eachController(a.Hosts, func(c *controller) {
		p.changeObjects(func(o *health.Objects) {
			o.Nodes = slices.DeleteFunc(o.Nodes, func(n kube.Node) bool { return n.Name == c.Node })
		})
		c.Node, c.Drift.LosesNode, c.Drift.NodeChanges = "", false, nil
	})
}
