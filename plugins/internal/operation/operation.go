// Package operation connects to the hosts in a cluster file, and observes them. It also has the flags that all commands
// share.
package operation

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/kubectl-ha/kubectl-ha/pkg/config"
	"github.com/kubectl-ha/kubectl-ha/pkg/haproxy"
	"github.com/kubectl-ha/kubectl-ha/pkg/health"
	"github.com/kubectl-ha/kubectl-ha/pkg/host"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
	"github.com/kubectl-ha/kubectl-ha/pkg/report"
	"github.com/kubectl-ha/kubectl-ha/pkg/step"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/cli"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/controlplane"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/loadbalancer"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
)

// Operation is the connections of one command to its hosts.
type Operation struct {
	Options      *Options
	Settings     *machine.Settings
	ControlPlane *controlplane.ControlPlane
	LoadBalancer *loadbalancer.LoadBalancer
	Workers      []*machine.Machine // including unreachable ones
	Snapshot     *health.Snapshot   // of the controllers and the objects, for planning; set by Settle

	command   string // for messages, such as "kubectl ha-init"
	started   time.Time
	began     time.Time // when it began to observe the hosts; later than started after Reconnect
	connect   controlplane.Connectors
	retry     machine.ConnectFunc // for hosts that were unreachable before
	expired   []string            // what Settle has waited for in vain
	remaining []string            // what the user has to do after the run
}

// Connect connects to all hosts in o.Cluster, and observes the control plane until it has settled. It changes nothing.
// Hosts that can't be inspected aren't an error, see Operation.Problems. The command is for messages, such as
// "kubectl ha-init". The caller closes the operation.
func (o *Options) Connect(ctx context.Context, command string) (*Operation, error) {
	reporter := o.Reporter(o.Progress)
	settings := o.NewSettings(reporter)
	op := New(o, command, settings, controlplane.ConnectThrough(machine.ConnectBy(o.Connector(reporter))))
	quick := o.Connector(reporter)
	quick.Timeout = retryTimeout
	op.retry = machine.ConnectBy(quick)
	op.Inspect(ctx)
	if err := op.Settle(ctx); err != nil {
		op.Close()
		return nil, err
	}
	return op, nil
}

// Reporter returns a reporter for progress. From now on, all output hides the values of the cluster file's variables,
// and suggested commands select the same cluster. It shows the file's warnings that the user hasn't seen yet.
func (o *Options) Reporter(mode report.Mode) *report.Reporter {
	report.CompleteCommands(o.Out, o.Selection().Complete)
	report.CompleteCommands(o.ErrOut, o.Selection().Complete)
	reporter := report.New(o.ErrOut, report.Options{Mode: mode})
	if o.Cluster == nil {
		return reporter
	}
	report.HideSecrets(o.Out, o.Cluster.HideSecrets)
	report.HideSecrets(o.ErrOut, o.Cluster.HideSecrets)
	for _, warning := range o.Cluster.Warnings {
		if !slices.Contains(o.warned, warning) {
			reporter.Warn(warning)
		}
	}
	o.warned = o.Cluster.Warnings
	return reporter
}

// Connector returns a connector with the SSH settings from the flags. It prompts the user if necessary.
func (o *Options) Connector(reporter *report.Reporter) *host.Connector {
	connector := &host.Connector{Timeout: cmp.Or(o.ConnectTimeout, 2*o.RequestTimeout), SSHConfig: o.SSHConfig}
	if o.Verbose {
		connector.Trace = func(host, command string) { reporter.Info(host + ": " + traced(command)) }
	}
	o.Confirmer().Attend(connector, reporter.Prompt)
	return connector
}

// installFlags matches the flags of `k0s install`. They can come from variables or from another host.
var installFlags = regexp.MustCompile(`( install (?:controller|worker)) .*`)

// traced returns a command for --verbose.
func traced(command string) string {
	return config.WithoutSecretWords(installFlags.ReplaceAllString(command, "$1 ..."))
}

// Confirmer returns a confirmer for questions to the user.
func (o *Options) Confirmer() *cli.Confirmer {
	return &cli.Confirmer{In: o.In, Out: o.ErrOut, Terminal: report.IsTerminal(o.In), Yes: o.Yes}
}

