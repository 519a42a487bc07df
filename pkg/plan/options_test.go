package plan

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/kubectl-ha/kubectl-ha/pkg/health"
)

func TestBatchSizeFollowsTheOptions(t *testing.T) {
	for _, c := range []struct{ workers, percent, most, want int }{
		{0, 0, 0, 1}, {35, 0, 0, 3}, {3, 10, 0, 1}, {9, 50, 0, 4}, {9, 100, 0, 9}, {9, 100, 2, 2},
	} {
		s := &health.Snapshot{Options: health.Options{WorkerPercent: c.percent, MaxWorkers: c.most}}
		if got := batchSize(s, c.workers); got != c.want {
			t.Errorf("%+v: got %d", c, got)
		}
	}
}

func TestOnlyATaintThatEvictsIsAConsequence(t *testing.T) {
	for taint, want := range map[string]bool{"": false, "a=b:NoSchedule": false, "a=b:NoExecute": true} {
		d := healthyDraft(3, 0)
		d.changeVersion()
		d.Options.Taint, d.Workers[0].Drift.Running = taint, true
		got := fmt.Sprint(Make(d.Snapshot, Apply{}).Consequences())
		if strings.Contains(got, "The taint "+taint+" evicts pods from w1") != want || taintFor(d.Snapshot, true) != "" {
			t.Errorf("%q: got %s", taint, got)
		}
	}
}

func TestManifestsAreInTheLastStage(t *testing.T) {
	for manifests, goal := range map[Action]Goal{NewManifests: Init{}, Manifests: Apply{}} {
		for _, has := range []bool{false, true} {
			d := healthyDraft(3, 0)
			d.changeVersion()
			d.Options.HasManifests = has
			p := Make(d.Snapshot, goal)
			for i, stage := range p {
				if slices.Contains(stage.Actions, manifests) != (has && i == len(p)-1) {
					t.Errorf("%T, %t: got %s", goal, has, outlinePlan(p))
				}
			}
		}
	}
}
