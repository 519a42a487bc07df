package kube

import (
	"context"
	"fmt"
	"slices"
	"strings"

	appsv1 "k8s.io/api/apps/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
)

// agents is the DaemonSet of konnectivity's agents, which k0s creates.
const agents = "konnectivity-agent"

// AgentKeepalive reports whether konnectivity's agents check their idle connections. It's true if there are no agents
// yet.
func (c *Cluster) AgentKeepalive(ctx context.Context) (bool, error) {
	d, err := c.Client.AppsV1().DaemonSets(metav1.NamespaceSystem).Get(ctx, agents, metav1.GetOptions{})
	if apierrors.IsNotFound(err) {
		return true, nil
	}
	if err != nil {
		return false, fmt.Errorf("reading DaemonSet %s: %w", agents, err)
	}
	return hasKeepalive(d), nil
}

func hasKeepalive(d *appsv1.DaemonSet) bool {
	isKeepalive := func(arg string) bool { return strings.HasPrefix(arg, "--keepalive-time") }
	return slices.ContainsFunc(d.Spec.Template.Spec.Containers[0].Args, isKeepalive)
}

// UpdateAgents lets the API server apply its admission policies to the DaemonSet of konnectivity's agents. It returns
// an error if they still don't check idle connections, because API servers take about a second to notice a new policy.
func (c *Cluster) UpdateAgents(ctx context.Context) error {
	daemonSets := c.Client.AppsV1().DaemonSets(metav1.NamespaceSystem)
	d, err := daemonSets.Patch(ctx, agents, types.MergePatchType, []byte("{}"), metav1.PatchOptions{})
	switch {
	case apierrors.IsNotFound(err):
		return nil
	case err != nil:
		return fmt.Errorf("updating DaemonSet %s: %w", agents, err)
	case !hasKeepalive(d):
		return fmt.Errorf("DaemonSet %s has no --keepalive-time", agents)
	}
	return nil
}
