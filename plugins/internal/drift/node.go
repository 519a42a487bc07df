package drift

import (
	"cmp"
	"maps"
	"net/netip"
	"regexp"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"

	"github.com/kubectl-ha/kubectl-ha/pkg/config"
	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
)

// NodeUpdate is what has to change in the labels and taints of a Node. That needs no restart. If the host has a
// FormerNode, the change is its deletion.
type NodeUpdate struct {
	Name    string
	Host    *Update
	Changes []Change // for people

	// removed is what the Node had according to the API, and added is from the cluster file. Neither contains what the
	// host says about its flags, because a worker could claim any label.
	removed, added registration
}

// registration is a set of labels and taints, such as those in a host's flags.
type registration struct {
	labels map[string]string
	taints []corev1.Taint
}

func registrationOf(args []string) registration {
	labels, taints := k0s.Registration(args)
	r := registration{labels: map[string]string{}}
	for _, label := range labels {
		key, value, _ := strings.Cut(label, "=")
		r.labels[key] = value
	}
	for _, taint := range taints {
		pair, effect, _ := strings.Cut(taint, ":")
		key, value, _ := strings.Cut(pair, "=")
		r.taints = append(r.taints, corev1.Taint{Key: key, Value: value, Effect: corev1.TaintEffect(effect)})
	}
	return r
}

// CompareNodes adds the Nodes whose labels or taints differ from their hosts' flags in the cluster file, and those that
// controllers no longer need.
func (d *Drift) CompareNodes(nodes []kube.Node) {
	for _, u := range d.Hosts() {
		if u.FormerNode = u.formerNode(nodes); u.FormerNode != "" {
			changes := []Change{{"Node", "delete it, because the role is controller"}}
			d.Nodes = append(d.Nodes, &NodeUpdate{Name: u.FormerNode, Host: u, Changes: changes})
		}
		n := u.OwnNode(nodes)
		if n == nil || !u.Entry.RunsKubelet() {
			continue
		}
		if update := compareNode(u, *n); len(update.Changes) > 0 {
			d.Nodes = append(d.Nodes, update)
		}
	}
}

// AddAwaitedRestarts adds a change for each kubelet that an interrupted update hasn't restarted. Plans don't need that,
// because the state has the Nodes.
func (d *Drift) AddAwaitedRestarts(nodes []kube.Node) {
	for _, u := range d.Hosts() {
		if n := u.OwnNode(nodes); n != nil && n.AwaitsRestart && u.Entry.RunsKubelet() {
			u.Changes = append(u.Changes, NewWorkerConfig())
		}
	}
}

// formerNode returns the name of the Node that a host with the role controller still has, or "". Once k0s runs without
// a kubelet, only the Node is left. A worker can't pass its own off as that one, because it can't choose the name.
func (u *Update) formerNode(nodes []kube.Node) string {
	switch {
	case u.Entry.RunsKubelet():
		return ""
	case u.RunsWorker():
		return u.RunningNodeName()
	}
	isOwn := func(a netip.Addr) bool { return slices.Contains(u.Facts.Addresses, a) }
	for _, n := range nodes {
		if n.ControlPlane && (n.Name == u.KubeletName() || n.Name == u.NodeName()) && slices.ContainsFunc(n.Addresses, isOwn) {
			return n.Name
		}
	}
	return ""
}

// RunsWorker reports whether the running k0s has a kubelet.
func (u *Update) RunsWorker() bool {
	return u.Controller == nil || (&k0s.Status{Args: u.Service.Args}).EnablesWorker()
}

// RunningNodeName returns the Node name of the running k0s.
func (u *Update) RunningNodeName() string {
	return cmp.Or((&config.HostEntry{InstallFlags: u.Service.Args}).NodeName(), u.Name())
}

// restrictedLabel matches labels that a kubelet can't have set, whatever its host says about its flags.
var restrictedLabel = regexp.MustCompile(`(^|\.)node-(restriction|role)\.kubernetes\.io/`)

