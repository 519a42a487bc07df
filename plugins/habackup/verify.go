package habackup

import (
	"context"
	"errors"
	"fmt"

	"github.com/spf13/cobra"
	"k8s.io/cli-runtime/pkg/genericiooptions"

	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
	"github.com/kubectl-ha/kubectl-ha/pkg/step"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/backup"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/cli"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/controlplane"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/observe"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/options"
)

const verifyLong = `Prove that a backup works, by starting it.

A controller runs another etcd and API server with a temporary copy of the backup. The command reads every Secret from
them, and counts the objects. They only listen on the loopback interface, and can't reach the real cluster. No controller
manager runs. Afterwards, the copy is deleted, even if the command is killed.

BACKUP is a file, a name from kubectl ha backup list, or - for standard input.`

const verifyExample = `  # Verify a file
  kubectl ha backup verify prod.tar.gz -f cluster.yaml

  # Verify an encrypted backup
  age -d -i key.txt prod.age | kubectl ha backup verify - -f cluster.yaml`

// verifyOptions are the argument and the flags of `kubectl ha backup verify`.
type verifyOptions struct {
	options.Options
	Backup string
}

func newVerify(streams genericiooptions.IOStreams) *cobra.Command {
	o := &verifyOptions{Options: readOnlyOptions(streams)}
	command := &cobra.Command{
		Use:     "verify BACKUP [-f FILE]",
		Short:   "Prove that a backup works",
		Long:    verifyLong,
		Example: verifyExample,
		Args: func(_ *cobra.Command, args []string) error {
			if len(args) != 1 {
				return &cli.UsageError{Err: errors.New("specify one backup: a file, its name, or - for standard input")}
			}
			o.Backup = args[0]
			return nil
		},
		RunE: func(command *cobra.Command, _ []string) error { return options.Execute(command, o) },
	}
	o.AddFlags(command.Flags())
	o.AddKubeFlags(command.Flags())
	return command
}

// Run verifies the backup.
func (o *verifyOptions) Run(ctx context.Context) error {
	stdin := backup.TakeInput(o.Backup, &o.IOStreams)
	hosts, err := observe.Connect(ctx, &o.Options)
	if err != nil {
		return err
	}
	defer hosts.Close()
	cp := hosts.Scope()
	file, err := backup.Open(ctx, o.Backup, stdin, cp)
	if err != nil {
		return err
	}
	defer file.Close()
	m, problems := chooseVerifier(ctx, cp, file)
	if m == nil {
		return cli.Preflight(problems)
	}
	if err := backup.CheckComplete(file.Backup, m.K0s); err != nil {
		return err
	}
	var counts []kube.Count
	return read(ctx, &o.Options, cp.Report, commandName+" verify", step.Step{
		ID: "verify-backup", Title: "Start the backup and read it", ReadOnly: true,
		Detail: func(context.Context) ([]string, error) {
			return []string{m.Name() + ": run etcd and an API server with a temporary copy"}, nil
		},
		Run: func(ctx context.Context) (err error) {
			cp.Report.Host(m.Name()).Update("starting the backup")
			counts, err = file.Try(ctx, cp.Settings, m.Machine, file.Encryption())
			return err
		},
	}, func(step.Result) {
		fmt.Fprint(o.Out, file.Origin())
		backup.PrintCounts(o.Out, []string{"OBJECTS"}, counts)
		fmt.Fprintf(o.Out, "Verified %s: it starts with k0s %s on %s, and every Secret is readable.\n", file.Name,
			m.Facts.K0sVersion, m.Name())
	})
}

// chooseVerifier returns a controller that can start the backup, or the reasons why none can. It avoids etcd's leader.
func chooseVerifier(ctx context.Context, cp *controlplane.Scope, file *backup.File) (*controlplane.Controller, []error) {
	problems := cp.Problems()
	var chosen *controlplane.Controller
	for _, m := range cp.Controllers() {
		var err error
		switch {
		case cp.Observed(m).CA == "":
			err = errors.New("k0s has never run there: use a controller of a cluster")
		case k0s.Older(m.Facts.K0sVersion, file.K0s):
			err = fmt.Errorf("its k0s %s is older than the backup's %s: use another cluster", m.Facts.K0sVersion, file.K0s)
		default:
			err = m.K0s.CheckTrial(ctx, file.Backup)
		}
		if err != nil {
			problems = append(problems, machine.Problems(m.At(err))...)
		} else if chosen == nil || cp.Observed(chosen).MemberID == cp.State.Etcd.Leader() {
			chosen = m
		}
	}
	return chosen, problems
}
