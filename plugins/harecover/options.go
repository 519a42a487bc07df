package harecover

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"time"

	"github.com/spf13/pflag"
	"k8s.io/cli-runtime/pkg/genericiooptions"

	"github.com/kubectl-ha/kubectl-ha/pkg/shell"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/controlplane"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/options"
)

// Options are the command's flags.
type Options struct {
	options.Options
	PoweredOff []string // unreachable controllers that the user has already confirmed
	FromBackup string   // a file, the name of a backup, or -; empty to use a controller's data

	ReplaceCluster string // the cluster's name, if the user has already confirmed that a backup replaces its data
	KeepVersion    bool   // don't install the backup's k0s version

	now func() time.Time
}

func newOptions(streams genericiooptions.IOStreams) *Options {
	return &Options{Options: options.NewOptions(streams), now: time.Now}
}

func (o *Options) addFlags(flags *pflag.FlagSet) {
	o.AddFlags(flags)
	flags.StringSliceVar(&o.PoweredOff, "powered-off", nil,
		"names of unreachable controllers that are powered off or disconnected, to skip the question about each one")
	flags.StringVar(&o.FromBackup, "from-backup", "",
		"backup to restore: a file, a name from kubectl ha backup list, or - for standard input")
	flags.StringVar(&o.ReplaceCluster, "replace-cluster", "",
		"name of the cluster, to confirm in a script that the backup replaces its data")
	flags.BoolVar(&o.KeepVersion, "keep-version", false,
		"restore the backup with the k0s version in the cluster file, instead of the backup's")
}

// Validate checks the flags.
func (o *Options) Validate() error {
	var err error
	if o.FromBackup == "" && (o.ReplaceCluster != "" || o.KeepVersion) {
		err = errors.New("--replace-cluster and --keep-version only work with --from-backup")
	}
	return errors.Join(o.Options.Validate(), err)
}

// Run runs the command.
func (o *Options) Run(ctx context.Context) error {
	if o.FromBackup != "" {
		return o.restore(ctx)
	}
	return o.recover(ctx)
}

// keptData returns the folders with etcd data from before recoveries, by the name of their host.
func keptData(ctx context.Context, controllers []*controlplane.Controller) map[string][]string {
	kept := map[string][]string{}
	for _, m := range controllers {
		if folders, _ := m.K0s.KeptData(ctx); len(folders) > 0 { // the data is safe, even if it isn't listed
			kept[m.Name()] = folders
		}
	}
	return kept
}

// printKept prints where the previous etcd data is, and how to delete it.
func printKept(out io.Writer, kept map[string][]string) {
	if len(kept) == 0 {
		return
	}
	fmt.Fprintln(out, "These hosts keep their previous etcd data, which contains every Secret. Once everything works, "+
		"delete it:")
	for _, name := range slices.Sorted(maps.Keys(kept)) {
		fmt.Fprintf(out, "  on %s: rm -r %s\n", name, shell.Join(kept[name]))
	}
}
