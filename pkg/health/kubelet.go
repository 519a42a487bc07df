package health

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
)

// Probes says which kubelets of ready Nodes an API server can use.
type Probes struct {
	Passed  int     `json:",omitempty"`
	Failed  []Probe `json:",omitempty"`
	NoAgent bool    `json:",omitempty"` // no konnectivity agent is connected to it
}

// Probe is why an API server can't use a Node's kubelet.
type Probe struct{ Node, Text string }

// KubeletExpired reports whether the client certificate of a host's kubelet has expired. A kubelet renews it with the
// certificate itself, so only before that.
func (s *Snapshot) KubeletExpired(h Host) bool {
	return h.Kubelet.Node != "" && h.Kubelet.Expires.Before(s.Now())
}

// ControllerLacksNode reports whether a controller's kubelet runs, but its Node has been deleted.
func (s *Snapshot) ControllerLacksNode(c Controller) bool {
	_, hasNode := s.NodeOf(c.Host)
	return c.Kubelet.Node != "" && c.Renamed == "" && c.Serving() && !c.Leaving && s.knowsNodes() && !hasNode
}

// WorkerLacksNode is like ControllerLacksNode. It's false if the kubelet may be registering with another cluster.
func (s *Snapshot) WorkerLacksNode(w Worker) bool {
	return w.Node == "" && w.Joined() && w.Starts() && !w.Bypasses && w.Renamed == "" && !w.Leaving && s.knowsNodes() &&
		s.Identity().HasCA(w.CA)
}

// knowsNodes is false for a prediction in which the API has just returned. Real objects include EtcdMembers.
func (s *Snapshot) knowsNodes() bool {
	return s.Objects != nil && s.Objects.Unknown == nil && len(s.Objects.EtcdMembers) > 0
}

// NodeRival returns who else may be using the Node in a worker's certificate, or "". Such a worker must not get a new
// certificate. It may be from before its host was replaced.
func (s *Snapshot) NodeRival(w Worker) string {
	d, name := &diagnosis{Snapshot: s}, cmp.Or(w.Kubelet.Node, w.Node)
	if name == "" {
		return ""
	}
	for _, other := range s.Workers {
		isOurs := other.CA == "" || other.CA == w.CA || s.Identity().HasCA(other.CA)
		if other.ID != w.ID && isOurs && (other.Kubelet.Node == name || other.Node == name) {
			return other.Target
		}
	}
	switch {
	case s.knowsNodes() && d.isControllerNode(name):
		return "a controller"
	case d.node(name).Ready && !s.HasRetiredKeys(w): // after a restore, that status is the backup's
		return "a kubelet that's ready"
	}
	return ""
}

func (d *diagnosis) expiredKubelet(h Host) Finding {
	when := Expiry(h.Kubelet.Expires.Sub(d.Now()))
	return finding(KubeletExpired, Problem, h.Name, "the kubelet's certificate has expired on "+theHosts).
		detail(fmt.Sprintf("On %s, it %s. A kubelet can only renew it before that.", h.Name, when)).
		fix(d.command("To give it a new one", "apply"))
}

// expiredOwnKubelet is a cause for a controller, because k0s ends if its kubelet can't start.
func (d *diagnosis) expiredOwnKubelet(c Controller) *Finding {
	if !d.KubeletExpired(c.Host) {
		return nil
	}
	return new(d.expiredKubelet(c.Host))
}

// lostCertificate has a fix in which the kubelet joins again. We can't issue a certificate, because only the previous one
// proves which Node belongs to a host.
func lostCertificate(h Host, rejoin Action) Finding {
	return finding(FileMissing, Problem, h.Name, "the kubelet can't start again on "+theHosts+", because its certificate is "+
		"missing or damaged").detail("If the kubelet has its own disk, first check that it's mounted.").
		fix(removeCredentials(h), rejoin)
}

func removeCredentials(h Host) Action {
	return runOn(h.Name, "To let it request new certificates", append([]string{"rm", "-f"}, h.Folders.KubeletFiles()...)...)
}

func (d *diagnosis) missingNode(h Host) Finding {
	return finding(NodeMissing, Problem, cmp.Or(h.Kubelet.Node, h.Name), "k0s runs on "+theHosts+", but there's no Node").
		detail("A kubelet only registers when it starts. Someone has deleted the Node, or a restore has.").
		fix(d.command("To register it again", "apply"))
}

