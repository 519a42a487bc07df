package config

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"

	"github.com/kubectl-ha/kubectl-ha/test/golden"
)

// These documents contain every field, so that the parser reports what it expects for each of them. The schema is created from
// that.
const (
	everyClusterField = `apiVersion: k0sctl.k0sproject.io/v1beta1
kind: Cluster
metadata: {name: a}
spec:
  hosts:
    - role: controller
      ssh: {address: 10.0.0.1, options: {}, bastion: {address: 10.0.0.2}}
      environment: {A: b}
      installFlags: [--debug]
      files: [{name: a, data: b, dst: /c}]
      hooks: {apply: {before: [a], after: [b]}}
    - role: controller
      openSSH: {address: a, options: {A: b}}
    - role: worker
      localhost: {enabled: true}
    - role: worker
      localhost: true
  k0s:
    config: {spec: {api: {sans: [a]}}}
`
	everyLoadBalancerField = `apiVersion: kubectl-ha.io/v1alpha1
kind: LoadBalancer
spec:
  hosts:
    - ssh: {address: 10.0.0.1, bastion: {address: 10.0.0.2}}
    - openSSH: {address: a, options: {A: b}}
    - localhost: {enabled: true}
    - localhost: true
  syncer: {networks: [10.0.0.0/8]}
`
	everyChecksumField = "apiVersion: kubectl-ha.io/v1alpha1\nkind: K0sChecksums\nspec: {version: v1.36.3+k0s.2}\n"
)

// TestSchema checks that docs/reference/cluster.schema.json matches the parser.
func TestSchema(t *testing.T) {
	data, err := json.MarshalIndent(schema(t), "", "  ")
	if err != nil {
		t.Fatal(err)
	}
	golden.File(t, "../../docs/reference/cluster.schema.json", string(data)+"\n")
}

// TestSchemaMatchesParser validates files with the schema that the parser accepts, and some that it rejects.
func TestSchemaMatchesParser(t *testing.T) {
	s := schema(t)
	good, err := filepath.Glob("testdata/good/*.yaml")
	if err != nil || len(good) == 0 {
		t.Fatal(err, "no good files")
	}
	for _, file := range good {
		data, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		for _, problem := range validate(t, s, data) {
			t.Errorf("%s: %s", file, problem)
		}
	}
	for _, valid := range []string{
		"kind: lOADbALANCER\napiVersion: kubectl-ha.io/v1alpha1",
		"kind: Cluster\napiVersion: $VERSION",
		"kind: $KIND\napiVersion: k0sctl.k0sproject.io/v1beta1",
		"kind: Namespace\napiVersion: v1\nmetadata: {name: a}",
	} {
		for _, problem := range validate(t, s, []byte(valid)) {
			t.Errorf("got problem %q for\n%s", problem, valid)
		}
	}
	for invalid, want := range map[string]string{
		"kind: Cluster\napiVersion: k0sctl.k0sproject.io/v1beta1\nspec: {hosts: [{role: controller, shh: {}}]}":     "/spec/hosts/0: unknown shh",
		"kind: Cluster\napiVersion: k0sctl.k0sproject.io/v1beta1\nspec: {hosts: [{ssh: {address: a}}]}":             "/spec/hosts/0: role is missing",
		"kind: Cluster\napiVersion: k0sctl.k0sproject.io/v1beta1\nspec: {hosts: [{role: boss, ssh: {address: a}}]}": "/spec/hosts/0/role: no alternative accepts boss",
		"kind: Cluster\napiVersion: v1\nspec: {}":                                                                   "/apiVersion: no alternative accepts v1",
		"kind: CLUSTER\napiVersion: k0sctl.k0sproject.io/v1beta1\nspec: {hots: []}":                                 "/spec: unknown hots",
		"spec: {hosts: []}":                             "apiVersion is missing",
		"apiVersion: kubectl-ha.io/v1alpha1\nspec: {}":  "kind is missing",
		"apiVersion: kubectl-ha.io/v1alpha1\nkind: Pod": "/kind: no alternative accepts Pod",
		"apiVersion: v1\nkind: ClusterConfig":           "/apiVersion: no alternative accepts v1",
		"kind: LoadBalancer\napiVersion: kubectl-ha.io/v1alpha1\nspec: {ports: {kubeAPI: 70000}}": "/spec/ports/kubeAPI: no alternative",
		"kind: LoadBalancer\napiVersion: kubectl-ha.io/v1alpha1\nspec: {hosts: {}}":               "/spec/hosts: not of type array",
	} {
		if got := strings.Join(validate(t, s, []byte(invalid)), "\n"); !strings.Contains(got, want) {
			t.Errorf("got problems %q for\n%s\nwant %q", got, invalid, want)
		}
	}
}

