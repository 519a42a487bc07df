package kube

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	authenticationv1 "k8s.io/api/authentication/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/tools/pager"
	"k8s.io/client-go/util/cert"
	"k8s.io/client-go/util/retry"

	"github.com/kubectl-ha/kubectl-ha/pkg/pki"
)

// This file is about the objects that depend on the cluster's keys.

// rootCA is the ConfigMap with the CAs that pods trust.
const rootCA = "kube-root-ca.crt"

// PublishedCAs returns the fingerprints of the CAs that new pods trust, and when those last changed.
func (c *Cluster) PublishedCAs(ctx context.Context) (cas []string, changed time.Time, err error) {
	object, err := c.Client.CoreV1().ConfigMaps(metav1.NamespaceSystem).Get(ctx, rootCA, metav1.GetOptions{})
	if err != nil {
		return nil, changed, fmt.Errorf("reading ConfigMap %s/%s: %w", metav1.NamespaceSystem, rootCA, err)
	}
	changed = object.CreationTimestamp.Time
	for _, entry := range object.ManagedFields {
		if entry.Manager == "kube-controller-manager" && entry.Time != nil {
			changed = entry.Time.Time
		}
	}
	certificates, _ := cert.ParseCertsPEM([]byte(object.Data["ca.crt"])) // an invalid text has none
	for _, certificate := range certificates {
		cas = append(cas, pki.Fingerprint(certificate.Raw))
	}
	return cas, changed, nil
}

// OutdatedPod is a pod that may have read the CA before a new one was published. Most programs only do that once.
type OutdatedPod struct {
	Namespace, Name string
	Node            string
	Owner           types.UID `json:",omitempty"` // that replaces it after an eviction; empty if nothing does
	Workload        string    `json:",omitempty"` // that owner's namespace and name
	LocalData       bool      `json:",omitempty"` // it has an emptyDir
	// Early says that it belongs to k0s or kubectl-ha, and needs the new CA as soon as the controllers sign with that.
	Early bool `json:",omitempty"`
}

// String returns its namespace and name.
func (p OutdatedPod) String() string { return p.Namespace + "/" + p.Name }

// volumeDelay is how long it can take until a kubelet has updated the ConfigMaps in a running pod's volumes.
const volumeDelay = 2 * time.Minute

// OutdatedPods returns the pods that may not trust the CA with this fingerprint.
func (c *Cluster) OutdatedPods(ctx context.Context, ca string) ([]OutdatedPod, error) {
	cas, published, err := c.PublishedCAs(ctx)
	if err != nil {
		return nil, err
	}
	var outdated []OutdatedPod
	pods := pager.New(func(ctx context.Context, options metav1.ListOptions) (runtime.Object, error) {
		return c.Client.CoreV1().Pods("").List(ctx, options)
	})
	err = pods.EachListItem(ctx, metav1.ListOptions{}, func(object runtime.Object) error {
		pod, _ := object.(*corev1.Pod)
		if mountsRootCA(pod) && pod.DeletionTimestamp == nil && runsSince(pod, func(started time.Time) bool {
			return !slices.Contains(cas, ca) || !pod.CreationTimestamp.After(published) && started.Before(published.Add(volumeDelay))
		}) {
			outdated = append(outdated, outdatedPod(pod))
		}
		return nil
	})
	if err != nil {
		return nil, fmt.Errorf("listing the pods: %w", err)
	}
	return outdated, nil
}

func mountsRootCA(pod *corev1.Pod) bool {
	isRootCA := func(s corev1.VolumeProjection) bool { return s.ConfigMap != nil && s.ConfigMap.Name == rootCA }
	return slices.ContainsFunc(pod.Spec.Volumes, func(v corev1.Volume) bool {
		return v.ConfigMap != nil && v.ConfigMap.Name == rootCA || v.Projected != nil && slices.ContainsFunc(v.Projected.Sources, isRootCA)
	})
}

// runsSince reports whether one of the pod's running containers has started at a time that meets a condition.
func runsSince(pod *corev1.Pod, condition func(time.Time) bool) bool {
	return slices.ContainsFunc(slices.Concat(pod.Status.InitContainerStatuses, pod.Status.ContainerStatuses),
		func(s corev1.ContainerStatus) bool {
			return s.State.Running != nil && condition(s.State.Running.StartedAt.Time)
		})
}

func outdatedPod(pod *corev1.Pod) OutdatedPod {
	p := OutdatedPod{Namespace: pod.Namespace, Name: pod.Name, Node: pod.Spec.NodeName}
	replacing := []string{"ReplicaSet", "StatefulSet", "DaemonSet", "ReplicationController"} // others may lose their work
	if owner := metav1.GetControllerOf(pod); owner != nil && slices.Contains(replacing, owner.Kind) {
		p.Owner, p.Workload = owner.UID, pod.Namespace+"/"+owner.Name
	}
	p.LocalData = slices.ContainsFunc(pod.Spec.Volumes, func(v corev1.Volume) bool { return v.EmptyDir != nil })
	// konnectivity's servers and the kubelets don't send the certificate that links the new CA to the old one.
	p.Early = p.Namespace == SyncerNamespace && pod.Labels["app.kubernetes.io/name"] == "ha-syncer" ||
		p.Namespace == metav1.NamespaceSystem && slices.Contains([]string{agents, "metrics-server"}, pod.Labels["k8s-app"])
	return p
}

