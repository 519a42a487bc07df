package hainit

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"

	"k8s.io/client-go/tools/clientcmd"
	clientcmdapi "k8s.io/client-go/tools/clientcmd/api"

	"github.com/kubectl-ha/kubectl-ha/pkg/config"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
	"github.com/kubectl-ha/kubectl-ha/pkg/shell"
	"github.com/kubectl-ha/kubectl-ha/pkg/step"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/controlplane"
)

// kubeconfig is the file to which the command writes the cluster's admin kubeconfig.
type kubeconfig struct {
	path    string // empty for none
	context string // name of the cluster and its context in the file
	merge   bool   // the file may contain other clusters

	clusterFile kube.ClusterFile // to record in the context
}

func (o *Options) kubeconfig() kubeconfig {
	k := kubeconfig{path: o.WriteKubeconfig, context: cmp.Or(o.Cluster.Cluster.Name, "k0s"), clusterFile: o.FileRecord()}
	if o.MergeKubeconfig {
		k.merge, k.path = true, cmp.Or(o.Kubeconfig, clientcmd.NewDefaultPathOptions().GetDefaultFilename())
	}
	return k
}

// kubectlFlags returns the flags with which kubectl uses the new kubeconfig. It's empty if none was written.
func (o *Options) kubectlFlags() string {
	k := o.kubeconfig()
	switch {
	case k.merge && o.Kubeconfig == "":
		return "--context " + k.context
	case k.merge:
		return "--kubeconfig " + shell.Word(k.path) + " --context " + k.context
	case k.path != "":
		return "--kubeconfig " + shell.Word(k.path)
	}
	return ""
}

// read reads the existing file. If it doesn't exist, read returns an empty configuration.
func (k kubeconfig) read() (*clientcmdapi.Config, error) {
	content, err := clientcmd.LoadFromFile(k.path)
	if errors.Is(err, fs.ErrNotExist) {
		return clientcmdapi.NewConfig(), nil
	}
	if err != nil {
		return nil, fmt.Errorf("reading %s: %w", k.path, err)
	}
	return content, nil
}

// check returns an error if the file can't be written, or if that would overwrite another cluster's settings.
func (k kubeconfig) check(cp *controlplane.ControlPlane) []error {
	if k.path == "" {
		return nil
	}
	present, err := k.read()
	if err != nil {
		return []error{err}
	}
	existing := present.Clusters[k.context]
	switch {
	case existing == nil && len(present.Clusters) > 0 && !k.merge:
		return []error{fmt.Errorf("%s belongs to another cluster: choose another file with --write-kubeconfig, or use "+
			"--merge-kubeconfig", k.path)}
	case existing != nil && !isAPIServer(existing.Server, cp.File.LoadBalancer) && !hasCA(existing, cp.CA()):
		return []error{fmt.Errorf("%s: its cluster %q has the server %s, not %s: rename one of them, or move the "+
			"file away", k.path, k.context, existing.Server, cp.File.LoadBalancer.APIServer())}
	}
	if info, err := os.Stat(filepath.Dir(k.path)); !k.merge && (err != nil || !info.IsDir()) {
		return []error{fmt.Errorf("%s: no such directory: choose another file with --write-kubeconfig", filepath.Dir(k.path))}
	}
	return nil
}

// isAPIServer reports whether the server in a kubeconfig is the load balancer, or one of its hosts, whose address may
// have been used before there was a virtual one.
func isAPIServer(server string, lb *config.LoadBalancer) bool {
	host, port := kube.ServerHost(server)
	return (config.SameAddress(host, lb.Address) || lb.HasHost(host)) && port == strconv.Itoa(lb.Ports.KubeAPI)
}

// hasCA reports whether a kubeconfig is for the cluster whose CA has this fingerprint. Its server may be a controller,
// from before there was a load balancer.
func hasCA(cluster *clientcmdapi.Cluster, ca string) bool {
	found, err := kube.Fingerprint(cluster.CertificateAuthorityData)
	return err == nil && found == ca
}

// writeKubeconfig adds the cluster to the file, which only its owner can read. It only changes the current context if
// there was none.
func writeKubeconfig(title string, cp *controlplane.ControlPlane, k kubeconfig) step.Step {
	named := func(text []byte, err error) (*clientcmdapi.Config, error) {
		if err != nil {
			return nil, err
		}
		return kube.Named(text, k.context, cp.File.LoadBalancer.APIServer())
	}
	return step.Step{
		ID:    "write-kubeconfig",
		Title: title,
		Skip: func(ctx context.Context) (string, error) {
			switch {
			case k.path == "":
				return "disabled", nil
			case !cp.Seed.Running():
				return "", nil
			}
			present, err := k.read()
			if err != nil {
				return "", err
			}
			cluster, err := named(cp.Seed.K0s.AdminKubeconfig(ctx)) // it has the same CA, and is faster to get
			if err != nil || !kube.SameCluster(present, cluster, k.context) {
				return "", err
			}
			if !kube.RecordedFile(present.Contexts[k.context]).Equal(k.clusterFile) {
				return "", nil
			}
			return "already in " + k.path, nil
		},
		Detail: func(context.Context) ([]string, error) {
			line := fmt.Sprintf("%s: context %s, %s", k.path, k.context, cp.File.LoadBalancer.APIServer())
			if k.clusterFile.Path != "" {
				line += ", cluster file " + k.clusterFile.Path
			}
			return []string{line}, nil
		},
		Run: func(ctx context.Context) error {
			cluster, err := named(cp.Seed.K0s.ExternalKubeconfig(ctx))
			if err != nil {
				return err
			}
			return k.add(cluster)
		},
	}
}

// add adds the cluster to the file, and records the cluster file. If the context already leads to the cluster, the
// context keeps its user and namespace.
func (k kubeconfig) add(cluster *clientcmdapi.Config) error {
	content, err := k.read()
	if err != nil {
		return err
	}
	if !kube.SameCluster(content, cluster, k.context) {
		content.Clusters[k.context] = cluster.Clusters[k.context]
		content.Contexts[k.context] = cluster.Contexts[k.context]
		user := cluster.Contexts[k.context].AuthInfo
		content.AuthInfos[user] = cluster.AuthInfos[user]
	}
	if err := k.clusterFile.RecordIn(content.Contexts[k.context]); err != nil {
		return err
	}
	if content.CurrentContext == "" {
		content.CurrentContext = k.context
	}
	return kube.WriteKubeconfig(k.path, content)
}
