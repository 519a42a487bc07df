package options

import (
	"fmt"
	"time"

	"github.com/spf13/pflag"
	"k8s.io/apimachinery/pkg/labels"

	"github.com/kubectl-ha/kubectl-ha/pkg/health"
	"github.com/kubectl-ha/kubectl-ha/pkg/node"
)

// DrainFlags are the flags of commands that drain Nodes.
type DrainFlags struct {
	Drain     node.Options
	SkipDrain bool
}

// NewDrainFlags returns the defaults.
func NewDrainFlags() DrainFlags {
	return DrainFlags{Drain: node.Options{GracePeriod: -1, IgnoreDaemonSets: true, WorkloadTimeout: 5 * time.Minute}}
}

// AddDrainFlags adds the flags to a command.
func (o *DrainFlags) AddDrainFlags(flags *pflag.FlagSet) {
	flags.BoolVar(&o.Drain.Force, "force", false, "also delete pods that nothing recreates")
	flags.BoolVar(&o.SkipDrain, "skip-drain", false, "don't drain the Node")
	flags.IntVar(&o.Drain.GracePeriod, "grace-period", o.Drain.GracePeriod,
		"seconds that pods get to terminate; if negative, their own setting")
	flags.BoolVar(&o.Drain.IgnoreDaemonSets, "ignore-daemonsets", o.Drain.IgnoreDaemonSets,
		"ignore pods that DaemonSets manage")
	flags.BoolVar(&o.Drain.DeleteEmptyDirData, "delete-emptydir-data", false,
		"also delete pods with data in emptyDir volumes")
	flags.BoolVar(&o.Drain.DisableEviction, "disable-eviction", false,
		"delete pods regardless of PodDisruptionBudgets, which risks outages")
	flags.StringVar(&o.Drain.PodSelector, "pod-selector", "", "only drain pods with these labels: KEY=VALUE,...")
	flags.IntVar(&o.Drain.SkipWait, "skip-wait-for-delete-timeout", 0,
		"don't wait for pods that were deleted more than this many seconds ago")
	flags.DurationVar(&o.Drain.WorkloadTimeout, "workload-timeout", o.Drain.WorkloadTimeout,
		"how long evicted workloads may take to recover; 0 doesn't wait for them")
}

// AddRolloutFlags adds the flags of commands that go through several hosts.
func (o *Options) AddRolloutFlags(flags *pflag.FlagSet) {
	flags.StringVar(&o.HealthCheck, "health-check", "", "shell `command` on this machine that has to succeed before each host")
	flags.UintVar(&o.BatchSize, "batch-size", 0, "number of workers to interrupt at the same time (default 10%)")
}

// Validate checks the flags.
func (o *DrainFlags) Validate() error {
	if _, err := labels.Parse(o.Drain.PodSelector); err != nil {
		return fmt.Errorf("--pod-selector: %w: write it as KEY=VALUE, with commas between several", err)
	}
	if o.Drain.WorkloadTimeout < 0 {
		return fmt.Errorf("--workload-timeout=%s: must not be negative", o.Drain.WorkloadTimeout)
	}
	return nil
}

// UseDrainOptions applies spec.options.drain from the cluster file. Flags that the user has set take precedence.
func (o *Options) UseDrainOptions(flags *DrainFlags) {
	file, drain := o.Cluster.Cluster.Drain, &flags.Drain
	for _, option := range []struct {
		flag   string
		inFile bool
		apply  func()
	}{
		{"skip-drain", file.Enabled != nil, func() { flags.SkipDrain = !*file.Enabled }},
		{"force", file.Force != nil, func() { drain.Force = *file.Force }},
		{"ignore-daemonsets", file.IgnoreDaemonSets != nil, func() { drain.IgnoreDaemonSets = *file.IgnoreDaemonSets }},
		{"delete-emptydir-data", file.DeleteEmptyDirData != nil, func() {
			drain.DeleteEmptyDirData = *file.DeleteEmptyDirData
		}},
		{"grace-period", file.GracePeriod > 0, func() { drain.GracePeriod = int(file.GracePeriod.Seconds()) }},
		{"timeout", true, func() { drain.Timeout = file.Timeout }},
		{"skip-wait-for-delete-timeout", true, func() { drain.SkipWait = int(file.SkipWaitForDeleteTimeout.Seconds()) }},
		{"pod-selector", true, func() { drain.PodSelector = file.PodSelector }},
	} {
		if option.inFile && !o.flags.Changed(option.flag) {
			option.apply()
		}
	}
}

// DrainLosses says what a drain deletes for good, as a line for a prompt. The cluster file may allow that.
func DrainLosses(drain node.Options) string {
	var lost []string
	if drain.DeleteEmptyDirData {
		lost = append(lost, "the data in emptyDir volumes")
	}
	if drain.Force {
		lost = append(lost, "pods that nothing recreates")
	}
	if len(lost) == 0 {
		return ""
	}
	return "A drain also deletes " + health.List(lost) + ".\n"
}
