package plan

import (
	"testing"
	"time"

	"github.com/kubectl-ha/kubectl-ha/pkg/etcd"
	"github.com/kubectl-ha/kubectl-ha/pkg/health"
	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
)

var restoreGoal = Restore{
	Backup:     Backup{CA: draftCA, Snapshot: []byte{1}, Origin: "The backup is from staging.\n"},
	Began:      time.Date(2026, 1, 2, 15, 4, 5, 0, time.UTC),
	PoweredOff: []string{"cp4"},
}

// markRestored gives cp1 the checkpoint of a restore that only has its last stage left.
func (d draft) markRestored(ago time.Duration) *k0s.Checkpoint {
	d.cp(1).Unfinished.Checkpoint = &k0s.Checkpoint{Backup: []byte{1}, Restored: restoreGoal.Began.Add(-ago)}
	return d.cp(1).Unfinished.Checkpoint
}

func restoreCases() goalCases {
	replaces := func(names string) []string { return []string{"keep-data", "affects(" + names + ")", "restore-backup"} }
	onlySetsUp := []string{"join(", "delete-checkpoints(cp1)", "!restore-backup", "!check-restored"}
	return goalCases{
		"in place": {3, 0, nil, []string{
			string(RolesMatch), string(OriginalIsGone), string(HostsCanRejoin), string(WorkersUseOurServers),
			"unpack-backup(cp1)", "save-backup(",
			"stop-all(cp1 cp2 cp3)", "keep-data", "affects(cp1 cp2 cp3)", "change-version", "restore-backup(cp1)",
			"stage 2", "restore-files", "install-service(cp1)", "start-first(cp1)", "check-restored", "end-operations",
			"restart-workers(w1)", "stage 3", "join(cp2 cp3)", "delete-checkpoints(cp1)", "!reset", "!detach-load-balancers",
		}},
		"on new hosts": {0, 3, nil, []string{
			string(OriginalIsGone), "hooks-before(cp1)", "install-k0s(cp1)", "restore-backup(cp1)", "stage 3",
			"hooks-before(cp2 cp3 w1)", "join(cp2 cp3)", "join-workers(w1)", "!stop-all", "!save-backup",
		}},
		"k0s is stopped": {1, 1, func(d draft) { d.stop(1) }, append(replaces("cp1"), "!save-backup")},

		"interrupted":            {1, 2, func(d draft) { d.markRestored(time.Minute) }, onlySetsUp},
		"another one has joined": {2, 1, func(d draft) { d.markRestored(time.Minute) }, onlySetsUp},
		"k0s has never started": {3, 0, func(d draft) { d.runUntil(restoreGoal, "restore-backup") },
			[]string{"install-service(cp1)", "check-restored", "!restore-backup"}},
		"its own steps are left": {1, 1, func(d draft) { d.markRestored(24 * time.Hour).Restoring = true },
			[]string{"check-restored", "!restore-backup", "!install-service"}},
		"it's in use since": {1, 1, func(d draft) { d.markRestored(24 * time.Hour) }, replaces("cp1")},
		"another backup":    {1, 1, func(d draft) { d.markRestored(time.Minute).Backup = []byte{2} }, replaces("cp1")},
		"another one has run instead": {2, 0, func(d draft) { d.stop(1); d.markRestored(0).Restoring = true },
			replaces("cp1 cp2")},
		"another one was started by hand": {2, 0, func(d draft) {
			d.markRestored(0)
			d.changeView(func(v *etcd.View) { v.Status.Cluster++ }, 2)
		}, replaces("cp1 cp2")},
		"another one was reset after it joined": {2, 0, func(d draft) { d.markRestored(0); d.reinstall(2) }, replaces("cp1")},

		"another cluster":             {1, 0, func(d draft) { d.cp(1).CA = "other" }, []string{"refuse", "cp1", "staging"}},
		"a worker of another cluster": {1, 0, func(d draft) { d.Workers[0].CA = "other" }, []string{"refuse", "w1", "staging"}},
		"data without a CA":           {1, 1, func(d draft) { d.cp(2).EtcdData = true }, []string{"refuse: cp2"}},
		"k0s runs without a CA":       {0, 2, func(d draft) { d.cp(2).Service = "active" }, []string{"refuse: cp2"}},
		"an unreachable controller":   {3, 0, func(d draft) { d.powerOff(3) }, []string{"refuse: cp3: no route", "delete its entry"}},
		"an unreachable load balancer": {3, 0, func(d draft) { d.Endpoint.Balancers[0].SSH = noRoute("lb1") },
			[]string{"refuse: lb1: no route"}},

		"a member that the file lacks": {3, 0, func(d draft) { d.powerOff(3); d.cp(3).Listed = false; d.stop(1, 2) },
			[]string{"refuse", "--powered-off=cp3"}},
		"that member is powered off": {4, 0, func(d draft) { d.powerOff(4); d.cp(4).Listed = false; d.stop(1, 2, 3) },
			replaces("cp1 cp2 cp3")},
		"a controller of the original, which has no quorum": {1, 2, func(d draft) {
			c := d.cp(2)
			c.CA, c.EtcdData = draftCA, true
			c.Stored = &etcd.View{Status: etcd.Status{ID: 0xc2, Cluster: 2}, Members: []etcd.Member{draftMember(2), draftMember(9)}}
		}, []string{"refuse", "--powered-off=cp9"}},
		"that member responds": {4, 0, func(d draft) { d.cp(4).Listed = false }, []string{"refuse: the etcd member cp4"}},
		"only old files list that member": {3, 0, func(d draft) {
			d.changeView(func(v *etcd.View) { v.Status.Index, v.Members = 101, v.Members[:2] }, 1)
			d.stop(1, 2, 3)
			d.Controllers = d.Controllers[:2]
		}, replaces("cp1 cp2")},

		"a controller is out of service": {3, 0, func(d draft) {
			d.Objects.EtcdMembers = []kube.EtcdMember{{Name: "cp2", DrainedBy: health.MaintenanceMark}}
		}, []string{"refuse: cp2 is out of service"}},
		"a load balancer is out of service": {3, 0, func(d draft) {
			d.Objects.Maintenance.Balancers = map[string]string{"10.10.4.10": health.MaintenanceMark}
		}, []string{"refuse: 10.10.4.10 is out of service"}},
		"a worker is out of service": {3, 0, func(d draft) { d.Objects.Nodes[0].DrainedBy = health.MaintenanceMark }, []string{
			"ignored(w1)", "stage 2", "ignored(w1)", "replace-marks()\n  affects(w1)", "stage 3", "ignored(w1)", "!restart-workers",
		}},
		"a worker is stopped": {3, 0, func(d draft) { d.Workers[0].Service = "inactive" },
			[]string{"replace-marks()\n  affects(w1)", "!join-workers"}},
		"a worker is stopped, and so is the API": {1, 0, func(d draft) {
			d.stop(1)
			d.Workers[0].Service = "inactive"
		}, []string{"stage 2", "ignored(w1)", "replace-marks()\n  affects(w1)", "!restart-workers"}},
		"an unreachable worker isn't in the backup": {1, 1, func(d draft) {
			d.markRestored(0)
			d.powerOffWorker()
			d.Objects.Nodes = nil
		}, []string{"incomplete: w1: no route", "ignored(w1)", "join(cp2)"}},
		"the restored controller has a new address": {1, 0, func(d draft) {
			d.markRestored(0).Restoring = true
			d.crash(1)
			d.renumber(1)
		}, replaces("cp1")},
		"only one API server has started": {3, 0, func(d draft) { d.cp(1).Running, d.cp(2).Running = false, false },
			[]string{"save-backup(cp3)"}},
		"only a member that's behind could take a backup": {3, 0, func(d draft) {
			d.changeView(func(v *etcd.View) { v.Status.Applied++ }, 1)
			d.splitNetwork()
			d.cp(1).Running = false
		}, []string{"!save-backup"}},
		"a rerun may have the original's workers in its file": {1, 0, func(d draft) { d.markRestored(0).Restoring = true },
			[]string{string(WorkersUseOurServers), "restart-workers(w1)"}},
		"a worker stays out of service while the restored API is down": {1, 0, func(d draft) {
			d.markRestored(0).OutOfService = []string{d.Workers[0].Target}
			d.stop(1)
			d.cp(1).Unfinished.Hooks, d.Workers[0].Unfinished.Hooks = true, true
		}, []string{"ignored(w1)", "hooks-after(cp1)"}},
	}
}

func TestRestorePlan(t *testing.T) { restoreCases().run(t, restoreGoal) }

func TestRestoredCopyDetachesTheLoadBalancersOfItsOriginal(t *testing.T) {
	goal := restoreGoal
	goal.Backup.NewAddress = true
	goalCases{"a copy": {0, 1, nil, []string{"detach-load-balancers", "configure-load-balancer"}}}.run(t, goal)
}

// The hour in which a restore can continue only begins with its last stage.
func TestRestoreContinuesARunFromYesterday(t *testing.T) {
	yesterday := restoreGoal
	yesterday.Began = restoreGoal.Began.Add(-24 * time.Hour)
	goalCases{"after its data was restored": {3, 0, func(d draft) { d.runUntil(yesterday, "restore-backup") },
		[]string{"check-restored", "stage 2", "join(cp2 cp3)", "!restore-backup"}}}.run(t, restoreGoal)
}
