// Package options has the flags that commands share, and reads the cluster file that they select.
package options

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/pflag"
	"k8s.io/cli-runtime/pkg/genericiooptions"

	"github.com/kubectl-ha/kubectl-ha/pkg/config"
	"github.com/kubectl-ha/kubectl-ha/pkg/health"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
	"github.com/kubectl-ha/kubectl-ha/pkg/report"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/cli"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
)

// Options are the flags and streams of all commands that change a control plane.
type Options struct {
	genericiooptions.IOStreams
	SSHFlags

	Files         []string // values of -f: files, folders and config.Stdin
	LoadBalancers []string // [USER@]HOST[:PORT]
	Kubeconfig    string   // empty for kubectl's default
	EditFile      bool     // write added and removed hosts to the cluster file
	Yes           bool
	DryRun        string // "none" or "client"
	Progress      report.Mode
	Verbose       bool          // show the commands that run on the hosts
	Parallel      int           // number of hosts to work on at the same time
	Timeout       time.Duration // for each condition that the command waits for
	HealthCheck   string        // the user's command; see rollout.Gate
	BatchSize     uint          // of workers; 0 for the cluster file's percentage

	// RequestTimeout is how long a host, an etcd member or an API server may take to respond.
	RequestTimeout time.Duration

	// ConnectTimeout limits the time to connect to each host. If it's 0, that may take as long as two responses.
	ConnectTimeout time.Duration

	// ControllersOnly is set for commands that don't need a load balancer. They ignore the one in the cluster file,
	// and only pass --lb on to the commands that they suggest.
	ControllersOnly bool

	// ComparesHosts is set by a command that compares the hosts with the cluster file after each observation.
	ComparesHosts bool

	// NotAwaited reports whether the command can start although a controller isn't ready yet.
	NotAwaited func(health.Controller) bool

	// DataDir is k0s's data directory on hosts that aren't in a cluster file, unless k0s's service names it.
	DataDir string

	// Kubeconfigs are files that may have the cluster's admin certificate, in addition to the default ones.
	Kubeconfigs []string

	// KubeFlags select a context, which may record the cluster file. KubeFlags is nil if the command ignores the context.
	KubeFlags *KubeFlags

	Cluster *config.File // set by Complete or Discover
	// ignored is the load balancer that Complete leaves out for ControllersOnly. Its address is empty if the file has
	// none.
	ignored *config.LoadBalancer

	began       time.Time
	flags       *pflag.FlagSet     // set by AddClusterFlags
	userAPI     *kube.Cluster      // see UserAPI
	recordedFor *kubeconfigCluster // the cluster that Files has to be for; nil if Files is from -f
	warned      []string           // the cluster file's warnings that the user has seen
	texts       []config.Text      // what Complete has read
	versions    []string           // see fileVersions; from that time
	stdin       []byte             // nil until it's read
}

// NewOptions returns the defaults.
func NewOptions(streams genericiooptions.IOStreams) Options {
	return Options{
		IOStreams: streams, DryRun: "none", Progress: report.ModeAuto, Parallel: 10, Timeout: 5 * time.Minute,
		RequestTimeout: 5 * time.Second, EditFile: true, DataDir: config.DefaultDataDir,
		NotAwaited: func(health.Controller) bool { return false },
		flags:      new(pflag.FlagSet), began: time.Now(),
	}
}

// UserAPI returns the API of the cluster in the user's kubeconfig, after SelectFile or Discover. It's nil if only the
// cluster file selects the cluster.
func (o *Options) UserAPI() *kube.Cluster { return o.userAPI }

// AddClusterFlags adds the flags that all commands have. They select the hosts, and say how to reach them.
func (o *Options) AddClusterFlags(flags *pflag.FlagSet) {
	o.flags = flags
	o.AddFileFlags(flags)
	flags.StringVar(&o.Kubeconfig, "kubeconfig", "", "your kubeconfig, if it isn't $KUBECONFIG or ~/.kube/config")
	o.addSSHFlags(flags)
	flags.DurationVar(&o.RequestTimeout, "request-timeout", o.RequestTimeout, "how long a host may take to respond")
	flags.BoolVarP(&o.Verbose, cli.VerboseFlag, "v", false, "also show skipped steps, commands on hosts, and logs")
}

