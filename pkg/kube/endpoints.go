package kube

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"

	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/kubectl-ha/kubectl-ha/pkg/ipaddr"
)

// APIService is the state of the Service kubernetes.default, through which pods reach the API.
type APIService struct {
	endpoints  []netip.Addr // from the Endpoints object, which k0s writes
	mirrored   []netip.Addr // from the EndpointSlices, which kube-proxy reads, except the stale one
	skipMirror bool
	stale      bool // the stale EndpointSlice still exists
}

// staleSlice is the EndpointSlice that the API server's own reconciler writes. After spec.api.externalAddress is set,
// k0s disables that reconciler, and the EndpointSlice is no longer updated.
const staleSlice = "kubernetes"

// APIService returns the state of the Service default/kubernetes.
func (c *Cluster) APIService(ctx context.Context) (APIService, error) {
	var s APIService
	endpoints, err := c.Client.CoreV1().Endpoints(metav1.NamespaceDefault).Get(ctx, "kubernetes", metav1.GetOptions{})
	if err != nil && !apierrors.IsNotFound(err) {
		return s, fmt.Errorf("reading Endpoints default/kubernetes: %w", err)
	}
	if err == nil {
		s.skipMirror = endpoints.Labels[discoveryv1.LabelSkipMirror] == "true"
		s.endpoints = addressesOf(endpoints)
	}
	list, err := c.Client.DiscoveryV1().EndpointSlices(metav1.NamespaceDefault).List(ctx, metav1.ListOptions{
		LabelSelector: discoveryv1.LabelServiceName + "=kubernetes",
	})
	if err != nil {
		return s, fmt.Errorf("listing EndpointSlices of default/kubernetes: %w", err)
	}
	for i := range list.Items {
		slice := &list.Items[i]
		if slice.Name == staleSlice {
			s.stale = true
			continue
		}
		for _, e := range slice.Endpoints {
			s.mirrored = appendAddresses(s.mirrored, e.Addresses)
		}
	}
	return s, nil
}

func addressesOf(endpoints *corev1.Endpoints) []netip.Addr {
	var addresses []netip.Addr
	for _, subset := range endpoints.Subsets {
		for _, a := range subset.Addresses {
			addresses = appendAddresses(addresses, []string{a.IP})
		}
	}
	return addresses
}

func appendAddresses(addresses []netip.Addr, texts []string) []netip.Addr {
	for _, text := range texts {
		if a, err := ipaddr.Parse(text); err == nil {
			addresses = append(addresses, a.Unmap())
		}
	}
	return addresses
}

// NeedsRepair reports whether pods may not reach the API through the load balancer, because the Endpoints object isn't
// mirrored to an EndpointSlice, or because the stale one still exists. Only use it for a control plane with
// spec.api.externalAddress.
func (s APIService) NeedsRepair() bool { return s.skipMirror || s.stale }

// RepairAPIService points kubernetes.default at the load balancer. That's necessary after spec.api.externalAddress was
// added to a running cluster. k0s then writes the load balancer's addresses to the Endpoints object. But Kubernetes
// doesn't mirror them to an EndpointSlice, because of a label from the API server's own reconciler, whose EndpointSlice
// remains too.
//
// It removes the label first and the stale EndpointSlice last, so that there's always an EndpointSlice. It waits until
// ctx ends, and you can safely run it again.
func (c *Cluster) RepairAPIService(ctx context.Context, isBalancer func(netip.Addr) bool) error {
	onlyBalancers := func(addresses []netip.Addr) bool {
		return len(addresses) > 0 && !slices.ContainsFunc(addresses, func(a netip.Addr) bool { return !isBalancer(a) })
	}
	err := c.awaitAPIService(ctx, func(s APIService) error {
		if !onlyBalancers(s.endpoints) {
			return fmt.Errorf("its Endpoints are still %s: k0s hasn't set them to the load balancer's address yet",
				s.endpoints)
		}
		return nil
	})
	if err != nil {
		return fmt.Errorf("repairing kubernetes.default: %w", err)
	}
	removeLabel := []byte(`{"metadata":{"labels":{"` + discoveryv1.LabelSkipMirror + `":null}}}`)
	if _, err := c.Client.CoreV1().Endpoints(metav1.NamespaceDefault).Patch(ctx, "kubernetes",
		types.MergePatchType, removeLabel, metav1.PatchOptions{}); err != nil {
		return fmt.Errorf("repairing kubernetes.default: removing the label %s from its Endpoints: %w",
			discoveryv1.LabelSkipMirror, err)
	}
	err = c.awaitAPIService(ctx, func(s APIService) error {
		if !onlyBalancers(s.mirrored) {
			return errors.New("its Endpoints aren't mirrored to an EndpointSlice yet: " +
				"check whether kube-controller-manager is running")
		}
		return nil
	})
	if err != nil {
		return fmt.Errorf("repairing kubernetes.default: %w", err)
	}
	err = c.Client.DiscoveryV1().EndpointSlices(metav1.NamespaceDefault).Delete(ctx, staleSlice, metav1.DeleteOptions{})
	if err != nil && !apierrors.IsNotFound(err) {
		return fmt.Errorf("repairing kubernetes.default: deleting the stale EndpointSlice: %w", err)
	}
	return nil
}

func (c *Cluster) awaitAPIService(ctx context.Context, check func(APIService) error) error {
	return Wait(ctx, c.Poll, func(ctx context.Context) error {
		s, err := c.APIService(ctx)
		if err != nil {
			return err
		}
		return check(s)
	})
}
