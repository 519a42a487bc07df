package operation

import (
	"cmp"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/pflag"
	"k8s.io/cli-runtime/pkg/genericiooptions"

	"github.com/kubectl-ha/kubectl-ha/pkg/config"
	"github.com/kubectl-ha/kubectl-ha/pkg/health"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
	"github.com/kubectl-ha/kubectl-ha/pkg/report"
	"github.com/kubectl-ha/kubectl-ha/pkg/shell"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/cli"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/controlplane"
)

// Options are the flags and streams of all commands that change a control plane.
type Options struct {
	genericiooptions.IOStreams

	File          string
	LoadBalancers []string // [USER@]HOST[:PORT]
	Yes           bool
	DryRun        string // "none" or "client"
	Progress      report.Mode
	Verbose       bool          // show the commands that run on the hosts
	Parallel      int           // number of hosts to work on at the same time
	Timeout       time.Duration // for each condition that the command waits for

	// ConnectTimeout limits the time to connect to each host. 0 is host.Connector's default.
	ConnectTimeout time.Duration

	// ControllersOnly is set for commands that don't need a load balancer. They ignore the one in the cluster file.
	ControllersOnly bool

	// NotAwaited reports whether the command can start although a controller isn't ready yet.
	NotAwaited func(health.Controller) bool

	// K0sBinary is a local k0s executable for new hosts. It's only for commands without a cluster file.
	K0sBinary string

	// Kubeconfigs are files that may have the cluster's admin certificate, in addition to the default ones.
	Kubeconfigs []string

	// Discovery finds the control plane if there's no cluster file. It's nil if the command requires one.
	Discovery *DiscoveryFlags

	Cluster *config.File // set by Complete
	// Ignored is the load balancer that Complete leaves out for ControllersOnly. Its address is empty if the file has
	// none.
	Ignored *config.LoadBalancer

	given     func(flag string) bool // set by AddFlags
	userAPI   *kube.Cluster          // API of the cluster in the user's kubeconfig; nil if only the cluster file selects the cluster
	discovery controlplane.Discovery // only used without a cluster file
	found     []byte                 // generated cluster file; set by Discover if there's no other
}

// DefaultTimeout is the default of --timeout in commands that change hosts.
const DefaultTimeout = 5 * time.Minute

// NewOptions returns the defaults.
func NewOptions(streams genericiooptions.IOStreams) Options {
	return Options{
		IOStreams: streams, DryRun: "none", Progress: report.ModeAuto, Parallel: 10, Timeout: DefaultTimeout,
		NotAwaited: func(health.Controller) bool { return false },
		given:      func(string) bool { return false },
	}
}

// UserAPI returns the API of the cluster in the user's kubeconfig, after Discover. It's nil if only the cluster file
// selects the cluster.
func (o *Options) UserAPI() *kube.Cluster { return o.userAPI }

// Fileless reports whether there's no cluster file, so that the hosts were found through the kubeconfig.
func (o *Options) Fileless() bool { return o.found != nil }

// AddClusterFlags adds the flags that select the hosts.
func (o *Options) AddClusterFlags(flags *pflag.FlagSet) {
	flags.StringVarP(&o.File, "filename", "f", o.File, "cluster file")
	if !o.ControllersOnly {
		flags.StringArrayVar(&o.LoadBalancers, "lb", nil,
			"HAProxy host, as [USER@]HOST[:PORT], if the cluster file has no LoadBalancer document; can be repeated")
	}
	cli.AddVerbose(flags, &o.Verbose)
}

// AddFlags adds the flags that all commands have that change something.
func (o *Options) AddFlags(flags *pflag.FlagSet) {
	o.given = flags.Changed
	o.AddClusterFlags(flags)
	flags.BoolVarP(&o.Yes, "yes", "y", false, "skip confirmation prompts, except for unknown host keys")
	cli.AddDryRun(flags, &o.DryRun)
	flags.Var(&o.Progress, "progress", "progress output: auto, tty, plain or json")
	flags.IntVar(&o.Parallel, "parallel", o.Parallel, "number of hosts to work on at the same time")
	flags.DurationVar(&o.Timeout, "timeout", o.Timeout, "how long to wait for each condition, such as a controller "+
		"becoming ready")
}

