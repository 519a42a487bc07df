package execute

import (
	"testing"

	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine/machinetest"
)

func TestBackupIsNotInADeletedDirectory(t *testing.T) {
	hosts := machinetest.New(t, machinetest.ClusterFile).Machines()
	for _, c := range []struct {
		directory, hostname string
		refused             bool
	}{
		{"/var/lib/kubectl-ha/backups", "cp1", true},
		{"/var/lib/k0s", "w1", true},
		{"/var/lib/k0s-files", "cp1", false},
		{"/var/lib/k0s", "laptop", false},
	} {
		if err := checkDirectory(c.directory, c.hostname, hosts); (err != nil) != c.refused {
			t.Errorf("%s on %s: got %v", c.directory, c.hostname, err)
		}
	}
}