// schema returns a JSON Schema (2020-12) for the documents in a cluster file.
func schema(t *testing.T) map[string]any {
	t.Helper()
	page := readDescriptions(t)
	document := func(kind string, data string, versions ...string) map[string]any {
		s := recorded(t, data).schema(t, "")
		properties := s["properties"].(map[string]any)
		properties["apiVersion"] = oneOfWords(versions...)
		properties["kind"] = anyCase(kind)
		s["required"] = []string{"apiVersion", "kind"}
		page.describe(t, kind, "", s)
		return s
	}
	defs := map[string]any{
		KindCluster:      document(KindCluster, everyClusterField, APIVersionCfctl, APIVersionK0sctl),
		KindLoadBalancer: document(KindLoadBalancer, everyLoadBalancerField, APIVersionLoadBalancer),
		KindK0sChecksums: document(KindK0sChecksums, everyChecksumField, APIVersionLoadBalancer),
	}
	k0sConfig := map[string]any{"properties": map[string]any{"apiVersion": oneOfWords(apiVersionClusterConfig)}}
	for row := range page.text {
		if !page.used[row] {
			t.Errorf("%s describes %s, which the parser doesn't read: remove its row", descriptionsFile, row)
		}
	}
	return map[string]any{
		"$schema":     "https://json-schema.org/draft/2020-12/schema",
		"$id":         "https://github.com/kubectl-ha/kubectl-ha/raw/main/docs/reference/cluster.schema.json",
		"title":       "Cluster file of kubectl-ha",
		"description": "A Cluster document in the format of cfctl and k0sctl, and a LoadBalancer document.",
		"type":        "object",
		// Documents of other kinds are manifests, which need these fields, too.
		"required": []string{"apiVersion", "kind"},
		"allOf": []any{
			when("kind", pattern(KindCluster), map[string]any{"$ref": "#/$defs/" + KindCluster}),
			when("kind", pattern(KindLoadBalancer), map[string]any{"$ref": "#/$defs/" + KindLoadBalancer}),
			when("kind", pattern(KindK0sChecksums), map[string]any{"$ref": "#/$defs/" + KindK0sChecksums}),
			when("kind", pattern(kindClusterConfig), k0sConfig),
			whenVersion(KindCluster, APIVersionCfctl, APIVersionK0sctl),
			when("apiVersion", map[string]any{"enum": []string{APIVersionLoadBalancer}}, map[string]any{
				"properties": map[string]any{"kind": map[string]any{
					"anyOf": []any{anyCase(KindLoadBalancer), anyCase(KindK0sChecksums)},
				}},
			}),
			whenVersion(kindClusterConfig, apiVersionClusterConfig),
		},
		"$defs": defs,
	}
}

// when applies a schema to documents in which a field matches another schema.
func when(field string, like, then map[string]any) map[string]any {
	return map[string]any{
		"if":   map[string]any{"properties": map[string]any{field: like}, "required": []string{field}},
		"then": then,
	}
}

// whenVersion requires a kind for documents with one of these versions.
func whenVersion(kind string, versions ...string) map[string]any {
	return when("apiVersion", map[string]any{"enum": versions}, map[string]any{
		"properties": map[string]any{"kind": anyCase(kind)},
	})
}

// oneOfWords accepts one of several words, which an editor can suggest.
func oneOfWords(words ...string) map[string]any {
	return map[string]any{"anyOf": []any{map[string]any{"enum": words}, variable()}}
}

