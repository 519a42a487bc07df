package haupdate

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/kubectl-ha/kubectl-ha/pkg/health"
	"github.com/kubectl-ha/kubectl-ha/pkg/host"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
	"github.com/kubectl-ha/kubectl-ha/pkg/step"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/cli"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/drift"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/operation"
)

// Values of --reboot.
const (
	always   = "always"
	ifNeeded = "if-needed"
)

// rebootFlags say which hosts to reboot, and how.
type rebootFlags struct {
	Reboot      string // empty for no reboots
	Command     string
	BootTimeout time.Duration
	Hosts       []string // empty for all
}

// request identifies the command line. It doesn't reveal the command, which can contain secrets.
func (f rebootFlags) request() string {
	sum := sha256.Sum256(fmt.Appendf(nil, "%q %q %q", f.Reboot, f.Command, slices.Sorted(slices.Values(f.Hosts))))
	return fmt.Sprintf("%x", sum[:4])
}

func (f rebootFlags) action() string {
	text := "reboot"
	if f.Reboot == ifNeeded {
		text = "reboot if necessary"
	}
	if f.Command != "" {
		return "run the command, and " + text
	}
	return text
}

// resume returns the progress that a run starts with. Only the same request continues.
func resume(saved kube.Reboot, request string, now time.Time) kube.Reboot {
	progress := kube.Reboot{Request: request, Begun: map[string]string{}}
	if saved.Request == request && saved.Unfinished(now) {
		maps.Copy(progress.Begun, saved.Begun)
		progress.Done = saved.Done
	}
	return progress
}

// reboot runs --reboot.
func (o *Options) reboot(ctx context.Context, op *operation.Operation) error {
	r := &reboot{rebootFlags: o.rebootFlags, op: op, drain: o.DrainFlags}
	if err := r.awaitInterrupted(ctx); err != nil {
		return err
	}
	saved := op.Snapshot.Objects.Maintenance.Reboot
	r.progress, r.ready = resume(saved, r.request(), time.Now()), readyNodes(op.Snapshot.Objects.Nodes)
	switch {
	case len(r.progress.Done) > 0:
		op.Settings.Report.Warn(fmt.Sprintf("continuing the run of %s, which has already finished %s",
			saved.Updated.Local().Format(time.DateTime), cli.Count(len(saved.Done), "host")))
	case len(saved.Done) > 0 && saved.Unfinished(time.Now()):
		op.Settings.Report.Warn("a reboot with other arguments hasn't finished: after this run, it would start over")
	}
	if err := op.Preflight(ctx, checkCluster(ctx, op)); err != nil {
		return err
	}
	hosts, problems := r.choose(ctx)
	if err := op.Preflight(ctx, append(problems, r.checkHosts(ctx, hosts)...)); err != nil {
		return err
	}
	if len(r.remaining(hosts)) == 0 && len(r.progress.Done) == 0 {
		fmt.Fprintln(o.Out, "No host needs a reboot.")
		op.ReleaseLeftoverLease(ctx)
		return r.failures()
	}
	err := op.Run(ctx, r.steps(), o.ask(op, r.describe(ctx)), func(out io.Writer, result step.Result) {
		r.summarize(ctx, out, result)
	})
	return errors.Join(err, r.failures())
}

// shutdownDelay is how long a host may still accept connections after it was told to reboot.
const shutdownDelay = 15 * time.Second

// awaitInterrupted waits for the hosts that an interrupted run has told to reboot. It may not have got that far.
func (r *reboot) awaitInterrupted(ctx context.Context) error {
	op, saved := r.op, r.op.Snapshot.Objects.Maintenance.Reboot
	r.progress = resume(saved, r.request(), time.Now())
	pending := machine.Filter(allServers(ctx, op, r.drain), func(s *server) bool {
		overdue := s.optional && time.Since(saved.Updated) > r.BootTimeout // the run continues without it
		return r.bootBefore(s) != "" && !r.hasRebooted(s) && !overdue
	})
	if len(pending) == 0 || op.Snapshot.Objects.Held != nil || op.Options.DryRun != "none" {
		return nil
	}
	op.Settings.Report.Info("waiting until the reboot has finished on " + namesOf(pending))
	if err := host.Each(ctx, pending, 0, r.awaitBootIfBegun); err != nil {
		return err
	}
	return op.Reconnect(ctx)
}

// awaitBootIfBegun is like awaitBoot, but doesn't wait for a host that keeps running.
func (r *reboot) awaitBootIfBegun(ctx context.Context, s *server) error {
	waiting, cancel := context.WithTimeout(ctx, shutdownDelay)
	defer cancel()
	stillRunning := kube.Wait(waiting, time.Second, func(context.Context) error {
		if err := r.op.CheckRebooted(ctx, s.entry, r.bootBefore(s)); errors.Is(err, operation.ErrNotRebooted) {
			return err
		}
		return nil
	})
	if stillRunning != nil {
		return ctx.Err()
	}
	return r.awaitBoot(ctx, s)
}

