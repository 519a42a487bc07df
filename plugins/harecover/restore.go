package harecover

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/kubectl-ha/kubectl-ha/pkg/config"
	"github.com/kubectl-ha/kubectl-ha/pkg/etcd"
	"github.com/kubectl-ha/kubectl-ha/pkg/health"
	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
	"github.com/kubectl-ha/kubectl-ha/pkg/shell"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/backup"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/cli"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/controlplane"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/operation"
)

// restoration makes a control plane serve the data of a backup.
type restoration struct {
	backup *backup.File
	began  time.Time // of the run that restores the data

	config   config.Object // k0s.yaml for the first controller
	binaries *binaries
	files    []hostFiles
	// replaced are the controllers whose etcd data makes way for the backup.
	replaced []*controlplane.Controller
	// restored is set if an interrupted run has already restored this backup. k0s may be running with that data.
	restored bool
	// outOfService has the SSH addresses of the workers that were marked as out of service before the restore.
	outOfService []string
	// unknownNodes joined after the backup, and aren't in the cluster file. restartWorkers sets them.
	unknownNodes []string
}

// restore restores the backup on the first controller. The steps of ha-init then set up everything else.
func (o *Options) restore(ctx context.Context) error {
	if err := o.CheckConfirmed("--replace-cluster", o.ReplaceCluster); err != nil {
		return err
	}
	stdin := backup.TakeInput(o.FromBackup, &o.IOStreams)
	// A broken control plane is the usual reason for a restore. Only the restored one is worth waiting for.
	usual := o.NotAwaited
	o.NotAwaited = func(health.Controller) bool { return true }
	op, err := o.Connect(ctx, commandName)
	o.NotAwaited = usual
	if err != nil {
		return err
	}
	defer op.Close()
	cp := op.ControlPlane
	file, err := backup.Open(ctx, o.FromBackup, stdin, cp)
	if err != nil {
		return err
	}
	defer file.Close()
	r := &restoration{backup: file, began: o.now()}
	if err := op.Preflight(ctx, r.check(ctx, op, o.KeepVersion, o.PoweredOff)); err != nil {
		return err
	}
	r.warnOfWorkloads(op)
	steps := restoreSteps(op, r)
	cp.Seed.MarkRestored(file.Fingerprint, r.config) // so that no step creates a new cluster
	if o.DryRun != "none" && len(r.replaced) > 0 {
		cp.Seed.MarkStopped() // so that the plan shows its start
	}
	err = op.Repair(ctx, steps, func(ctx context.Context, confirmer *cli.Confirmer) error {
		counts, err := r.compare(ctx, op)
		if err != nil {
			return err
		}
		return op.Settings.Report.Prompt(func() error { return r.confirm(ctx, confirmer, op, counts, o.ReplaceCluster) })
	})
	switch {
	case err != nil:
		return err
	case o.DryRun == "none":
		err = op.Continue(ctx, func(ctx context.Context, op *operation.Operation) error { return o.complete(ctx, op, r) })
		return errors.Join(err, o.failedWorkers(op.Workers))
	case len(r.replaced) > 0:
		fmt.Fprintln(o.Out, "Then the other controllers join again. No host is reset.")
		return nil
	}
	fmt.Fprintln(o.Out, "Then it sets up the load balancer and the other hosts, like kubectl ha-init:")
	cp.Seed.New = false
	return o.setUp(ctx, op)
}

// warnOfWorkloads names what k0s may delete after the restore, although it's in the backup.
func (r *restoration) warnOfWorkloads(op *operation.Operation) {
	op.WarnOfWorkloads()
	if r.backup.K0s == "" && !r.restored && len(op.ControlPlane.KeptFlags()) == 0 {
		op.Settings.Report.Warn("the backup doesn't say whether its cluster had dynamic configuration: if so, first set " +
			"spec.k0s.dynamicConfig, or k0s uninstalls the Helm releases that the backup's k0s.yaml lacks")
	}
}

// complete sets up the other hosts, and prints the outcome.
func (o *Options) complete(ctx context.Context, op *operation.Operation, r *restoration) error {
	cp := op.ControlPlane
	if err := o.setUp(ctx, op); err != nil {
		return fmt.Errorf("%s runs the restored control plane, but setting up the other hosts failed: %w", cp.Seed.Name(), err)
	}
	r.summary(o.Out)
	fmt.Fprint(o.Out, cp.RollbackHint(ctx, controlplane.BeforeRestore, o.WithClusterFlags(commandName)))
	printKept(o.Out, keptData(ctx, cp.Controllers()))
	return nil
}

