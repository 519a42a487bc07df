package plan

import (
	"testing"
	"time"

	"github.com/kubectl-ha/kubectl-ha/pkg/health"
	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
)

// rotatedTo returns a case in which ha rotate start has come as far as an action, followed by another change.
func rotatedTo(id string, change func(draft), want ...string) goalCase {
	return withDrift(func(d draft) {
		d.runUntil(StartRotation{}, id)
		if change != nil {
			change(d)
		}
	}, want...)
}

// rotated returns a case in which ha rotate start has succeeded.
func rotated(change func(draft), want ...string) goalCase {
	return rotatedTo("switch-kubelets", change, want...)
}

func (d draft) loseWorker() { d.Workers[0].SSH, d.Workers[0].CA = noRoute("w1"), "" }

func havePods(pods ...kube.OutdatedPod) func(draft) {
	return func(d draft) { d.Objects.OutdatedPods = pods }
}

var (
	webPod   = kube.OutdatedPod{Namespace: "shop", Name: "web", Node: "w1", Owner: "a ReplicaSet"}
	cachePod = kube.OutdatedPod{Namespace: "shop", Name: "cache", Node: "w1", Owner: "a StatefulSet", LocalData: true}
	barePod  = kube.OutdatedPod{Namespace: "shop", Name: "bare", Node: "w1"}
)

func TestStartRotation(t *testing.T) {
	goalCases{
		"from the beginning": withDrift(nil, "save-backup", "create-keys(cp1)", "copy-keys(cp2 cp3)", "trust-keys(cp2 cp3 cp1)",
			"restart-early-pods", "switch-keys(cp2 cp3 cp1)", "issue-certificate", "switch-kubelets(w1)", "!drop-keys"),
		"a worker is down":     withDrift(draft.loseWorker, "switch-keys", "incomplete", "!switch-kubelets"),
		"a controller is down": withDrift(func(d draft) { d.stop(2) }, "refuse", "!create-keys"),
		"a wrong clock":        withDrift(func(d draft) { d.cp(2).ClockOffset = time.Hour }, "refuse", "clock", "!create-keys"),
		"nothing is left":      rotated(nil, "!trust-keys", "!switch-keys", "!switch-kubelets"),
		"a kubelet has yet to restart": rotated(func(d draft) { d.Objects.Nodes[0].AwaitsRestart = true },
			"switch-kubelets(w1)"),
		"interrupted while two controllers were stopped": rotatedTo("trust-keys", func(d draft) {
			for _, n := range []int{2, 3} {
				d.cp(n).Keys = d.cp(n).Keys.Using(k0s.KeyUse{Signs: d.Rotation().New.CA, Trust: k0s.TrustsBoth}, true)
				d.stop(n)
			}
		}, "revive-keys(cp2 cp3)", "resume-keys(cp2 cp3)", "switch-keys(cp1)"),
		"a controller has joined by hand": rotated(func(d draft) { d.cp(3).Keys = k0s.Keys{} },
			"copy-keys(cp3)", "trust-keys(cp3)", "!switch-keys"),
		"finish has begun": rotated(func(d draft) { d.runUntil(FinishRotation{}, "drop-keys") }, "refuse", "rotate finish"),
	}.run(t, StartRotation{})
	goalCases{"other flags": rotated(nil, "refuse", "rotate abort")}.run(t, StartRotation{Encrypts: true})
}

func TestFinishRotation(t *testing.T) {
	goalCases{
		"no rotation":             withDrift(nil, "nothing"),
		"start hasn't":            rotatedTo("trust-keys", nil, "refuse", "rotate start"),
		"nothing is outdated":     rotated(nil, "drop-keys(cp2 cp3 cp1)", "delete-join-tokens", "verify-revoked", "delete-keys", "save-backup"),
		"the kubelets are due":    rotatedTo("reconnect", nil, "switch-kubelets(w1)", "stage 2", "drop-keys"),
		"an old pod":              rotated(havePods(webPod), "refuse", "shop/web", "--restart-workloads"),
		"a worker is down":        rotated(draft.loseWorker, "refuse", "w1"),
		"a pod of a removed Node": rotated(havePods(kube.OutdatedPod{Name: "proxy", Node: "w9"}), "drop-keys"),
		"right after start":       rotated(nil, "verify-balancer-keys", "await-tokens", "drop-keys"),
		"a kubelet has kept its key": rotated(func(d draft) { d.Workers[0].PreviousKey = true },
			"switch-kubelets(w1)", "stage 2", "drop-keys"),
		"an old token": rotated(func(d draft) { d.Objects.TokenSecrets = []kube.TokenSecret{{Name: "ci/deployer"}} },
			"refuse", "ci/deployer"),
		"an unlisted Node": rotated(func(d draft) { d.Objects.Nodes = append(d.Objects.Nodes, kube.Node{Name: "w9"}) },
			"refuse", "w9"),
		"interrupted, and a worker is down": rotated(func(d draft) {
			d.runUntil(FinishRotation{}, "drop-keys")
			d.loseWorker()
		}, "warn", "w1", "verify-revoked"),
		"interrupted before the backup": rotated(func(d draft) { d.runUntil(FinishRotation{}, "delete-keys") },
			"save-backup", "!drop-keys"),
	}.run(t, FinishRotation{})
	goalCases{
		"an old pod":      rotated(havePods(webPod), "restart-workloads", "affects(shop/web)", "drop-keys"),
		"an emptyDir":     rotated(havePods(webPod, cachePod), "refuse", "shop/cache", "--delete-emptydir-data"),
		"it has no owner": rotated(havePods(barePod), "refuse", "shop/bare"),
	}.run(t, FinishRotation{RestartWorkloads: true})
	goalCases{"a worker is down": rotated(draft.loseWorker, "warn", "w1", "drop-keys")}.run(t, FinishRotation{AllowOutdated: true})
}