// CheckConfirmed returns a cli.RefusedError if a flag confirms another cluster than the one in the file.
func (o *Options) CheckConfirmed(flag, confirmed string) error {
	if name := o.Cluster.Cluster.Name; confirmed != "" && confirmed != name {
		return cli.Refuse("%s=%s: %s is for the cluster %s: correct one of them", flag, confirmed, o.File, name)
	}
	return nil
}

// New returns an operation that isn't connected yet.
func New(o *Options, command string, settings *machine.Settings, connect controlplane.Connectors) *Operation {
	return &Operation{
		Options: o, command: command, started: time.Now(), began: time.Now(), connect: connect, Settings: settings,
		retry:        connect.Host,
		ControlPlane: o.NewControlPlane(settings, connect),
		LoadBalancer: loadbalancer.New(settings, o.Cluster.LoadBalancer),
	}
}

// Inspect connects to all hosts, and finds out who they are. It accepts any state.
func (op *Operation) Inspect(ctx context.Context) {
	workers := op.Options.Cluster.Cluster.Workers() // inspecting a controller can set its role
	var inspecting sync.WaitGroup
	inspecting.Go(func() { op.ControlPlane.Inspect(ctx) })
	inspecting.Go(func() { op.LoadBalancer.Inspect(ctx, op.connect.Host) })
	inspecting.Go(func() { op.InspectWorkers(ctx, workers) })
	inspecting.Wait()
}

// InspectWorkers connects to workers, which replace those that the operation had.
func (op *Operation) InspectWorkers(ctx context.Context, entries []*config.HostEntry) {
	machine.Close(op.Workers...)
	op.Workers = machine.InspectWorkers(ctx, op.connect.Host, entries, op.Settings.Parallel)
}

// Hosts returns the controllers and workers that steps work on, controllers first.
func (op *Operation) Hosts() []*machine.Machine {
	return append(op.ControlPlane.Machines(), machine.Working(op.Workers)...)
}

// Problems lists the problems of hosts that couldn't be inspected.
func (op *Operation) Problems() []error {
	return slices.Concat(op.ControlPlane.Problems(), machine.InspectionProblems(op.Workers), op.LoadBalancer.Problems())
}

// Preflight returns an error that lists the problems, or nil if there are none. If another command is changing the
// control plane, it reports only that. The other command's unfinished work looks like problems, and their fixes would
// harm it.
func (op *Operation) Preflight(ctx context.Context, problems []error) error {
	if ctx.Err() != nil { // then the checks have failed, too
		return ctx.Err()
	}
	if len(problems) > 0 && op.ControlPlane.Existed() {
		if err := op.checkUndisturbed(ctx); err != nil {
			return err
		}
	}
	return cli.Preflight(problems)
}

// leaseTimeout limits requests for the Lease that a command can do without. The API may not respond.
const leaseTimeout = 2 * time.Second

// checkUndisturbed returns an error if another command is running, or has ended since this one began. If it can't tell,
// it returns nil.
func (op *Operation) checkUndisturbed(ctx context.Context) error {
	unlock, err := op.ControlPlane.Lock(ctx)
	if _, locked := errors.AsType[*host.LockedError](err); locked {
		return err
	}
	if err == nil {
		unlock()
	}
	ctx, cancel := context.WithTimeout(ctx, leaseTimeout)
	defer cancel()
	k, err := op.ControlPlane.API(ctx)
	if err == nil {
		err = k.CheckNoOperationSince(ctx, op.began)
	}
	if _, outdated := errors.AsType[*kube.OutdatedError](err); outdated {
		return cli.Refuse("%w", err)
	}
	return nil
}

// IfComplete returns the function that lists HAProxy's servers, or nil if hosts are unreachable. Without them, the list
// would be wrong.
func (op *Operation) IfComplete(servers loadbalancer.Servers) loadbalancer.Servers {
	if len(op.Problems()) > 0 {
		return nil
	}
	return servers
}