// failedWorkers returns an error for the workers that the restore has continued without. A rerun would restore the
// backup again, so the fix is another command.
func (o *Options) failedWorkers(workers []*machine.Machine) error {
	var errs []error
	for _, m := range workers {
		if m.Part == machine.Failed {
			errs = append(errs, fmt.Errorf("%w: fix that, restart k0s there, and run `%s`", m.Problem,
				o.WithClusterFlags("kubectl ha-update")))
		}
	}
	return errors.Join(errs...)
}

// summary says what the restore has taken back, and what it hasn't.
func (r *restoration) summary(out io.Writer) {
	fmt.Fprintf(out, "Restored the backup from %s.\n", r.backup.Taken.Local().Format(time.DateTime))
	fmt.Fprintln(out, "Only the API's objects went back. The data in volumes, resources outside the cluster, and newer "+
		"files in k0s's manifests folder didn't.")
	if len(r.unknownNodes) > 0 {
		fmt.Fprintf(out, "These Nodes joined after the backup. To register them again, restart k0s on them: %s\n",
			strings.Join(r.unknownNodes, ", "))
	}
	if b := r.binaries; b.inFile != "" && !k0s.SameVersion(b.inFile, b.version) {
		fmt.Fprintf(out, "The cluster runs k0s %s. Write that in spec.k0s.version, or kubectl ha-update installs %s.\n",
			b.version, b.inFile)
	}
}

// compare starts the backup beside the running control plane, and returns the inventories of both. The result is empty
// if that isn't possible. A broken control plane says nothing about the backup, because its binaries may be the cause.
func (r *restoration) compare(ctx context.Context, op *operation.Operation) ([][]kube.Count, error) {
	m := op.ControlPlane.Seed
	if len(r.replaced) == 0 || !m.Seen.Serving() || k0s.Older(m.Facts.K0sVersion, r.backup.K0s) {
		return nil, nil
	}
	op.Settings.Report.Info(fmt.Sprintf("verifying the backup of %s from %s on %s", r.backup.Address(),
		r.backup.Taken.Local().Format(time.DateTime), m.Name()))
	encryption := r.backup.Encryption()
	if path := r.config.EncryptionConfig(); encryption == nil && path != "" { // then the host's own stays
		encryption, _ = m.Conn.ReadFile(ctx, path) // without it, the Secrets are unreadable
	}
	then, err := r.backup.Try(ctx, op.Settings, m.Machine, encryption)
	if errors.Is(err, k0s.ErrNoRoom) {
		op.Settings.Report.Warn(fmt.Sprintf("the backup isn't verified: %v", err))
		return nil, nil
	}
	if err != nil {
		return nil, cli.Refuse("%w\nTo restore it anyway, run `k0s stop` on all controllers first", err)
	}
	var now []kube.Count
	if api, err := m.API(ctx); err == nil {
		now, _ = api.Inventory(ctx) // a wrong key may be the reason for the restore
	}
	if now == nil {
		return [][]kube.Count{then}, nil
	}
	return [][]kube.Count{then, now}, nil
}

// confirm says whose backup it is and what happens, and asks for confirmation. To replace a cluster's data, the user
// has to type its name, unless that's in confirmed.
func (r *restoration) confirm(ctx context.Context, confirmer *cli.Confirmer, op *operation.Operation,
	counts [][]kube.Count, confirmed string) error {
	cp := op.ControlPlane
	out, name := confirmer.Out, cp.File.Cluster.Name
	fmt.Fprint(out, r.backup.Origin())
	if len(counts) > 0 {
		backup.PrintCounts(out, []string{"BACKUP", "NOW"}[:len(counts)], counts...)
	}
	for _, line := range slices.Concat(r.binaries.describe(), describeFiles(r.files), r.describeMaintenance(op)) {
		fmt.Fprintln(out, line)
	}
	if r.restored {
		fmt.Fprintf(out, "An interrupted run has restored it on %s. Changes since then stay.\n", cp.Seed.Name())
	}
	fmt.Fprintf(out, "The control plane at %s will serve this data.\n", cp.File.LoadBalancer.Address)
	switch {
	case confirmed != "": // restore has compared it
		return nil
	case r.restored:
		return confirmer.Confirm(ctx, "Finish that restore?", "rerun with --yes")
	case len(r.replaced) == 0:
		return confirmer.Confirm(ctx, "Restore it on "+cp.Seed.Name()+"?", "rerun with --yes")
	}
	fmt.Fprintln(out, "This undoes every change since the backup, and stops the API for a short time. The controllers "+
		"keep a copy of their data.")
	return confirmer.ConfirmName(ctx, fmt.Sprintf("Type %s to replace the data of this cluster:", name), name,
		"rerun with --replace-cluster="+shell.Word(name))
}

