package encryption

import (
	"strings"
	"testing"
)

const wildcard = `resources:
- {resources: [events], providers: [{identity: {}}]}
- {resources: ["*.*"], providers: [{kms: {name: vault}}, {aescbc: {keys: [{name: old, secret: c2VjcmV0}]}}]}`

func TestDropped(t *testing.T) {
	before, err := Parse([]byte(wildcard))
	if err != nil {
		t.Fatal(err)
	}
	dropped := Dropped(before, nil)
	if len(dropped) != 2 || dropped[0].Resource != "*.*" {
		t.Fatalf("got %v", dropped)
	}
	for value, want := range map[string][2]bool{
		"k8s:enc:kms:v2:vault:data":     {true, false},
		"k8s:enc:aescbc:v1:old:da:ta":   {false, true},
		"k8s:enc:aescbc:v1:older:data":  {false, false},
		"k8s\x00\x0a:enc:aescbc:v1:old": {false, false},
	} {
		if got := [2]bool{dropped[0].Key.Wrote([]byte(value)), dropped[1].Key.Wrote([]byte(value))}; got != want {
			t.Errorf("%q: got %v, want %v", value, got, want)
		}
	}
}

// TestUnreadable checks the steps of turning on encryption, and of replacing a key.
func TestUnreadable(t *testing.T) {
	config := func(names string) Config {
		r := rule{resources: []string{"secrets"}}
		for name := range strings.FieldsSeq(names) {
			key := Key{provider: "secretbox", name: name}
			if name == identity {
				key = Key{provider: identity}
			}
			r.keys = append(r.keys, key)
		}
		return Config{r}
	}
	for _, c := range []struct {
		writer, reader string
		want           bool
	}{
		{"identity a", "", false},
		{"a identity", "", true},
		{"a identity", "identity a", false},
		{"identity a", "a", true},
		{"b a", "a", true},
		{"a b", "a", false},
		{"b a", "a b", false},
		{"b a", "b", false},
	} {
		if _, got := Unreadable(config(c.writer), config(c.reader)); got != c.want {
			t.Errorf("one writes with %q, another reads with %q: got %t", c.writer, c.reader, got)
		}
	}
}

func FuzzParse(f *testing.F) {
	f.Add(wildcard)
	f.Add("resources: [{resources: [secrets], providers: []}]")
	f.Add("resources: hunter2")
	f.Fuzz(func(t *testing.T, text string) {
		c, err := Parse([]byte(text))
		if err != nil && strings.Contains(err.Error(), "hunter2") {
			t.Error("the error quotes the file")
		}
		if use, found := Unreadable(c, c); found {
			t.Errorf("it can't read %v, which it writes", use)
		}
	})
}
