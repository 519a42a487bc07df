package config

import (
	"fmt"
	"testing"
)

func TestAppliedTo(t *testing.T) {
	parse := func(spec string) Object {
		o, err := ParseObject([]byte("spec: {" + spec + "}"))
		if err != nil {
			t.Fatal(err)
		}
		return o
	}
	for name, c := range map[string]struct{ previous, wanted, live, changes string }{
		"new field":           {"", "a: {b: 1}", "", "[+ spec.a.b: 1]"},
		"removed field":       {"a: {b: 1}", "", "a: {b: 1, c: 2}", "[- spec.a.b: 1]"},
		"added by hand":       {"a: {b: 1}", "a: {b: 1}", "a: {b: 1, c: 2}", "[]"},
		"changed by hand":     {"a: 1", "a: 1", "a: 2", "[spec.a: 2 → 1]"},
		"defaults in a list":  {"a: [{b: 1}]", "a: [{b: 1}]", "a: [{b: 1, c: 2}]", "[]"},
		"removed from a list": {"a: [{b: 1, c: 2}]", "a: [{b: 1}]", "a: [{b: 1, c: 2}]", "[spec.a: [{b: 1, c: 2}] → [{b: 1}]]"},
		"settings of hosts":   {"", "api: {port: 1}, network: {serviceCIDR: x}", "", "[]"},
	} {
		live := parse(c.live)
		if got := fmt.Sprint(parse(c.wanted).AppliedTo(live, parse(c.previous)).Changes(live, nil)); got != c.changes {
			t.Errorf("%s: got %s, want %s", name, got, c.changes)
		}
	}
}
