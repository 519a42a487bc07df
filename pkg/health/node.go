package health

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/kubectl-ha/kubectl-ha/pkg/etcd"
	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
)

// node returns the Node with this name, or the zero value.
func (d *diagnosis) node(name string) kube.Node {
	for _, n := range d.objects().Nodes {
		if n.Name == name {
			return n
		}
	}
	return kube.Node{}
}

func (d *diagnosis) nodeIsDown(name string) bool {
	n := d.node(name)
	return n.Name != "" && !n.Ready && !n.NoNetwork
}

func (d *diagnosis) kubeletsCanReport() bool {
	return d.writable() && (d.Endpoint == nil || d.Endpoint.Reach == nil)
}

func (d *diagnosis) nodeRows() []Row {
	if d.Objects == nil {
		return nil
	}
	row := Nodes(slices.Concat(d.Objects.Nodes, d.missingNodes()), d.Selection)
	if d.Objects.Unknown != nil && len(d.Objects.Nodes) == 0 {
		row.Summary = UnknownSummary
	}
	row.Findings = nil
	if !d.kubeletsCanReport() {
		return []Row{row}
	}
	for _, o := range d.Objects.EtcdMembers {
		if d.isExplained(o.Name) {
			d.explain(o.Node())
		}
	}
	for _, n := range d.Objects.Nodes {
		switch {
		case d.isExplained(n.Name):
		case n.Ready:
			row.add(d.checkReadyNode(n)...)
		case n.ControlPlane && !d.isControllerNode(n.Name):
			row.add(finding(StaleObject, Problem, n.Name, "the Node %s belongs to a controller that was removed", n.Name).
				fix(run("To delete it", d.Selection.kubectl("delete", "node", n.Name)...)))
		case d.isUnlisted(n):
			const purpose = "If its host is gone, or if this cluster is a restored copy"
			row.add(notReady(n, d.Selection).otherwise(run(purpose, d.Selection.kubectl("delete", "node", n.Name)...)))
		default:
			row.add(notReady(n, d.Selection))
		}
	}
	return []Row{row}
}

// missingNodes returns a Node that isn't ready for each kubelet that has none.
func (d *diagnosis) missingNodes() (nodes []kube.Node) {
	for _, f := range d.findings.With(NodeMissing) {
		nodes = append(nodes, make([]kube.Node, len(f.Hosts))...)
	}
	return nodes
}

// checkReadyNode finds the reasons why a ready Node accepts no pods.
func (d *diagnosis) checkReadyNode(n kube.Node) (findings Findings) {
	for _, condition := range n.Pressure {
		f := finding(NodePressure, Problem, n.Name, "the condition %s keeps pods away from "+theHosts, condition)
		findings.add(f.fix(byHand("%s", map[string]string{
			"DiskPressure":       "Delete files that you don't need, or make the disk larger. The condition ends five minutes later.",
			"MemoryPressure":     "Move pods elsewhere, limit their memory, or add more.",
			"PIDPressure":        "Find the pod or service that starts too many processes.",
			"NetworkUnavailable": "Check the pod of the network plugin there.",
		}[condition])).otherwise(run("To see the details", d.Selection.kubectl("describe", "node", n.Name)...)))
	}
	if n.CordonedByUs && !d.busy() && len(d.findings.With(Interrupted, Maintenance, NotRemoved)) == 0 {
		findings.add(finding(NodeCordoned, Warning, n.Name, "a command has left the Node %s cordoned", n.Name).
			fix(d.command("To let it run pods again", "maintenance", "end", n.Name)))
	}
	return findings
}

// isUnlisted reports whether a Node that's down belongs to no host in the cluster file.
func (d *diagnosis) isUnlisted(n kube.Node) bool {
	return d.Selection.File != "" && d.nodeIsDown(n.Name) && !d.isControllerNode(n.Name) &&
		!slices.ContainsFunc(d.Workers, func(w Worker) bool { return w.Node == n.Name })
}

func (d *diagnosis) isControllerNode(name string) bool {
	runsIt := func(c Controller) bool { return c.Node == name }
	namesIt := func(o kube.EtcdMember) bool { return o.Node() == name && d.isMember(o.Name) }
	return d.isMember(name) || slices.ContainsFunc(d.Controllers, runsIt) ||
		slices.ContainsFunc(d.Objects.EtcdMembers, namesIt)
}

// Nodes returns the health of the Nodes.
func Nodes(nodes []kube.Node, selection Selection) Row {
	row := Row{ID: "nodes", Title: "Nodes", Summary: "none"}
	ready := 0
	for _, n := range nodes {
		if n.Ready {
			ready++
		} else {
			row.add(notReady(n, selection))
		}
	}
	if len(nodes) > 0 {
		row.count(ready, 0, len(nodes), "ready")
	}
	return row
}

func notReady(n kube.Node, selection Selection) Finding {
	if n.NoNetwork {
		return finding(NoNetworkPlugin, Problem, n.Name, "no network plugin runs on "+theHosts+", so pods can't start there").
			fix(byHand("Install one, such as Cilium.")).
			otherwise(run("To see the pods of k0s's own one", selection.kubectl("-n", "kube-system", "get", "pods")...))
	}
	return finding(NodeNotReady, Problem, n.Name, "the Node isn't ready on "+theHosts).
		detail(fmt.Sprintf("%s: %s", n.Name, cmp.Or(oneLine(n.Problem), "its kubelet hasn't reported yet"))).
		fix(byHand("Check that k0s runs there, and that the host can reach the API."))
}

// maxSkew is how many minor versions a worker may be older than the controllers. Kubernetes allows three, but k0s only
// one (k0s v1.36.4, "Version skew policy").
const maxSkew = 1

// TooOld returns a finding for the Nodes that k0s doesn't support with controllers of this version.
func TooOld(nodes []kube.Node, api k0s.Version, selection Selection) Findings {
	var findings Findings
	for _, n := range nodes {
		var major, minor int
		if _, err := fmt.Sscanf(n.Version, "v%d.%d", &major, &minor); err != nil || api.Minor-minor <= maxSkew {
			continue
		}
		findings.add(finding(VersionSkew, Warning, n.Name, "the kubelet is too old for Kubernetes v%d.%d on "+theHosts,
			api.Major, api.Minor).
			fix(byHand("Power the host on, and make sure that it's in the cluster file."),
				run("", selection.Command("apply")...)).
			otherwise(run("If you no longer need it", selection.Command("eject", n.Name)...)))
	}
	return findings
}

// NodeOf returns a host's Node.
func (s *Snapshot) NodeOf(h Host) (kube.Node, bool) {
	n := (&diagnosis{Snapshot: s}).node(h.Node)
	return n, n.Name != ""
}

// UnlistedNodes returns the names of the Nodes that belong to no host in the cluster file.
func (s *Snapshot) UnlistedNodes() []string {
	hosts := s.Hosts()
	var names []string
	for _, n := range s.Objects.Nodes {
		isOwner := func(h Host) bool { return h.Node == n.Name }
		isController := func(m etcd.Member) bool { return n.ControlPlane && slices.ContainsFunc(n.Addresses, m.HasAddress) }
		if !slices.ContainsFunc(hosts, isOwner) && !slices.ContainsFunc(s.Etcd.Members, isController) {
			names = append(names, n.Name)
		}
	}
	return names
}