// anyCase accepts a kind in upper and lower case, like the parser.
func anyCase(kind string) map[string]any {
	return map[string]any{"anyOf": []any{map[string]any{"enum": []string{kind}}, pattern(kind), variable()}}
}

// pattern accepts a word in upper and lower case. Patterns in JSON Schema have no flag for that.
func pattern(word string) map[string]any {
	var b strings.Builder
	for _, letter := range word {
		b.WriteString("[" + strings.ToUpper(string(letter)) + strings.ToLower(string(letter)) + "]")
	}
	return map[string]any{"type": "string", "pattern": "^" + b.String() + "$"}
}

const descriptionsFile = "../../docs/reference/cluster-file.md"

// descriptions are the table rows in the documentation, by heading and field.
type descriptions struct {
	text map[string]string
	used map[string]bool
}

func readDescriptions(t *testing.T) descriptions {
	t.Helper()
	data, err := os.ReadFile(descriptionsFile)
	if err != nil {
		t.Fatal(err)
	}
	d := descriptions{text: map[string]string{}, used: map[string]bool{}}
	row := regexp.MustCompile("^\\| `([^`]+)` \\| (.+) \\|$")
	heading := ""
	for line := range strings.Lines(string(data)) {
		line = strings.TrimSpace(line)
		if name, ok := strings.CutPrefix(line, "## "); ok {
			heading = name
		}
		if m := row.FindStringSubmatch(line); m != nil {
			d.text[heading+" "+m[1]] = m[2]
		}
	}
	return d
}

// describe adds the descriptions to a schema. Each field without nested fields needs a description, or a parent that has one.
func (d descriptions) describe(t *testing.T, kind, path string, s map[string]any) {
	t.Helper()
	alternatives := []any{s}
	if list, ok := s["anyOf"].([]any); ok {
		alternatives = append(alternatives, list...)
	}
	for _, alternative := range alternatives {
		alternative := alternative.(map[string]any)
		if items, ok := alternative["items"].(map[string]any); ok {
			d.describe(t, kind, path+"[]", items)
		}
		properties, _ := alternative["properties"].(map[string]any)
		for name, child := range properties {
			child, field := child.(map[string]any), strings.TrimPrefix(path+"."+name, ".")
			row, exact := d.find(kind, field)
			switch {
			case row == "" && child["properties"] == nil && child["anyOf"] == nil && child["items"] == nil:
				t.Errorf("%s doesn't describe %s of %s: add a row", descriptionsFile, field, kind)
			case exact:
				child["description"] = strings.ReplaceAll(d.text[row], "`", "")
			}
			d.used[row] = true
			d.describe(t, kind, field, child)
		}
	}
}

// find returns the row for a field or one of its parents. The fields of connections have a single description for all documents.
func (d descriptions) find(kind, field string) (row string, exact bool) {
	connection := strings.TrimPrefix(strings.ReplaceAll(field, "ssh.bastion.", "ssh."), "spec.hosts[].")
	for _, name := range []string{kind + " " + field, "Connections " + connection} {
		if _, ok := d.text[name]; ok {
			return name, true
		}
	}
	for part := field; strings.Contains(part, "."); {
		part = part[:strings.LastIndex(part, ".")]
		if name := kind + " " + part; d.text[name] != "" && part != "spec.hosts[]" {
			return name, false
		}
		if name := "Connections " + strings.TrimPrefix(part, "spec.hosts[]."); d.text[name] != "" {
			return name, false
		}
	}
	return "", false
}

// recording has everything that the parser expected, by path. The path of a list's items ends with [].
type recording map[string][]form

func recorded(t *testing.T, data string) recording {
	t.Helper()
	docs, problems := documents("file", []byte(data))
	if problems != nil {
		t.Fatal(problems)
	}
	r := recording{}
	index := regexp.MustCompile(`\[\d+\]`)
	p := parser{
		reader: reader{
			name: "file", lookupEnv: func(string) (string, bool) { return "", false }, layout: layout{{paths: paths{dir: "/", home: "/"}}},
			onExpect: func(path string, f form) {
				path = index.ReplaceAllString(path, "[]")
				r[path] = append(r[path], f)
			},
		},
		file: &File{lines: map[string]int{}},
	}
	p.documents(docs)
	return r
}

