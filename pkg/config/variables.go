package config

import (
	"cmp"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode"

	"go.yaml.in/yaml/v3"
)

// publicFields matches the fields that say which cluster and which hosts a command works on. All messages need them, so
// a variable in them isn't secret. Every other variable is.
var publicFields = regexp.MustCompile(`^(apiVersion|kind|metadata\.name|spec\.(` +
	`address|configPath|stats\.listen|(k0s\.)?version|(k0s\.config\.spec\.)?api\.(externalAddress|sans)|` +
	`(k0s\.config\.spec\.)?network\.controlPlaneLoadBalancing\.keepalived\.vrrpInstances\.virtualIPs|` +
	`hosts\.(role|privateAddress|hostname|dataDir|k0sBinaryPath|` +
	`(ssh|openSSH)(\.bastion)*\.(address|user|port|keyPath))))$`)

// shortestSecret is the length from which HideSecrets recognizes a value. Shorter ones, such as "3" or "false", also
// occur in other text. Plans don't depend on this limit, because they show settings as they're written.
const shortestSecret = 6

// HideSecrets replaces the values of the file's variables with their names, in any text.
func (f *File) HideSecrets(text string) string {
	if f.secrets == nil {
		return text
	}
	return f.secrets.Replace(text)
}

// Written returns a value of the host's entry, such as a hook, as it was before its variables were replaced.
func (h *HostEntry) Written(text string) string { return cmp.Or(h.written[text], text) }

// compareWith compares documents with their original text, to find the values that come from variables.
func (r *reader) compareWith(original []byte, docs []*yaml.Node) {
	if len(r.variables) > 0 {
		written, _ := documents(r.name, hideVariables(original)) // it may only be valid YAML with its variables replaced
		r.pair(&yaml.Node{Content: docs}, &yaml.Node{Content: written})
	}
}

// findSecrets returns a replacer that hides the values that come from variables. It's nil if there are none.
func (r *reader) findSecrets(docs []*yaml.Node) *strings.Replacer {
	if len(r.variables) == 0 {
		return nil
	}
	var public strings.Builder
	eachScalar(&yaml.Node{Content: docs}, "", func(path string, n *yaml.Node) {
		if !r.standIns && publicFields.MatchString(path) { // a pull request must not make Validate print a variable
			public.WriteString(n.Value + "\n")
			delete(r.written, n)
		}
	})
	names := map[string]string{}
	add := func(secret, name string) {
		if len(secret) >= shortestSecret && !strings.Contains(public.String(), secret) {
			for _, form := range withEscapes(secret) {
				names[form] = max(names[form], name) // the result doesn't depend on the order
			}
		}
	}
	for name, value := range r.variables {
		for _, part := range partsOf(value) {
			add(part, "${"+name+"}")
		}
		for n, text := range r.written { // YAML's quoting can change a value
			if value != "" && strings.Contains(text, name) && !strings.Contains(n.Value, "\n") {
				add(n.Value, text)
			}
		}
	}
	var pairs []string
	for _, secret := range slices.SortedFunc(maps.Keys(names), func(a, b string) int { return len(b) - len(a) }) {
		pairs = append(pairs, secret, names[secret])
	}
	return strings.NewReplacer(pairs...)
}

// withEscapes returns a text, and how it looks between the quotes of Go's error messages and of a shell command.
func withEscapes(text string) []string {
	quoted := strconv.Quote(text)
	return []string{text, quoted[1 : len(quoted)-1], strings.ReplaceAll(text, "'", `'\''`)}
}

// partsOf returns a value, and the parts that remain if it's indented, quoted, or split into flags. It leaves out parts
// that are ordinary words.
func partsOf(value string) []string {
	parts := []string{value}
	for line := range strings.Lines(value) {
		parts = append(parts, strings.TrimSpace(line))
	}
	separates := func(r rune) bool { return unicode.IsSpace(r) || strings.ContainsRune(`,'"\`, r) }
	for _, part := range strings.FieldsFunc(value, separates) {
		if strings.ContainsFunc(part, func(r rune) bool { return !unicode.IsLower(r) }) {
			parts = append(parts, part)
		}
	}
	return parts
}

// pair records how the values below a node are written, if that's different.
func (r *reader) pair(n, written *yaml.Node) {
	if n.Kind == written.Kind && n.Kind != yaml.ScalarNode && len(n.Content) == len(written.Content) {
		for i, child := range n.Content {
			r.pair(child, written.Content[i])
		}
		return
	}
	eachScalar(n, "", func(_ string, scalar *yaml.Node) {
		text := string(showVariables([]byte(written.Value)))
		if written.Kind != yaml.ScalarNode { // a variable has changed the structure
			text = r.withNames(scalar.Value)
		}
		if text != scalar.Value {
			r.written[scalar] = text
		}
	})
}

// withNames replaces everything in a text that may come from a variable with the variable's name.
func (r *reader) withNames(text string) string {
	for _, name := range slices.Sorted(maps.Keys(r.variables)) {
		switch value := r.variables[name]; {
		case value == "" || text == "":
		case strings.Contains(value, text):
			return "${" + name + "}"
		default:
			text = strings.ReplaceAll(text, value, "${"+name+"}")
		}
	}
	return text
}

// eachScalar calls a function for each single value below a node. Its path doesn't contain the indexes of lists.
func eachScalar(n *yaml.Node, path string, f func(path string, n *yaml.Node)) {
	switch {
	case n == nil:
	case n.Kind == yaml.AliasNode:
		eachScalar(n.Alias, path, f)
	case n.Kind == yaml.ScalarNode:
		f(path, n)
	case n.Kind == yaml.MappingNode:
		for i := 0; i+1 < len(n.Content); i += 2 {
			below := childPath(path, n.Content[i].Value)
			if n.Content[i].ShortTag() == "!!merge" {
				below = path
			}
			eachScalar(n.Content[i+1], below, f)
		}
	default:
		for _, item := range n.Content {
			eachScalar(item, path, f)
		}
	}
}

func childPath(path, name string) string {
	if path == "" {
		return name
	}
	return path + "." + name
}

// writtenBelow returns how the values with variables below v are written, or nil if there are none.
func writtenBelow[K comparable](v value, key func(path string, n *yaml.Node) K) map[K]string {
	found := map[K]string{}
	eachScalar(v.node, "", func(path string, n *yaml.Node) {
		if text, differs := v.r.written[n]; differs {
			found[key(path, n)] = text
		}
	})
	if len(found) == 0 {
		return nil
	}
	return found
}
