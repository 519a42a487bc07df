package simulator

import (
	"cmp"
	"errors"
	"net/netip"
	"slices"
	"strconv"

	"github.com/kubectl-ha/kubectl-ha/pkg/health"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
	"github.com/kubectl-ha/kubectl-ha/pkg/plan"
)

// restoreArea has ha recover --from-backup. It's like execute/restore*.go.
func restoreArea() area {
	return area{
		commands: map[string]func(*run, []string) plan.Goal{"recover --from-backup": (*run).restoreGoal},
		execute:  (*run).executeRestore,
		check:    (*run).checkRestore,
		random: func(s *scenario, c *cluster) []string {
			if len(c.backups) == 0 {
				return nil
			}
			return restoreCommand(pick(s, c.backups))
		},
	}
}

func (b *backup) name() string { return "backup" + strconv.FormatUint(b.id, 10) }

func (b *backup) signs() string { return cmp.Or(b.keys.signs, b.ca) }

func restoreCommand(b *backup) []string { return []string{"recover", "--from-backup", b.name()} }

func (r *run) restoreGoal(args []string) plan.Goal {
	r.backup = first(r.cluster.backups, func(b *backup) bool { return b.name() == args[1] })
	goal := plan.Restore{Began: r.now, Backup: plan.Backup{
		CA: r.backup.signs(), Keys: r.backup.keys.record, Snapshot: []byte(r.backup.name()),
		NewAddress: r.backup.address() != r.file.address && !slices.Contains(r.file.controllers[:1], r.at(r.backup.address())),
	}}
	// A host in the file only needs this if its member is left at a previous address, where nothing runs.
	isGone := func(h *host) bool { return h.lost || h.data == nil || slices.Contains(r.file.controllers, h) }
	for _, h := range filter(r.hosts, func(h *host) bool { return h.owner == r.cluster && isGone(h) }) {
		goal.PoweredOff = append(goal.PoweredOff, h.name)
	}
	return goal
}

// address is where clients have reached the backup's cluster.
func (b *backup) address() netip.Addr {
	return first([]netip.Addr{b.config.external, b.config.virtual, b.config.address}, netip.Addr.IsValid)
}

func (r *run) executeRestore(action plan.Action) error {
	switch a := action.(type) {
	case plan.StageVersion, plan.ChangeVersion, plan.RestoreFiles:
		return r.ask(r.seed) // all hosts have the backup's version and files
	case plan.UnpackBackup:
		r.cluster.restoring = r.backup
		return r.change(r.seed, "unpack the backup", func() { r.seed.used = true })
	case plan.BackUpPresent:
		return r.visit(a)
	case plan.RestoreData:
		return r.restoreData(r.seed, a)
	case plan.InstallService:
		return r.install(r.seed, false)
	case plan.VerifyRestore:
		s, err := r.read()
		if err != nil {
			return err
		}
		return problemIf(s.restored != r.backup.id, "%s runs with other data than the backup's", r.seed)
	case plan.EndOperations:
		return r.write("delete the Lease", func(s *state) { s.lease = nil })
	case plan.DetachBalancers:
		return r.write("delete the syncer and the ConfigMap", func(s *state) { s.syncer, s.saved = nil, saved{} })
	case plan.ReplaceMarks:
		return r.replaceMarks(r.hostsOf(a.OutOfService))
	case plan.RestartWorkers:
		return r.eachWorker(r.hostsOf(a.Hosts), r.restartWithoutNode)
	}
	return errOtherArea
}

// restoreData places the database last, like k0s.Instance.Restore.
func (r *run) restoreData(h *host, a plan.RestoreData) error {
	r.changedData = true
	c := r.configFor(h)
	if err := inOrder(
		func() error { return r.change(h, "write k0s.yaml", func() { h.config = c }) },
		func() error {
			return r.change(h, "restore the keys", func() {
				h.receiveKeys(r.backup.ca, r.backup.signs())
				h.keys.record, h.keys.partial = a.Keys, false
			})
		},
		func() error { return r.ask(h) },
	); err != nil || h.data != nil {
		return errors.Join(err, problemIf(h.data != nil, "%s has etcd data", h))
	}
	r.cluster.owed, r.cluster.ca = r.backup.state.writes, r.backup.ca
	r.changeNow(h, "restore the data, with a checkpoint", func() {
		h.data = r.newData(h, r.backup.state)
		h.data.restored = r.backup.id
		h.writeCheckpoint(a.Checkpoint)
	})
	return nil
}

func (r *run) replaceMarks(outOfService []*host) error {
	return r.write("replace the marks", func(s *state) {
		s.maintenance = kube.Maintenance{}
		for _, o := range s.etcdMembers {
			s.etcdMembers = changed(s.etcdMembers, o.host, func(o *object) { o.mark = "" })
		}
		for _, o := range s.nodes {
			s.nodes = changed(s.nodes, o.host, func(o *object) {
				if o.mark = ""; slices.Contains(outOfService, o.host) {
					o.mark = health.MaintenanceMark
				}
				o.cordoned = o.mark != ""
			})
		}
	})
}

func (r *run) restartWithoutNode(h *host) error {
	s, err := r.read()
	if err != nil || !r.inspected(h).running || objectOf(s.nodes, h).host != nil {
		return err
	}
	return r.change(h, "restart k0s", h.restart)
}

func (r *run) checkRestore(c plan.Check) error {
	switch c {
	case plan.BackupFitsHosts, plan.SeedHasRoom, plan.BalancersAcceptHosts, plan.HostsCanRejoin:
		return nil // the world has nothing that could fail these
	case plan.OriginalIsGone:
		return errors.Join(checkEach(r.file.balancers, r.checkRunsNoOther), r.checkOriginalIsSilent())
	}
	return errOtherArea
}

func (r *run) checkOriginalIsSilent() error {
	if slices.ContainsFunc(r.controllers, func(h *host) bool { return h.data != nil && h.running }) {
		return nil
	}
	addresses := []netip.Addr{r.clientAddress()}
	if r.backup.address() == r.clientAddress() {
		addresses = append(addresses, r.backup.config.address)
	}
	for _, h := range r.workers {
		addresses = append(addresses, h.server)
	}
	return checkEach(addresses, func(address netip.Addr) error {
		if api := r.route(usersNetwork, address); api != nil && (api.ca == r.backup.ca || address == r.clientAddress()) {
			return errors.New(stillRuns(api))
		}
		return nil
	})
}

// stillRuns stands for the errors that tell the user to power off a controller from before a restore.
func stillRuns(h *host) string { return "another controller still runs at " + h.address.String() + ":" }
