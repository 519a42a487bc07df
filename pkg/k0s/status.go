package k0s

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
)

// Status contains the fields that we need from `k0s status -o json`.
type Status struct {
	Version    string
	Role       string // such as "controller" or "worker"
	Workloads  bool   // the controller also runs a kubelet
	SingleNode bool
	Args       []string // command line of the k0s process
	// Vars are the paths that the process uses.
	Vars struct {
		DataDir           string
		StartupConfigPath string // path of k0s.yaml
		InvocationID      string // identifies the process in k0s's Leases
	} `json:"K0sVars"`
	// ClusterConfig is the configuration with which the process started. Workers don't have it.
	ClusterConfig struct {
		Spec struct {
			API struct {
				ExternalAddress string   `json:"externalAddress"`
				SANs            []string `json:"sans"`
			} `json:"api"`
			Network struct {
				ControlPlaneLoadBalancing struct {
					Enabled    bool
					Keepalived struct{ VRRPInstances []vrrpInstance }
				}
			}
		} `json:"spec"`
	}
}

type vrrpInstance struct {
	UnicastSourceIP string
	UnicastPeers    []string
}

// LacksPeer reports whether the process has started with unicast, but sends no VRRP packets to this address.
func (s *Status) LacksPeer(address string) bool {
	cplb := s.ClusterConfig.Spec.Network.ControlPlaneLoadBalancing
	return slices.ContainsFunc(cplb.Keepalived.VRRPInstances, func(i vrrpInstance) bool {
		return i.UnicastSourceIP != "" && (!cplb.Enabled || !slices.Contains(i.UnicastPeers, address))
	})
}

// ExternalAddress returns the spec.api.externalAddress with which the process started.
func (s *Status) ExternalAddress() string { return s.ClusterConfig.Spec.API.ExternalAddress }

// SANs returns the spec.api.sans with which the process started.
func (s *Status) SANs() []string { return s.ClusterConfig.Spec.API.SANs }

// Disables reports whether --disable-components contains the component.
func (s *Status) Disables(component string) bool {
	return slices.Contains(strings.Split(persistentFlags(s.Args)["disable-components"], ","), component)
}

// InstallsCharts reports whether k0s installs and uninstalls the Helm charts in its configuration.
func (s *Status) InstallsCharts() bool { return !s.Disables("helm") }

// DynamicConfig reports whether most of k0s's configuration is in the ClusterConfig object instead of k0s.yaml.
func (s *Status) DynamicConfig() bool {
	return persistentFlags(s.Args)["enable-dynamic-config"] == "true"
}

// EnablesWorker reports whether a controller's command line makes it run a kubelet.
func (s *Status) EnablesWorker() bool { return persistentFlags(s.Args)["enable-worker"] == "true" }

// NoTaints reports whether a controller's command line lets its Node run all pods.
func (s *Status) NoTaints() bool { return persistentFlags(s.Args)["no-taints"] == "true" }

// DataDir returns the command line's --data-dir, or "" for k0s's default.
func (s *Status) DataDir() string {
	values := parseFlags(s.Args)["data-dir"]
	if len(values) == 0 {
		return ""
	}
	return values[len(values)-1]
}

// KubeletRootDir returns the process's --kubelet-root-dir, or "" for k0s's default.
func (s *Status) KubeletRootDir() string { return persistentFlags(s.Args)["kubelet-root-dir"] }

// Status returns the status of the running k0s. If k0s isn't running, it returns an error.
func (n *Instance) Status(ctx context.Context) (*Status, error) {
	out, err := n.run(ctx, "status", "-o", "json")
	if err != nil {
		return nil, fmt.Errorf("getting k0s's status: %w", err)
	}
	var status Status
	if err := json.Unmarshal([]byte(out), &status); err != nil {
		return nil, fmt.Errorf("parsing the output of `k0s status`: %w", err)
	}
	return &status, nil
}
