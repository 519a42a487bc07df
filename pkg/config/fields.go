package config

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"
)

// mapping is a mapping in a cluster file. Each type has a method that declares its fields, by calling field for each of
// them. That's the only list of these fields: a fieldReader uses it to parse a file, and a fieldWriter to write one.
// The JSON Schema and the check of the reference page also come from it.
type mapping interface {
	// field declares a field. A reader calls read, even if the field is missing. A writer calls write, and leaves out
	// the field if the result is nil or empty. For nested fields, write returns a func(mapping) that declares them, or
	// a list of such functions.
	field(name string, read func(value), write func() any)
	// check declares a check of all fields. A reader runs it after it has read them.
	check(func(fields))
}

// documentFields declares the fields that all documents start with. parser.kindOf reads them.
func documentFields(m mapping, apiVersion, kind string) {
	m.field("apiVersion", func(value) {}, func() any { return apiVersion })
	m.field("kind", func(value) {}, func() any { return kind })
}

// textField declares a field with a single value. read parses and checks it.
func textField[T ~string](m mapping, name string, text *T, read func(value) T) {
	m.field(name, func(v value) { *text = read(v) }, func() any { return orNil(string(*text)) })
}

func boolField(m mapping, name string, b *bool, read func(value) bool) {
	m.field(name, func(v value) { *b = read(v) }, func() any { return orNil(*b) })
}

// numberField declares an integer from lowest to highest. A writer leaves out the default.
func numberField(m mapping, name string, n *int, defaultNumber, lowest, highest int) {
	m.field(name, func(v value) { *n = v.number(defaultNumber, lowest, highest) }, func() any {
		if *n == defaultNumber {
			return nil
		}
		return *n
	})
}

// portField declares a TCP port. A writer leaves out the default.
func portField(m mapping, name string, port *int, defaultPort int) {
	m.field(name, func(v value) { *port = v.port(defaultPort) }, func() any {
		if *port == defaultPort {
			return nil
		}
		return orNil(*port)
	})
}

// orNil returns nil instead of a zero value, which means that the field isn't set.
func orNil[T comparable](v T) any {
	if v == *new(T) {
		return nil
	}
	return v
}

// nestedField declares a field that contains other fields.
func nestedField(m mapping, name string, declare func(mapping)) {
	m.field(name, func(v value) { v.read(declare) }, func() any { return declare })
}

// optionalField is like nestedField, but the result is nil if the field is missing.
func optionalField[T any](m mapping, name string, t **T, declare func(*T, mapping)) {
	m.field(name, func(v value) {
		if v.present() {
			*t = new(T)
			v.read(func(m mapping) { declare(*t, m) })
		}
	}, func() any {
		if *t == nil {
			return nil
		}
		return func(m mapping) { declare(*t, m) }
	})
}

// listField declares a list. declare declares the fields of an item.
func listField[T any](m mapping, name string, list *[]*T, declare func(*T, mapping)) {
	m.field(name, func(v value) {
		for _, item := range v.items() {
			t := new(T)
			item.read(func(m mapping) { declare(t, m) })
			*list = append(*list, t)
		}
	}, func() any {
		var items []func(mapping)
		for _, t := range *list {
			items = append(items, func(m mapping) { declare(t, m) })
		}
		return items
	})
}

// ignoredField declares a field that we accept but don't use.
func ignoredField(m mapping, name, reason string) {
	m.field(name, func(v value) {
		v.expect(form{kind: formIgnored})
		if v.present() {
			v.warn("ignored: %s", reason)
		}
	}, func() any { return nil })
}

const onlyOtherTools = "only cfctl and k0sctl use it"

// fields are the entries of a mapping, by name.
type fields struct {
	value
	entries map[string]entry
}

// at returns the field with this name. If the field is missing, it returns a value without a node.
func (f fields) at(name string) value {
	if e, ok := f.entries[name]; ok {
		return e.value
	}
	return value{r: f.r, path: f.child(name), line: f.line, lost: f.lost}
}

