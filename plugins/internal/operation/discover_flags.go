package operation

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/spf13/pflag"
	"k8s.io/cli-runtime/pkg/genericclioptions"
	"k8s.io/client-go/rest"

	"github.com/kubectl-ha/kubectl-ha/pkg/config"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
	"github.com/kubectl-ha/kubectl-ha/pkg/shell"
)

// DiscoveryFlags select a cluster, and configure SSH to hosts that aren't in a cluster file.
type DiscoveryFlags struct {
	Kube *genericclioptions.ConfigFlags

	SSHUser   string
	SSHKey    string
	SSHPort   int // 0 uses the port from ssh_config
	SSHConfig string
	DataDir   string

	defined *pflag.FlagSet // set by AddFlags
}

// newDiscoveryFlags returns the defaults.
func newDiscoveryFlags() DiscoveryFlags {
	return DiscoveryFlags{Kube: kubeFlags(), DataDir: config.DefaultDataDir}
}

// kubeFlags returns the kubectl flags that select a cluster and a user.
func kubeFlags() *genericclioptions.ConfigFlags {
	all := genericclioptions.NewConfigFlags(true)
	return &genericclioptions.ConfigFlags{
		KubeConfig: all.KubeConfig, Context: all.Context, ClusterName: all.ClusterName, AuthInfoName: all.AuthInfoName,
	}
}

// AddFlags adds the flags to a command.
func (f *DiscoveryFlags) AddFlags(flags *pflag.FlagSet) {
	f.defined = pflag.NewFlagSet("", pflag.ContinueOnError)
	f.defined.StringVar(&f.SSHUser, "ssh-user", "", "SSH user for hosts that aren't in the cluster file")
	f.defined.StringVar(&f.SSHKey, "ssh-key", "", "SSH private key file for hosts that aren't in the cluster file")
	f.defined.IntVar(&f.SSHPort, "ssh-port", 0, "SSH port of hosts that aren't in the cluster file (default: from "+
		"ssh_config, or 22)")
	f.defined.StringVar(&f.SSHConfig, "ssh-config", "",
		"SSH configuration file to use instead of ~/.ssh/config and /etc/ssh/ssh_config")
	f.defined.StringVar(&f.DataDir, "data-dir", f.DataDir,
		"k0s data directory on hosts that aren't in the cluster file (if k0s's service names none)")
	f.Kube.AddFlags(f.defined)
	for name, usage := range map[string]string{
		"kubeconfig": "kubeconfig file to use", "context": "kubeconfig context to use",
		"cluster": "kubeconfig cluster to use", "user": "kubeconfig user to use",
	} {
		f.defined.Lookup(name).Usage = usage
	}
	flags.AddFlagSet(f.defined)
}

// changed returns the flags that the user has set, each followed by its value.
func (f *DiscoveryFlags) changed() []string {
	var words []string
	if f != nil && f.defined != nil {
		f.defined.VisitAll(func(flag *pflag.Flag) {
			if flag.Changed {
				words = append(words, "--"+flag.Name, flag.Value.String())
			}
		})
	}
	return words
}

// Validate checks the values of the flags.
func (f *DiscoveryFlags) Validate() error {
	if f.SSHPort < 0 || f.SSHPort > 65535 {
		return fmt.Errorf("--ssh-port=%d: want a port number", f.SSHPort)
	}
	return nil
}

// NamesKubeconfig reports whether a flag selects the kubeconfig, or something in it. If none does, commands with a
// cluster file get a kubeconfig from one of its hosts, because the user's current context may be another cluster.
func (f *DiscoveryFlags) NamesKubeconfig() bool {
	return *f.Kube.KubeConfig != "" || *f.Kube.Context != "" || *f.Kube.ClusterName != "" || *f.Kube.AuthInfoName != ""
}