// schema returns the schema for a path and everything below it.
func (r recording) schema(t *testing.T, path string) map[string]any {
	t.Helper()
	var alternatives []any
	kinds := map[formKind]form{}
	for _, f := range r[path] {
		kinds[f.kind] = f
	}
	if _, word := kinds[formWord]; word {
		delete(kinds, formText)
	}
	if _, anything := kinds[formAny]; anything {
		return r.open(t, path)
	}
	for _, kind := range slices.Sorted(maps.Keys(kinds)) {
		f := kinds[kind]
		switch kind {
		case formFields:
			alternatives = append(alternatives, r.object(t, path, f.fields))
		case formMap:
			alternatives = append(alternatives, map[string]any{"type": "object"})
		case formList:
			alternatives = append(alternatives, map[string]any{"type": "array", "items": r.schema(t, path+"[]")})
		case formText:
			// The parser also accepts numbers and booleans as text.
			alternatives = append(alternatives, map[string]any{"type": []string{"string", "number", "boolean"}})
		case formWord:
			alternatives = append(alternatives, map[string]any{"enum": f.words}, variable())
		case formNumber:
			alternatives = append(alternatives, map[string]any{"type": "integer", "minimum": f.lowest, "maximum": f.highest}, variable())
		case formBoolean:
			alternatives = append(alternatives, map[string]any{"type": "boolean"}, variable(),
				map[string]any{"enum": []string{"yes", "no", "on", "off"}})
		case formIgnored:
			alternatives = append(alternatives, map[string]any{"description": "Ignored. Only cfctl and k0sctl use it."})
		case formDuration:
			alternatives = append(alternatives, map[string]any{"type": "string", "pattern": `^([0-9.]+(ns|us|µs|ms|s|m|h))+$`}, variable())
		}
	}
	switch len(alternatives) {
	case 0:
		t.Fatalf("the parser expected nothing at %q: add the field to the documents in this test", path)
		return nil
	case 1:
		return alternatives[0].(map[string]any)
	}
	return map[string]any{"anyOf": alternatives}
}

// variable accepts a value with an environment variable.
func variable() map[string]any { return map[string]any{"type": "string", "pattern": `\$`} }

// object returns the schema for a mapping that only has these fields.
func (r recording) object(t *testing.T, path string, names []string) map[string]any {
	t.Helper()
	properties := map[string]any{}
	var required []string
	for _, name := range names {
		child := strings.TrimPrefix(path+"."+name, ".")
		if name == "bastion" && strings.HasSuffix(path, ".bastion") {
			properties[name] = map[string]any{"type": "object", "description": "A bastion for the bastion, with the same fields."}
		} else {
			properties[name] = r.schema(t, child)
		}
		if slices.ContainsFunc(r[child], func(f form) bool { return f.required }) {
			required = append(required, name)
		}
	}
	object := map[string]any{"type": "object", "properties": properties, "additionalProperties": false}
	if len(required) > 0 {
		object["required"] = required
	}
	return object
}

// open returns the schema for a mapping that can have any fields, but in which the parser reads some: k0s's own configuration.
func (r recording) open(t *testing.T, path string) map[string]any {
	t.Helper()
	properties := map[string]any{}
	for child := range r {
		name, below := strings.CutPrefix(child, path+".")
		if !below || strings.ContainsAny(name, ".[") {
			continue
		}
		properties[name] = r.known(t, child)
	}
	for child := range r { // mappings in which the parser only reads nested fields
		rest, below := strings.CutPrefix(child, path+".")
		name, _, deeper := strings.Cut(rest, ".")
		if below && deeper && properties[name] == nil {
			properties[name] = r.open(t, path+"."+name)
		}
	}
	if len(properties) == 0 {
		return map[string]any{}
	}
	return map[string]any{"type": "object", "properties": properties}
}

// known returns the schema for a field of such a mapping. The parser first reads the field as any value, and then as a specific
// type.
func (r recording) known(t *testing.T, path string) map[string]any {
	t.Helper()
	named := slices.DeleteFunc(slices.Clone(r[path]), func(f form) bool { return f.kind == formAny })
	if len(named) == 0 {
		return r.open(t, path)
	}
	narrowed := maps.Clone(r)
	narrowed[path], narrowed[path+"[]"] = named, []form{{kind: formText}}
	return narrowed.schema(t, path)
}

