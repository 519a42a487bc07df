package kube

import (
	"context"
	"encoding/json"
	"slices"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime/schema"
)

// ControlNodesResource is the API resource of ControlNode objects.
func ControlNodesResource() schema.GroupVersionResource {
	return schema.GroupVersionResource{Group: "autopilot.k0sproject.io", Version: "v1beta2", Resource: "controlnodes"}
}

// ControlNode is k0s's object for a controller (autopilot.k0sproject.io/v1beta2), whether it runs a kubelet or not.
// Don't use it to decide which hosts are controllers: before k0s v1.35.1, every kubelet can write it.
type ControlNode struct {
	Name    string
	Version string // k0s's version, such as "v1.36.3+k0s.2", or "" if the controller hasn't reported it yet
	// Upgrading says that autopilot is upgrading k0s there. It starts a few seconds before k0s stops, and ends when k0s
	// runs again, or when the upgrade fails.
	Upgrading bool
}

// upgradeSignal is the annotation with which autopilot announces an upgrade, and its progress (k0s v1.36.3,
// pkg/autopilot/signaling/v2).
const upgradeSignal = "k0sproject.io/autopilot-signal-data"

// ControlNodes lists the ControlNode objects. If the cluster doesn't have that kind, there are none.
func (c *Cluster) ControlNodes(ctx context.Context) ([]ControlNode, error) {
	return listObjects(ctx, c.Dynamic.Resource(ControlNodesResource()), "ControlNode", ControlNodeOf)
}

// ControlNodeOf converts a ControlNode object.
func ControlNodeOf(object *unstructured.Unstructured) ControlNode {
	// An unexpected type counts as missing.
	version, _, _ := unstructured.NestedString(object.Object, "status", "k0sVersion")
	var signal struct {
		Command struct {
			K0sUpdate *struct{} `json:"k0supdate"`
		} `json:"command"`
		Status struct {
			Status string `json:"status"`
		} `json:"status"`
	}
	err := json.Unmarshal([]byte(object.GetAnnotations()[upgradeSignal]), &signal)
	phases := []string{"Downloading", "Cordoning", "ApplyingUpdate", "Restart", "UnCordoning"}
	upgrading := err == nil && signal.Command.K0sUpdate != nil && slices.Contains(phases, signal.Status.Status)
	return ControlNode{Name: object.GetName(), Version: version, Upgrading: upgrading}
}
