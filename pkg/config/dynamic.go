package config

import (
	"maps"
	"slices"
	"strings"
)

// IsPerHost reports whether k0s reads a field from k0s.yaml although dynamic configuration is enabled (k0s v1.36.3,
// GetClusterWideConfig).
func IsPerHost(path string) bool {
	return slices.ContainsFunc([]string{
		"spec.api.", "spec.storage.", "spec.installConfig.", "spec.network.controlPlaneLoadBalancing.",
		"spec.network.serviceCIDR.",
		"spec.network.clusterDomain.", "spec.network.primaryAddressFamily.",
	}, func(prefix string) bool { return strings.HasPrefix(path+".", prefix) })
}

// IsReadAtStart reports whether a field in k0s.yaml matters although dynamic configuration is enabled. Besides those of
// IsPerHost, the API server's feature gates and konnectivity's ports come from there (k0s v1.36.3, cmd/controller).
func IsReadAtStart(path string) bool {
	return IsPerHost(path) || strings.HasPrefix(path, "spec.featureGates") || strings.HasPrefix(path, "spec.konnectivity")
}

// ClusterWide returns a copy without the values that aren't part of the ClusterConfig object, such as authPass.
func (o Object) ClusterWide() Object {
	kept, _ := mapLeaves("", map[string]any(o), func(l leaf, v any) any {
		if IsPerHost(l.path) {
			return nil
		}
		return v
	}).(map[string]any)
	return kept
}

// AppliedTo returns a ClusterConfig object with the cluster-wide settings in o, like `kubectl apply`. It removes the
// fields that are in the previously applied configuration, but not in o. All others stay, such as k0s's defaults and
// those from `k0s config edit`.
func (o Object) AppliedTo(live, previous Object) Object {
	result := maps.Clone(live)
	result["spec"] = apply("spec", o["spec"], live["spec"], previous["spec"])
	return result
}

func apply(path string, wanted, live, previous any) any {
	w, isMap := wanted.(map[string]any)
	p, wasMap := previous.(map[string]any)
	switch {
	case IsPerHost(path), (previous == nil || equal(wanted, previous)) && includes(live, wanted):
		return live
	case !isMap && !wasMap:
		return wanted
	}
	l, _ := live.(map[string]any)
	result := map[string]any{}
	maps.Copy(result, l)
	for _, keys := range []map[string]any{w, p} {
		for key := range keys {
			if result[key] = apply(path+"."+key, w[key], l[key], p[key]); isEmpty(result[key]) {
				delete(result, key)
			}
		}
	}
	return result
}

// includes reports whether a value in the API has everything in another one. k0s and the API server add defaults, also
// in lists.
func includes(live, wanted any) bool {
	switch wanted := wanted.(type) {
	case nil:
		return true
	case map[string]any:
		fields, _ := live.(map[string]any)
		for key, value := range wanted {
			if !includes(fields[key], value) {
				return false
			}
		}
		return true
	case []any:
		items, _ := live.([]any)
		return slices.EqualFunc(items, wanted, includes)
	}
	return equal(live, wanted)
}