// AddFlags adds the flags of all commands that run a list of steps.
func (o *Options) AddFlags(flags *pflag.FlagSet) {
	o.AddClusterFlags(flags)
	o.AddChangeFlags(flags)
	o.AddTimeout(flags)
	flags.Var(&o.Progress, "progress", "progress output: auto, tty, plain or json")
	flags.IntVar(&o.Parallel, "parallel", o.Parallel, "number of hosts to work on at the same time")
}

// AddChangeFlags adds --yes, and --dry-run, which without a value means "client".
func (o *Options) AddChangeFlags(flags *pflag.FlagSet) {
	flags.BoolVarP(&o.Yes, "yes", "y", false, "skip confirmation prompts, except for unknown host keys")
	flags.StringVar(&o.DryRun, "dry-run", o.DryRun, "only show the steps")
	flags.Lookup("dry-run").NoOptDefVal = "client"
}

// AddTimeout adds --timeout.
func (o *Options) AddTimeout(flags *pflag.FlagSet) {
	flags.DurationVar(&o.Timeout, "timeout", o.Timeout, "how long each start, drain, backup or other task may take")
}

// AddEditFile adds --edit-file, for commands that add or remove hosts.
func (o *Options) AddEditFile(flags *pflag.FlagSet) {
	flags.BoolVar(&o.EditFile, "edit-file", o.EditFile, "update the hosts in the cluster file")
}

// AddKubeFlags adds the flags of commands that can do without -f, because the kubeconfig selects the cluster.
func (o *Options) AddKubeFlags(flags *pflag.FlagSet) {
	o.KubeFlags = newKubeFlags(&o.Kubeconfig)
	o.KubeFlags.addFlags(flags)
}

// AddDataDir adds --data-dir, for commands that inspect hosts that aren't in a cluster file.
func (o *Options) AddDataDir(flags *pflag.FlagSet) {
	flags.StringVar(&o.DataDir, "data-dir", o.DataDir, "k0s's data directory, if neither the cluster file nor k0s's "+
		"service names it")
}

// Changed reports whether the user has passed a flag.
func (o *Options) Changed(flag string) bool { return o.flags.Changed(flag) }

// Selection returns how the user has selected the cluster, for suggested commands.
func (o *Options) Selection() health.Selection {
	names := []string{"ssh-config", "ssh-key", "ssh-port", "ssh-user"}
	if o.KubeFlags != nil { // otherwise, the kubeconfig's current context may be another cluster
		names = append([]string{"kubeconfig", "context", "cluster", "user", "data-dir"}, names...)
	}
	s := health.Selection{File: o.fileName(), Balancers: o.LoadBalancers}
	if !slices.Equal(o.Files, []string{s.File}) {
		s.Paths = slices.Clone(o.Files)
	}
	if i := slices.Index(s.Paths, config.Stdin); i >= 0 { // a pasted command has no standard input
		s.Paths[i] = "FILE"
	}
	for _, name := range names {
		if o.flags.Changed(name) {
			s.Flags = append(s.Flags, "--"+name, o.flags.Lookup(name).Value.String())
		}
	}
	return s
}

// WithClusterFlags appends the flags that select the same cluster to one of our commands, such as "kubectl ha join".
func (o *Options) WithClusterFlags(command string) string { return o.Selection().Suggest(command) }

// use stores a cluster file in o.Cluster, unless reading it has failed.
func (o *Options) use(file *config.File, err error) error {
	if err != nil {
		return err
	}
	o.addKey(file)
	o.Cluster = file
	if parallel, limit := o.flags.Lookup("parallel"), file.Cluster.Concurrency.Limit; parallel != nil && !parallel.Changed {
		o.Parallel = cmp.Or(limit, o.Parallel)
	}
	return nil
}

