package config

import (
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"reflect"
	"strconv"
	"strings"
	"testing"
)

func addSeeds(f *testing.F) {
	f.Helper()
	for _, pattern := range []string{"testdata/good/*.yaml", "testdata/bad/*.yaml"} {
		paths := readTestdata(f, pattern)
		for _, data := range paths {
			f.Add(data)
		}
	}
	for _, seed := range []string{
		"", "\xef\xbb\xbfa: 1\r\nb: 2\r\n", "a: &x {b: *x}", "<<: *x", "a: !!int x", "a: .nan", "? [a]\n: b", "a: \"\\x00\"",
		"- |+\n\n  x\n\n", "a: 2001-01-01", "%YAML 1.1\n---\na: 1\n...\n", "a: 0x7fffffffffffffffffff", "{a: [}", "a:\tb",
	} {
		f.Add([]byte(seed))
	}
}

func FuzzParse(f *testing.F) {
	addSeeds(f)
	f.Fuzz(func(t *testing.T, data []byte) {
		first, again := outcome(t, data), outcome(t, data)
		if first != again {
			t.Fatalf("parsing it twice had different results:\n%s\n%s", first, again)
		}
	})
}

// outcome parses and completes a file, checks conditions that always have to be met, and returns the result as text.
func outcome(t *testing.T, data []byte) string {
	t.Helper()
	file, err := source("file.yaml").Parse(data)
	if err != nil {
		var problems Problems
		if !errors.As(err, &problems) || len(problems) == 0 {
			t.Fatalf("the error has the type %T: %v", err, err)
		}
		lines := len(splitLines(data))
		for _, p := range problems {
			if p.Line < 1 || p.Line > lines || p.Message == "" || !strings.HasPrefix(p.Error(), fmt.Sprintf("file.yaml:%d: ", p.Line)) {
				t.Fatalf("a problem has no valid line number, the file has %d lines: %+v", lines, p)
			}
		}
		return err.Error()
	}
	for _, w := range file.Warnings {
		if !strings.HasPrefix(w, "file.yaml:") {
			t.Fatalf("a warning has no file name: %s", w)
		}
	}
	checkRoundTrip(t, file.Cluster.K0s.Config)
	if len(file.Cluster.Controllers()) == 0 {
		t.Fatal("the cluster has no controller")
	}
	err = file.Complete()
	if err == nil && (file.LoadBalancer.Address == "") != file.LoadBalancer.None {
		t.Fatal("Complete succeeded without a load balancer")
	}
	return fmt.Sprintf("%s\n%v", asJSON(t, file), err)
}

func asJSON(t *testing.T, v any) string {
	t.Helper()
	text, err := json.Marshal(v)
	var unsupported *json.UnsupportedValueError // NaN and infinities
	if err != nil && !errors.As(err, &unsupported) {
		t.Fatal(err)
	}
	return string(text)
}

func FuzzObject(f *testing.F) {
	addSeeds(f)
	f.Fuzz(func(t *testing.T, data []byte) {
		object, err := ParseObject(data)
		if err != nil {
			return
		}
		checkRoundTrip(t, object)
		before := object.Clone()
		changed, _ := object.ForController("10.0.0.1", "10.0.0.9", []string{"api.example"})
		if !same(object, before) {
			t.Fatal("ForController changed its receiver")
		}
		checkRoundTrip(t, changed)
		again, changes := changed.ForController("10.0.0.1", "10.0.0.9", []string{"api.example"})
		if len(changes) > 0 || !same(again, changed) {
			t.Fatalf("a second ForController changes more: %v", changes)
		}
		if paths := changed.Changes(changed, nil); len(paths) > 0 {
			t.Fatalf("the object differs from itself at %v", paths)
		}
	})
}

func checkRoundTrip(t *testing.T, object Object) {
	t.Helper()
	text, err := object.YAML()
	if err != nil {
		t.Fatal(err)
	}
	back, err := ParseObject(text)
	if err != nil {
		t.Fatalf("can't parse our own output: %v\n%s", err, text)
	}
	if !same(object, back) {
		t.Fatalf("writing and parsing changed the object:\n%#v\n%#v\n%s", object, back, text)
	}
	again, err := back.YAML()
	if err != nil {
		t.Fatal(err)
	}
	if string(again) != string(text) {
		t.Fatalf("writing it again had a different result:\n%s\n%s", text, again)
	}
}

// same is like reflect.DeepEqual, but NaN equals NaN, and 1.0 equals 1, because they're the same in our YAML output.
func same(a, b any) bool { return reflect.DeepEqual(plainly(a), plainly(b)) }

func plainly(v any) any {
	switch v := v.(type) {
	case Object:
		return plainly(map[string]any(v))
	case map[string]any:
		m := map[string]any{}
		for key, item := range v {
			m[key] = plainly(item)
		}
		return m
	case []any:
		list := make([]any, len(v))
		for i, item := range v {
			list[i] = plainly(item)
		}
		return list
	case float64:
		if math.IsNaN(v) {
			return "NaN"
		}
		return strconv.FormatFloat(v, 'g', -1, 64)
	case int, int64, uint64:
		number, _ := asFloat(v)
		if math.Abs(number) < 1<<53 {
			return strconv.FormatFloat(number, 'g', -1, 64)
		}
		return fmt.Sprint(v)
	}
	return v
}
