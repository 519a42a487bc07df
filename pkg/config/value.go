package config

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"go.yaml.in/yaml/v3"
)

// reader collects the problems in a file.
type reader struct {
	name      string
	lookupEnv func(string) (string, bool)
	layout    layout
	standIns  bool // see Validate
	problems  Problems
	warnings  Problems
	unset     Problems // the variables that aren't set

	unknown  []unknownField
	declared []string // the names of the fields that the mappings so far can have

	variables map[string]string     // the values of the variables that the file uses
	written   map[*yaml.Node]string // the values that may be secret, as they're written in the file

	// onExpect receives what the parser expects at each place. It may be nil. A test uses it to create the JSON Schema
	// from the parser.
	onExpect func(path string, f form)
}

// form describes the value that the parser expects.
type form struct {
	kind            formKind
	fields          []string // for formFields
	lowest, highest int      // for formNumber
	words           []string // the allowed words for formWord
	required        bool
}

type formKind int

const (
	formAny    formKind = iota // any value
	formFields                 // fields with known names
	formMap                    // fields with any name
	formList
	formText
	formWord
	formNumber
	formBoolean
	formDuration
	formIgnored // accepted, but not used
)

func (v value) expect(f form) {
	if v.r.onExpect != nil {
		v.r.onExpect(v.path, f)
	}
}

func (r *reader) fail(line int, field, format string, args ...any) {
	r.problems = append(r.problems, Problem{r.name, max(line, 1), field, fmt.Sprintf(format, args...)})
}

func (r *reader) warn(line int, field, format string, args ...any) {
	r.warnings = append(r.warnings, Problem{r.name, max(line, 1), field, fmt.Sprintf(format, args...)})
}

// value is a place in a document. If its type is wrong, its methods report that once, and then return the zero value.
type value struct {
	r    *reader
	path string
	line int
	node *yaml.Node // nil if the value is missing or null; never an alias
	lost bool       // a parent has the wrong type, which has already been reported
}

func (r *reader) value(path string, line int, node *yaml.Node) value {
	for node != nil && node.Kind == yaml.AliasNode {
		node = node.Alias
	}
	if node != nil && isNull(node) {
		node = nil
	}
	return value{r: r, path: path, line: line, node: node}
}

func (v value) present() bool { return v.node != nil }

func (v value) fail(format string, args ...any) {
	if !v.r.standIns || !v.present() || !hasStandIn(v.node.Value) {
		v.r.fail(v.line, v.path, format, args...)
	}
}

func (v value) warn(format string, args ...any) { v.r.warn(v.line, v.path, format, args...) }

// warnOnce is like warn, unless another place already has the same warning.
func (v value) warnOnce(message string) {
	if !slices.ContainsFunc(v.r.warnings, func(w Problem) bool { return w.Message == message }) {
		v.warn("%s", message)
	}
}

func (v value) child(name string) string { return childPath(v.path, name) }

// kind describes the value's type for messages.
func (v value) kind() string {
	switch v.node.Kind {
	case yaml.MappingNode:
		return "a mapping"
	case yaml.SequenceNode:
		return "a list"
	default:
		return "a single value"
	}
}

// entry is a "name: value" in a mapping.
type entry struct {
	name string
	value
}

// entries returns a mapping's entries in the file's order, including those from merge keys (<<). The mapping's own
// entries take precedence over merged ones.
func (v value) entries() []entry {
	if !v.present() {
		return nil
	}
	if v.node.Kind != yaml.MappingNode {
		v.fail("must contain fields (name: value), but is %s", v.kind())
		return nil
	}
	var own []entry
	var merged []value
	lines := map[string]int{}
	for i := 0; i+1 < len(v.node.Content); i += 2 {
		key := v.r.value(v.path, v.node.Content[i].Line, v.node.Content[i])
		switch {
		case v.node.Content[i].ShortTag() == "!!merge":
			merged = append(merged, v.r.value(v.path, v.node.Content[i].Line, v.node.Content[i+1]))
			continue
		case key.present() && key.node.Kind != yaml.ScalarNode:
			key.fail("the name of a field must be a single value, but is %s", key.kind())
			continue
		case !key.present() || key.node.Value == "":
			key.fail("a field has no name: write name: value")
			continue
		}
		name := key.node.Value
		if first, ok := lines[name]; ok {
			v.r.fail(key.line, v.child(name), "already set in %s: remove one of the two", v.r.layout.describe(first))
			continue
		}
		lines[name] = key.line
		own = append(own, entry{name, v.r.value(v.child(name), key.line, v.node.Content[i+1])})
	}
	for _, m := range merged {
		for _, e := range m.mergeEntries(v.path) {
			if _, ok := lines[e.name]; !ok {
				lines[e.name] = e.line
				own = append(own, e)
			}
		}
	}
	return own
}