// renamed returns the finding for a kubelet that can't use its certificate after its next start.
func renamed(h Host, severity Severity) Finding {
	f := finding(HostnameChanged, severity, h.Name, "the kubelet's Node is %s, but its host is now called %s", h.Kubelet.Node,
		h.Renamed)
	return f.detail("A Node can't be renamed, so the kubelet doesn't work once k0s has restarted.").
		fix(byHand("Change the hostname back, and keep cloud-init or DHCP from setting it."),
			byHand("If k0s has restarted since, restart it again."))
}

// How long it may take until the API servers can use a new Node's kubelet, and until one of k0s's pods is ready.
const (
	registrationTime = time.Minute
	podStartTime     = 2 * time.Minute
)

// checkNodeServices checks what runs on ready Nodes. That needs everything else, so it only applies without other problems.
func (d *diagnosis) checkNodeServices() {
	for _, check := range []func(){d.checkSystemPods, d.checkAgents, d.checkKubelets} {
		if len(d.findings.Of(Problem)) == 0 {
			check()
		}
	}
}

func (d *diagnosis) checkSystemPods() {
	var lines []string
	var first string
	for _, pod := range d.objects().FailingPods {
		couldRun := slices.ContainsFunc(d.Objects.Nodes, func(n kube.Node) bool {
			return n.Ready && !d.isExplained(n.Name) && (n.Name == pod.Node || pod.Node == "" && !n.Cordoned)
		})
		if couldRun && (pod.Crashing || d.Now().Sub(pod.Since) > podStartTime) {
			if lines = append(lines, fmt.Sprintf("%.300s", oneLine(pod.Problem))); first == "" {
				first = pod.Name
			}
		}
	}
	if len(lines) == 0 {
		return
	}
	f := finding(SystemPodDown, Problem, "", "some of k0s's own pods don't work").detail(firstLines(lines)).
		fix(byHand("Solve the cause."))
	if first != "" {
		f = f.otherwise(run("To see more about it", d.Selection.kubectl("-n", "kube-system", "describe", "pod", first)...))
	}
	d.findings.add(f)
}

// checkAgents checks konnectivity's agents. They need a Node, the load balancer, and all controllers.
func (d *diagnosis) checkAgents() {
	pods := d.Selection.kubectl("-n", "kube-system", "get", "pods", "-l", "k8s-app=konnectivity-agent")
	restart := d.Selection.kubectl("-n", "kube-system", "rollout", "restart", "daemonset", "konnectivity-agent")
	for _, c := range d.unexplained() {
		if !c.Kubelets.NoAgent {
			continue
		}
		d.findings.add(finding(NoAgents, Problem, c.Name, "no konnectivity agent is connected to "+theHosts).
			detail("So kubectl logs, kubectl exec and webhooks fail. After a controller has crashed, wait two minutes.").
			fix(byHand("Check that the agents' pods run, and that they can reach port 8132 of the load balancer."),
				byHand("Without a load balancer, they need nodeLocalLoadBalancing to reach every controller.")).
			otherwise(run("To see the pods", pods...), run("If they work", restart...)))
	}
}

// checkKubelets names the kubelets that an API server can't use, although their Nodes are ready.
func (d *diagnosis) checkKubelets() {
	byNode := func(a, b Probe) int { return strings.Compare(a.Node, b.Node) }
	for _, c := range d.unexplained() {
		for _, p := range slices.SortedFunc(slices.Values(c.Kubelets.Failed), byNode) {
			if d.isExplained(p.Node) || d.busy() || d.Now().Sub(d.node(p.Node).Created) < registrationTime {
				continue
			}
			f := finding(KubeletUnreachable, Problem, p.Node, "kubectl logs and kubectl exec fail for pods on "+theHosts).
				detail(fmt.Sprintf("The API server on %s can't use the kubelet of %s: %s", c.Name, p.Node, p.Text)).
				fix(byHand("Allow port 10250 in the firewall there, for the controllers and for pods."))
			if strings.Contains(p.Text, "tls:") || strings.Contains(p.Text, "x509:") {
				f = f.fix(byHand("The kubelet has no valid serving certificate. Restart k0s there, so that it requests one.")).
					otherwise(run("To see whether k0s approves that", d.Selection.kubectl("get", "csr")...))
			} else if c.Kubelets.Passed == 0 && slices.Contains(c.Components, "konnectivity-server") {
				f = f.otherwise(byHand("If that's allowed, konnectivity may have dead connections. Try again in a minute, " +
					"and then restart HAProxy on the load balancers that don't have the virtual address."))
			}
			d.findings.add(f)
		}
	}
}

// oneLine is for text from a kubelet. With lines of its own, that could look like a fix.
func oneLine(text string) string { return strings.Join(strings.Fields(text), " ") }