// Explain adds to the error of a step why the run's context has ended, or else what to do about a lost connection.
func Explain(err, cause error) error {
	if cause != nil && !errors.Is(err, cause) {
		return fmt.Errorf("%w: %w", cause, err)
	}
	if errors.Is(err, host.ErrDisconnected) && !strings.Contains(err.Error(), "command again") {
		return fmt.Errorf("%w\nOnce the host is back, run the same command again", err)
	}
	return err
}

// Finish prints the summary and what's left to do. It returns an error if the run has continued without workers.
func (op *Operation) Finish(result step.Result, summary func(io.Writer, step.Result)) error {
	if err := op.Settings.Report.Close(); err != nil {
		return err
	}
	result.Elapsed = time.Since(op.started)
	summary(op.Options.Out, result)
	printRemaining(op.Options.Out, op.remaining)
	return op.Failures()
}

// Record lets commands that overlap with this one notice that their problems are outdated. The work is done, so errors
// don't matter.
func (op *Operation) Record(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, leaseTimeout)
	defer cancel()
	if k, err := op.ControlPlane.API(ctx); err == nil {
		_ = k.RecordOperation(ctx)
	}
}

// Close ends the progress output and closes all connections.
func (op *Operation) Close() {
	_ = op.Settings.Report.Close() // Finish has already returned its error
	op.disconnect()
}

func (op *Operation) disconnect() {
	op.ControlPlane.Close()
	op.LoadBalancer.Close()
	machine.Close(op.Workers...)
}

// CheckUnlocked returns an error if another command has held the Lease since this one observed the hosts.
func (op *Operation) CheckUnlocked(ctx context.Context) error {
	k, err := op.ControlPlane.API(ctx)
	if err != nil {
		return err
	}
	return k.CheckUnlockedSince(ctx, op.began)
}

// LockLease locks the Lease of a running cluster. The returned context ends if the Lease is lost. If the control plane
// isn't running, it's ctx itself.
func (op *Operation) LockLease(ctx context.Context) (locked context.Context, release func(), err error) {
	k, err := op.ControlPlane.API(ctx)
	if errors.Is(err, controlplane.ErrNotRunning) {
		return ctx, func() {}, nil
	}
	if err != nil {
		return nil, nil, err
	}
	holder := cli.Holder(op.command)
	// Before Reconnect, this process may have had no connection to release the Lease.
	locked, release, err = k.LockOperation(ctx, holder, func(other string) bool {
		return other == holder || cli.Abandoned(other)
	})
	var held *kube.OperationHeldError
	if errors.As(err, &held) || errors.Is(err, kube.ErrAlarm) {
		err = cli.Refuse("%w", err)
	}
	return locked, release, err
}

// ReleaseLeftoverLease is for commands that have nothing to do. If an earlier run was killed after its last change, its
// Lease would block the syncer and other users until it expires.
func (op *Operation) ReleaseLeftoverLease(ctx context.Context) {
	k, err := op.ControlPlane.API(ctx)
	if err != nil || op.Options.DryRun == "client" || op.Snapshot.Objects.Interrupted == "" {
		return
	}
	lease, _ := k.Operation(ctx, cli.Abandoned) // an error only leaves a warning in ha-status
	// With a wrong clock, a running command's Lease looks expired, too.
	if unlock, err := op.ControlPlane.Lock(ctx); err == nil {
		defer unlock()
		_ = k.ClearOperation(ctx, func(holder string) bool { return holder == lease.Interrupted })
	}
}

// balancerTimeout limits how long to wait for a load balancer's lock. A change by the syncer can include a reload and
// waiting for a health check.
const balancerTimeout = time.Minute

// LockBalancers keeps the syncer from changing HAProxy, and waits until a change that it has started is complete.
func (op *Operation) LockBalancers(ctx context.Context) (unlock func(), err error) {
	var hosts []machine.Conn
	for _, h := range op.LoadBalancer.Working() {
		hosts = append(hosts, h.Conn)
	}
	unlock, err = machine.LockAll(ctx, hosts, haproxy.OperationLock, balancerTimeout)
	if err != nil {
		return nil, err
	}
	ended, err := machine.LockAll(ctx, hosts, haproxy.ChangeLock, balancerTimeout)
	if err != nil {
		unlock()
		return nil, err
	}
	ended()
	return unlock, nil
}