func TestAbortRotation(t *testing.T) {
	goalCases{
		"no rotation":       withDrift(nil, "nothing"),
		"before a restart":  rotatedTo("create-keys", nil, "delete-keys", "!drop-keys", "!trust-keys"),
		"before the switch": rotatedTo("trust-keys", nil, "drop-keys(cp2 cp3 cp1)", "!switch-"),
		"interrupted while it deleted the keys": rotated(func(d draft) {
			d.runUntil(AbortRotation{}, "drop-keys")
			d.cp(1).Keys = k0s.Keys{CleansUp: k0s.RotateAbort}.With(d.cp(1).Keys.CAs...)
		}, "delete-keys", "!drop-keys"),
		"after start":      rotated(nil, "switch-keys", "switch-kubelets(w1)", "drop-keys", "!delete-join-tokens"),
		"finish has begun": rotated(func(d draft) { d.runUntil(FinishRotation{}, "drop-keys") }, "refuse", "rotate finish"),
		"interrupted before the last controller went back": rotatedTo("trust-keys", func(d draft) {
			c := d.cp(1)
			c.Keys, c.CA = c.Keys.Using(c.Keys.Rotation.KeyUse, true), d.Rotation().New.CA
		}, "resume-keys(cp1)", "reconnect", "verify-balancer-keys", "await-tokens", "drop-keys", "!switch-keys"),
	}.run(t, AbortRotation{})
	goalCases{"a load balancer may be down": rotated(nil, "drop-keys", "!verify-balancer-keys")}.run(t, AbortRotation{AllowOutdated: true})
}

func TestMaintenanceAfterAnInterruptedChangeOfKeys(t *testing.T) {
	goalCases{"k0s is stopped": rotatedTo("trust-keys", func(d draft) {
		d.cp(3).Keys = d.cp(3).Keys.Using(d.Rotation().KeyUse, true)
		d.stop(3)
		d.markAs("cp3", health.MaintenanceMark)
	}, "incomplete: cp3", "unmark", "!put-back")}.run(t, EndMaintenance{Host: "cp3"})
}

func TestRepairOfAWorkerThatHasMissedARotation(t *testing.T) {
	missed := func(change func(draft), want ...string) goalCase {
		return rotated(func(d draft) {
			d.runUntil(FinishRotation{}, "delete-keys")
			d.Workers[0].CA = draftCA
			d.Workers[0].Kubelet = kube.NodeCertificate{Node: "w1", Expires: d.Taken.Add(health.RenewBefore)}
			change(d)
		}, want...)
	}
	cases := goalCases{
		"its own Node":        missed(func(draft) {}, "stop-kubelets(w1)", "renew-kubelets(w1)", "restart-kubelets(w1)"),
		"another host's Node": missed(func(d draft) { d.Workers[0].NodeUnlisted = true }, "incomplete", "hostname: w1", "!renew-kubelets"),
		"a controller's Node": missed(func(d draft) { d.Workers[0].Kubelet.Node = "cp1" }, "incomplete", "!renew-kubelets"),
		"only its certificate is retired": missed(func(d draft) {
			w := &d.Workers[0]
			w.CA, w.OtherIssuer, w.Kubelet = d.PresentCA(), true, kube.NodeCertificate{}
		}, "renew-kubelets(w1)"),
	}
	cases.run(t, Apply{})
	cases.run(t, Init{})
	goalCases{
		"it was in maintenance": missed(func(d draft) { d.markAs("w1", health.MaintenanceMark) }, "incomplete: w1", "unmark", "!put-back"),
	}.run(t, EndMaintenance{Host: "w1"})
}
