package health

import (
	"fmt"
	"slices"
	"strings"

	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
)

// This file is about a cluster whose keys are being replaced, or have been.

// HasRotated reports whether the cluster has ever had more than one CA.
func (s *Snapshot) HasRotated() bool {
	return slices.ContainsFunc(s.Controllers, func(c Controller) bool { return len(c.Keys.CAs) > 0 })
}

// keyHolders returns the controllers whose keys count. The others get those keys when they join.
func (s *Snapshot) keyHolders() []Controller {
	if !s.HasRotated() {
		return nil
	}
	id := s.Identity()
	return slices.DeleteFunc(slices.Clone(s.Controllers), func(c Controller) bool {
		return !c.EtcdData || !id.HasCA(c.CA) || s.Etcd.HasQuorum() && !slices.ContainsFunc(s.Etcd.Members, c.Runs)
	})
}

// PresentCA is like CA, but ignores the controllers that only have the cluster's previous keys.
func (s *Snapshot) PresentCA() string {
	if holders := s.keyHolders(); len(holders) > 0 {
		return holders[0].CA
	}
	return s.CA()
}

// SignsWith reports whether a controller signs with this CA.
func (s *Snapshot) SignsWith(ca string) bool {
	return ca != "" && ca == s.PresentCA() || slices.ContainsFunc(s.keyHolders(), func(c Controller) bool { return c.CA == ca })
}

// Accepts reports whether a controller accepts the certificates from this CA.
func (s *Snapshot) Accepts(ca string) bool {
	return s.SignsWith(ca) || slices.ContainsFunc(s.keyHolders(), func(c Controller) bool {
		return c.Keys.Overlaps() && c.Keys.Rotation.Other(c.CA).CA == ca
	})
}

// Retired reports whether a CA is one of the cluster's own that it no longer accepts.
func (s *Snapshot) Retired(ca string) bool {
	return s.HasRotated() && s.Identity().HasCA(ca) && !s.Accepts(ca)
}

// HasRetiredKeys reports whether a worker has missed a rotation or a restore. While the cluster had two CAs, its kubelet
// may have trusted one, and got a certificate from the other.
func (s *Snapshot) HasRetiredKeys(w Worker) bool {
	overlaps := func(c Controller) bool { return c.Keys.Overlaps() }
	return s.Retired(w.CA) || w.OtherIssuer && s.HasRotated() && s.SignsWith(w.CA) && !slices.ContainsFunc(s.keyHolders(), overlaps)
}

// Rotation returns the rotation that's in progress, or nil. How far it has come differs between controllers.
func (s *Snapshot) Rotation() *k0s.Rotation {
	for _, c := range s.keyHolders() {
		if c.Keys.Rotation != nil {
			return c.Keys.Rotation
		}
	}
	return nil
}

// RotationFinishes reports whether it's too late to go back, because ha rotate finish has begun.
func (s *Snapshot) RotationFinishes() bool { return s.rotationAwaits(k0s.RotateFinish) }

// RotationAborts reports whether ha rotate abort has begun to drop the new keys.
func (s *Snapshot) RotationAborts() bool { return s.rotationAwaits(k0s.RotateAbort) }

func (s *Snapshot) rotationAwaits(command string) bool {
	return slices.ContainsFunc(s.keyHolders(), func(c Controller) bool { return unfinishedRotation(c) == command })
}

// rotates reports whether ha rotate has something left to do.
func (s *Snapshot) rotates() bool {
	return s.Rotation() != nil || s.RotationFinishes() || s.RotationAborts()
}

// unfinishedRotation returns the subcommand of ha rotate that continues from a controller's state.
func unfinishedRotation(c Controller) string {
	switch r := c.Keys.Rotation; {
	case c.Keys.CleansUp != "":
		return c.Keys.CleansUp
	case r != nil && r.KeyUse == k0s.KeyUse{Signs: r.New.CA, Trust: k0s.TrustEnded}:
		return k0s.RotateFinish
	case r != nil && r.Trust == k0s.TrustEnded:
		return k0s.RotateAbort
	}
	return k0s.RotateStart
}

// KubeletNeeds reports whether a host's kubelet has yet to change to a CA. The first CA is the one in its kubeconfig.
func (s *Snapshot) KubeletNeeds(h Host, own, ca string) bool {
	n, _ := s.NodeOf(h)
	return own != "" && (own != ca || h.OtherIssuer || h.PreviousKey || n.AwaitsRestart)
}

// WorkerIsAvailable reports whether a command may restart k0s on a worker. Someone may be working on one that's stopped.
func (s *Snapshot) WorkerIsAvailable(w Worker) bool {
	return w.SSH == nil && w.Starts() && !s.WorkerOutOfService(w)
}

// Outdated is what stops working, or may do so, once the controllers only trust one set of keys.
type Outdated struct {
	Pods     []kube.OutdatedPod
	Secrets  []string // with tokens
	Hosts    []Host   // workers and load balancers
	Unlisted []string // Nodes that aren't in the cluster file
}

