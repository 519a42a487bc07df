package harecover

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"time"

	"github.com/kubectl-ha/kubectl-ha/manifests"
	"github.com/kubectl-ha/kubectl-ha/pkg/config"
	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
	"github.com/kubectl-ha/kubectl-ha/pkg/step"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/cli"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/controlplane"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/operation"
)

// restoration rebuilds a control plane from a backup.
type restoration struct {
	path   string // of the backup
	backup k0s.Backup
	ca     string        // fingerprint of the backup's CA
	former config.Object // the backup's k0s.yaml
	now    time.Time

	config  config.Object // k0s.yaml for the first controller
	release *machine.Release
	// restored is set if an interrupted run has already restored this backup. k0s may be running with that data.
	restored bool
}

// readBackup reads and checks the backup in a file.
func readBackup(path string, now time.Time) (*restoration, error) {
	r := &restoration{path: path, now: now}
	file, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer file.Close()
	if r.backup, err = k0s.ReadBackup(file); err != nil {
		return nil, err
	}
	if r.ca, err = kube.Fingerprint(r.backup.CA); err != nil {
		return nil, err
	}
	if r.former, err = config.ParseObject(r.backup.Config); err != nil {
		return nil, fmt.Errorf("reading its k0s.yaml: %w", err)
	}
	return r, nil
}

// address returns the address at which clients reached the backup's cluster.
func (r *restoration) address() string {
	return cmp.Or(r.former.ExternalAddress(), r.former.VirtualAddress(), r.former.PeerAddress())
}

// restore restores the backup on the first controller. The steps of ha-init then set up everything else.
func (o *Options) restore(ctx context.Context) error {
	r, err := readBackup(o.FromBackup, o.now())
	if err != nil {
		return fmt.Errorf("%s: %w", o.FromBackup, err)
	}
	op, err := o.Connect(ctx, commandName)
	if err != nil {
		return err
	}
	defer op.Close()
	cp := op.ControlPlane
	if err := op.Preflight(ctx, r.check(ctx, op)); err != nil {
		return err
	}
	cp.Seed.MarkRestored(r.ca, r.config) // so that no step creates a new cluster
	confirm := func(ctx context.Context, confirmer *cli.Confirmer) error {
		return op.Settings.Report.Prompt(func() error { return r.confirm(ctx, confirmer, cp) })
	}
	err = op.Run(ctx, restoreSteps(op, r), confirm, func(out io.Writer, result step.Result) {
		fmt.Fprintf(out, "%s.\n%s runs the restored control plane.\n", result, cp.Seed.Name())
	})
	if err != nil {
		return err
	}
	if o.DryRun == "none" {
		return op.Continue(ctx, o.setUp)
	}
	fmt.Fprintln(o.Out, "Then it sets up the load balancer and the other hosts, like kubectl ha-init:")
	cp.Seed.New = false
	return o.setUp(ctx, op)
}

// confirm says whose backup it is and what happens, and asks for confirmation.
func (r *restoration) confirm(ctx context.Context, confirmer *cli.Confirmer, cp *controlplane.ControlPlane) error {
	fmt.Fprintf(confirmer.Out, "The backup is from the cluster at %s (CA %.12s), and was taken at %s.\n",
		cmp.Or(r.address(), "an unknown address"), r.ca, r.backup.Taken.Local().Format(time.DateTime))
	question := "Restore it on " + cp.Seed.Name() + "?"
	if r.restored {
		fmt.Fprintf(confirmer.Out, "An interrupted run has restored it on %s. Changes since then stay.\n", cp.Seed.Name())
		question = "Finish that restore?"
	}
	fmt.Fprintf(confirmer.Out, "The control plane at %s will serve this data.\n", cp.File.LoadBalancer.Address)
	return confirmer.Confirm(ctx, question, "rerun with --yes")
}