// mergeEntries returns the entries of a merge key's value: a mapping, or a list of mappings, in which the first one
// takes precedence.
func (v value) mergeEntries(path string) []entry {
	switch {
	case v.present() && v.node.Kind == yaml.MappingNode:
		v.path = path
		return v.entries()
	case v.present() && v.node.Kind == yaml.SequenceNode:
		var all []entry
		for _, n := range v.node.Content {
			item := v.r.value(path, n.Line, n)
			if !item.present() || item.node.Kind != yaml.MappingNode {
				v.fail("<< needs a mapping or a list of mappings: use an anchor with fields")
				continue
			}
			all = append(all, item.entries()...)
		}
		return all
	}
	v.fail("<< needs a mapping or a list of mappings: use an anchor with fields")
	return nil
}

// find follows a path of names through mappings. It only reports duplicates, and missing fields aren't a problem.
func (v value) find(names ...string) value {
	for _, name := range names {
		next := value{r: v.r, path: v.child(name), line: v.line}
		if v.present() && v.node.Kind == yaml.MappingNode {
			for _, e := range v.entries() {
				if e.name == name {
					next = e.value
				}
			}
		}
		v = next
	}
	return v
}

// items returns a list's items.
func (v value) items() []value {
	v.expect(form{kind: formList})
	if !v.present() {
		return nil
	}
	if v.node.Kind != yaml.SequenceNode {
		v.fail("must be a list, but is %s: start each item with a dash", v.kind())
		return nil
	}
	items := make([]value, len(v.node.Content))
	for i, n := range v.node.Content {
		items[i] = v.r.value(fmt.Sprintf("%s[%d]", v.path, i), n.Line, n)
	}
	return items
}

// scalar returns the text of a single value and its YAML tag, such as !!int. For a missing value, it returns "" and the
// tag !!null.
func (v value) scalar() (text, tag string, ok bool) {
	if !v.present() {
		return "", "!!null", true
	}
	if v.node.Kind != yaml.ScalarNode {
		v.fail("must be a single value, but is %s", v.kind())
		return "", "", false
	}
	text, tag = v.node.Value, v.node.ShortTag()
	switch tag {
	case "!!str", "!!int", "!!float", "!!bool", "!!null", "!!timestamp":
		return text, tag, true
	case "!!merge":
		return text, "!!str", true
	}
	v.fail("the YAML tag %s isn't supported: remove it", v.node.Tag)
	return "", "", false
}

// str returns a value's text. It also accepts numbers and other single values.
func (v value) str() string {
	v.expect(form{kind: formText})
	text, _, _ := v.scalar()
	return text
}

// required returns a value's text. If it's empty, required reports that and returns false.
func (v value) required(remedy string) (string, bool) {
	v.expect(form{kind: formText, required: true})
	text, _, ok := v.scalar()
	if v.lost {
		return "", false
	}
	if ok && text == "" {
		v.fail("missing: %s", remedy)
		return "", false
	}
	return text, ok
}

