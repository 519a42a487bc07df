package harecover

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/kubectl-ha/kubectl-ha/pkg/config"
	"github.com/kubectl-ha/kubectl-ha/pkg/health"
	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
	"github.com/kubectl-ha/kubectl-ha/pkg/plan"
	"github.com/kubectl-ha/kubectl-ha/pkg/shell"
	"github.com/kubectl-ha/kubectl-ha/pkg/step"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/backup"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/cli"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/controlplane"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/execute"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/k0sconfig"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/observe"
)

// restore makes the cluster serve the data of a backup.
func (o *Options) restore(ctx context.Context) error {
	if err := o.CheckConfirmed("--replace-cluster", o.ReplaceCluster); err != nil {
		return err
	}
	stdin := backup.TakeInput(o.FromBackup, &o.IOStreams)
	// A broken control plane is the usual reason for a restore. Only the restored one is worth waiting for.
	o.NotAwaited = func(c health.Controller) bool {
		return c.Unfinished.Checkpoint == nil || c.Unfinished.Checkpoint.Backup == nil
	}
	hosts, err := observe.Connect(ctx, &o.Options)
	if err != nil {
		return err
	}
	defer hosts.Close()
	cp := hosts.Scope()
	file, err := backup.Open(ctx, o.FromBackup, stdin, cp)
	if err != nil {
		return err
	}
	defer file.Close()
	if err := execute.PreferBackupFiles(o.Cluster.Cluster.Controllers(), file); err != nil {
		return err
	}

	nodesBefore := cp.State.Objects.Nodes
	e := execute.New(commandName, hosts, execute.Inputs{Backup: file, KeepVersion: o.KeepVersion})
	return e.Run(ctx, execute.Command{
		Goal: plan.Restore{Began: o.now(), PoweredOff: o.PoweredOff, Backup: plan.Backup{
			CA: file.Fingerprint, Keys: file.Keys.For(file.Fingerprint), Snapshot: file.Snapshot.SHA256, Origin: file.Origin(),
			NewAddress: !config.SameAddress(file.Address(), cp.File.LoadBalancer.Address),
		}},
		Warn: func(_ context.Context, p plan.Plan) { warnOfDynamicConfig(e.Scope(), file, p) },
		Confirm: func(ctx context.Context, confirmer *cli.Confirmer, p plan.Plan) error {
			counts, err := compare(ctx, e, p)
			if err != nil {
				return err
			}
			return cp.Report.Prompt(func() error {
				announce(confirmer.Out, file, counts, e.DescribeRestore(p), p)
				return o.confirmRestore(ctx, confirmer, p, e.Scope().File.LoadBalancer.Address)
			})
		},
		Summary: func(out io.Writer, _ plan.Plan, result step.Result) {
			cp := e.Scope()
			fmt.Fprintf(out, "%s.\n%s\n", result, execute.Outcome(cp, cp.Voters()))
			_, version := e.RestoredSettings()
			o.printRestored(out, file, version, unknownNodes(nodesBefore, e.State().Objects.Nodes, cp.Hosts()))
			fmt.Fprint(out, backup.RollbackHint(ctx, cp, backup.BeforeRestore, o.WithClusterFlags(commandName)))
			printKept(out, keptData(ctx, cp.Controllers()))
		},
	})
}

// replacesData reports whether the plan replaces etcd data that the controllers have now.
func replacesData(p plan.Plan) bool {
	move, _ := plan.Find[plan.MoveDataAside](p)
	return len(move.WithData) > 0
}

// continues reports whether an interrupted run has already restored the data.
func continues(p plan.Plan) bool {
	_, restores := plan.Find[plan.RestoreData](p)
	return !restores
}

// warnOfDynamicConfig warns if k0s may uninstall Helm releases after the restore, although they're in the backup.
func warnOfDynamicConfig(cp *controlplane.Scope, file *backup.File, p plan.Plan) {
	if file.K0s == "" && !continues(p) && len(k0sconfig.KeptFlags(cp)) == 0 {
		cp.Report.Warn("the backup doesn't say whether its cluster had dynamic configuration: if so, first set " +
			"spec.k0s.dynamicConfig, or k0s uninstalls the Helm releases that the backup's k0s.yaml lacks")
	}
}