// useControllers is like use, but leaves out the workers and the load balancer.
func (o *Options) useControllers(file *config.File, err error) error {
	if err := o.use(file, err); err != nil {
		return err
	}
	o.ignored = cmp.Or(o.Cluster.LoadBalancer, new(config.LoadBalancer))
	if o.ignored.Address == "" {
		o.ignored.Address = o.Cluster.Cluster.K0s.Config.ExternalAddress()
	}
	o.Cluster.LoadBalancer = new(config.LoadBalancer)
	o.Cluster.Cluster.Hosts = o.Cluster.Cluster.Controllers()
	return nil
}

// NewSettings returns the settings for the steps.
func (o *Options) NewSettings(reporter *report.Reporter) *machine.Settings {
	s := &machine.Settings{
		Parallel: o.Parallel, Timeout: o.Timeout, RequestTimeout: o.RequestTimeout, Report: reporter,
		Selection: o.Selection(),
	}
	if o.Cluster != nil && o.Cluster.Cluster.Concurrency.Uploads > 0 {
		s.Uploads = make(chan struct{}, o.Cluster.Cluster.Concurrency.Uploads)
	}
	return s
}

// PlanOptions returns the cluster file's options for plans.
func (o *Options) PlanOptions() health.Options {
	c := o.Cluster.Cluster
	options := health.Options{
		WorkerPercent: c.Concurrency.WorkerDisruptionPercent, MaxWorkers: c.Concurrency.Limit, BatchSize: int(o.BatchSize),
		Taint: c.EvictTaint.Taint, TaintsControllers: c.EvictTaint.ControllerWorkers, HasManifests: len(o.Cluster.Manifests) > 0,
	}
	if o.flags.Changed("parallel") {
		options.MaxWorkers = o.Parallel
	}
	return options
}

// Address returns where the cluster file says that clients reach the control plane. The argument is its load balancer,
// with what the command has found out about it.
func (o *Options) Address(lb *config.LoadBalancer) health.Address {
	lb = cmp.Or(o.ignored, lb)
	a := health.Address{Host: lb.Address, Internal: lb.Internal(), BalancerName: lb.Name}
	if lb.CPLB {
		a.Virtual = o.Cluster.Cluster.K0s.Config.VirtualAddresses()
	}
	for _, h := range lb.Hosts {
		a.Balancers = append(a.Balancers, h.Address())
	}
	return a
}

// LocalFile returns a name for a file about the cluster, such as "etcd-prod-20260701T120000Z.db".
func (o *Options) LocalFile(prefix, suffix string, now time.Time) string {
	name := strings.ReplaceAll(o.Cluster.Cluster.Name, "/", "-")
	return fmt.Sprintf("%s-%s-%s%s", prefix, name, now.UTC().Format("20060102T150405Z"), suffix)
}

// Validate checks the flags.
func (o *Options) Validate() error {
	errs := []error{o.validateSSHFlags()}
	for _, lb := range o.LoadBalancers {
		if err := config.CheckLoadBalancer(lb); err != nil {
			errs = append(errs, fmt.Errorf("--lb: %w", err))
		}
	}
	if o.DryRun != "none" && o.DryRun != "client" {
		errs = append(errs, fmt.Errorf("--dry-run=%s: must be none or client", o.DryRun))
	}
	if o.Parallel < 1 {
		errs = append(errs, fmt.Errorf("--parallel=%d: must be at least 1", o.Parallel))
	}
	if o.Timeout <= 0 {
		errs = append(errs, fmt.Errorf("--timeout=%s: must be greater than 0", o.Timeout))
	}
	if o.RequestTimeout <= 0 {
		errs = append(errs, fmt.Errorf("--request-timeout=%s: must be greater than 0", o.RequestTimeout))
	}
	return errors.Join(errs...)
}