// check returns the reasons why the backup can't be restored on these hosts. It also chooses the first controller, and
// plans the configuration, the files and the k0s version.
func (r *restoration) check(ctx context.Context, op *operation.Operation, keepVersion bool,
	poweredOff []string) []error {
	cp := op.ControlPlane
	if problems := append(cp.Problems(), op.LoadBalancer.Problems()...); len(problems) > 0 {
		return problems
	}
	r.chooseSeed(cp, op.Snapshot.Etcd)
	if err := r.checkOrigin(op); err != nil { // the advice of other checks would be for the wrong cluster
		return []error{err}
	}
	problems := slices.Concat(r.planMaintenance(op), op.CheckHosts(), r.checkData(cp), r.checkMembers(op, poweredOff))
	if len(problems) > 0 {
		return problems
	}
	r.config, _ = cp.WithAddresses(restoredSettings(r.backup, cp.File), cp.Seed)
	cp.Seed.New = !cp.Seed.Installed() // an interrupted run may have only restored the CA
	r.binaries, problems = planBinaries(ctx, op, r.backup, keepVersion)
	var err error
	r.files, err = planFiles(ctx, cp, r.backup)
	if !r.restored {
		err = errors.Join(err, cp.Seed.At(cp.Seed.K0s.CheckRestore(ctx, r.backup.Backup)))
	}
	return slices.Concat(problems, machine.Problems(err), r.checkGone(ctx, op), r.checkRejoin(ctx, op))
}

// restoredSettings returns the backup's k0s.yaml. If the control plane gets another address, the cluster file decides
// how clients reach it. Otherwise, a copy would send its pods and workers to the original, or take its virtual address.
func restoredSettings(from *backup.File, file *config.File) config.Object {
	if config.SameAddress(from.Address(), file.LoadBalancer.Address) {
		return from.Settings
	}
	fields := []string{"spec.network.controlPlaneLoadBalancing", "spec.network.nodeLocalLoadBalancing"}
	if file.LoadBalancer.Internal() { // otherwise, ControlPlane.WithAddresses replaces it
		fields = append(fields, "spec.api.externalAddress")
	}
	return from.Settings.WithFieldsOf(file.Cluster.K0s.Config, fields...)
}

// checkRejoin returns what would stop the run halfway, before the other hosts use the restored control plane.
func (r *restoration) checkRejoin(ctx context.Context, op *operation.Operation) []error {
	cp := op.ControlPlane
	if len(r.replaced) == 0 {
		if op.LoadBalancer.Configured() { // its servers can still look healthy, and only change after the restore
			return nil
		}
		return op.LoadBalancer.Check(ctx, cp.Addresses(), cp.AllServers) // ha-reset restores hand-written sections
	}
	noSpace := machine.Each(ctx, r.replaced, cp.Parallel, func(ctx context.Context, m *controlplane.Controller) error {
		return m.K0s.CheckCopy(ctx)
	})
	return slices.Concat(machine.Problems(noSpace), operation.CheckWorkers(ctx, cp, op.Workers),
		op.LoadBalancer.Check(ctx, cp.Addresses(), nil))
}