// read reads a mapping with the fields that declare declares, and collects all others for reportUnknown.
func (v value) read(declare func(mapping)) {
	r := fieldReader{fields: fields{v, map[string]entry{}}}
	r.lost = v.lost || v.present() && v.node.Kind != yaml.MappingNode
	entries := v.entries()
	for _, e := range entries {
		r.entries[e.name] = e
	}
	declare(&r)
	v.expect(form{kind: formFields, fields: r.known})
	for _, e := range entries {
		if !slices.Contains(r.known, e.name) {
			v.r.unknown = append(v.r.unknown, unknownField{e, r.known})
		}
	}
	v.r.declared = append(v.r.declared, r.known...)
	for _, check := range r.checks {
		check(r.fields)
	}
}

// fieldReader is a mapping that's being read.
type fieldReader struct {
	fields
	known  []string
	checks []func(fields)
}

func (r *fieldReader) field(name string, read func(value), _ func() any) {
	r.known = append(r.known, name)
	read(r.at(name))
}

func (r *fieldReader) check(check func(fields)) { r.checks = append(r.checks, check) }

// unknownField is an entry that its mapping doesn't declare.
type unknownField struct {
	entry
	known []string // the fields that the mapping declares
}

// reportUnknown reports the unknown fields, once the whole file is read. A newer k0sctl may know those in its own
// document, so they only get a warning, unless they look misspelled or wrongly indented.
func (r *reader) reportUnknown(ofK0sctl []unknownField) {
	for _, f := range ofK0sctl {
		if nearest(f.name, f.known) != "" || slices.Contains(r.declared, f.name) {
			f.reject()
		} else {
			f.warn("ignored: unknown field, which may be from a newer k0sctl")
		}
	}
	for _, f := range r.unknown {
		f.reject()
	}
}

func (f unknownField) reject() {
	if name := nearest(f.name, f.known); name != "" {
		f.fail("unknown field: did you mean %s?", name)
		return
	}
	const maxNames = 10
	if len(f.known) > maxNames {
		f.fail("unknown field: remove it, or check its indentation")
		return
	}
	f.fail("unknown field: remove it, or use one of these: %s", strings.Join(f.known, ", "))
}

// fieldWriter is a mapping that's being written.
type fieldWriter struct {
	node *yaml.Node
	err  error
}

func (w *fieldWriter) field(name string, _ func(value), write func() any) {
	node, err := written(write())
	if err != nil {
		w.err = errors.Join(w.err, fmt.Errorf("%s: %w", name, err))
		return
	}
	if len(node.Content) > 0 || node.Kind == yaml.ScalarNode && !isNull(node) {
		w.node.Content = append(w.node.Content, scalar(name, "!!str"), node)
	}
}

func (w *fieldWriter) check(func(fields)) {}

// written converts the result of a field's write function to YAML.
func written(v any) (*yaml.Node, error) {
	switch v := v.(type) {
	case func(mapping):
		w := fieldWriter{node: newMapping(0)}
		v(&w)
		return w.node, w.err
	case []func(mapping):
		list := &yaml.Node{Kind: yaml.SequenceNode, Tag: "!!seq"}
		for _, declare := range v {
			item, err := written(declare)
			if err != nil {
				return nil, err
			}
			list.Content = append(list.Content, item)
		}
		return list, nil
	}
	node := &yaml.Node{}
	if err := node.Encode(v); err != nil {
		return nil, err
	}
	escapeVariables(node)
	return node, nil
}

// escapeVariables doubles dollar signs in values, so that they don't start environment variables.
func escapeVariables(n *yaml.Node) {
	if n.Kind == yaml.ScalarNode {
		n.Value = strings.ReplaceAll(n.Value, "$", "$$")
	}
	for i, child := range n.Content {
		if n.Kind != yaml.MappingNode || i%2 == 1 {
			escapeVariables(child)
		}
	}
}
