package simulator

import (
	"cmp"
	"net/netip"
	"slices"
	"time"

	"github.com/kubectl-ha/kubectl-ha/pkg/health"
	"github.com/kubectl-ha/kubectl-ha/pkg/plan"
)

// resetArea has ha reset. It's like the package hareset, and execute/reset*.go.
func resetArea() area {
	return area{
		commands: map[string]func(*run, []string) plan.Goal{"reset": (*run).resetGoal},
		execute:  (*run).executeReset,
		check:    (*run).checkReset,
		random: func(s *scenario, _ *cluster) []string {
			return pick(s, [][]string{{"reset"}, {"reset"}, {"reset", "--skip-backup"}, nil, nil, nil, nil, nil})
		},
	}
}

// lastBackup is the latest backup that ha reset has written.
type lastBackup struct {
	*backup
	taken time.Time
}

func (r *run) resetGoal(args []string) plan.Goal {
	r.connect(r.file.hosts()...)
	controllers := r.reachable(r.file.controllers)
	goal := plan.Reset{Began: r.now, SkipBackup: slices.Contains(args, "--skip-backup"), Backups: plan.Backups{
		Next: "next", OnHosts: slices.ContainsFunc(controllers, func(h *host) bool { return h.hasKept }),
	}}
	if b, ca := r.cluster.beforeReset, mainCA(controllers); b.backup != nil && (ca == "" || ca == b.ca) {
		goal.Backups.Earlier = plan.EarlierBackup{Path: b.name(), CA: b.signs(), Taken: b.taken}
	}
	r.complete = r.observeForReset
	return goal
}

func (r *run) observeForReset(s *health.Snapshot) {
	for i := range s.Controllers {
		s.Controllers[i].HasBinary = true
	}
	for i := range s.Workers {
		s.Workers[i].HasBinary = true
	}
}

func (r *run) executeReset(action plan.Action) error {
	onEach := func(what string, risk plan.Risk, change func(*host)) error {
		return r.each(r.hostsOf(action.Describe().Hosts), func(h *host) error { return r.dismantle(h, what, risk, change) })
	}
	switch a := action.(type) {
	case plan.TakeLastBackup:
		return r.takeLastBackup(a)
	case plan.StopHosts:
		return r.each(r.hostsOf(a.Hosts), func(h *host) error {
			return inOrder(
				func() error { return r.dismantle(h, "disable k0s", plan.Restarts, func(h *host) { h.enabled = false }) },
				func() error { return r.dismantle(h, "stop k0s", plan.Restarts, (*host).stop) })
		})
	case plan.RevokeSyncer, plan.RemoveCheckCertificate, plan.UninstallK0s:
		return r.each(r.hostsOf(a.Describe().Hosts), r.ask) // the world has no keys, certificates or binaries
	case plan.ReleaseAddress:
		return onEach("release the address", plan.NoRisk, func(h *host) { h.proxy.virtual, h.proxy.kept = netip.Addr{}, nil })
	case plan.RemoveBlock:
		return onEach("remove the block", plan.Restarts, func(h *host) { h.proxy = proxy{installed: h.proxy.installed} })
	case plan.DeleteHostBackups:
		return onEach("delete the kept data", plan.DeletesData, func(h *host) { h.kept, h.hasKept = 0, false })
	case plan.WipeWorkers, plan.WipeControllers:
		return inOrder(
			func() error { return onEach("reset k0s", plan.DeletesData, (*host).reset) },
			func() error { return onEach("delete /etc/k0s", plan.DeletesData, (*host).wipe) })
	}
	return errOtherArea
}

// dismantle is like change, for a user who has typed the cluster's name to give up its quorum and its data, also on
// hosts that are out of service. Instead of rules 1 and 2, takeLastBackup checks the backup.
func (r *run) dismantle(h *host, what string, risk plan.Risk, change func(*host)) error {
	if err := r.ask(h); err != nil {
		return err
	}
	r.tell("%s: %s", h, what)
	h.outOfService = false
	if r.checkTouch(h); risk > plan.NoRisk {
		r.checkAnnounced(h, risk, what)
	}
	r.destroy(h, func() { change(h) })
	r.elect()
	return nil
}

func (r *run) takeLastBackup(a plan.TakeLastBackup) error {
	if a.Skipped != "" {
		hasData := slices.ContainsFunc(r.controllers, func(h *host) bool { return r.inspected(h).data != nil })
		if hasData && a.Path == "" && !slices.Contains(r.line, "--skip-backup") {
			r.fail(keepsData, "the reset deletes etcd's data without any backup")
		}
		return nil
	}
	h := r.find(a.From.ID)
	if err := r.ask(h); err != nil || !h.etcdResponds || !h.ready {
		return cmp.Or(err, errNoAPI)
	}
	if missing := r.cluster.owed & r.seen.reachableWrites &^ h.data.writes; missing != 0 {
		r.fail(keepsData, "the last backup from %s lacks the writes %v", h, missing.numbers())
	}
	b := &backup{id: r.newID(), ca: h.ca, keys: h.keys, config: h.config, state: h.data.state}
	r.cluster.backups, r.cluster.beforeReset = with(r.cluster.backups, b), lastBackup{b, r.now}
	r.tell("%s: take %s", h, b.name())
	return nil
}

func (r *run) checkReset(c plan.Check) error {
	switch c {
	case plan.HostsCanBeReset, plan.BalancerFilesAreOurs, plan.ClusterHasItsName, plan.NothingStaysBehind:
		return nil // the world has nothing that could fail these
	}
	return errOtherArea
}
