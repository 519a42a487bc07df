package kube

import (
	"encoding/json"
	"path/filepath"
	"slices"

	"k8s.io/apimachinery/pkg/runtime"
	clientcmdapi "k8s.io/client-go/tools/clientcmd/api"
)

// clusterFileExtension is the name of the extension of a kubeconfig's context that has a ClusterFile.
const clusterFileExtension = "kubectl-ha.io/cluster-file"

// ClusterFile says which cluster file describes the cluster of a kubeconfig's context. A cluster file can run programs
// on this machine, so a ClusterFile must never come from a host's kubeconfig. Named drops all extensions.
type ClusterFile struct {
	Paths         []string `json:"paths"`                   // values of -f, but absolute; empty if the context has no record
	LoadBalancers []string `json:"loadBalancers,omitempty"` // values of --lb, which complete the file
}

// Equal reports whether both records select the same file and load balancers.
func (f ClusterFile) Equal(other ClusterFile) bool {
	return slices.Equal(f.Paths, other.Paths) && slices.Equal(f.LoadBalancers, other.LoadBalancers)
}

// RecordedFile returns the record in a context, which may be nil. If there's no valid record, the result is empty.
func RecordedFile(context *clientcmdapi.Context) ClusterFile {
	if context == nil {
		return ClusterFile{}
	}
	var f ClusterFile
	isRelative := func(path string) bool { return !filepath.IsAbs(path) }
	extension, found := context.Extensions[clusterFileExtension].(*runtime.Unknown)
	if !found || json.Unmarshal(extension.Raw, &f) != nil || slices.ContainsFunc(f.Paths, isRelative) {
		return ClusterFile{}
	}
	return f
}

// RecordIn replaces the record in a context. Without paths, RecordIn removes the record.
func (f ClusterFile) RecordIn(context *clientcmdapi.Context) error {
	if len(f.Paths) == 0 {
		delete(context.Extensions, clusterFileExtension)
		return nil
	}
	text, err := json.Marshal(f)
	if err != nil {
		return err
	}
	if context.Extensions == nil {
		context.Extensions = map[string]runtime.Object{}
	}
	context.Extensions[clusterFileExtension] = &runtime.Unknown{Raw: text, ContentType: runtime.ContentTypeJSON}
	return nil
}