// startupTaint matches taints that an agent removes once it runs, such as node.cilium.io/agent-not-ready. On a running
// Node, they could evict all pods.
var startupTaint = regexp.MustCompile(`/(agent-not-ready|not-ready|unregistered|uninitialized)$`)

// compareNode returns what has to change on a host's Node. It only removes what the host's flags had until now, so the
// labels and taints of others stay.
func compareNode(host *Update, n kube.Node) *NodeUpdate {
	previous, wanted := registrationOf(host.Service.Args), registrationOf(host.Install.Args())
	removed, added := registrationOf(nil), registrationOf(nil)
	var labels, taints []string
	for _, key := range slices.Sorted(maps.Keys(n.Labels)) {
		value, wasSet := previous.labels[key]
		_, stays := wanted.labels[key]
		if wasSet && !stays && value == n.Labels[key] && !restrictedLabel.MatchString(key) {
			removed.labels[key] = n.Labels[key]
			labels = append(labels, "- "+key)
		}
	}
	for _, key := range slices.Sorted(maps.Keys(wanted.labels)) {
		current, found := n.Labels[key]
		if found && current == wanted.labels[key] {
			continue
		}
		if found {
			removed.labels[key] = current
		}
		added.labels[key] = wanted.labels[key]
		labels = append(labels, "+ "+key+"="+host.Entry.ShowFlag("labels", wanted.labels[key]))
	}
	for _, t := range n.Taints {
		if !hasTaint(wanted.taints, t) && (replaces(wanted.taints, t) || hasTaint(previous.taints, t)) {
			removed.taints = append(removed.taints, t)
			taints = append(taints, "- "+t.Key+":"+string(t.Effect))
		}
	}
	for _, t := range wanted.taints {
		if !hasTaint(slices.Concat(n.Taints, added.taints), t) && !startupTaint.MatchString(t.Key) {
			added.taints = append(added.taints, t)
			text := t.ToString()
			if text != k0s.ControlPlaneTaint { // that one isn't from the cluster file
				text = host.Entry.ShowFlag("taints", text)
			}
			taints = append(taints, "+ "+text)
		}
	}
	changes := append(changesOf("labels", labels), changesOf("taints", taints)...)
	return &NodeUpdate{Name: n.Name, Host: host, Changes: changes, removed: removed, added: added}
}

// replaces reports whether the list has a taint with the same key and effect. A Node can only have one of them.
func replaces(list []corev1.Taint, t corev1.Taint) bool {
	return slices.ContainsFunc(list, func(other corev1.Taint) bool { return other.MatchTaint(&t) })
}

func hasTaint(list []corev1.Taint, t corev1.Taint) bool {
	return slices.ContainsFunc(list, func(other corev1.Taint) bool { return other.MatchTaint(&t) && other.Value == t.Value })
}

// Apply makes the changes on a Node.
func (u *NodeUpdate) Apply(n *corev1.Node) { exchange(n, u.removed, u.added) }

// Revert reverts Apply, for a host that keeps its previous flags.
func (u *NodeUpdate) Revert(n *corev1.Node) { exchange(n, u.added, u.removed) }

// exchange replaces some of a Node's labels and taints with others.
func exchange(n *corev1.Node, from, to registration) {
	if n.Labels == nil {
		n.Labels = map[string]string{}
	}
	maps.DeleteFunc(n.Labels, func(key, value string) bool {
		outdated, found := from.labels[key]
		return found && value == outdated
	})
	maps.Copy(n.Labels, to.labels)
	n.Spec.Taints = append(slices.DeleteFunc(n.Spec.Taints, func(t corev1.Taint) bool {
		return hasTaint(from.taints, t) || replaces(to.taints, t)
	}), to.taints...)
}

// Evicts reports whether the Node gets a taint that evicts running pods.
func (u *NodeUpdate) Evicts() bool {
	return slices.ContainsFunc(u.Changes, func(c Change) bool {
		return strings.HasPrefix(c.Text, "+") && strings.HasSuffix(c.Text, ":"+string(corev1.TaintEffectNoExecute))
	})
}
