package options

import (
	"cmp"
	"errors"
	"os"

	"github.com/spf13/pflag"
	"k8s.io/client-go/tools/clientcmd"

	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
	"github.com/kubectl-ha/kubectl-ha/pkg/shell"
)

// KubeconfigFlags say where a command writes the cluster's admin kubeconfig.
type KubeconfigFlags struct {
	WriteKubeconfig string // empty for none
	MergeKubeconfig bool   // add the cluster to the user's kubeconfig instead
}

// NewKubeconfigFlags returns the defaults.
func NewKubeconfigFlags() KubeconfigFlags { return KubeconfigFlags{WriteKubeconfig: DefaultKubeconfig} }

// AddKubeconfigFlags adds the flags to a command.
func (f *KubeconfigFlags) AddKubeconfigFlags(flags *pflag.FlagSet) {
	flags.StringVar(&f.WriteKubeconfig, "write-kubeconfig", f.WriteKubeconfig,
		"write the cluster's admin kubeconfig to this file; empty for none")
	flags.BoolVar(&f.MergeKubeconfig, "merge-kubeconfig", false,
		"add the cluster to your kubeconfig instead of writing a new file")
}

// ValidateKubeconfig checks the flags, and --kubeconfig.
func (o *Options) ValidateKubeconfig(f KubeconfigFlags) error {
	if _, missing := os.Stat(o.Kubeconfig); o.Kubeconfig != "" && missing != nil && !f.MergeKubeconfig {
		return errors.New("--kubeconfig needs --merge-kubeconfig if the file doesn't exist: to write a new file, use " +
			"--write-kubeconfig")
	}
	return nil
}

// KubeconfigFile is the file to which a command writes the cluster's admin kubeconfig.
type KubeconfigFile struct {
	Path    string // empty for none
	Context string // name of the cluster and its context in the file
	Merge   bool   // the file may contain other clusters

	ClusterFile kube.ClusterFile // to record in the context
}

// KubeconfigFile returns the file that the flags select. Call it after Complete.
func (o *Options) KubeconfigFile(f KubeconfigFlags) KubeconfigFile {
	k := KubeconfigFile{Path: f.WriteKubeconfig, Context: cmp.Or(o.Cluster.Cluster.Name, "k0s"), ClusterFile: o.FileRecord()}
	if f.MergeKubeconfig {
		k.Merge, k.Path = true, cmp.Or(o.Kubeconfig, clientcmd.NewDefaultPathOptions().GetDefaultFilename())
	}
	return k
}

// KubeconfigHint returns a line that says how to use the new kubeconfig. It's empty if there's none.
func (o *Options) KubeconfigHint(k KubeconfigFile) string {
	flags := "--kubeconfig " + shell.Word(k.Path)
	switch {
	case k.Path == "":
		return ""
	case k.Merge && o.Kubeconfig == "":
		flags = "--context " + k.Context
	case k.Merge:
		flags += " --context " + k.Context
	}
	return "To see its nodes, run: kubectl " + flags + " get nodes\n"
}
