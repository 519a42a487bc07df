// Package manifests contains everything that runs the syncer in a cluster. `kubectl apply -k` uses the kustomize
// folders base/ and components/. Objects returns the objects of the base for programs that apply them directly.
// konnectivity/ is for clusters with or without the syncer.
package manifests

import (
	"bytes"
	"embed"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path"
	"slices"
	"strings"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/util/yaml"

	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
)

// Names of objects in the base.
const (
	Namespace  = kube.SyncerNamespace
	Deployment = kube.SyncerName
	// Secret contains the syncer's private key (SecretKey) and the load balancers' host keys (SecretKnownHosts). The
	// base doesn't include it.
	Secret           = "ha-syncer-ssh"
	SecretKey        = "ssh-privatekey"
	SecretKnownHosts = "known_hosts"
	configMap        = "ha-syncer-config"
)

//go:embed base/*.yaml konnectivity/*.yaml
var files embed.FS

// Settings are specific to a cluster.
type Settings struct {
	Image string
	// LoadBalancers and APIServers are the values of the syncer's flags with these names.
	LoadBalancers, APIServers []string
	// Flags are more flags for the syncer.
	Flags []string
	// Annotations are added to the pods. If one changes, the pods restart.
	Annotations map[string]string
}

// Labels returns the labels of all objects.
func Labels() map[string]string {
	return map[string]string{"app.kubernetes.io/name": Deployment, "app.kubernetes.io/part-of": Namespace}
}

// Objects returns the objects of the base, like kustomize. The namespace comes first. The Deployment comes last,
// because its pods need the other objects. The ConfigMap's name has no hash.
func Objects(s Settings) ([]*unstructured.Unstructured, error) {
	names, err := fs.Glob(files, "base/*.yaml")
	if err != nil {
		return nil, err
	}
	objects := []*unstructured.Unstructured{s.configMap()}
	var last []*unstructured.Unstructured
	for _, name := range names {
		if path.Base(name) == "kustomization.yaml" {
			continue
		}
		read, err := readFile(name)
		if err != nil {
			return nil, err
		}
		for _, object := range read {
			switch object.GetKind() {
			case "Namespace":
				objects = slices.Insert(objects, 0, object)
			case "Deployment":
				if err := s.complete(object); err != nil {
					return nil, fmt.Errorf("completing the manifest %s: %w", name, err)
				}
				last = append(last, object)
			default:
				objects = append(objects, object)
			}
		}
	}
	objects = append(objects, last...)
	for _, object := range objects {
		labels := Labels()
		for name, value := range object.GetLabels() {
			labels[name] = value
		}
		object.SetLabels(labels)
	}
	return objects, nil
}

// readFile returns the objects in an embedded file.
func readFile(name string) ([]*unstructured.Unstructured, error) {
	text, err := files.ReadFile(name)
	if err != nil {
		return nil, err
	}
	var objects []*unstructured.Unstructured
	documents := yaml.NewYAMLOrJSONDecoder(bytes.NewReader(text), len(text))
	for {
		object := &unstructured.Unstructured{}
		switch err := documents.Decode(&object.Object); {
		case errors.Is(err, io.EOF):
			return objects, nil
		case err != nil:
			return nil, fmt.Errorf("reading the manifest %s: %w", name, err)
		}
		objects = append(objects, object)
	}
}

// KonnectivityKeepalive returns a policy that makes konnectivity's agents check their connections. It needs Kubernetes
// 1.36.
func KonnectivityKeepalive() ([]*unstructured.Unstructured, error) {
	return readFile("konnectivity/keepalive.yaml")
}

func (s Settings) configMap() *unstructured.Unstructured {
	return &unstructured.Unstructured{Object: map[string]any{
		"apiVersion": "v1", "kind": "ConfigMap",
		"metadata": map[string]any{"name": configMap, "namespace": Namespace},
		"data": map[string]any{
			"loadBalancers": strings.Join(s.LoadBalancers, ","), "apiServers": strings.Join(s.APIServers, ","),
		},
	}}
}

// complete adds the image, the flags and the annotations to the Deployment.
func (s Settings) complete(deployment *unstructured.Unstructured) error {
	containers, _, err := unstructured.NestedSlice(deployment.Object, "spec", "template", "spec", "containers")
	if err != nil {
		return err
	}
	container, ok := containers[0].(map[string]any)
	if !ok {
		return errors.New("its container isn't an object")
	}
	args, _, err := unstructured.NestedStringSlice(container, "args")
	if err != nil {
		return err
	}
	container["image"] = s.Image
	if err := unstructured.SetNestedStringSlice(container, append(args, s.Flags...), "args"); err != nil {
		return err
	}
	if err := unstructured.SetNestedSlice(deployment.Object, containers, "spec", "template", "spec",
		"containers"); err != nil {
		return err
	}
	if len(s.Annotations) == 0 {
		return nil
	}
	return unstructured.SetNestedStringMap(deployment.Object, s.Annotations, "spec", "template", "metadata", "annotations")
}
