package operation

import (
	"cmp"
	"fmt"

	"github.com/spf13/pflag"
	"k8s.io/cli-runtime/pkg/genericclioptions"
	"k8s.io/client-go/rest"

	"github.com/kubectl-ha/kubectl-ha/pkg/config"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
	"github.com/kubectl-ha/kubectl-ha/pkg/shell"
)

// DiscoveryFlags select a cluster in the user's kubeconfig.
type DiscoveryFlags struct {
	*SSHFlags

	Kube    *genericclioptions.ConfigFlags
	DataDir string
}

// newDiscoveryFlags returns the defaults. The arguments point to the values of flags that all commands have.
func newDiscoveryFlags(ssh *SSHFlags, kubeconfig *string) DiscoveryFlags {
	selection := &genericclioptions.ConfigFlags{
		KubeConfig: kubeconfig, Context: new(string), ClusterName: new(string), AuthInfoName: new(string),
	}
	return DiscoveryFlags{SSHFlags: ssh, Kube: selection, DataDir: config.DefaultDataDir}
}

func (f *DiscoveryFlags) addFlags(flags *pflag.FlagSet) {
	flags.StringVar(f.Kube.Context, "context", "", "kubeconfig context to use")
	flags.StringVar(f.Kube.ClusterName, "cluster", "", "kubeconfig cluster to use")
	flags.StringVar(f.Kube.AuthInfoName, "user", "", "kubeconfig user to use")
	flags.StringVar(&f.DataDir, "data-dir", f.DataDir, "k0s's data directory, if neither the cluster file nor k0s's "+
		"service names it")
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
