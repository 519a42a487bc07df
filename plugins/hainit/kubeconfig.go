package hainit

import (
	"cmp"

	"k8s.io/client-go/tools/clientcmd"

	"github.com/kubectl-ha/kubectl-ha/pkg/shell"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/execute"
)

func (o *Options) kubeconfig() execute.Kubeconfig {
	k := execute.Kubeconfig{
		Path: o.WriteKubeconfig, Context: cmp.Or(o.Cluster.Cluster.Name, "k0s"), ClusterFile: o.FileRecord(),
	}
	if o.MergeKubeconfig {
		k.Merge, k.Path = true, cmp.Or(o.Kubeconfig, clientcmd.NewDefaultPathOptions().GetDefaultFilename())
	}
	return k
}

// kubectlFlags returns the flags with which kubectl uses the new kubeconfig. It's empty if none was written.
func (o *Options) kubectlFlags() string {
	k := o.kubeconfig()
	switch {
	case k.Merge && o.Kubeconfig == "":
		return "--context " + k.Context
	case k.Merge:
		return "--kubeconfig " + shell.Word(k.Path) + " --context " + k.Context
	case k.Path != "":
		return "--kubeconfig " + shell.Word(k.Path)
	}
	return ""
}
