package update

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/kubectl-ha/kubectl-ha/pkg/config"
	"github.com/kubectl-ha/kubectl-ha/pkg/host"
	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/controlplane"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/drift"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine/machinetest"
)

func newWorker(name string) *drift.Update {
	return &drift.Update{
		Machine:   &machine.Machine{Entry: &config.HostEntry{Role: config.RoleWorker}, Facts: &host.Facts{Hostname: name}},
		Installed: drift.Installed{Service: k0s.Service{Version: "v1.35.6+k0s.0", Args: []string{"k0s", "worker"}}},
		Changes:   make([]drift.Change, 1),
	}
}

func TestCheckChanges(t *testing.T) {
	rollBack := func(to, previous string) func(*drift.Update) {
		return func(u *drift.Update) {
			u.Upgrade, u.Service.Interrupted, u.Service.PreviousVersion = to, true, previous
		}
	}
	for name, c := range map[string]struct {
		change  func(*drift.Update)
		refused string
	}{
		"next minor version":      {func(u *drift.Update) { u.Upgrade = "v1.36.3+k0s.2" }, ""},
		"skipped minor version":   {func(u *drift.Update) { u.Upgrade = "v1.37.0+k0s.0" }, ""},
		"skipped on a controller": {func(u *drift.Update) { u.Upgrade, u.Controller = "v1.37.0+k0s.0", &controlplane.Controller{} }, "v1.36"},
		"downgrade":               {func(u *drift.Update) { u.Upgrade = "v1.35.5+k0s.0" }, "downgrade"},
		"newer than the API":      {func(u *drift.Update) { u.Upgrade, u.APIVersion = "v1.35.5+k0s.0", "v1.35.5+k0s.0" }, ""},
		"upgrade taken back":      {rollBack("v1.35.5+k0s.0", "v1.35.5+k0s.0"), ""},
		"back to another version": {rollBack("v1.35.4+k0s.0", "v1.35.5+k0s.0"), "downgrade"},
		"etcd can't go back":      {rollBack("v1.35.5+k0s.0", ""), "downgrade"},
		"pod network":             {func(u *drift.Update) { u.Fields = []config.Change{{Path: "spec.network.podCIDR"}} }, "podCIDR"},
		"kubelet's directory":     {func(u *drift.Update) { u.Install.KubeletRootDir = "/data" }, "kubeletRootDir"},
		"name of the Node":        {func(u *drift.Update) { u.Entry.Hostname = "other" }, "renamed"},
		"path of k0s":             {func(u *drift.Update) { u.Moved = []config.Change{{Path: "k0sInstallPath"}} }, "reset: true"},
		"role": {func(u *drift.Update) {
			u.Controller, u.Service.Args = &controlplane.Controller{}, []string{"--enable-worker=true"}
		}, ""},
	} {
		u := newWorker("w1")
		c.change(u)
		if err := errors.Join(checkVersion(u), checkImmutable(u)); (err == nil) != (c.refused == "") || !strings.Contains(fmt.Sprint(err), c.refused) {
			t.Errorf("%s: got %v", name, err)
		}
	}
}

func TestInBatches(t *testing.T) {
	for name, c := range map[string]struct {
		workers         int
		skipped, broken string
		want            []int // sizes of the batches
	}{
		"few workers":               {3, "", "", []int{1, 1, 1}},
		"many workers":              {200, "", "", []int{1, 20, 20, 20, 20, 20, 20, 20, 20, 20, 19}},
		"wrong setting":             {200, "", "w0", []int{1}},
		"it only fails later":       {200, "", "w5", []int{1, 20}},
		"the first one isn't tried": {200, "w0", "w1", []int{1, 1}},
	} {
		var workers []*drift.Update
		for i := range c.workers {
			workers = append(workers, newWorker(fmt.Sprint("w", i)))
		}
		var sizes []int
		err := inBatches(workers, max(1, c.workers/10), func(batch []*drift.Update) (err error) {
			sizes = append(sizes, len(batch))
			for _, u := range batch {
				switch u.Name() {
				case c.skipped:
					u.Problem = machinetest.ErrBroken
				case c.broken:
					err = machinetest.ErrBroken
				}
			}
			return err
		})
		if !slices.Equal(sizes, c.want) || (err == nil) != (c.broken == "") {
			t.Errorf("%s: got %v, %v", name, sizes, err)
		}
	}
}

func TestInterruptedWorkersHaveTheirOwnBatches(t *testing.T) {
	workers := []*drift.Update{newWorker("a"), newWorker("b"), newWorker("c"), newWorker("d")}
	workers[1].Service.Interrupted, workers[2].Service.Interrupted = true, true
	var got string
	err := inBatches(workers, 3, func(batch []*drift.Update) error {
		for _, u := range batch {
			got += u.Name()
		}
		got += ";"
		return nil
	})
	if err != nil || got != "b;c;ad;" {
		t.Errorf("got %s, %v", got, err)
	}
}

func TestQuotaIn(t *testing.T) {
	for setting, want := range map[string]int64{
		`quota-backend-bytes: "67108864"`: 64 << 20, `quota-backend-bytes: 8589934592`: 8 << 30, ``: 2 << 30,
	} {
		file, err := config.ParseObject([]byte("spec: {storage: {etcd: {extraArgs: {" + setting + "}}}}"))
		if err != nil {
			t.Fatal(err)
		}
		if got := quotaIn(config.Object{}.WithFieldsOf(file, quotaFields()...)); got != want {
			t.Errorf("%s: got %d", setting, got)
		}
	}
}
