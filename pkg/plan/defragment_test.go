package plan

import (
	"testing"

	"github.com/kubectl-ha/kubectl-ha/pkg/health"
)

func TestOfflineDefrag(t *testing.T) {
	goalCases{
		"the leader comes last":          withServers(nil, "defragment(cp2 cp3 cp1)", "affects(cp2 cp3 cp1)", "verify"),
		"a member is down":               withServers(func(d draft) { d.stop(2) }, "refuse:", "cp2"),
		"etcd is full":                   withServers(func(d draft) { d.fillEtcd(0) }, "refuse:"),
		"the manifests differ":           withServers(draft.splitManifests, "refuse:", "app/own.yaml"),
		"a controller is in maintenance": withServers(func(d draft) { d.markAs("cp3", health.MaintenanceMark) }, "refuse: cp3"),
	}.run(t, OfflineDefrag{})
}
