//go:build e2e

package e2e

// The settings below are necessary because the lab's hosts share a kernel, and can't pull images.

// installFlags returns more flags for `k0s install`. On machines with cgroup v1, a pre-flight check of k0s fails. The disabled
// components need images that the lab can't pull.
func installFlags(m member) []string {
	flags := []string{"--ignore-pre-flight-checks"}
	if m.role != "worker" {
		flags = append(flags, "--disable-components=coredns,metrics-server,update-prober")
	}
	if m.labels != "" {
		flags = append(flags, "--labels="+m.labels)
	}
	return append(flags, m.flags...)
}

// k0sConfig returns more lines for spec.k0s.config.spec. The lab has its own pod network, and its kubelets also have to run with
// cgroup v1.
func k0sConfig() []string {
	return []string{
		"network: {provider: custom, kubeProxy: {disabled: true}}",
		"telemetry: {enabled: false}",
		"workerProfiles: [{name: default, values: {failCgroupV1: false}}]",
	}
}
