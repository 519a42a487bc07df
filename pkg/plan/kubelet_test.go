package plan

import (
	"testing"
	"time"

	"github.com/kubectl-ha/kubectl-ha/pkg/health"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
)

// certify gives a host's kubelet a certificate for a Node.
func (d draft) certify(h *health.Host, node string, left time.Duration) {
	h.Kubelet = kube.NodeCertificate{Node: node, Expires: d.Taken.Add(left)}
}

// expireWorker lets the certificate of w1 expire.
func (d draft) expireWorker() {
	d.certify(&d.Workers[0].Host, "w1", -time.Hour)
	d.Objects.Nodes[0].Ready = false
}

func (d draft) damage(n int) {
	d.crash(n)
	d.cp(n).LastError = "failed to open database"
}

func TestApplyRepairsHostsInPlace(t *testing.T) {
	withObjects := func(change func(draft), want ...string) goalCase {
		return withDrift(both(draft.addObjects, change), want...)
	}
	goalCases{
		"a worker's Node was deleted": withObjects(func(d draft) { d.Workers[0].Node, d.Objects.Nodes = "", nil },
			"restart-kubelets(w1)", "await-nodes(w1)", "verify()", "!renew-kubelets", "!incomplete"),
		"a controller's Node was deleted": withObjects(func(d draft) {
			d.cp(2).Node, d.Objects.Nodes = "cp2", d.Objects.Nodes[:1]
			d.certify(&d.cp(2).Host, "cp2", time.Hour)
		}, "restart-kubelets(cp2)", "!restart-controllers"),
		"a worker's certificate has expired": withObjects(draft.expireWorker,
			"renew-kubelets(w1)", "restart-kubelets(w1)", "!reset(", "!incomplete"),
		"and k0s is stopped there": withObjects(both(draft.expireWorker, func(d draft) { d.Workers[0].Service = "inactive" }),
			"renew-kubelets(w1)", "join-workers(w1)", "!restart-kubelets"),
		"and it's for a controller's Node": withObjects(func(d draft) { d.certify(&d.Workers[0].Host, "cp1", -time.Hour) },
			"incomplete", "!renew-kubelets"),
		"and it's for another worker's Node": withObjects(both(draft.expireWorker, func(d draft) {
			d.addWorker()
			d.certify(&d.Workers[1].Host, "w1", time.Hour)
		}), "incomplete", "!renew-kubelets"),
		"and a host that isn't in the file uses its Node": withObjects(func(d draft) { d.certify(&d.Workers[0].Host, "w1", -time.Hour) },
			"incomplete", "!renew-kubelets"),
		"and it's from another cluster": withObjects(both(draft.expireWorker, func(d draft) { d.Workers[0].CA = "another CA" }),
			"refuse", "!renew-kubelets"),
		"and it's in maintenance": withObjects(both(draft.expireWorker, func(d draft) { d.Objects.Nodes[0].DrainedBy = health.MaintenanceMark }),
			"!renew-kubelets"),
		"all controllers were off for a year": withDrift(func(d draft) {
			d.crash(1, 2, 3)
			for n := 1; n <= 3; n++ {
				d.certify(&d.cp(n).Host, d.cp(n).Name, -time.Hour)
			}
		}, "renew-kubelets(cp1 cp2 cp3)", "await-controllers(cp1 cp2 cp3)"),

		"a member's data is damaged":      withObjects(func(d draft) { d.damage(2) }, "drop-member(cp2)", "join(cp2)", "!reset(", "!refuse"),
		"its data is already moved aside": withObjects(func(d draft) { d.stop(2); dropData(d.cp(2)) }, "drop-member(cp2)", "join(cp2)"),
		"its member is already removed": withObjects(func(d draft) { d.damage(2); d.runUntil(Apply{}, "drop-member") },
			"join(cp2)", "!drop-member"),
		"the quorum is lost, too":            withObjects(func(d draft) { d.damage(2); d.powerOff(3) }, "refuse", "!drop-member"),
		"etcd has failed for another reason": withObjects(func(d draft) { d.crash(2) }, "!drop-member"),
	}.run(t, Apply{})
}
