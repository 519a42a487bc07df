package operation

import (
	"fmt"

	"github.com/spf13/pflag"
	"k8s.io/apimachinery/pkg/labels"

	"github.com/kubectl-ha/kubectl-ha/pkg/node"
)

// DrainFlags are the flags of commands that drain Nodes.
type DrainFlags struct {
	Drain     node.Options
	SkipDrain bool
}

// NewDrainFlags returns the defaults.
func NewDrainFlags() DrainFlags {
	return DrainFlags{Drain: node.Options{GracePeriod: -1, IgnoreDaemonSets: true}}
}

// AddDrainFlags adds the flags to a command.
func (o *DrainFlags) AddDrainFlags(flags *pflag.FlagSet) {
	flags.BoolVar(&o.Drain.Force, "force", false, "continue even if there are pods that no Deployment, StatefulSet "+
		"or similar would recreate")
	flags.BoolVar(&o.SkipDrain, "skip-drain", false, "don't drain the Node")
	flags.IntVar(&o.Drain.GracePeriod, "grace-period", o.Drain.GracePeriod,
		"seconds that each pod gets to terminate; if negative, the pod's own setting applies")
	flags.BoolVar(&o.Drain.IgnoreDaemonSets, "ignore-daemonsets", o.Drain.IgnoreDaemonSets,
		"ignore pods that DaemonSets manage")
	flags.BoolVar(&o.Drain.DeleteEmptyDirData, "delete-emptydir-data", false,
		"continue even if there are pods using emptyDir volumes, whose data is deleted")
	flags.BoolVar(&o.Drain.DisableEviction, "disable-eviction", false,
		"delete pods instead of evicting them, which bypasses PodDisruptionBudgets")
	flags.StringVar(&o.Drain.PodSelector, "pod-selector", "", "drain only pods with these labels, as KEY=VALUE,...")
	flags.IntVar(&o.Drain.SkipWait, "skip-wait-for-delete-timeout", 0,
		"if greater than 0, don't wait for pods whose deletion began more than this many seconds ago")
}

// Validate checks the flags.
func (o *DrainFlags) Validate() error {
	if _, err := labels.Parse(o.Drain.PodSelector); err != nil {
		return fmt.Errorf("--pod-selector: %w: write it as KEY=VALUE, with commas between several", err)
	}
	return nil
}
