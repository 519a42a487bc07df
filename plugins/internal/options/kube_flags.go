package options

import (
	"cmp"
	"errors"
	"fmt"

	"github.com/spf13/pflag"
	"k8s.io/cli-runtime/pkg/genericclioptions"
	"k8s.io/client-go/rest"
	clientcmdapi "k8s.io/client-go/tools/clientcmd/api"

	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
	"github.com/kubectl-ha/kubectl-ha/pkg/shell"
)

// KubeFlags select a cluster in the user's kubeconfig.
type KubeFlags struct {
	Kube *genericclioptions.ConfigFlags
}

// newKubeFlags returns the defaults. The argument points to the value of --kubeconfig, which all commands have.
func newKubeFlags(kubeconfig *string) *KubeFlags {
	return &KubeFlags{Kube: &genericclioptions.ConfigFlags{
		KubeConfig: kubeconfig, Context: new(string), ClusterName: new(string), AuthInfoName: new(string),
	}}
}

func (f *KubeFlags) addFlags(flags *pflag.FlagSet) {
	flags.StringVar(f.Kube.Context, "context", "", "kubeconfig context to use")
	flags.StringVar(f.Kube.ClusterName, "cluster", "", "kubeconfig cluster to use")
	flags.StringVar(f.Kube.AuthInfoName, "user", "", "kubeconfig user to use")
}

// SelectedContext returns the context from --context, or else the current one. The context is nil if it doesn't exist.
func (f *KubeFlags) SelectedContext() (name string, context *clientcmdapi.Context, err error) {
	raw, err := f.Kube.ToRawKubeConfigLoader().RawConfig()
	name = cmp.Or(*f.Kube.Context, raw.CurrentContext)
	return name, raw.Contexts[name], err
}

// kubeconfigCluster is what the kubeconfig itself says about the selected cluster.
type kubeconfigCluster struct {
	ca   string // fingerprint
	host string // of its server
}

func (f *KubeFlags) cluster() (*kubeconfigCluster, error) {
	config, err := f.RESTConfig()
	if err != nil {
		return nil, err
	}
	if err := rest.LoadTLSFiles(config); err != nil {
		return nil, err
	}
	ca, err := kube.Fingerprint(config.CAData)
	if err != nil {
		return nil, errors.New("it has no CA certificate")
	}
	host, _ := kube.ServerHost(config.Host)
	return &kubeconfigCluster{ca: ca, host: host}, nil
}

// NamesKubeconfig reports whether a flag selects the kubeconfig, or something in it. If none does, commands with a
// cluster file get a kubeconfig from one of its hosts, because the user's current context may be another cluster.
func (f *KubeFlags) NamesKubeconfig() bool {
	return *f.Kube.KubeConfig != "" || *f.Kube.Context != "" || *f.Kube.ClusterName != "" || *f.Kube.AuthInfoName != ""
}

// RESTConfig returns the client configuration from the kubeconfig.
func (f *KubeFlags) RESTConfig() (*rest.Config, error) {
	config, err := f.Kube.ToRESTConfig()
	if err != nil {
		return nil, fmt.Errorf("reading the kubeconfig: %w", err)
	}
	return config, nil
}

// Redirect returns the command that makes the kubeconfig use another server. If the kubeconfig is for another cluster,
// or if its server isn't one of the hosts that are gone, it returns an empty string. ca is the fingerprint of the
// cluster's CA.
func (f *KubeFlags) Redirect(ca string, gone func(host string) bool, server string) string {
	if cluster, err := f.cluster(); err != nil || cluster.ca != ca || !gone(cluster.host) {
		return ""
	}
	_, current, err := f.SelectedContext()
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
func (f *KubeFlags) API() (*kube.Cluster, error) {
	config, err := f.RESTConfig()
	if err != nil {
		return nil, err
	}
	return kube.ConnectTo(config)
}