// Outdated returns what may still depend on the other set of the rotation.
func (s *Snapshot) Outdated(kept k0s.KeySet) Outdated {
	var o Outdated
	for _, w := range s.Workers {
		if w.SSH != nil || s.KubeletNeeds(w.Host, w.CA, kept.CA) {
			o.Hosts = append(o.Hosts, w.Host)
		}
	}
	if s.Endpoint != nil {
		for _, b := range s.Endpoint.Balancers {
			if b.SSH != nil {
				o.Hosts = append(o.Hosts, b.Host)
			}
		}
	}
	if s.Objects == nil {
		return o
	}
	r := s.Rotation()
	for _, secret := range s.Objects.TokenSecrets {
		if secret.Key == r.Other(kept.CA).TokenKey || secret.Key == "" && kept == r.New {
			o.Secrets = append(o.Secrets, secret.Name)
		}
	}
	if o.Unlisted = s.UnlistedNodes(); kept == r.New {
		o.Pods = slices.DeleteFunc(slices.Clone(s.Objects.OutdatedPods), func(p kube.OutdatedPod) bool {
			_, hasNode := s.NodeOf(Host{Node: p.Node})
			return !hasNode // Kubernetes soon deletes the pods of a removed Node
		})
	}
	return o
}

// String returns a line for each kind of thing, with its fix. It's empty if there's nothing.
func (o Outdated) String() string {
	var pods, hosts, lines []string
	for _, p := range o.Pods {
		pods = append(pods, p.String())
	}
	for _, h := range o.Hosts {
		hosts = append(hosts, h.Name)
	}
	add := func(format string, names []string) {
		if len(names) > 0 {
			lines = append(lines, fmt.Sprintf(format, List(names)))
		}
	}
	add("Pods that started before the new CA was published: %s. Restart them.", pods)
	add("Secrets with a token from the retired key: %s. Create them again, and hand out their new tokens.", o.Secrets)
	add("Hosts that are down, or don't have the keys yet: %s. Bring them back.", hosts)
	add("Nodes that aren't in the cluster file: %s. Add their hosts to it.", o.Unlisted)
	return strings.Join(lines, "\n")
}

// rotationRows shows how far a rotation has come, and what's next.
func (d *diagnosis) rotationRows() []Row {
	r := d.Rotation()
	if !d.rotates() {
		return nil
	}
	row := Row{ID: "keys", Title: "Keys"}
	rotate := func(purpose string, args ...string) Action { return d.command(purpose, "rotate", args...) }
	f := finding(Rotation, Warning, "", "the rotation of the keys has stopped halfway")
	switch {
	case d.RotationFinishes():
		row.Summary, f = "rotating; dropping the old keys", f.fix(rotate("To continue", k0s.RotateFinish))
	case d.RotationAborts():
		row.Summary, f = "rotating; dropping the new keys", f.fix(rotate("To continue", k0s.RotateAbort))
	case !d.hasSwitched(r):
		row.Summary = "rotating; the old keys are still in use"
		f = f.fix(rotate("To continue", k0s.RotateStart)).otherwise(rotate("To go back instead", k0s.RotateAbort))
	default:
		row.Summary, f = "rotating; the new keys are in use, and the old ones still work", d.overlap(d.Outdated(r.New))
	}
	if !d.busy() && len(d.findings.With(Rotation)) == 0 {
		row.add(f)
	}
	return []Row{row}
}

// hasSwitched reports whether ha rotate start has nothing left to do.
func (d *diagnosis) hasSwitched(r *k0s.Rotation) bool {
	return !slices.ContainsFunc(d.keyHolders(), func(c Controller) bool {
		return c.CA != r.New.CA || !c.Keys.Overlaps() || c.Keys.Rotation.Pending || d.KubeletNeeds(c.Host, c.KubeletCA, r.New.CA)
	})
}

func (d *diagnosis) overlap(o Outdated) Finding {
	f := finding(Rotation, Warning, "", "the old keys still work, because their rotation hasn't finished")
	if d.Selection.File == "" { // the ConfigMap lists no workers
		o.Unlisted = nil
	}
	finish := []string{k0s.RotateFinish}
	if len(o.Pods) > 0 {
		finish = append(finish, "--restart-workloads")
	}
	f = f.fix(d.command("Once all users have a new kubeconfig", "rotate", finish...))
	if o.String() == "" {
		return f
	}
	return f.detail("These would stop working when it does:\n" + o.String()).
		otherwise(d.command("To accept that they stop working", "rotate", k0s.RotateFinish, "--allow-outdated"))
}

// unfinishedKeys explains a controller on which k0s may have only a part of its next keys.
func (d *diagnosis) unfinishedKeys(c Controller) *Finding {
	if r := c.Keys.Rotation; r == nil || !r.Pending || !c.EtcdData || !c.Installed() || c.Starts() && !c.Crashing || d.busy() {
		return nil
	}
	return new(finding(Rotation, Problem, c.Name, "kubectl ha rotate has stopped while it changed the keys on "+theHosts).
		detail(logged(c)).fix(d.command("To continue", "rotate", unfinishedRotation(c))))
}

func (d *diagnosis) retiredKubelet(h Host) Finding {
	if h.Kubelet.Node == "" && d.lacksNode(h) {
		return finding(KubeletOutdated, Problem, h.Name, "the kubelet has retired keys and no Node on "+theHosts).
			detail("Nothing proves which Node it had, so it has to join again. It keeps its data.\n"+
				"Only let it join if you trust the host. With a join token, it can get a certificate for any Node.").
			fix(removeCredentials(h), d.command("", "apply"))
	}
	return finding(KubeletOutdated, Problem, h.Name, "the kubelet has a CA that the cluster no longer uses on "+theHosts).
		detail("It has missed a rotation of the keys, or a restore. It keeps its pods and data.").
		fix(d.command("To give it the present one", "apply"))
}