// AddDiscovery adds the flags of commands that can find the hosts through the kubeconfig.
func (o *Options) AddDiscovery(flags *pflag.FlagSet) {
	found := newDiscoveryFlags()
	o.Discovery = &found
	found.AddFlags(flags)
	flags.Lookup("filename").Usage = "cluster file; if omitted, the command finds the hosts through your kubeconfig"
	if lb := flags.Lookup("lb"); lb != nil {
		lb.Usage = "HAProxy host, as [USER@]HOST[:PORT], if it's in neither the cluster file nor the ConfigMap " +
			"kube-system/kubectl-ha; can be repeated"
	}
}

// Selection returns how the user has selected the cluster, for suggested commands.
func (o *Options) Selection() health.Selection {
	return health.Selection{File: o.File, Flags: o.Discovery.changed(), Balancers: o.LoadBalancers}
}

// WithClusterFlags appends the flags to a command that select the same cluster.
func (o *Options) WithClusterFlags(command string) string {
	flags := o.Discovery.changed()
	if o.File != "" {
		flags = append([]string{"-f", o.File}, flags...)
	}
	return strings.TrimRight(command+" "+shell.Join(flags), " ")
}

// AddK0sBinary adds the flag --k0s-binary, for commands that add hosts.
func (o *Options) AddK0sBinary(flags *pflag.FlagSet) {
	flags.StringVar(&o.K0sBinary, "k0s-binary", "",
		"local k0s binary to install on new hosts, if you don't use a cluster file (default: a copy from a running "+
			"controller)")
}

// Complete reads the cluster file, or the one that Discover generated.
func (o *Options) Complete() error {
	switch {
	case !o.Fileless() && o.File == "":
		return &cli.UsageError{Err: errors.New("no cluster file specified: use -f FILE")}
	case o.ControllersOnly:
		return o.completeControllers()
	case o.Fileless():
		return o.completeText(o.found)
	}
	file, err := config.Load(o.File, o.LoadBalancers...)
	if err != nil {
		return err
	}
	o.Cluster = file
	return nil
}

// completeControllers reads the cluster file without its load balancer.
func (o *Options) completeControllers() (err error) {
	if o.Fileless() {
		o.Cluster, err = config.Parse(controlplane.ConfigMap, o.found)
	} else {
		o.Cluster, err = config.LoadHosts(o.File)
	}
	if err != nil {
		return err
	}
	o.Ignored = cmp.Or(o.Cluster.LoadBalancer, new(config.LoadBalancer))
	if o.Ignored.Address == "" {
		o.Ignored.Address = o.Cluster.Cluster.K0s.Config.ExternalAddress()
	}
	o.Cluster.LoadBalancer = new(config.LoadBalancer)
	o.Cluster.Cluster.Hosts = o.Cluster.Cluster.Controllers()
	return nil
}

// LocalFile returns a name for a file about the cluster, such as "etcd-prod-20260701T120000Z.db".
func (o *Options) LocalFile(prefix, suffix string, now time.Time) string {
	name := strings.ReplaceAll(o.Cluster.Cluster.Name, "/", "-")
	return fmt.Sprintf("%s-%s-%s%s", prefix, name, now.UTC().Format("20060102T150405Z"), suffix)
}

// Validate checks the flags.
func (o *Options) Validate() error {
	var errs []error
	if o.Discovery != nil {
		errs = append(errs, o.Discovery.Validate())
	}
	if o.File != "" && o.K0sBinary != "" {
		errs = append(errs, errors.New("--k0s-binary only works without -f: set k0sBinaryPath in the cluster file instead"))
	}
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
	return errors.Join(errs...)
}
