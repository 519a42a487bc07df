package habackup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"regexp"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"k8s.io/cli-runtime/pkg/genericiooptions"

	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
	"github.com/kubectl-ha/kubectl-ha/pkg/plan"
	"github.com/kubectl-ha/kubectl-ha/pkg/step"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/backup"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/cli"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/execute"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/observe"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/options"
)

const scheduleLong = `Back up every controller regularly, and keep the backups on it.

The command installs a systemd timer on each controller, and takes a first backup. The controllers take turns. Backups are in
` + k0s.BackupDir + `, which only root can enter. If a backup fails, the existing ones stay.

A machine can fail together with its backups. So use --copy-command to copy each one elsewhere. It's a shell command that runs
as root on the controller, in an empty folder that's deleted afterwards. $BACKUP is the path of the new file. Put the command in
single quotes.

kubectl ha status shows when backups are missing. kubectl ha join sets up the same schedule on new controllers. To change the
schedule, run this command again. Settings that you leave out stay the same.`

const scheduleExample = `  # Take a backup every 12 hours on each controller, and keep the last 5
  kubectl ha backup schedule --every 12h --keep 5 -f cluster.yaml

  # Also copy each backup to another machine, encrypted with age
  kubectl ha backup schedule -f cluster.yaml \
    --copy-command 'age -r age1... -o copy.age "$BACKUP" && scp copy.age "nas:${BACKUP##*/}.age"'`

// scheduleOptions are the flags of `kubectl ha backup schedule`.
type scheduleOptions struct {
	options.Options
	Every       time.Duration
	Keep        int
	CopyCommand string

	changed func(flag string) bool // whether the user set the flag
}

func newSchedule(streams genericiooptions.IOStreams) *cobra.Command {
	o := &scheduleOptions{Options: options.NewOptions(streams), Every: 12 * time.Hour, Keep: 5}
	command := &cobra.Command{
		Use:     "schedule [-f FILE] [--every DURATION] [--keep N]",
		Short:   "Back up every controller regularly",
		Long:    scheduleLong,
		Example: scheduleExample,
		Args:    cli.NoArguments,
		RunE:    func(command *cobra.Command, _ []string) error { return options.Execute(command, o) },
	}
	o.changed = command.Flags().Changed
	addChangeFlags(&o.Options, command.Flags())
	command.Flags().DurationVar(&o.Every, "every", o.Every, "time between two backups of the same controller: 1h, "+
		"2h, 3h, 4h, 6h, 8h, 12h or 24h")
	command.Flags().IntVar(&o.Keep, "keep", o.Keep, "number of backups to keep on each controller")
	command.Flags().StringVar(&o.CopyCommand, "copy-command", "",
		"shell command that copies the file $BACKUP to another machine")
	return command
}

func addChangeFlags(o *options.Options, flags *pflag.FlagSet) {
	o.ControllersOnly = true
	o.AddFlags(flags)
	o.AddKubeFlags(flags)
}

// usesBackup matches a shell command that uses the variable $BACKUP.
var usesBackup = regexp.MustCompile(`\$(BACKUP\b|\{BACKUP\b)`)

// Validate checks the flags.
func (o *scheduleOptions) Validate() error {
	errs := []error{o.Options.Validate()}
	if err := k0s.CheckInterval(o.Every); err != nil {
		errs = append(errs, fmt.Errorf("--every=%s: %w", o.Every, err))
	}
	if o.Keep < 1 {
		errs = append(errs, fmt.Errorf("--keep=%d: must be at least 1", o.Keep))
	}
	if o.CopyCommand != "" && !usesBackup.MatchString(o.CopyCommand) {
		errs = append(errs, errors.New("--copy-command doesn't use $BACKUP, the path of the new backup: put the "+
			"command in single quotes"))
	}
	return errors.Join(errs...)
}

// Run sets up the schedule.
func (o *scheduleOptions) Run(ctx context.Context) error {
	hosts, err := observe.Connect(ctx, &o.Options)
	if err != nil {
		return err
	}
	defer hosts.Close()
	existing, err := backup.FindSchedule(ctx, hosts.Scope())
	if err != nil {
		return err
	}
	wanted := o.schedule(existing)
	return execute.New(commandName+" schedule", hosts, execute.Inputs{}).Run(ctx, execute.Command{
		Goal: plan.Schedule{Wanted: wanted},
		Summary: func(out io.Writer, _ plan.Plan, result step.Result) {
			fmt.Fprintf(out, "%s.\n", result)
			fmt.Fprintf(out, "Each controller takes a backup every %dh. The backups are in %s on the controller.\n",
				int(wanted.Every.Hours()), k0s.BackupDir)
			if wanted.Copy == "" {
				fmt.Fprintln(out, "A controller can fail together with its backups. To copy them to another machine, use "+
					"--copy-command.")
			}
			fmt.Fprintf(out, "To check the backups, run: %s\n", o.WithClusterFlags("kubectl ha status"))
		},
	})
}

// schedule returns the settings from the flags. Where the user set no flag, the existing schedule applies, if there's
// one.
func (o *scheduleOptions) schedule(existing *k0s.BackupSchedule) k0s.BackupSchedule {
	s := k0s.BackupSchedule{Every: o.Every, Keep: o.Keep, Copy: o.CopyCommand}
	if existing == nil {
		return s
	}
	if !o.changed("every") {
		s.Every = existing.Every
	}
	if !o.changed("keep") {
		s.Keep = existing.Keep
	}
	if !o.changed("copy-command") {
		s.Copy = existing.Copy
	}
	return s
}
