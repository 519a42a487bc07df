package config

import (
	"cmp"
	"regexp"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"
)

const defaultClusterName = "k0s-cluster" // k0sctl's

// cluster parses the Cluster document. Like k0sctl, it merges the ClusterConfig documents into spec.k0s.config.
func (p *parser) cluster(doc value, k0sConfigs []value) {
	c := &Cluster{Line: doc.line}
	p.file.Cluster = c
	doc.read(c.fields)
	config := doc.find("spec", "k0s", "config")
	for _, document := range k0sConfigs {
		config = merged(config, document)
	}
	p.k0sConfig(config, c)
}

func (v value) clusterName() string { return cmp.Or(v.str(), defaultClusterName) }

// k0sVersion parses a k0s version such as "v1.36.3+k0s.2".
func (v value) k0sVersion() string {
	s := v.str()
	if s == "" {
		return ""
	}
	m := regexp.MustCompile(`^v?([0-9]+\.[0-9]+\.[0-9]+(?:-[0-9A-Za-z.-]+)?)(\+k0s\.[0-9A-Za-z.-]+)?$`).FindStringSubmatch(s)
	switch {
	case m == nil:
		v.fail("%q isn't a k0s version: use one such as v1.36.3+k0s.2", s)
		return ""
	case m[2] == "" && !strings.HasPrefix(m[1], "0."): // k0s 0.x had no +k0s
		v.fail("%q isn't complete: use the full version, such as v%s+k0s.0", s, m[1])
		return ""
	}
	return "v" + m[1] + m[2]
}

// oneOf parses one of several words. The first one is the default.
func oneOf[T ~string](v value, words ...T) T {
	names := make([]string, len(words))
	for i, word := range words {
		names[i] = string(word)
	}
	v.expect(form{kind: formWord, words: names})
	s := v.str()
	if s == "" || slices.Contains(names, s) {
		return cmp.Or(T(s), words[0])
	}
	last := len(names) - 1
	v.fail("%q isn't valid: use %s or %s", s, strings.Join(names[:last], ", "), names[last])
	return words[0]
}

// merged adds the fields of b to a. If a field has different values in a and b, that of a counts, as in k0sctl.
func merged(a, b value) value {
	switch {
	case !b.present():
		return a
	case !a.present():
		b.path = a.path
		return b
	case a.node.Kind == yaml.MappingNode && b.node.Kind == yaml.MappingNode:
		node := &yaml.Node{Kind: yaml.MappingNode, Line: a.node.Line}
		add := func(name string, v value) {
			child := v.node
			if child == nil {
				child = &yaml.Node{Kind: yaml.ScalarNode, Tag: "!!null", Line: v.line}
			}
			node.Content = append(node.Content, &yaml.Node{Kind: yaml.ScalarNode, Tag: "!!str", Value: name,
				Line: v.line}, child)
		}
		theirs := map[string]value{}
		entries := b.entries()
		for _, e := range entries {
			e.path = a.child(e.name)
			theirs[e.name] = e.value
		}
		for _, e := range a.entries() {
			if other, ok := theirs[e.name]; ok {
				e.value = merged(e.value, other)
				delete(theirs, e.name)
			}
			add(e.name, e.value)
		}
		for _, e := range entries {
			if v, ok := theirs[e.name]; ok {
				add(e.name, v)
			}
		}
		a.node = node
		return a
	}
	if !equal(a.plain(), b.plain()) {
		b.path = a.path
		b.warn("ignored, because it has a different value in %s: remove one of the two", a.r.layout.describe(a.line))
	}
	return a
}