// RESTConfig returns the client configuration from the kubeconfig.
func (f *DiscoveryFlags) RESTConfig() (*rest.Config, error) {
	config, err := f.Kube.ToRESTConfig()
	if err != nil {
		return nil, fmt.Errorf("reading the kubeconfig: %w", err)
	}
	return config, nil
}

// Redirect returns the command that makes the kubeconfig use another server. If the kubeconfig is for another cluster,
// or if its server isn't one of the hosts that are gone, it returns an empty string. ca is the fingerprint of the
// cluster's CA.
func (f *DiscoveryFlags) Redirect(ca string, gone func(host string) bool, server string) string {
	config, err := f.RESTConfig()
	if err != nil || rest.LoadTLSFiles(config) != nil {
		return ""
	}
	host, _ := kube.ServerHost(config.Host)
	if found, err := kube.Fingerprint(config.CAData); err != nil || found != ca || !gone(host) {
		return ""
	}
	raw, err := f.Kube.ToRawKubeConfigLoader().RawConfig()
	current := raw.Contexts[cmp.Or(*f.Kube.Context, raw.CurrentContext)]
	if err != nil || current == nil {
		return ""
	}
	command := "kubectl config set-cluster " + shell.Word(cmp.Or(*f.Kube.ClusterName, current.Cluster)) + " --server=" +
		server
	if *f.Kube.KubeConfig != "" {
		command += " --kubeconfig " + shell.Word(*f.Kube.KubeConfig)
	}
	return command
}

// API returns a client for the kubeconfig's cluster. It doesn't connect yet.
func (f *DiscoveryFlags) API() (*kube.Cluster, error) {
	config, err := f.RESTConfig()
	if err != nil {
		return nil, err
	}
	return kube.ConnectTo(config)
}

// Connection returns the SSH settings for a host if only its address is known.
func (f *DiscoveryFlags) Connection(address string) config.Connection {
	return config.Connection{SSH: &config.SSH{Address: address, User: f.SSHUser, Port: f.SSHPort, KeyPath: f.SSHKey}}
}

// Override applies the flags to a connection from the ConfigMap kubectl-ha. Another user may have written the
// ConfigMap, so it drops the paths of keys that don't exist on this machine. ssh_config then selects the key.
func (f *DiscoveryFlags) Override(c config.Connection) config.Connection {
	switch {
	case c.SSH != nil:
		s := *c.SSH
		s.User, s.Port = cmp.Or(f.SSHUser, s.User), cmp.Or(f.SSHPort, s.Port)
		s.KeyPath = cmp.Or(f.Key(), ifExists(s.KeyPath))
		if s.Bastion != nil {
			bastion := *s.Bastion
			bastion.KeyPath = ifExists(bastion.KeyPath)
			s.Bastion = &bastion
		}
		c.SSH = &s
	case c.OpenSSH != nil:
		o := *c.OpenSSH
		o.User, o.Port = cmp.Or(f.SSHUser, o.User), cmp.Or(f.SSHPort, o.Port)
		o.KeyPath = cmp.Or(f.Key(), ifExists(o.KeyPath))
		c.OpenSSH = &o
	}
	return c
}

// Balancer adds the user from --ssh-user to a value of --lb, [USER@]HOST[:PORT], if it has none.
func (f *DiscoveryFlags) Balancer(target string) string {
	if f.SSHUser == "" || strings.Contains(target, "@") {
		return target
	}
	return f.SSHUser + "@" + target
}

// Key returns the absolute path of --ssh-key.
func (f *DiscoveryFlags) Key() string {
	if f.SSHKey == "" {
		return ""
	}
	path, err := filepath.Abs(f.SSHKey)
	if err != nil {
		return f.SSHKey // the current directory was deleted; opening the key reports the error
	}
	return path
}

// ifExists returns the path if it's a regular file, or else an empty string.
func ifExists(path string) string {
	if info, err := os.Stat(path); err != nil || !info.Mode().IsRegular() {
		return ""
	}
	return path
}