// number returns an integer between lowest and highest, or the default if the value is missing.
func (v value) number(defaultValue, lowest, highest int) int {
	v.expect(form{kind: formNumber, lowest: lowest, highest: highest})
	text, tag, ok := v.scalar()
	switch {
	case !ok:
		return defaultValue
	case tag == "!!null":
		return defaultValue
	case tag == "!!str" && allDigits(text):
		v.fail("%q is a string: remove the quotes", text)
		return defaultValue
	case tag == "!!float" && allDigits(strings.TrimLeft(text, "+-")): // YAML treats very large integers as floats
		v.fail("%s is out of range: use a number from %d to %d", text, lowest, highest)
		return defaultValue
	case tag != "!!int":
		v.fail("%q isn't a number: use one from %d to %d", text, lowest, highest)
		return defaultValue
	}
	var n int64
	node := yaml.Node{Kind: yaml.ScalarNode, Tag: "!!int", Value: text}
	if err := node.Decode(&n); err != nil || n < int64(lowest) || n > int64(highest) {
		v.fail("%s is out of range: use a number from %d to %d", text, lowest, highest)
		return defaultValue
	}
	return int(n)
}

func allDigits(s string) bool {
	for i := range len(s) {
		if !isDigit(s[i]) {
			return false
		}
	}
	return s != ""
}

// port returns a TCP port, or the default if the value is missing or 0.
func (v value) port(defaultPort int) int {
	if v.present() && v.node.Value == "0" {
		return defaultPort
	}
	return v.number(defaultPort, 1, 65535)
}

// boolean returns true or false. A missing value is false.
func (v value) boolean() bool {
	v.expect(form{kind: formBoolean})
	text, tag, ok := v.scalar()
	if !ok || tag == "!!null" {
		return false
	}
	if tag == "!!bool" {
		b, err := strconv.ParseBool(strings.ToLower(text))
		if err == nil {
			return b
		}
	}
	b, old := oldBoolean(text)
	switch {
	case old && v.node.Style == 0:
		return b
	case old || text == "true" || text == "false":
		v.fail("%q is a string: remove the quotes", text)
	default:
		v.fail("%q isn't valid: use true or false", text)
	}
	return false
}

// oldBoolean parses the words that are booleans in YAML 1.1, because k0s still accepts them.
func oldBoolean(s string) (b, ok bool) {
	switch s {
	case "y", "Y", "yes", "Yes", "YES", "on", "On", "ON":
		return true, true
	case "n", "N", "no", "No", "NO", "off", "Off", "OFF":
		return false, true
	}
	return false, false
}

// duration returns a positive duration, or the default if the value is missing.
func (v value) duration(defaultDuration time.Duration) time.Duration {
	v.expect(form{kind: formDuration})
	text, tag, ok := v.scalar()
	if !ok || tag == "!!null" {
		return defaultDuration
	}
	d, err := time.ParseDuration(text)
	if err != nil || d <= 0 {
		v.fail("%q isn't a duration: use a value such as 30s or 2m", text)
		return defaultDuration
	}
	return d
}

// texts returns a list of single values, without empty ones.
func (v value) texts() []string {
	var texts []string
	for _, item := range v.items() {
		if text := item.str(); text != "" {
			texts = append(texts, text)
		}
	}
	return texts
}

// plain converts the value to Go types: map[string]any, []any, string, int, int64, uint64, float64, bool and nil. It
// accepts the booleans of YAML 1.1, like k0s.
func (v value) plain() any {
	v.expect(form{kind: formAny})
	if !v.present() {
		return nil
	}
	switch v.node.Kind {
	case yaml.MappingNode:
		m := map[string]any{}
		for _, e := range v.entries() {
			m[e.name] = e.plain()
		}
		return m
	case yaml.SequenceNode:
		list := []any{}
		for _, item := range v.items() {
			list = append(list, item.plain())
		}
		return list
	}
	text, tag, ok := v.scalar()
	if !ok {
		return nil
	}
	switch tag {
	case "!!null":
		return nil
	case "!!str":
		if b, ok := oldBoolean(text); ok && v.node.Style == 0 {
			return b
		}
		return text
	case "!!timestamp":
		return text
	}
	var decoded any
	node := yaml.Node{Kind: yaml.ScalarNode, Tag: tag, Value: text}
	if err := node.Decode(&decoded); err != nil {
		v.fail("%q isn't a valid %s: remove the tag", text, tag)
		return nil
	}
	return decoded
}
