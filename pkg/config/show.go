package config

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"
)

// A setting on a host may have come from a variable, even if the cluster file no longer says so. So we only show it if
// the file contains it literally, or if it can't be a secret.
var (
	// plainValues matches booleans, small numbers, durations, IP addresses and networks.
	plainValues = regexp.MustCompile(
		`^(true|false|\d{1,5}|(\d{1,5}(ms|s|m|h))+|(\d+\.\d+\.\d+\.\d+|[0-9a-f]*:[0-9a-f]*:[0-9a-f:]*)(/\d+)?)$`)
	// plainFields matches the fields of k0s.yaml that only have public names or fixed words.
	plainFields = regexp.MustCompile(`^(apiVersion|kind|metadata\.name|spec\.(api\.(address|externalAddress|sans)|` +
		`storage\.type|network\.(provider|primaryAddressFamily|kubeProxy\.mode)|` +
		`extensions\.helm\.charts\.(name|namespace|version)))$`)
	// plainFlags matches the flags of k0s that only have such values.
	plainFlags = regexp.MustCompile(`^(disable-components|feature-gates|logging|profile|kubelet-root-dir)$`)
)

// leaf is a single value in a k0s.yaml. Its path doesn't contain the indexes of lists.
type leaf struct{ path, text string }

func leafOf(path string, n *yaml.Node) leaf {
	return leaf{path, fmt.Sprint(new(reader).value(path, n.Line, n).plain())}
}

// mapLeaves returns a copy of v in which a function has replaced each single value.
func mapLeaves(path string, v any, replace func(l leaf, v any) any) any {
	switch v := v.(type) {
	case nil:
		return nil
	case map[string]any:
		m := make(map[string]any, len(v))
		for name, field := range v {
			m[name] = mapLeaves(childPath(path, name), field, replace)
		}
		return m
	case []any:
		list := make([]any, len(v))
		for i, item := range v {
			list[i] = mapLeaves(path, item, replace)
		}
		return list
	}
	return replace(leaf{path, fmt.Sprint(v)}, v)
}

// Show returns a k0s.yaml for people. Values from the cluster file are as they're written there, with the names of
// their variables. Other values are hidden, unless they can't be secret.
func (k K0s) Show(o Object) Object {
	shown, _ := mapLeaves("", map[string]any(o), k.shower(nil)).(map[string]any)
	return shown
}

// shower returns the function that Show applies to each value. It also shows k0s's defaults.
func (k K0s) shower(defaults Object) func(leaf, any) any {
	known, variable := map[leaf]bool{}, map[string]bool{}
	for _, o := range []map[string]any{k.Config, defaults} {
		mapLeaves("", o, func(l leaf, v any) any { known[l] = true; return v })
	}
	for l := range k.written {
		variable[l.path] = true
	}
	return func(l leaf, v any) any {
		switch text, written := k.written[l]; {
		case written:
			return text
		case known[l], l.text == "":
			return v
		case !variable[l.path] && (plainValues.MatchString(l.text) || plainFields.MatchString(l.path)):
			return v
		}
		return hidden
	}
}

// valueItems matches the items in the value of a flag, such as a label or a flag for the kubelet.
var valueItems = regexp.MustCompile(`[^,\s]+`)

// ShowFlag returns the value of a flag of k0s for people. It hides the same as K0s.Show.
func (h *HostEntry) ShowFlag(name, value string) string {
	replaced := strings.Join(slices.Collect(maps.Keys(h.written)), "\n")
	written := strings.Join(slices.Collect(maps.Values(h.written)), "\n")
	flags := strings.Join(h.InstallFlags, "\n") + "\n--hostname-override=" + h.Hostname
	shown := valueItems.ReplaceAllStringFunc(value, func(item string) string {
		key, text, isPair := strings.Cut(item, "=")
		if !isPair {
			text = item
		}
		plain := plainFlags.MatchString(name) || plainValues.MatchString(text)
		if isPair && strings.Contains(written, key+"=") { // its previous value is as secret as the new one
			plain = false
		}
		switch {
		case strings.Contains(written, item):
			return item
		case !strings.Contains(replaced, item) && (plain || strings.Contains(flags, item)):
			return item
		case isPair && strings.Trim(text, "=") != "" &&
			(strings.Contains(written, key) || !strings.Contains(replaced, key)):
			return key + "=" + hidden
		}
		return hidden
	})
	return strings.TrimPrefix(WithoutSecretWords("--"+name+"="+shown), "--"+name+"=")
}
