package execute

import (
	"slices"
	"testing"
	"time"

	"github.com/kubectl-ha/kubectl-ha/pkg/config"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
)

func TestAManifestCanWaitForALaterOne(t *testing.T) {
	manifests, err := kube.ParseManifests([]config.Manifest{
		[]byte(`{"apiVersion": "example.com/v1", "kind": "Mouse", "metadata": {"name": "jerry"}}`),
		[]byte(`{"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "operator"}}`),
	})
	if err != nil {
		t.Fatal(err)
	}
	mouse, operator := manifests[0], manifests[1]
	var applied []kube.Manifest
	err = applyAll(t.Context(), manifests, time.Second, func(m kube.Manifest) error {
		if m == mouse && len(applied) == 0 {
			return kube.ErrNotServed
		}
		applied = append(applied, m)
		return nil
	})
	if err != nil || !slices.Equal(applied, []kube.Manifest{operator, mouse}) {
		t.Errorf("got %v, %v", applied, err)
	}
}
