package execute

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/kubectl-ha/kubectl-ha/pkg/haproxy"
	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
	"github.com/kubectl-ha/kubectl-ha/pkg/plan"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/controlplane"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/preflight"
)

// checkRemoval returns the problems that a check of a removal finds. The removal can be in a later stage.
func (e *Executor) checkRemoval(ctx context.Context, c plan.Check, stage plan.Stage) []error {
	l := e.removal(*stage.Removal)
	var err error
	switch c {
	case plan.ControllerCanBeReset:
		l.Backups, err = l.machine.K0s.OwnBackups(ctx)
		err = errors.Join(l.checkController(), l.machine.At(err))
	case plan.WorkerCanBeReset:
		node, _ := l.NodeIn(e.cp.State.Objects.Nodes)
		return append(preflight.Workers(ctx, l.cp, machine.Working([]*machine.Machine{l.machine})),
			machine.Problems(l.machine.At(checkWorker(l.machine, node.Responds())))...)
	case plan.TargetIsDown:
		err = l.checkDown(ctx)
	case plan.NodeCanBeDrained:
		_, err = l.drainNode("").Detail(ctx)
	case plan.BalancersCanDrain:
		l.lb.WarnOfDown()
		return append(l.lb.CheckRemoval(ctx, l.servers(), l.otherServers()),
			l.lb.CheckRunning(ctx, e.withReplaced(l.cp.ReservedServers, stage))...)
	case plan.SnapshotCanBeSaved:
		dir := filepath.Dir(l.Inputs.Removal.Snapshot)
		if info, failed := os.Stat(dir); failed != nil || !info.IsDir() {
			err = fmt.Errorf("the directory %s for the etcd snapshot doesn't exist: choose another file with --snapshot", dir)
		}
	case plan.EntryCanBeRemoved:
		if _, _, failed := l.editedFile(); failed != nil && l.options.EditFile {
			err = fmt.Errorf("%w, and use --edit-file=false", failed)
		}
	}
	return machine.Problems(err)
}

// checkController returns the problem with k0s on the controller's host, if there is one.
func (l *removal) checkController() error {
	m, c := l.controller, l.cp.Observed(l.controller)
	dataDir := m.Entry.DataDirOrDefault()
	switch {
	case m.Running() && m.Status().Vars.DataDir != "" && m.Status().Vars.DataDir != dataDir:
		return m.At(fmt.Errorf("k0s is running, but its data isn't in %s: change dataDir%s", dataDir,
			preflight.ToValue(m.Status().Vars.DataDir)))
	case m.Facts.Services[k0s.WorkerService] == "active":
		return fmt.Errorf("%s runs k0s as a worker, not as a controller: correct the host's role in the cluster file",
			m.Conn.Name())
	case (m.Installed() || c.CA != "" || c.EtcdData) && m.Facts.K0sPath == "" && !l.KeepData:
		return fmt.Errorf("%s has k0s data, but no k0s executable to reset it: install k0s at %s", m.Conn.Name(),
			k0s.DefaultBinary)
	}
	return nil
}

// checkWorker returns the problem with k0s on a worker's host, if there is one.
func checkWorker(m *machine.Machine, nodeResponds bool) error {
	switch {
	case m.Facts.EtcdData:
		return errors.New("it has the data of an etcd member: correct the host's role in the cluster file")
	case m.New && m.Active() && nodeResponds:
		return fmt.Errorf("k0s is running, but its data isn't in %s: set dataDir or --data-dir", m.Entry.DataDirOrDefault())
	}
	return m.CheckInstallation()
}

// checkDown returns an error if the API server of an unreachable controller responds.
func (l *removal) checkDown(ctx context.Context) error {
	why := cmp.Or(l.Doubt, "it isn't in the cluster file")
	if l.controller != nil && l.cp.Observed(l.controller).SSH != nil {
		why = l.cp.Observed(l.controller).SSH.Text
	}
	for _, address := range l.Addresses {
		if to := controlplane.APIServerAt(address, l.cp.File.LoadBalancer); machine.CompletesHandshake(ctx, l.cp.Seed.Conn, to) {
			return fmt.Errorf("%s can't be reached over SSH (%s), but its API server at %s is running, so k0s can't be "+
				"stopped: restore SSH access, or use --allow-unreachable and run `k0s stop` on it yourself", l.Name, why, to)
		}
	}
	return nil
}

// otherServers returns the servers of the other members. A replacement doesn't count, because the plan has yet to add
// it to the load balancer.
func (l *removal) otherServers() []haproxy.BackendServer {
	servers, _ := l.cp.MemberServers()
	replacement := l.cp.Find(l.Replacement)
	return slices.DeleteFunc(servers, func(s haproxy.BackendServer) bool {
		return slices.Contains(l.Addresses, s.Address) || replacement != nil && s.Address == replacement.Address
	})
}
