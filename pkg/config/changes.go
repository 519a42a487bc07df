package config

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"
)

// Change is a field that has different values in two configurations. Values that may be secret are hidden.
type Change struct {
	Path          string // such as "spec.api.port"
	Before, After string // in one line; empty if the field is missing
}

// String describes the change: the field is added (+), removed (-), or gets another value.
func (c Change) String() string {
	switch {
	case c.Before == "":
		return "+ " + c.Path + ": " + c.After
	case c.After == "":
		return "- " + c.Path + ": " + c.Before
	}
	return c.Path + ": " + c.Before + " → " + c.After
}

// Changes returns the fields that change if o replaces the running configuration. A field with k0s's default value is
// the same as a missing one. The defaults come from `k0s config create`.
//
// It ignores metadata, SANs that only the running configuration has, and the addresses that are different for each
// controller.
func (o Object) Changes(running, defaults Object) []Change {
	return K0s{Config: o}.Changes(o, running, defaults)
}

// Changes is like o.Changes, and shows the values like Show.
func (k K0s) Changes(o, running, defaults Object) []Change {
	shower := k.shower(defaults)
	show := func(path string, v any) string {
		if isEmpty(v) {
			return ""
		}
		return showValue(path, mapLeaves(path, v, shower))
	}
	before, after := map[string]any{}, map[string]any{}
	addLeaves(before, "", withDefaults(running, defaults))
	addLeaves(after, "", withDefaults(o, defaults))
	paths := slices.Collect(maps.Keys(after))
	for path := range before {
		if _, found := after[path]; !found {
			paths = append(paths, path)
		}
	}
	slices.Sort(paths)
	var changes []Change
	for _, path := range paths {
		a, b := before[path], after[path]
		if !equal(a, b) && !(path == "spec.api.sans" && containsSANs(running, o)) {
			changes = append(changes, Change{path, show(path, a), show(path, b)})
		}
	}
	return changes
}

// withDefaults returns the object with k0s's defaults for missing fields.
func withDefaults(o, defaults Object) any { return merge(map[string]any(defaults), map[string]any(o)) }

func merge(base, over any) any {
	b, isMap := base.(map[string]any)
	o, alsoMap := over.(map[string]any)
	switch {
	case over == nil:
		return base
	case !isMap || !alsoMap:
		return over
	}
	merged := maps.Clone(b)
	if merged == nil {
		merged = map[string]any{}
	}
	for key, value := range o {
		merged[key] = merge(b[key], value)
	}
	return merged
}

// addLeaves collects the values below v that aren't mappings, by their path.
func addLeaves(leaves map[string]any, path string, v any) {
	switch path {
	case "apiVersion", "kind", "metadata", "status", "spec.api.address", "spec.storage.etcd.peerAddress":
		return
	}
	m, ok := v.(map[string]any)
	if !ok {
		leaves[path] = v
		return
	}
	for key, value := range m {
		addLeaves(leaves, childPath(path, key), value)
	}
}

func containsSANs(running, desired Object) bool {
	have := append(running.SANs(), running.ExternalAddress()) // k0s adds it itself
	return !slices.ContainsFunc(desired.SANs(), func(san string) bool {
		return !slices.ContainsFunc(have, func(s string) bool { return SameAddress(s, san) })
	})
}

// showValue returns a value in one line, or "***" if it may be secret.
func showValue(path string, v any) string {
	if v == hidden {
		return hidden
	}
	for name := range strings.SplitSeq(path, ".") {
		if mayBeSecret(name) {
			return hidden
		}
	}
	node := &yaml.Node{}
	if err := node.Encode(withoutSecretValues(v)); err != nil {
		return hidden
	}
	node.Style = yaml.FlowStyle
	text, err := yaml.Marshal(node)
	if err != nil {
		return hidden
	}
	return strings.Join(strings.Fields(WithoutSecretWords(string(text))), " ")
}

func mayBeSecret(field string) bool {
	return field == "environment" || field == "values" || secretNames.MatchString(field)
}

// withoutSecretValues returns a copy of a value that hides fields that may be secret.
func withoutSecretValues(v any) any {
	switch v := v.(type) {
	case map[string]any:
		m := make(map[string]any, len(v))
		for name, value := range v {
			_, hasFields := value.(map[string]any) // the values of a worker profile do, but those of a Helm chart are a text
			if m[name] = withoutSecretValues(value); mayBeSecret(name) && !(name == "values" && hasFields) {
				m[name] = hidden
			}
		}
		return m
	case []any:
		list := make([]any, len(v))
		for i, item := range v {
			list[i] = withoutSecretValues(item)
		}
		return list
	}
	return v
}

// ComponentArgs are the arguments that a k0s.yaml adds to a component of Kubernetes.
type ComponentArgs struct {
	Component string // name of its executable
	Path      string // field in k0s.yaml
	Args      []string
}

// ComponentArgs returns the additional arguments of the components that check them if they're started with --version.
func (o Object) ComponentArgs() []ComponentArgs {
	var all []ComponentArgs
	for _, c := range []struct{ component, section string }{
		{"kube-apiserver", "api"}, {"kube-controller-manager", "controllerManager"}, {"kube-scheduler", "scheduler"},
	} {
		extra, _ := o.get("spec", c.section, "extraArgs").(map[string]any)
		var args []string
		for _, name := range slices.Sorted(maps.Keys(extra)) {
			args = append(args, fmt.Sprintf("--%s=%v", name, extra[name]))
		}
		if len(args) > 0 {
			all = append(all, ComponentArgs{c.component, "spec." + c.section + ".extraArgs", args})
		}
	}
	return all
}
