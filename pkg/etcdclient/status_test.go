package etcdclient

import (
	"slices"
	"testing"

	"github.com/kubectl-ha/kubectl-ha/pkg/etcd"
)

func TestSplitAlarms(t *testing.T) {
	alarms, others := splitAlarms([]string{
		"memberID:10276657743932975437 alarm:NOSPACE ", "etcdserver: no leader", "memberID:7 alarm:CORRUPT", "memberID:x alarm:CORRUPT",
	})
	if want := []etcd.Alarm{{Member: 10276657743932975437, Type: etcd.NoSpace}, {Member: 7, Type: etcd.Corrupt}}; !slices.Equal(alarms, want) {
		t.Errorf("alarms %v", alarms)
	}
	if want := []string{"etcdserver: no leader", "memberID:x alarm:CORRUPT"}; !slices.Equal(others, want) {
		t.Errorf("others %q", others)
	}
}
