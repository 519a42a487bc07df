package hainit

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path"
	"slices"

	"github.com/spf13/pflag"
	"k8s.io/cli-runtime/pkg/genericiooptions"

	"github.com/kubectl-ha/kubectl-ha/pkg/step"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/cli"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/controlplane"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/drift"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/operation"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/syncerinstall"
)

// Options are the command's flags.
type Options struct {
	operation.Options
	AdoptHAProxy    bool   // manage existing HAProxy sections without asking
	WriteKubeconfig string // path of the kubeconfig to write; empty for none
	MergeKubeconfig bool   // add the cluster to the user's kubeconfig instead
}

func newOptions(streams genericiooptions.IOStreams) *Options {
	return &Options{Options: operation.NewOptions(streams), WriteKubeconfig: operation.DefaultKubeconfig}
}

func (o *Options) addFlags(flags *pflag.FlagSet) {
	o.AddFlags(flags)
	flags.BoolVar(&o.AdoptHAProxy, "adopt-haproxy", false,
		"replace existing HAProxy sections for the control plane's ports without asking; a backup is kept")
	flags.StringVar(&o.WriteKubeconfig, "write-kubeconfig", o.WriteKubeconfig,
		"write the cluster's admin kubeconfig to this file; empty for none")
	flags.BoolVar(&o.MergeKubeconfig, "merge-kubeconfig", false,
		"add the cluster to your kubeconfig instead of writing a new file")
}

// Validate checks the flags.
func (o *Options) Validate() error {
	err := o.Options.Validate()
	if _, missing := os.Stat(o.Kubeconfig); o.Kubeconfig != "" && missing != nil && !o.MergeKubeconfig {
		err = errors.Join(err, errors.New("--kubeconfig needs --merge-kubeconfig if the file doesn't exist: to write "+
			"a new file, use --write-kubeconfig"))
	}
	return err
}

// Run runs the command.
func (o *Options) Run(ctx context.Context) error {
	op, err := o.Connect(ctx, commandName)
	if err != nil {
		return err
	}
	defer op.Close()
	if err := op.Admit(ctx); err != nil {
		return err
	}
	return o.setUp(ctx, op)
}

// SetUp checks the hosts of another command's operation, and runs the steps on them. It writes no kubeconfig.
func SetUp(ctx context.Context, op *operation.Operation) error {
	o := &Options{Options: *op.Options}
	return o.setUp(ctx, op)
}

func (o *Options) setUp(ctx context.Context, op *operation.Operation) error {
	k := o.kubeconfig()
	o.Kubeconfigs = []string{k.path}
	release, syncer, err := check(ctx, op, k)
	if err != nil {
		return err
	}
	confirm := func(ctx context.Context, confirmer *cli.Confirmer) error {
		if err := op.LoadBalancer.ConfirmAdoption(ctx, confirmer, o.AdoptHAProxy, op.ControlPlane.AllServers); err != nil {
			return err
		}
		return confirmRestart(ctx, op.ControlPlane, confirmer)
	}
	return op.Converge(ctx, steps(op, release, syncer, k), confirm, func(out io.Writer, result step.Result) {
		op.ControlPlane.EndRecovery(ctx)
		o.summary(out, op, result)
	})
}