// validate returns the problems of a file's documents. It only supports the parts of JSON Schema that schema uses.
func validate(t *testing.T, s map[string]any, data []byte) []string {
	t.Helper()
	plain, err := json.Marshal(s)
	if err != nil {
		t.Fatal(err)
	}
	var root map[string]any
	if err := json.Unmarshal(plain, &root); err != nil {
		t.Fatal(err)
	}
	var problems []string
	decoder := yaml.NewDecoder(bytes.NewReader(data))
	for {
		var document any
		if decoder.Decode(&document) != nil {
			return problems
		}
		if document == nil {
			continue
		}
		v := validation{root: root}
		v.value("", root, document)
		problems = append(problems, v.problems...)
	}
}

type validation struct {
	root     map[string]any
	problems []string
}

func (c *validation) fail(path, format string, args ...any) {
	c.problems = append(c.problems, path+": "+fmt.Sprintf(format, args...))
}

// holds reports whether a value matches a schema.
func (c *validation) holds(s map[string]any, v any) bool {
	other := validation{root: c.root}
	other.value("", s, v)
	return len(other.problems) == 0
}

func (c *validation) value(path string, s map[string]any, v any) {
	if ref, ok := s["$ref"].(string); ok {
		c.value(path, c.root["$defs"].(map[string]any)[strings.TrimPrefix(ref, "#/$defs/")].(map[string]any), v)
		return
	}
	for _, part := range list(s["allOf"]) {
		part := part.(map[string]any)
		if condition, ok := part["if"].(map[string]any); !ok || c.holds(condition, v) {
			c.value(path, part["then"].(map[string]any), v)
		}
	}
	accepts := func(alternative any) bool { return c.holds(alternative.(map[string]any), v) }
	if alternatives := list(s["anyOf"]); alternatives != nil && !slices.ContainsFunc(alternatives, accepts) {
		c.fail(path, "no alternative accepts %v", v)
	}
	if words := list(s["enum"]); words != nil && !slices.Contains(words, v) {
		c.fail(path, "not one of %v", words)
	}
	if pattern, ok := s["pattern"].(string); ok && !regexp.MustCompile(pattern).MatchString(fmt.Sprint(v)) {
		c.fail(path, "%v doesn't match %s", v, pattern)
	}
	if n, ok := v.(int); ok && s["minimum"] != nil && (float64(n) < s["minimum"].(float64) || float64(n) > s["maximum"].(float64)) {
		c.fail(path, "%d is out of range", n)
	}
	isType := func(name any) bool { return name == typeOf(v) || name == "number" && typeOf(v) == "integer" }
	if types := list(s["type"]); types != nil && !slices.ContainsFunc(types, isType) {
		c.fail(path, "not of type %v", types[0])
		return
	}
	switch v := v.(type) {
	case map[string]any:
		properties, _ := s["properties"].(map[string]any)
		for name, child := range v {
			if property, known := properties[name].(map[string]any); known {
				c.value(path+"/"+name, property, child)
			} else if s["additionalProperties"] == false {
				c.fail(path, "unknown %s", name)
			}
		}
		for _, name := range list(s["required"]) {
			if _, found := v[name.(string)]; !found {
				c.fail(path, "%s is missing", name)
			}
		}
	case []any:
		items, _ := s["items"].(map[string]any)
		for i, item := range v {
			c.value(fmt.Sprintf("%s/%d", path, i), items, item)
		}
	}
}

// list returns a list's items. A single value counts as a list with one item.
func list(v any) []any {
	switch v := v.(type) {
	case nil:
		return nil
	case []any:
		return v
	}
	return []any{v}
}

func typeOf(v any) string {
	switch v := v.(type) {
	case string:
		return "string"
	case bool:
		return "boolean"
	case int:
		return "integer"
	case float64:
		return "number"
	case map[string]any:
		return "object"
	case []any:
		return "array"
	default:
		return fmt.Sprintf("%T", v)
	}
}
