// Package harotate implements `kubectl ha rotate`. Its plans are in pkg/plan/rotate.go.
package harotate

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"k8s.io/cli-runtime/pkg/genericiooptions"

	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
	"github.com/kubectl-ha/kubectl-ha/pkg/plan"
	"github.com/kubectl-ha/kubectl-ha/pkg/step"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/cli"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/execute"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/observe"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/options"
)

const commandName = "kubectl ha rotate"

const long = `Replace the Kubernetes CA, etcd's CA, the front proxy's CAs and the service account key.

The API keeps working. Between start and finish, old and new credentials both work, and kubectl ha status shows what still
needs the old ones. Until finish, anyone with an old admin certificate can fetch the new keys. If an attacker may still be
active, block their access to the API first.`

const example = `  # Begin to use new keys
  kubectl ha rotate start -f cluster.yaml

  # Once all users have a new kubeconfig, stop trusting the old keys
  kubectl ha rotate finish -f cluster.yaml --restart-workloads

  # Or go back
  kubectl ha rotate abort -f cluster.yaml`

// New returns the command. Results go to streams.Out, progress and prompts to streams.ErrOut.
func New(streams genericiooptions.IOStreams) *cobra.Command {
	command := cli.NewCommand(func(*pflag.FlagSet) {}, &cobra.Command{
		Use:     "rotate start|finish|abort [-f FILE]",
		Short:   "Replace the cluster's CAs and its service account key",
		Long:    long,
		Example: example,
		Args:    cobra.ArbitraryArgs,
		RunE: func(*cobra.Command, []string) error {
			return &cli.UsageError{Err: errors.New("no subcommand specified: use start, finish or abort")}
		},
	})
	shared := func() sharedOptions { return sharedOptions{Options: options.NewOptions(streams)} }
	command.AddCommand(
		subcommand(k0s.RotateStart, "Trust old and new keys, and then sign with the new ones",
			&startOptions{sharedOptions: shared()}),
		subcommand(k0s.RotateFinish, "Stop trusting the old keys, and prove that they're refused",
			&finishOptions{sharedOptions: shared()}),
		subcommand(k0s.RotateAbort, "Go back to the old keys, and stop trusting the new ones",
			&abortOptions{sharedOptions: shared()}))
	cli.DeclareSubcommandFlags(command)
	return command
}

type subcommandOptions interface {
	options.Command
	addFlags(*pflag.FlagSet)
}

func subcommand(name, text string, o subcommandOptions) *cobra.Command {
	command := &cobra.Command{
		Use: name + " [-f FILE]", Short: text, Long: text + ".", Args: cli.NoArguments,
		RunE: func(command *cobra.Command, _ []string) error { return options.Execute(command, o) },
	}
	o.addFlags(command.Flags())
	return command
}

type sharedOptions struct {
	options.Options
	inputs execute.Inputs
}

func (o *sharedOptions) addFlags(flags *pflag.FlagSet) {
	o.AddFlags(flags)
	options.AddConfirmReleases(flags, &o.inputs.Rollout.ConfirmedReleases)
}

// run reaches a goal. The outcome says what's true afterwards.
func (o *sharedOptions) run(ctx context.Context, goal plan.Goal, outcome string) error {
	hosts, err := observe.Connect(ctx, &o.Options)
	if err != nil {
		return err
	}
	defer hosts.Close()
	e := execute.New(commandName, hosts, o.inputs)
	return e.Run(ctx, execute.Command{
		Goal: goal,
		Confirm: func(ctx context.Context, confirmer *cli.Confirmer, p plan.Plan) error {
			text := execute.Consequences(p)
			if effect := p.ClientEffect(e.State()); effect != "" {
				text += effect + "\n"
			}
			return e.Confirm(ctx, confirmer, p, text)
		},
		Summary: func(out io.Writer, p plan.Plan, result step.Result) {
			if p == nil {
				fmt.Fprintln(out, "No rotation is in progress.")
			} else {
				fmt.Fprintf(out, "%s.\n%s\n", result, outcome)
			}
		},
	})
}