// chooseSeed finds out whether the run continues an interrupted one. Otherwise, all etcd data is replaced.
func (r *restoration) chooseSeed(cp *controlplane.ControlPlane, state etcd.State) {
	withData := machine.Filter(cp.Controllers(), func(m *controlplane.Controller) bool { return m.EtcdData })
	i := slices.IndexFunc(withData, r.continues)
	// The others can only have joined a controller that runs. If someone has started k0s on them instead, each has
	// created an empty etcd cluster.
	split := i >= 0 && len(withData) > 1 && !withData[i].Starts() || state.Split()
	// A host that was reset after it joined can't join again, and etcd may need it for the quorum.
	wasReset := func(m *controlplane.Controller) bool { return !m.Starts() && m.Seen.LostData(state.Members) }
	if i < 0 || split || slices.ContainsFunc(cp.Controllers(), wasReset) {
		r.replaced = withData
		return
	}
	r.restored, r.began = true, withData[i].Checkpoint.Began
	cp.SetSeed(withData[i])
}

// resumeWithin is how long a rerun continues a restore that only has the steps of ha-init left. Later, the cluster is
// probably in use, and the user expects the backup's data.
const resumeWithin = time.Hour

// continues reports whether the host's data comes from an interrupted restore of this backup.
func (r *restoration) continues(m *controlplane.Controller) bool {
	return m.Checkpoint != nil && m.CA == r.backup.Fingerprint && bytes.Equal(m.Checkpoint.Backup, r.backup.Snapshot.SHA256) &&
		(m.Checkpoint.Restoring || r.began.Sub(m.Checkpoint.Began).Abs() < resumeWithin)
}

// checkOrigin returns an error if hosts belong to another cluster than the backup. Usually, it's the wrong backup.
func (r *restoration) checkOrigin(op *operation.Operation) error {
	var names []string
	for _, m := range slices.Concat(op.ControlPlane.Machines(), op.Workers) {
		if m.BelongsToCluster() && m.CA != r.backup.Fingerprint {
			names = append(names, m.Entry.Conn.String())
		}
	}
	if len(names) == 0 {
		return nil
	}
	return fmt.Errorf("these hosts don't belong to the backup's cluster: %s\n%sUse another backup, or other hosts in "+
		"the cluster file", health.List(names), r.backup.Origin())
}

// checkData returns an error for each controller that has data of an unknown cluster.
func (r *restoration) checkData(cp *controlplane.ControlPlane) []error {
	var problems []error
	for _, m := range cp.Controllers() {
		used := m.EtcdData || m.Starts() && !r.restored // otherwise, it may be joining
		if used && !m.BelongsToCluster() || m.Facts.Services[k0s.WorkerService] == "active" {
			problems = append(problems, m.At(fmt.Errorf("k0s has run there, but not as a controller of the backup's "+
				"cluster with its data in %s: correct the cluster file", m.Entry.DataDirOrDefault())))
		}
	}
	if len(problems) > 0 || len(r.replaced) == 0 {
		return problems
	}
	return cp.CheckEveryHost(cp.File.LoadBalancer) // a rehearsal has the same CA, but another address
}

// checkMembers returns an error for each etcd member that the restore couldn't stop, unless the user has confirmed that
// it's powered off. It would keep the present data.
func (r *restoration) checkMembers(op *operation.Operation, poweredOff []string) []error {
	if len(r.replaced) == 0 {
		return nil
	}
	var problems []error
	for _, member := range controlplane.MembersWithout(presentMembers(op.Snapshot), op.ControlPlane.Controllers()) {
		_, responds := op.Snapshot.Etcd.Views[member.ID]
		switch {
		case member.Idle():
		case responds:
			problems = append(problems, fmt.Errorf("the etcd member %s runs, but isn't in the cluster file: add it", member))
		case !slices.Contains(poweredOff, member.Argument()):
			problems = append(problems, fmt.Errorf("the etcd member %s isn't in the cluster file, so it would keep the "+
				"present data: add it. If it's powered off for good, rerun with --powered-off=%s", member,
				shell.Word(member.Argument())))
		}
	}
	return problems
}

// presentMembers returns etcd's members. If none responds, the list comes from the most recent files of a stopped one.
func presentMembers(s *health.Snapshot) []etcd.Member {
	if len(s.Etcd.Members) > 0 {
		return s.Etcd.Members
	}
	var latest etcd.View
	for _, c := range s.Controllers {
		if c.Stored != nil && c.Stored.Status.Index >= latest.Status.Index {
			latest = *c.Stored
		}
	}
	return latest.Members
}
