package drift

import (
	"maps"
	"regexp"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"

	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
)

// NodeUpdate is what has to change in the labels and taints of a Node. That needs no restart.
type NodeUpdate struct {
	Name    string
	Host    *Update
	Changes []Change // for people

	former, wanted registration
}

// registration is the labels and taints in a host's flags.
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

// CompareNodes adds the Nodes whose labels or taints differ from their hosts' flags in the cluster file.
func (d *Drift) CompareNodes(nodes []kube.Node) {
	for _, u := range d.Hosts() {
		n := u.OwnNode(nodes)
		if n == nil || !u.Entry.RunsKubelet() {
			continue
		}
		update := &NodeUpdate{
			Name: n.Name, Host: u, former: registrationOf(u.Service.Args), wanted: registrationOf(u.Install.Args()),
		}
		node := &corev1.Node{Spec: corev1.NodeSpec{Taints: slices.Clone(n.Taints)}}
		node.Labels = maps.Clone(n.Labels)
		if update.Changes = update.Apply(node); len(update.Changes) > 0 {
			d.Nodes = append(d.Nodes, update)
		}
	}
}

// restrictedLabel matches labels that a kubelet can't have set, whatever its host says about its flags.
var restrictedLabel = regexp.MustCompile(`(^|\.)node-(restriction|role)\.kubernetes\.io/`)

// startupTaint matches taints that an agent removes once it runs, such as node.cilium.io/agent-not-ready. On a running
// Node, they could evict all pods.
var startupTaint = regexp.MustCompile(`/(agent-not-ready|not-ready|unregistered|uninitialized)$`)

// Apply changes a Node, and returns what it has changed. It only removes what the host's flags had until now, so the
// labels and taints of others stay.
func (u *NodeUpdate) Apply(n *corev1.Node) []Change {
	var labels, taints []string
	if n.Labels == nil {
		n.Labels = map[string]string{}
	}
	for _, key := range slices.Sorted(maps.Keys(n.Labels)) {
		former, wasSet := u.former.labels[key]
		_, stays := u.wanted.labels[key]
		if wasSet && !stays && former == n.Labels[key] && !restrictedLabel.MatchString(key) {
			delete(n.Labels, key)
			labels = append(labels, "- "+key)
		}
	}
	for _, key := range slices.Sorted(maps.Keys(u.wanted.labels)) {
		if current, found := n.Labels[key]; !found || current != u.wanted.labels[key] {
			n.Labels[key] = u.wanted.labels[key]
			labels = append(labels, "+ "+key+"="+u.Host.Entry.ShowFlag("labels", n.Labels[key]))
		}
	}
	n.Spec.Taints = slices.DeleteFunc(n.Spec.Taints, func(t corev1.Taint) bool {
		replaced := slices.ContainsFunc(u.wanted.taints, func(wanted corev1.Taint) bool { return wanted.MatchTaint(&t) })
		outdated := !hasTaint(u.wanted.taints, t) && (replaced || hasTaint(u.former.taints, t))
		if outdated {
			taints = append(taints, "- "+t.Key+":"+string(t.Effect))
		}
		return outdated
	})
	for _, t := range u.wanted.taints {
		if !hasTaint(n.Spec.Taints, t) && !startupTaint.MatchString(t.Key) {
			n.Spec.Taints = append(n.Spec.Taints, t)
			taints = append(taints, "+ "+u.Host.Entry.ShowFlag("taints", t.ToString()))
		}
	}
	return append(changesOf("labels", labels), changesOf("taints", taints)...)
}

func hasTaint(list []corev1.Taint, t corev1.Taint) bool {
	return slices.ContainsFunc(list, func(other corev1.Taint) bool { return other.MatchTaint(&t) && other.Value == t.Value })
}

// Revert reverts Apply, for a host that keeps its former flags.
func (u *NodeUpdate) Revert(n *corev1.Node) {
	(&NodeUpdate{Host: u.Host, former: u.wanted, wanted: u.former}).Apply(n)
}

// Evicts reports whether the Node gets a taint that evicts running pods.
func (u *NodeUpdate) Evicts() bool {
	return slices.ContainsFunc(u.Changes, func(c Change) bool {
		return strings.HasPrefix(c.Text, "+") && strings.HasSuffix(c.Text, ":"+string(corev1.TaintEffectNoExecute))
	})
}