type startOptions struct {
	sharedOptions
	caDir    string
	encrypts bool
}

func (o *startOptions) addFlags(flags *pflag.FlagSet) {
	o.sharedOptions.addFlags(flags)
	flags.StringVar(&o.caDir, "ca-dir", "", "`folder` with new CAs of your own, named as in k0s's pki folder: ca.crt and "+
		"ca.key, etcd/ca.*, front-proxy-ca.*")
	flags.BoolVar(&o.encrypts, "encryption-key", false, "also replace the local key for encryption at rest")
}

// Run starts a rotation, or continues with it.
func (o *startOptions) Run(ctx context.Context) (err error) {
	goal := plan.StartRotation{Encrypts: o.encrypts}
	if o.caDir != "" {
		if o.inputs.Authorities, err = readAuthorities(o.caDir); err != nil {
			return &cli.UsageError{Err: fmt.Errorf("reading --ca-dir: %w", err)}
		}
		goal.CA, _ = kube.Fingerprint(o.inputs.Authorities["ca.crt"]) // empty if the folder only has other CAs
	}
	return o.run(ctx, goal, "The cluster signs with the new keys, and the old ones still work. Give all other users a new "+
		"kubeconfig.\nTo see what else needs the old keys, run:\n  "+o.WithClusterFlags("kubectl ha status")+
		"\nTo stop trusting them, run:\n  "+o.WithClusterFlags(commandName+" finish"))
}

// readAuthorities reads the CAs that a folder has. Each one needs its key.
func readAuthorities(folder string) (k0s.Files, error) {
	files := k0s.Files{}
	for _, name := range k0s.AuthorityFiles() {
		switch text, err := os.ReadFile(filepath.Join(folder, name)); {
		case err == nil:
			files[name] = text
		case !errors.Is(err, fs.ErrNotExist):
			return nil, err
		}
	}
	if len(files) == 0 {
		return nil, fmt.Errorf("%s has none of these files: %s", folder, strings.Join(k0s.AuthorityFiles(), ", "))
	}
	for name := range files {
		if _, err := files.Authority(strings.TrimSuffix(name, filepath.Ext(name))); err != nil {
			return nil, err
		}
	}
	return files, nil
}

type finishOptions struct {
	sharedOptions
	goal plan.FinishRotation
}

func (o *finishOptions) addFlags(flags *pflag.FlagSet) {
	o.sharedOptions.addFlags(flags)
	flags.BoolVar(&o.goal.RestartWorkloads, "restart-workloads", false,
		"evict the pods that started before the new CA was published, within their PodDisruptionBudgets")
	flags.BoolVar(&o.goal.DeleteEmptyDirData, "delete-emptydir-data", false,
		"also delete pods with data in emptyDir volumes")
	addAllowOutdated(flags, &o.goal.AllowOutdated)
}

func addAllowOutdated(flags *pflag.FlagSet, value *bool) {
	flags.BoolVar(value, "allow-outdated", false, "continue even if pods, tokens or hosts may still need the retired keys")
}

// Run finishes the rotation.
func (o *finishOptions) Run(ctx context.Context) error {
	o.inputs.Rollout.Drain.DeleteEmptyDirData = o.goal.DeleteEmptyDirData
	return o.run(ctx, o.goal, "The control plane refuses the old keys. Earlier backups still contain them, and a restore "+
		"would bring them back.")
}

type abortOptions struct {
	sharedOptions
	goal plan.AbortRotation
}

func (o *abortOptions) addFlags(flags *pflag.FlagSet) {
	o.sharedOptions.addFlags(flags)
	addAllowOutdated(flags, &o.goal.AllowOutdated)
}

// Run aborts the rotation.
func (o *abortOptions) Run(ctx context.Context) error {
	return o.run(ctx, o.goal, "The cluster has its old keys again. Kubeconfigs from the new ones no longer work.")
}
