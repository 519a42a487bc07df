package completion

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"k8s.io/cli-runtime/pkg/genericclioptions"
	"k8s.io/client-go/tools/clientcmd/api"

	"github.com/kubectl-ha/kubectl-ha/pkg/config"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
)

// flags gives access to the flags that the user has already typed.
type flags struct{ command *cobra.Command }

// value returns a flag's value, or an empty string if the command doesn't have the flag.
func (f flags) value(name string) string {
	flag := f.command.Flag(name)
	if flag == nil {
		return ""
	}
	return flag.Value.String()
}

// files returns the values of -f.
func (f flags) files() []string {
	if flag := f.command.Flag("filename"); flag != nil {
		if list, repeats := flag.Value.(pflag.SliceValue); repeats {
			return list.GetSlice()
		}
	}
	return nil
}

// kube returns the kubectl flags that select a cluster.
func (f flags) kube() *genericclioptions.ConfigFlags {
	kubeconfig, context, cluster, user := f.value("kubeconfig"), f.value("context"), f.value("cluster"), f.value("user")
	return &genericclioptions.ConfigFlags{
		KubeConfig: &kubeconfig, Context: &context, ClusterName: &cluster, AuthInfoName: &user,
	}
}

// namesKubeconfig reports whether a flag selects the kubeconfig, or something in it.
func (f flags) namesKubeconfig() bool {
	return f.value("kubeconfig") != "" || f.value("context") != "" || f.value("cluster") != "" || f.value("user") != ""
}

func contexts(_ context.Context, f flags) []candidate {
	return f.fromKubeconfig(func(config api.Config) []string { return slices.Collect(maps.Keys(config.Contexts)) })
}

func clusters(_ context.Context, f flags) []candidate {
	return f.fromKubeconfig(func(config api.Config) []string { return slices.Collect(maps.Keys(config.Clusters)) })
}

func users(_ context.Context, f flags) []candidate {
	return f.fromKubeconfig(func(config api.Config) []string { return slices.Collect(maps.Keys(config.AuthInfos)) })
}

// fromKubeconfig returns names from the user's kubeconfig. They don't depend on what --context, --cluster and --user
// select.
func (f flags) fromKubeconfig(names func(api.Config) []string) []candidate {
	kubeconfig := f.value("kubeconfig")
	all, err := (&genericclioptions.ConfigFlags{KubeConfig: &kubeconfig}).ToRawKubeConfigLoader().RawConfig()
	if err != nil {
		return nil
	}
	return withoutDescriptions(names(all))
}

// controllers suggests the names of EtcdMember objects and the controllers in the cluster file.
func controllers(ctx context.Context, f flags) []candidate {
	return append(f.etcdMembers(ctx), hosts(ctx, f)...)
}

// members suggests the names of EtcdMember objects and the hostnames in the cluster file. etcd members have the same
// names.
func members(ctx context.Context, f flags) []candidate {
	found := f.etcdMembers(ctx)
	for _, h := range f.controllers() {
		found = append(found, candidate{h.Hostname, h.Conn.Address()})
	}
	return found
}

// etcdMembers returns the names of the EtcdMember objects. With a cluster file, it only asks the API if a flag selects
// the kubeconfig, because the user's current context may be another cluster.
func (f flags) etcdMembers(ctx context.Context) []candidate {
	if len(f.files()) > 0 && !f.namesKubeconfig() {
		return nil
	}
	settings, err := f.kube().ToRESTConfig()
	if err != nil {
		return nil
	}
	cluster, err := kube.ConnectTo(settings)
	if err != nil {
		return nil
	}
	defer cluster.Close()
	list, err := cluster.EtcdMembers(ctx)
	if err != nil {
		return nil
	}
	found := make([]candidate, len(list))
	for i, member := range list {
		found[i].word = member.Name
		if member.PeerAddress.IsValid() {
			found[i].description = member.PeerAddress.String()
		}
	}
	return found
}

// hosts suggests the controllers in the cluster file.
func hosts(_ context.Context, f flags) []candidate { return namesOf(f.controllers()) }

// allHosts suggests the controllers, workers and load balancers in the cluster file.
func allHosts(_ context.Context, f flags) []candidate {
	file := f.file()
	if file == nil {
		return nil
	}
	found := namesOf(file.Cluster.Hosts)
	if file.LoadBalancer != nil {
		for _, h := range file.LoadBalancer.Hosts {
			found = append(found, candidate{h.Conn.Address(), "load balancer"})
		}
	}
	return found
}

// namesOf returns the hostnames of entries, or their addresses if the file has no hostnames.
func namesOf(entries []*config.HostEntry) []candidate {
	var found []candidate
	for _, h := range entries {
		if h.Hostname != "" {
			found = append(found, candidate{h.Hostname, h.Conn.Address()})
		} else {
			found = append(found, candidate{h.Conn.Address(), string(h.Role)})
		}
	}
	return found
}

// controllers returns the controllers in the cluster file.
func (f flags) controllers() []*config.HostEntry {
	if file := f.file(); file != nil {
		return file.Cluster.Controllers()
	}
	return nil
}

// file returns the cluster file, or nil if there's none that can be read.
func (f flags) file() *config.File {
	paths := f.files()
	if len(paths) == 0 {
		paths = f.recordedFiles()
	}
	if len(paths) == 0 {
		paths = []string{config.DefaultFile()}
	}
	texts, err := config.Read(paths, nil)
	if err != nil {
		return nil
	}
	file, err := config.LoadHosts(texts)
	if err != nil {
		return nil
	}
	return file
}

// recordedFiles returns the paths that the kubeconfig's context records.
func (f flags) recordedFiles() []string {
	all, err := f.kube().ToRawKubeConfigLoader().RawConfig()
	if err != nil || f.command.Flag("context") == nil { // commands without --context ignore the record
		return nil
	}
	return kube.RecordedFile(all.Contexts[cmp.Or(f.value("context"), all.CurrentContext)]).Paths
}
