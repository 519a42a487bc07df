package kube

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	clientcmdapi "k8s.io/client-go/tools/clientcmd/api"

	"github.com/kubectl-ha/kubectl-ha/pkg/ipaddr"
)

// This file is about the clients of a control plane that has a new address.

// MovedKubeconfigs returns the new content of those files that have a cluster with this CA at a previous address. It
// writes nothing.
func MovedKubeconfigs(files []string, ca string, previous []string, address string) map[string]*clientcmdapi.Config {
	moved := map[string]*clientcmdapi.Config{}
	for file, config := range readKubeconfigs(files) {
		for _, cluster := range config.Clusters {
			host, port := ServerHost(cluster.Server)
			found, err := Fingerprint(cluster.CertificateAuthorityData)
			if err == nil && found == ca && port != "" && isOneOf(host, previous) {
				cluster.Server, moved[file] = "https://"+net.JoinHostPort(address, port), config
			}
		}
	}
	return moved
}

func isOneOf(address string, addresses []string) bool {
	return slices.ContainsFunc(addresses, func(other string) bool { return ipaddr.Same(address, other) })
}

// CheckPodsMoved returns an error while kubernetes.default or k0s's own pods may use a previous address. The new
// address resolves to current, which can include a previous one.
//
// k0s's leader changes the endpoints, the argument of konnectivity's agents, and a checksum in kube-proxy's pods (k0s
// v1.36.3, pkg/component/controller). kube-router and Calico use kubernetes.default.
func (c *Cluster) CheckPodsMoved(ctx context.Context, previous []string, current []netip.Addr) error {
	service, err := c.APIService(ctx)
	if err != nil {
		return err
	}
	for _, endpoint := range slices.Concat(service.endpoints, service.mirrored) {
		if isOneOf(endpoint.String(), previous) && !slices.Contains(current, endpoint) {
			return fmt.Errorf("kubernetes.default still points at %s", endpoint)
		}
	}
	for _, name := range []string{agents, "kube-proxy"} {
		d, err := c.Client.AppsV1().DaemonSets(metav1.NamespaceSystem).Get(ctx, name, metav1.GetOptions{})
		if apierrors.IsNotFound(err) {
			continue
		}
		if err != nil {
			return fmt.Errorf("reading DaemonSet %s: %w", name, err)
		}
		for _, arg := range d.Spec.Template.Spec.Containers[0].Args {
			if host, found := strings.CutPrefix(arg, "--proxy-server-host="); found && isOneOf(host, previous) {
				return fmt.Errorf("DaemonSet %s still has the address %s", name, host)
			}
		}
		if s := d.Status; s.ObservedGeneration < d.Generation || s.UpdatedNumberScheduled < s.DesiredNumberScheduled {
			return fmt.Errorf("DaemonSet %s still has old pods: see `kubectl -n kube-system rollout status ds/%[1]s`", name)
		}
	}
	return nil
}