// check returns the reasons why the backup can't be restored on these hosts. It also chooses the first controller, and
// prepares its configuration and k0s version.
func (r *restoration) check(ctx context.Context, op *operation.Operation) []error {
	cp := op.ControlPlane
	if problems := append(cp.Problems(), op.LoadBalancer.Problems()...); len(problems) > 0 {
		return problems
	}
	for _, m := range cp.Controllers() {
		if r.continues(m) {
			r.restored = true
			cp.SetSeed(m)
		}
	}
	problems := op.CheckHosts()
	for _, m := range cp.Controllers() {
		if err := r.checkData(m, cp.Seed); err != nil {
			problems = append(problems, m.At(err))
		}
	}
	if len(problems) > 0 {
		return problems
	}
	r.config, _ = cp.WithAddresses(r.former, cp.Seed)
	cp.Seed.New = !cp.Seed.Installed() // an interrupted run may have only restored the CA
	r.release, problems = machine.ChooseRelease(ctx, http.DefaultClient, []*machine.Machine{cp.Seed.Machine},
		cp.File.Cluster.K0s, cp.Version())
	if len(cp.Seed.Entry.Hooks.Before) == 0 { // a hook may create them
		problems = append(problems, machine.Problems(cp.Seed.CheckFiles(ctx, r.config, cp.Seed.PlannedFiles()))...)
	}
	return append(problems, r.checkGone(ctx, op)...)
}

// resumeWithin is how long a rerun continues a restore after k0s has started. Later, the cluster is probably in use,
// and the user expects the backup's data.
const resumeWithin = time.Hour

// continues reports whether the host's data comes from an interrupted restore of this backup.
func (r *restoration) continues(m *controlplane.Controller) bool {
	return m.Note != nil && m.EtcdData && m.CA == r.ca && bytes.Equal(m.Note.Backup, r.backup.Snapshot.SHA256) &&
		(m.Note.Unchanged || r.now.Sub(m.Note.Began).Abs() < resumeWithin)
}

// checkData returns an error if the restore would replace data on a host, or leave the host with other data.
func (r *restoration) checkData(m, seed *controlplane.Controller) error {
	reset := fmt.Sprintf("copy %s/etcd/member to a safe place, and run `k0s stop; k0s reset` on it",
		m.Entry.DataDirOrDefault())
	switch {
	case m.BelongsToCluster() && m.CA != r.ca, m.EtcdData && m.CA != r.ca:
		return errors.New("it has data of another cluster than the backup: correct the cluster file, or " + reset)
	case r.restored && (m == seed || seed.Starts()): // the others may be joining
		return nil
	case m.Note != nil && m.Note.Backup != nil && m.EtcdData:
		return errors.New("it has data from an earlier restore: to finish that one, run `kubectl ha-init -f FILE`. " +
			"Otherwise, " + reset)
	case m.Starts() || m.Facts.Services[k0s.WorkerService] == "active":
		return errors.New("k0s is running, and a backup can only be restored on hosts without data: " + reset)
	case m.EtcdData:
		return fmt.Errorf("it has data of this control plane, which may be more recent than the backup: run %s without "+
			"--from-backup, or %s", commandName, reset)
	}
	return nil
}

// restoreSteps returns the steps in the order in which they run.
func restoreSteps(op *operation.Operation, r *restoration) []step.Step {
	cp, s := op.ControlPlane, op.Settings
	first := []*machine.Machine{cp.Seed.Machine}
	return []step.Step{
		checkEmpty("Check for existing data", cp.Seed, r),
		machine.Prepare("Set the hostname and copy files", s, first),
		machine.RunHooks(`Run "before" hooks`, s, first, "before"),
		machine.InstallK0s("Install the k0s binary", s, r.release),
		restoreBackup("Restore the backup", cp, r),
		installService("Install the k0s service", cp, r),
		controlplane.Start("Start k0s", cp),
		controlplane.AwaitAPI("Wait for its API server", cp),
		checkRestored("Check the restored data", cp, r),
		deleteSyncer("Delete the former syncer", cp, r),
		deleteObjects("Delete the objects of former controllers", cp),
	}
}

