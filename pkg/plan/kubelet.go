package plan

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/kubectl-ha/kubectl-ha/pkg/health"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
)

// This file has the repairs of kubelets. Their hosts keep their pods and data.

// renewOwnKubelets gives the kubelets of controllers new certificates. It doesn't need the API, because k0s ends on such a
// controller, and all of them may have been off for a year.
func (g Apply) renewOwnKubelets(s *health.Snapshot, stage *Stage) {
	expired := withFinding(s, health.KubeletExpired)
	due := filter(worthRepairing(s), func(c controller) bool { return expired(c) && !g.hasRepairedKubelet(c.Host) })
	started := on(filter(due, controller.Starts))
	stage.add(renewKubelets(s, on(due)), RestartKubelets{On: started})
	stage.addIf(s.Etcd.HasQuorum() || len(started.Hosts) == len(s.Controllers), AwaitRepaired{On: started})
}

// repairKubelets gives the kubelets of workers new certificates, and registers deleted Nodes again.
func (g Apply) repairKubelets(s *health.Snapshot) (Stage, bool) {
	stage, voters := memberStage(s)
	if len(stage.Problems) > 0 {
		return Stage{}, false
	}
	var renewed, restarted []worker
	for _, w := range filter(s.Workers, func(w worker) bool { return !s.WorkerOutOfService(w) }) {
		renews := needsCertificate(s, w) && checkClaim(s, w) == nil
		if s.HasRetiredKeys(w) || g.hasRepairedKubelet(w.Host) || !renews && (!s.WorkerLacksNode(w) || s.KubeletExpired(w.Host)) {
			stage.Scope.Ignored = append(stage.Scope.Ignored, HostOf(w.Host))
			continue
		}
		if renews {
			renewed = append(renewed, w)
		}
		if w.Starts() && !w.Bypasses { // otherwise, the setup starts it
			restarted = append(restarted, w)
		}
	}
	unregistered := filter(voters, func(c controller) bool {
		return s.ControllerLacksNode(c) && !c.Drift.LosesNode && !s.ControllerOutOfService(c) && !g.hasRepairedKubelet(c.Host)
	})
	restart := RestartKubelets{On: on(unregistered, restarted...)}
	restart.Unregistered = on(unregistered, filter(restarted, s.WorkerLacksNode)...).Hosts
	stage.add(renewKubelets(s, on(nil, renewed...)), restart, AwaitNodes{On: restart.On})
	stage.Checks = []Check{WorkersUseOurServers}
	return stage, len(stage.Actions) > 0
}

// withRetiredKeys returns the workers that have missed a rotation or a restore, and that can get the present keys. The setup
// does that, because they may need a load balancer that has missed it, too.
func withRetiredKeys(s *health.Snapshot, workers []worker) []worker {
	return filter(workers, func(w worker) bool {
		return s.HasRetiredKeys(w) && needsCertificate(s, w) && nodeIn(w.Host) != "" && checkClaim(s, w) == nil
	})
}

// needsCertificate reports whether a worker's kubelet has a certificate from this cluster that no longer works.
func needsCertificate(s *health.Snapshot, w worker) bool {
	return (s.KubeletExpired(w.Host) || s.HasRetiredKeys(w)) && s.Identity().HasCA(w.CA) && !w.Leaving
}

// checkClaim returns an error if a worker needs a certificate, but the Node may be another host's. A certificate from a
// retired CA doesn't prove whose it is, because that CA's key may have leaked.
func checkClaim(s *health.Snapshot, w worker) error {
	if !needsCertificate(s, w) {
		return nil
	}
	var reason string
	switch node, rival := nodeIn(w.Host), s.NodeRival(w); {
	case rival != "":
		reason = fmt.Sprintf("%s uses its Node %s: if that's this host, wait a minute", rival, node)
	case s.HasRetiredKeys(w) && w.NodeUnlisted:
		reason = fmt.Sprintf("only retired keys say that the Node %s is its own: if it is, add `hostname: %[1]s` to "+
			"the host in the cluster file, and run `%s`", node, s.Selection.Suggest("kubectl ha apply"))
	default:
		return nil
	}
	return leftOutError(fmt.Sprintf("%s gets no new certificate, because %s. Otherwise, reset it with `%s`", w.ID, reason,
		w.Folders.ResetCommand()))
}

