package kube

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/client-go/dynamic"
)

// manifestManager owns the fields in the user's manifests. With fieldManager, a manifest for one of our own objects
// would remove our fields.
const manifestManager = "kubectl-ha-manifests"

// Manifest is an object of any kind from the user.
type Manifest struct{ object *unstructured.Unstructured }

// String returns the object's kind and name.
func (m Manifest) String() string { return nameOf(m.object) }

// ParseManifests parses objects in JSON. It puts those first that others may depend on.
func ParseManifests[T ~[]byte](texts []T) ([]Manifest, error) {
	manifests := make([]Manifest, len(texts))
	for i, text := range texts {
		manifests[i].object = &unstructured.Unstructured{}
		if manifests[i].object.UnmarshalJSON(text) != nil { // that error would contain the whole object
			return nil, fmt.Errorf("manifest %d in the cluster file isn't an object: check its apiVersion and kind", i+1)
		}
	}
	slices.SortStableFunc(manifests, func(a, b Manifest) int { return b.priority() - a.priority() })
	return manifests, nil
}

func (m Manifest) priority() int {
	return 1 + slices.Index([]string{"Namespace", "CustomResourceDefinition"}, m.object.GetKind())
}

// IsPrerequisite reports whether other manifests may need this one: it's a namespace or a CRD.
func (m Manifest) IsPrerequisite() bool { return m.priority() > 0 }

// ErrNotServed means that the API doesn't have a manifest's kind or namespace, or not yet.
var ErrNotServed = errors.New("the cluster doesn't have its kind or its namespace")

// Applier compares manifests with the cluster's objects, and applies them. It never deletes an object.
type Applier struct {
	*Cluster

	mu        sync.Mutex
	resources map[string]func() (*metav1.APIResourceList, error) // by apiVersion
}

// Differs uses a server-side dry run to find out whether ApplyManifest would change anything. If there's an error, the
// result is true.
func (a *Applier) Differs(ctx context.Context, m Manifest) (bool, error) {
	client, object, err := a.clientFor(m)
	if err != nil {
		return true, m.explain(err)
	}
	before, err := client.Get(ctx, object.GetName(), metav1.GetOptions{})
	exists := err == nil
	if !exists && !apierrors.IsNotFound(err) {
		return true, m.explain(err)
	}
	options := metav1.ApplyOptions{FieldManager: manifestManager, Force: true, DryRun: []string{metav1.DryRunAll}}
	after, err := client.Apply(ctx, object.GetName(), object, options)
	return err != nil || !exists || !sameContent(before, after), m.explain(err)
}

// Lacks reports whether the cluster doesn't have a manifest's object. If there's an error, the result is true.
func (a *Applier) Lacks(ctx context.Context, m Manifest) (bool, error) {
	client, object, err := a.clientFor(m)
	if err == nil {
		if _, err = client.Get(ctx, object.GetName(), metav1.GetOptions{}); apierrors.IsNotFound(err) {
			return true, nil
		}
	}
	return err != nil, m.explain(err)
}

// ApplyManifest creates or updates an object by server-side apply. It takes over fields that others have set.
func (a *Applier) ApplyManifest(ctx context.Context, m Manifest) error {
	client, object, err := a.clientFor(m)
	if err == nil {
		_, err = client.Apply(ctx, object.GetName(), object, metav1.ApplyOptions{FieldManager: manifestManager, Force: true})
	}
	if err = m.explain(err); errors.Is(err, ErrNotServed) {
		a.mu.Lock()
		defer a.mu.Unlock()
		delete(a.resources, m.object.GetAPIVersion()) // a new CRD takes a moment
	}
	return err
}

// clientFor returns the client for a manifest, and its object with the namespace that kubectl would use.
func (a *Applier) clientFor(m Manifest) (dynamic.ResourceInterface, *unstructured.Unstructured, error) {
	list, err := a.resourcesOf(m.object.GetAPIVersion())()
	if err != nil {
		return nil, nil, err
	}
	for _, r := range list.APIResources {
		if r.Kind != m.object.GetKind() || strings.Contains(r.Name, "/") {
			continue
		}
		object, namespace := m.object.DeepCopy(), ""
		if r.Namespaced {
			namespace = cmp.Or(object.GetNamespace(), metav1.NamespaceDefault)
		}
		object.SetNamespace(namespace)
		resource := object.GroupVersionKind().GroupVersion().WithResource(r.Name)
		return a.Dynamic.Resource(resource).Namespace(namespace), object, nil
	}
	return nil, nil, ErrNotServed
}

// resourcesOf returns a function that only asks the API once.
func (a *Applier) resourcesOf(apiVersion string) func() (*metav1.APIResourceList, error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.resources == nil {
		a.resources = map[string]func() (*metav1.APIResourceList, error){}
	}
	if a.resources[apiVersion] == nil {
		a.resources[apiVersion] = sync.OnceValues(func() (*metav1.APIResourceList, error) {
			return a.Client.Discovery().ServerResourcesForGroupVersion(apiVersion)
		})
	}
	return a.resources[apiVersion]
}

// explain adds the object's name to an error, which may be nil. For a Secret, it leaves out the API's message, because
// that can quote the data.
func (m Manifest) explain(err error) error {
	response, responded := errors.AsType[*apierrors.StatusError](err)
	switch {
	case err == nil:
		return nil
	case apierrors.IsNotFound(err):
		err = ErrNotServed
	case responded && m.object.GetKind() == "Secret":
		status := response.Status()
		err = fmt.Errorf("the API rejects it (status %d): to see why, pass it to `kubectl apply --dry-run=server`", status.Code)
	}
	return fmt.Errorf("%s: %w", m, err)
}