func (r *restoration) skipIfRestored(context.Context) (string, error) {
	if r.restored {
		return "already done", nil
	}
	return "", nil
}

// checkEmpty fails if another run has set up the controller while the user read the question.
func checkEmpty(title string, m *controlplane.Controller, r *restoration) step.Step {
	return step.Step{
		ID:       "check-empty",
		Title:    title,
		ReadOnly: true,
		Skip:     r.skipIfRestored,
		Run: func(ctx context.Context) error {
			data, err := m.K0s.HasEtcdData(ctx)
			if data {
				return cli.Refuse("%w", &kube.OutdatedError{})
			}
			return m.At(err)
		},
	}
}

// restoreBackup restores the backup on the first controller.
func restoreBackup(title string, cp *controlplane.ControlPlane, r *restoration) step.Step {
	m := cp.Seed
	return step.Step{
		ID:    "restore-backup",
		Title: title,
		Skip:  r.skipIfRestored,
		Detail: func(ctx context.Context) ([]string, error) {
			return m.DetailConfig(ctx, r.config, "restore "+r.path+", write k0s.yaml")
		},
		Run: func(ctx context.Context) error {
			text, err := r.config.YAML()
			if err != nil {
				return err
			}
			file, err := os.Open(r.path)
			if err != nil {
				return err
			}
			defer file.Close()
			cp.Report.Host(m.Name()).Update("restoring the backup")
			note := k0s.Note{Cluster: r.ca, Began: r.now, Backup: r.backup.Snapshot.SHA256}
			return m.At(m.K0s.Restore(ctx, file, text, note))
		},
	}
}

// installService comes after the data, because k0s would otherwise create an empty cluster if the host reboots.
func installService(title string, cp *controlplane.ControlPlane, r *restoration) step.Step {
	m := cp.Seed
	return step.Step{
		ID:    "install-service",
		Title: title,
		Skip: func(context.Context) (string, error) {
			if r.restored && m.Starts() {
				return "already running", nil
			}
			return "", nil
		},
		Run: func(ctx context.Context) error {
			return m.At(cp.InstallRestored(ctx, m))
		},
	}
}

// checkRestored fails unless the first controller serves the backup's cluster.
func checkRestored(title string, cp *controlplane.ControlPlane, r *restoration) step.Step {
	m := cp.Seed
	return step.Step{ID: "check-restored", Title: title, ReadOnly: true, Run: func(ctx context.Context) error {
		state, _, err := cp.Ask(ctx, []*controlplane.Controller{m})
		if err != nil {
			return err
		}
		served, err := r.servedBy(ctx, m.Conn, cp.APIServerAt(m.Address))
		if err != nil {
			return m.At(err)
		}
		if !served || !state.Views[m.MemberID()].Status.Restored() {
			return m.At(errors.New("k0s runs with other data than the backup's: run `k0s stop; k0s reset` on it, and try again"))
		}
		return nil
	}}
}

// deleteSyncer deletes the backup's syncer if the control plane has another address now. With its SSH key, it would
// point the former load balancers at this cluster. If the cluster file asks for a syncer, ha-init installs a new one.
func deleteSyncer(title string, cp *controlplane.ControlPlane, r *restoration) step.Step {
	return step.Step{
		ID:    "delete-syncer",
		Title: title,
		Skip: func(context.Context) (string, error) {
			if config.SameAddress(r.address(), cp.File.LoadBalancer.Address) {
				return "the load balancer stays the same", nil
			}
			return "", nil
		},
		Run: func(ctx context.Context) error {
			k, err := cp.API(ctx)
			if err != nil {
				return err
			}
			return k.DeleteSyncer(ctx, manifests.Secret)
		},
	}
}