// hasRepairedKubelet keeps the command from repeating a repair that has failed.
func (g Apply) hasRepairedKubelet(h health.Host) bool {
	return slices.ContainsFunc(g.done.Actions(), func(a Action) bool {
		switch a.(type) {
		case RenewKubelets, RestartKubelets:
			return HostOf(h).In(a.Describe().Hosts)
		}
		return false
	})
}

// nodeIn returns the Node that a host may get a certificate for: the one in its previous certificate, or else the one that
// the cluster file leads to.
func nodeIn(h health.Host) string { return cmp.Or(h.Kubelet.Node, h.Node) }

// StopKubelets stops k0s on workers before they get another CA. After an interruption, nothing would show that a running
// kubelet still has the previous one.
type StopKubelets struct{ On }

// Describe implements Action.
func (a StopKubelets) Describe() Description {
	return a.describe("stop-kubelets", "Stop the outdated kubelets", kubeletRestart(a.Hosts))
}

func (a StopKubelets) effect(p prediction) {
	p.eachWorker(a.Hosts, func(w *worker) { w.Service = "inactive" })
}

// RenewKubelets gives kubelets the seed's CA, and certificates from it. They replace their keys themselves.
type RenewKubelets struct {
	On
	Nodes map[string]string // by Host.ID
}

func renewKubelets(s *health.Snapshot, hosts On) RenewKubelets {
	a := RenewKubelets{On: hosts, Nodes: map[string]string{}}
	for _, h := range s.Hosts() {
		if HostOf(h).In(hosts.Hosts) && nodeIn(h) != "" { // a load balancer can have a worker's ID
			a.Nodes[h.ID] = nodeIn(h)
		}
	}
	return a
}

// Describe implements Action.
func (a RenewKubelets) Describe() Description {
	return a.describe("renew-kubelets", "Renew the kubelets' certificates",
		Consequence{NoRisk, "The kubelet on %s gets a new certificate, and so has access to the cluster again.", a.Hosts})
}

func (a RenewKubelets) effect(p prediction) {
	ca := p.PresentCA()
	p.eachHost(a.Hosts, func(h *health.Host) { h.Kubelet.Expires, h.OtherIssuer = p.Now().Add(certificateLifetime), false })
	p.eachController(a.Hosts, func(c *controller) { c.KubeletCA = ca })
	p.eachWorker(a.Hosts, func(w *worker) { w.CA = ca })
}

// RestartKubelets restarts kubelets, which makes them read their certificates and register their Nodes. Pods keep running,
// and so does the rest of a controller.
type RestartKubelets struct {
	On
	Unregistered []Host // those without a Node
}

// Describe implements Action.
func (a RestartKubelets) Describe() Description {
	return a.describe("restart-kubelets", "Restart the kubelets", kubeletRestart(a.Hosts))
}

func kubeletRestart(hosts []Host) Consequence {
	return Consequence{Restarts, "The kubelet will restart on %s. That doesn't stop pods.", hosts}
}

func (a RestartKubelets) effect(p prediction) {
	p.eachController(a.Hosts, p.start) // if k0s has ended because of its kubelet, its service starts it again
	p.eachWorker(a.Hosts, p.startWorker)
	p.eachHost(a.Hosts, func(h *health.Host) {
		if h.Node == "" {
			h.Node = h.Name
		}
		p.changeObjects(func(o *health.Objects) {
			i := slices.IndexFunc(o.Nodes, func(n kube.Node) bool { return n.Name == h.Node })
			if i < 0 {
				o.Nodes, i = append(o.Nodes, kube.Node{Name: h.Node}), len(o.Nodes)
			}
			o.Nodes[i].Ready = true
		})
	})
}

// AwaitNodes waits until the hosts' kubelets have reported since their restart.
type AwaitNodes struct {
	On
	noEffect
}

// Describe implements Action.
func (a AwaitNodes) Describe() Description { return a.describe("await-nodes", "Wait for their Nodes") }