// choose sets r.selected, and returns these hosts.
func (r *reboot) choose(ctx context.Context) (hosts []*server, problems []error) {
	all := allServers(ctx, r.op, r.drain)
	for _, name := range r.Hosts {
		s, err := find(all, name)
		if err != nil {
			problems = append(problems, err)
			continue
		}
		hosts, problems = append(hosts, s), append(problems, machine.Problems(s.problem)...)
		if s.mark == health.MaintenanceMark {
			problems = append(problems, fmt.Errorf("%s is out of service: reboot it yourself, or first run `%s`", s.name,
				endCommand(r.op, s)))
		}
	}
	if len(r.Hosts) == 0 {
		hosts = machine.Filter(all, r.canWorkOn)
	}
	err := machine.Each(ctx, hosts, r.op.Settings.Parallel, func(ctx context.Context, s *server) error {
		needed, err := r.isNeeded(ctx, s)
		if needed {
			r.mu.Lock()
			defer r.mu.Unlock()
			r.selected = append(r.selected, s.key())
		}
		return err
	})
	interrupted := machine.Filter(hosts, func(s *server) bool { return s.mark == health.RebootMark })
	return hosts, slices.Concat(problems, machine.Problems(err), checkAlone(r.op, interrupted))
}

// canWorkOn warns about a host that the run has to leave out.
func (r *reboot) canWorkOn(s *server) bool {
	switch {
	case s.mark == health.MaintenanceMark:
		r.op.Settings.Report.Warn(s.name + " is out of service, and isn't rebooted")
	case s.problem != nil && (s.mark != health.RebootMark || s.optional) && !r.isDone(s):
		r.op.Settings.Report.Warn(fmt.Sprintf("%v: continuing without this host", s.problem))
		r.skipped = append(r.skipped, s.problem)
	default:
		return true
	}
	return false
}

// isNeeded reports whether there's something to do on a host. With a command, that only shows afterwards.
func (r *reboot) isNeeded(ctx context.Context, s *server) (bool, error) {
	if r.Reboot != ifNeeded || s.problem != nil || s.mark == health.RebootMark {
		return true, nil
	}
	needed, err := machine.NeedsReboot(ctx, s.conn, s.facts)
	return needed || r.Command != "", err
}

// checkHosts returns the reasons why hosts can't be taken out of service, or wouldn't work after a reboot.
func (r *reboot) checkHosts(ctx context.Context, hosts []*server) []error {
	check := func(ctx context.Context, s *server) error {
		if s.problem != nil || r.hasRebooted(s) || r.isDone(s) {
			return s.problem
		}
		errs := []error{s.checkLeave(ctx), s.checkBoot(ctx)}
		if s.facts.BootID == "" {
			errs = append(errs, s.At(errors.New("it has no boot ID that shows a reboot: reboot it yourself")))
		}
		return errors.Join(errs...)
	}
	return machine.Problems(host.Each(ctx, r.remaining(hosts), r.op.Settings.Parallel, check))
}

// describe returns the plan for the prompt.
func (r *reboot) describe(ctx context.Context) string {
	op := r.op
	var text strings.Builder
	var all []*server
	for _, group := range []struct {
		list role
		size func(int) int
	}{{controllerServers, oneAtATime}, {balancerServers, oneAtATime}, {workerServers, batchSize}} {
		hosts := group.list(ctx, op, r.drain)
		if remaining := r.remaining(hosts); len(remaining) > 0 {
			fmt.Fprintf(&text, "  %s (%d at a time)\n", namesOf(remaining), group.size(len(hosts)))
			all = append(all, remaining...)
		}
	}
	if len(all) == 0 {
		return ""
	}
	plan := "Each of these hosts hands over its clients and pods. Then it will " + r.action() + ":\n" + text.String()
	if r.Command != "" {
		plan += "The command runs as root: " + r.Command + "\n"
	}
	for _, s := range all {
		if s.facts.BootID == cli.BootID() {
			plan += "This machine is " + s.name + ". After its reboot, run the same command again.\n"
		}
	}
	if d, _ := drift.Compare(ctx, op.ControlPlane, op.Workers, op.Settings.Parallel); d.String() != "" { // only a hint
		op.Settings.Report.Warn("a reboot doesn't apply the changes in the cluster file: for that, run `" +
			op.Options.WithClusterFlags(commandName) + "`")
	}
	return plan + r.drain.Losses() + outage(op, all)
}

// summarize ends a run. Until then, another run would continue it. That's also right if hosts were left out.
func (r *reboot) summarize(ctx context.Context, out io.Writer, result step.Result) {
	fmt.Fprintf(out, "%s.\n", result)
	if len(r.rebooted) > 0 {
		fmt.Fprintf(out, "Rebooted %s.\n", health.List(r.rebooted))
	}
	if len(r.skipped) > 0 {
		return
	}
	k, err := r.op.ControlPlane.API(ctx)
	if err == nil {
		err = k.ForgetReboot(ctx)
	}
	if err != nil {
		fmt.Fprintf(out, "The next run of this command will only finish this one: %v\n", err)
	}
}

// failures returns an error if the run has left out hosts.
func (r *reboot) failures() error {
	if len(r.skipped) == 0 || r.op.Options.DryRun != "none" {
		return nil
	}
	causes := errors.Join(r.skipped...).Error() // they mustn't decide the exit code
	return fmt.Errorf("the command continued without %s:\n%s\nFix that, and run the same command again",
		cli.Count(len(r.skipped), "host"), causes)
}