// TokenSecret is a Secret with a service account's token. Kubernetes never renews such a token.
type TokenSecret struct {
	Name string // with its namespace
	Key  string // see pki.KeyIDOf
}

// TokenSecrets lists the Secrets that have a token.
func (c *Cluster) TokenSecrets(ctx context.Context) ([]TokenSecret, error) {
	list, err := c.Client.CoreV1().Secrets("").List(ctx, ofType(corev1.SecretTypeServiceAccountToken))
	if err != nil {
		return nil, fmt.Errorf("listing the Secrets with tokens: %w", err)
	}
	var secrets []TokenSecret
	for _, s := range list.Items {
		if token := s.Data[corev1.ServiceAccountTokenKey]; len(token) > 0 {
			secrets = append(secrets, TokenSecret{s.Namespace + "/" + s.Name, pki.KeyIDOf(string(token))})
		}
	}
	return secrets, nil
}

func ofType(t corev1.SecretType) metav1.ListOptions {
	return metav1.ListOptions{FieldSelector: "type=" + string(t)}
}

// DeleteJoinTokens deletes all join tokens. With a controller's, port 9443 hands out the CA's key.
func (c *Cluster) DeleteJoinTokens(ctx context.Context) error {
	secrets := c.Client.CoreV1().Secrets(metav1.NamespaceSystem)
	if err := secrets.DeleteCollection(ctx, metav1.DeleteOptions{}, ofType(corev1.SecretTypeBootstrapToken)); err != nil {
		return fmt.Errorf("deleting the join tokens: %w", err)
	}
	return nil
}

// HarmlessToken returns a token that's valid for ten minutes, for a service account without permissions of its own.
func (c *Cluster) HarmlessToken(ctx context.Context) (string, error) {
	request := &authenticationv1.TokenRequest{Spec: authenticationv1.TokenRequestSpec{ExpirationSeconds: new(int64(600))}}
	accounts := c.Client.CoreV1().ServiceAccounts(metav1.NamespacePublic)
	request, err := accounts.CreateToken(ctx, "default", request, metav1.CreateOptions{})
	if err != nil {
		return "", fmt.Errorf("requesting a token: %w", err)
	}
	return request.Status.Token, nil
}

// SetExtensionCAs replaces the CAs that aggregated API servers trust. The API servers only add to them, until they expire.
func (c *Cluster) SetExtensionCAs(ctx context.Context, clients, frontProxies []byte) error {
	const name = "extension-apiserver-authentication"
	configMaps := c.Client.CoreV1().ConfigMaps(metav1.NamespaceSystem)
	err := retry.RetryOnConflict(retry.DefaultRetry, func() error {
		object, err := configMaps.Get(ctx, name, metav1.GetOptions{})
		if err != nil || object.Data == nil {
			return err
		}
		object.Data["client-ca-file"], object.Data["requestheader-client-ca-file"] = string(clients), string(frontProxies)
		_, err = configMaps.Update(ctx, object, metav1.UpdateOptions{})
		return err
	})
	if err != nil {
		return fmt.Errorf("changing ConfigMap %s/%s: %w", metav1.NamespaceSystem, name, err)
	}
	return nil
}

// Rewrite makes the API server store all objects of the selected resources again, if it would use another key now. The
// function gets names such as "secrets" or "deployments.apps".
func (c *Cluster) Rewrite(ctx context.Context, selects func(resource string) bool) error {
	lists, err := c.Client.Discovery().ServerPreferredResources()
	if len(lists) == 0 { // otherwise, an aggregated API has failed, which has its own storage
		return fmt.Errorf("listing the API's resources: %w", err)
	}
	for _, list := range lists {
		version, _ := schema.ParseGroupVersion(list.GroupVersion) // discovery has parsed it
		for _, r := range list.APIResources {
			resource := version.WithResource(r.Name)
			name := resource.GroupResource().String()
			if !selects(name) || !slices.Contains(r.Verbs, "list") || !slices.Contains(r.Verbs, "update") {
				continue
			}
			if err := c.rewrite(ctx, resource); err != nil {
				return fmt.Errorf("encrypting the %s again: %w", name, err)
			}
		}
	}
	return nil
}

func (c *Cluster) rewrite(ctx context.Context, resource schema.GroupVersionResource) error {
	client := c.Dynamic.Resource(resource)
	objects := pager.New(func(ctx context.Context, options metav1.ListOptions) (runtime.Object, error) {
		return client.List(ctx, options)
	})
	return objects.EachListItem(ctx, metav1.ListOptions{}, func(item runtime.Object) error {
		object, _ := item.(*unstructured.Unstructured)
		_, err := client.Namespace(object.GetNamespace()).Update(ctx, object, metav1.UpdateOptions{})
		if err == nil || apierrors.IsConflict(err) || apierrors.IsNotFound(err) { // someone else has written it
			return nil
		}
		return fmt.Errorf("%s: %w", strings.TrimPrefix(object.GetNamespace()+"/"+object.GetName(), "/"), err)
	})
}