// check returns an error with all problems of the hosts. It changes nothing. It also chooses the k0s version of new
// hosts, and finds what the syncer's installation needs.
func check(ctx context.Context, op *operation.Operation,
	k kubeconfig) (*machine.Release, *syncerinstall.Installation, error) {
	cp, lb := op.ControlPlane, op.LoadBalancer
	op.TolerateWorkers()
	problems := slices.Concat(op.BalancersInMaintenance().Errors(), op.Problems(), op.CheckHosts())
	var release *machine.Release
	var found []error
	if cp.Seed != nil {
		problems = slices.Concat(problems, cp.CheckK0s(), cp.CheckFiles(ctx), checkNotRestoring(ctx, cp))
		problems = append(problems, operation.CheckWorkers(ctx, cp, op.Workers)...)
		release, found = machine.ChooseRelease(ctx, http.DefaultClient, op.Hosts(), cp.File.Cluster.K0s, cp.Version())
		problems = append(problems, found...)
		problems = slices.Concat(problems, cp.Check(op.Snapshot), op.CheckRestarts())
		postponeNewWorkers(cp, op.Workers)
	}
	var syncer *syncerinstall.Installation
	var changes string
	found = operation.CheckAll(
		func() []error {
			found := lb.Check(ctx, cp.Addresses(), op.IfComplete(cp.ReservedServers))
			if len(cp.Controllers()) > 0 {
				found = slices.Concat(found, lb.CheckNotTaken(ctx, cp), lb.CheckAddress(ctx, op.Hosts()))
			}
			return found
		},
		func() []error { return op.CheckUnlistedBalancers(ctx) },
		func() []error { return op.CheckRoutes(ctx) },
		func() []error { return lb.CheckPorts(ctx, op.Hosts(), false) },
		func() []error { return k.check(cp) },
		func() (found []error) {
			from := syncerinstall.OwnRelease(http.DefaultClient)
			syncer, found = syncerinstall.Check(ctx, from, cp, lb, op.Hosts())
			return found
		},
		func() []error {
			if len(problems) == 0 {
				changes = describeDrift(ctx, op)
			}
			return nil
		})
	if err := op.Preflight(ctx, append(problems, found...)); err != nil {
		return nil, nil, err
	}
	if changes != "" {
		cp.Report.Warn(fmt.Sprintf("this command doesn't change the settings of running hosts: run `%s` for that\n%s",
			op.Options.WithClusterFlags("kubectl ha-update"), changes))
	}
	return release, syncer, nil
}

// checkNotRestoring returns an error if a restore has moved all etcd data aside. k0s would create an empty cluster with
// the same CA, and the kubelets would stop their pods.
func checkNotRestoring(ctx context.Context, cp *controlplane.ControlPlane) []error {
	if !cp.Existed() || slices.ContainsFunc(cp.Controllers(), func(m *controlplane.Controller) bool {
		return m.EtcdData || m.Starts()
	}) {
		return nil
	}
	kept, err := cp.Seed.K0s.KeptData(ctx)
	if len(kept) > 0 {
		err = fmt.Errorf("an interrupted restore has moved its etcd data to %s: run `kubectl ha-recover --from-backup` "+
			"again", path.Dir(kept[0]))
	}
	return machine.Problems(cp.Seed.At(err))
}

// describeDrift lists the settings that ha-init doesn't change on running hosts.
func describeDrift(ctx context.Context, op *operation.Operation) string {
	cp := op.ControlPlane
	d, _ := drift.Compare(ctx, cp, op.Workers, cp.Parallel) // this command doesn't need the result
	// In the dry run of a restore, the seed may still be a new host.
	d.Controllers = slices.DeleteFunc(d.Controllers, func(u *drift.Update) bool { return !u.Installed() })
	for _, u := range d.Controllers {
		own, _ := cp.WithAddresses(u.Controller.Config, u.Controller)
		u.Ignore(own.Changes(u.Controller.Config, nil))
	}
	d.CompareNodes(op.Snapshot.Objects.Nodes)
	return d.String()
}

// summary prints the outcome and what to do next.
func (o *Options) summary(out io.Writer, op *operation.Operation, result step.Result) {
	fmt.Fprintf(out, "%s.\n", result)
	fmt.Fprintln(out, op.Outcome(op.ControlPlane.Voters()))
	if op.LoadBalancer.Config.None && result.Changed > 0 {
		fmt.Fprintf(out, "There's no load balancer, so kubectl depends on the controller %s. To change that, disable\n"+
			"nodeLocalLoadBalancing in the cluster file, and run this command with --lb HOST.\n", op.LoadBalancer.Config.Address)
	}
	if flags := o.kubectlFlags(); flags != "" && result.Changed > 0 {
		fmt.Fprintf(out, "To see its nodes, run: kubectl %s get nodes\n", flags)
	}
}
