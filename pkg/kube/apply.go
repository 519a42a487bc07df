package kube

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"

	admissionv1 "k8s.io/api/admissionregistration/v1"
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/runtime/schema"
)

// fieldManager owns the fields that Apply sets.
const fieldManager = "kubectl-ha"

// Apply creates or updates objects by server-side apply, in the given order. It leaves all other fields alone.
func (c *Cluster) Apply(ctx context.Context, objects ...*unstructured.Unstructured) error {
	for _, object := range objects {
		if _, err := c.apply(ctx, object, metav1.ApplyOptions{}); err != nil {
			return fmt.Errorf("applying %s: %w", nameOf(object), err)
		}
	}
	return nil
}

// Stale returns the objects that Apply would create or change.
func (c *Cluster) Stale(
	ctx context.Context, objects ...*unstructured.Unstructured,
) ([]*unstructured.Unstructured, error) {
	changed, errs := make([]bool, len(objects)), make([]error, len(objects))
	var asking sync.WaitGroup
	for i, object := range objects {
		asking.Go(func() { changed[i], errs[i] = c.changes(ctx, object) })
	}
	asking.Wait()
	var stale []*unstructured.Unstructured
	for i, object := range objects {
		if errs[i] != nil {
			return nil, fmt.Errorf("checking whether %s is up to date: %w", nameOf(object), errs[i])
		}
		if changed[i] {
			stale = append(stale, object)
		}
	}
	return stale, nil
}

// changes uses a server-side dry run to find out whether applying the object would change anything.
func (c *Cluster) changes(ctx context.Context, object *unstructured.Unstructured) (bool, error) {
	client := c.Dynamic.Resource(resourceOf(object)).Namespace(object.GetNamespace())
	before, err := client.Get(ctx, object.GetName(), metav1.GetOptions{})
	if apierrors.IsNotFound(err) {
		return true, nil
	}
	if err != nil {
		return false, err
	}
	after, err := c.apply(ctx, object, metav1.ApplyOptions{DryRun: []string{metav1.DryRunAll}})
	if err != nil {
		return false, err
	}
	return !sameContent(before, after), nil
}

// sameContent compares two versions of an object. It removes the fields that don't count from both.
func sameContent(before, after *unstructured.Unstructured) bool {
	for _, o := range []*unstructured.Unstructured{before, after} {
		o.SetManagedFields(nil)
		o.SetResourceVersion("")
	}
	return equality.Semantic.DeepEqual(before.Object, after.Object)
}

func (c *Cluster) apply(
	ctx context.Context, object *unstructured.Unstructured, options metav1.ApplyOptions,
) (*unstructured.Unstructured, error) {
	options.FieldManager, options.Force = fieldManager, true
	client := c.Dynamic.Resource(resourceOf(object)).Namespace(object.GetNamespace())
	return client.Apply(ctx, object.GetName(), object, options)
}

// resourceOf derives the resource from the object's kind. That works for all of Kubernetes's own kinds.
func resourceOf(object *unstructured.Unstructured) schema.GroupVersionResource {
	resource, _ := meta.UnsafeGuessKindToResource(object.GroupVersionKind())
	return resource
}

// nameOf returns the object's kind and name for messages.
func nameOf(object *unstructured.Unstructured) string {
	return object.GetKind() + " " + strings.TrimPrefix(object.GetNamespace()+"/"+object.GetName(), "/")
}

// ServesPolicies reports whether the API has this resource for admission policies. Kubernetes has
// mutatingadmissionpolicies since 1.36.
func (c *Cluster) ServesPolicies(resource string) (bool, error) {
	list, err := c.Client.Discovery().ServerResourcesForGroupVersion(admissionv1.SchemeGroupVersion.String())
	if apierrors.IsNotFound(err) {
		return false, nil
	}
	if err != nil {
		return false, fmt.Errorf("listing the API's resources: %w", err)
	}
	return slices.ContainsFunc(list.APIResources, func(r metav1.APIResource) bool { return r.Name == resource }), nil
}

// SecretData returns a Secret's data, or nil if the Secret doesn't exist.
func (c *Cluster) SecretData(ctx context.Context, namespace, name string) (map[string][]byte, error) {
	secret, err := c.Client.CoreV1().Secrets(namespace).Get(ctx, name, metav1.GetOptions{})
	if apierrors.IsNotFound(err) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("reading Secret %s/%s: %w", namespace, name, err)
	}
	return secret.Data, nil
}

// RolledOut returns nil if all pods of a Deployment are up to date and available. Otherwise, the error lists the pods
// that aren't ready, with their nodes and the reasons.
func (c *Cluster) RolledOut(ctx context.Context, namespace, name string) error {
	d, err := c.Client.AppsV1().Deployments(namespace).Get(ctx, name, metav1.GetOptions{})
	if err != nil {
		return fmt.Errorf("reading Deployment %s/%s: %w", namespace, name, err)
	}
	want := int32(1)
	if d.Spec.Replicas != nil {
		want = *d.Spec.Replicas
	}
	s := d.Status
	if s.ObservedGeneration < d.Generation {
		return fmt.Errorf("kube-controller-manager hasn't processed Deployment %s/%s yet", namespace, name)
	}
	if s.UpdatedReplicas == want && s.AvailableReplicas == want && s.Replicas == want {
		return nil
	}
	pods, err := c.Client.CoreV1().Pods(namespace).List(ctx, metav1.ListOptions{
		LabelSelector: labels.Set(d.Spec.Selector.MatchLabels).String(),
	})
	if err != nil {
		return fmt.Errorf("listing pods: %w", err)
	}
	events, err := c.Client.CoreV1().Events(namespace).List(ctx, metav1.ListOptions{})
	if err != nil {
		return fmt.Errorf("listing events: %w", err)
	}
	var problems []error
	for _, condition := range s.Conditions {
		if condition.Type == appsv1.DeploymentReplicaFailure && condition.Status == corev1.ConditionTrue {
			problems = append(problems, errors.New(condition.Message)) // for example, an exceeded quota
		}
	}
	for i := range pods.Items {
		if problem := PodProblem(&pods.Items[i], events.Items); problem != "" {
			problems = append(problems, errors.New(problem))
		}
	}
	if len(problems) == 0 {
		return fmt.Errorf("%d of %d pods updated, %d available", s.UpdatedReplicas, want, s.AvailableReplicas)
	}
	return errors.Join(problems...)
}