// compare starts the backup beside the running control plane, and returns the inventories of both. The result is empty
// if that isn't possible. A broken control plane says nothing about the backup, because its binaries may be the cause.
func compare(ctx context.Context, e *execute.Executor, p plan.Plan) ([][]kube.Count, error) {
	cp, file := e.Scope(), e.Backup
	m := cp.Seed
	if !replacesData(p) || !cp.Observed(m).Serving() || k0s.Older(m.Facts.K0sVersion, file.K0s) {
		return nil, nil
	}
	cp.Report.Info(fmt.Sprintf("verifying the backup of %s from %s on %s", file.Address(),
		file.Taken.Local().Format(time.DateTime), m.Name()))
	settings, _ := e.RestoredSettings()
	encryption := file.Encryption()
	if path := settings.EncryptionConfig(); encryption == nil && path != "" { // then the host's own stays
		encryption, _ = m.Conn.ReadFile(ctx, path) // without it, the Secrets are unreadable
	}
	then, err := file.Try(ctx, cp.Settings, m.Machine, encryption)
	if errors.Is(err, k0s.ErrNoRoom) {
		cp.Report.Warn(fmt.Sprintf("the backup isn't verified: %v", err))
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

// announce says whose backup it is, and what happens to the hosts.
func announce(out io.Writer, file *backup.File, counts [][]kube.Count, changes []string, p plan.Plan) {
	fmt.Fprint(out, file.Origin())
	if len(counts) > 0 {
		backup.PrintCounts(out, []string{"BACKUP", "NOW"}[:len(counts)], counts...)
	}
	for _, line := range changes {
		fmt.Fprintln(out, line)
	}
	if continues(p) {
		fmt.Fprintf(out, "An interrupted run has restored it on %s. Changes since then stay.\n", p[0].Scope.Seed.Name)
	}
	fmt.Fprint(out, execute.Consequences(p))
}

// confirmRestore asks for confirmation. To replace a cluster's data, the user has to type its name.
func (o *Options) confirmRestore(ctx context.Context, confirmer *cli.Confirmer, p plan.Plan, address string) error {
	name := o.Cluster.Cluster.Name
	fmt.Fprintf(confirmer.Out, "The control plane at %s will serve this data.\n", address)
	switch {
	case o.ReplaceCluster != "": // restore has compared it
		return nil
	case continues(p):
		return confirmer.Confirm(ctx, "Finish that restore?", "rerun with --yes")
	case !replacesData(p):
		return confirmer.Confirm(ctx, "Restore it on "+p[0].Scope.Seed.Name+"?", "rerun with --yes")
	}
	fmt.Fprintln(confirmer.Out, "This undoes every change since the backup, and stops the API for a short time. No host "+
		"is reset.")
	return confirmer.ConfirmName(ctx, fmt.Sprintf("Type %s to replace the data of this cluster:", name), name,
		"rerun with --replace-cluster="+shell.Word(name))
}

// printRestored says what the restore has taken back, and what it hasn't.
func (o *Options) printRestored(out io.Writer, file *backup.File, version string, unknownNodes []string) {
	fmt.Fprintf(out, "Restored the backup from %s.\n", file.Taken.Local().Format(time.DateTime))
	fmt.Fprintln(out, "Only the API's objects went back. The data in volumes, resources outside the cluster, and newer "+
		"files in k0s's manifests folder didn't.")
	fmt.Fprintf(out, "The controllers have the backup's settings. If you've changed settings since, apply them again: %s\n",
		o.WithClusterFlags("kubectl ha apply"))
	if len(unknownNodes) > 0 {
		fmt.Fprintf(out, "These Nodes joined after the backup. To register them again, restart k0s on them: %s\n",
			strings.Join(unknownNodes, ", "))
	}
	if inFile := o.Cluster.Cluster.K0s.Version; inFile != "" && !k0s.SameVersion(inFile, version) {
		fmt.Fprintf(out, "The cluster runs k0s %s. Write that in spec.k0s.version, or kubectl ha apply installs %s.\n",
			version, inFile)
	}
}

// unknownNodes returns the names of the Nodes that the restore has removed, and that belong to none of the hosts.
func unknownNodes(before, after []kube.Node, hosts []*machine.Machine) []string {
	var names []string
	for _, n := range before {
		restored := slices.ContainsFunc(after, func(other kube.Node) bool { return other.Name == n.Name })
		listed := slices.ContainsFunc(hosts, func(m *machine.Machine) bool { return m.Node([]kube.Node{n}) != nil })
		if !restored && !listed {
			names = append(names, n.Name)
		}
	}
	return names
}
