package docs

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"
	"sigs.k8s.io/kustomize/api/types"

	"github.com/kubectl-ha/kubectl-ha/pkg/config"
	"github.com/kubectl-ha/kubectl-ha/pkg/encryption"
)

// TestDocumentedYAML parses all YAML examples in the documentation. It parses cluster files and parts of them like the commands
// do, and kustomizations like kustomize. Other objects only need an apiVersion and a kind.
func TestDocumentedYAML(t *testing.T) {
	all := pages(t)
	guide := filepath.Join(root, "docs/getting-started.md")
	var whole string
	for _, b := range yamlBlocks(all[guide]) {
		whole = b.text
	}
	found := 0
	for path, text := range all {
		for _, b := range yamlBlocks(text) {
			found++
			if err := readExample(b.text, whole); err != nil {
				t.Errorf("%s:%d: %v", path, b.line, err)
			}
		}
	}
	if found < 10 {
		t.Errorf("found only %d YAML examples: is the pattern still right?", found)
	}
}

// TestInvalidYAML checks that readExample finds mistakes.
func TestInvalidYAML(t *testing.T) {
	const whole = `apiVersion: k0sctl.k0sproject.io/v1beta1
kind: Cluster
spec:
  hosts: [{role: controller, ssh: {address: 10.0.0.1}}]
---
apiVersion: kubectl-ha.io/v1alpha1
kind: LoadBalancer
spec:
  address: 10.0.0.9
  hosts: [{ssh: {address: 10.0.0.9}}]
`
	for wrong, want := range map[string]string{
		strings.Replace(whole, "role", "roll", 1):                                "unknown field",
		"spec:\n  hosts: [{role: controller, ssh: {address: 10.0.0.1}}":          "YAML",
		"spec: {syncer: {enabled: perhaps}}":                                     "spec.syncer.enabled",
		"files: [{src: a, dst: /b, perm: rwx}]":                                  "spec.hosts[0].files[0].perm",
		"hosts: [{role: worker, ssh: {address: 10.0.0.1}}]":                      "no controller",
		"apiVersion: kubectl-ha.io/v1alpha1\nkind: LoadBalancer\nspec: {hots: }": "unknown field",
		"resources: [a]\ncomponent: [b]":                                         "component",
		"metadata: {name: a}\nkind: Pod":                                         "apiVersion",
	} {
		if err := readExample(wrong, whole); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q for\n%s", err, want, wrong)
		}
	}
}

// block is an example in a page.
type block struct {
	line int
	text string
}

// yamlBlocks returns the fenced YAML examples of a page, and the indented ones that look like YAML.
func yamlBlocks(page string) []block {
	var blocks []block
	for _, at := range regexp.MustCompile("(?m)(?:^\n)(?:^(?:    .*|)\n)+|^```ya?ml\n(?:.*\n)*?```$").FindAllStringIndex(page, -1) {
		text := strings.TrimSuffix(page[at[0]:at[1]], "```")
		line := strings.Count(page[:at[0]], "\n") + 2
		first, rest, _ := strings.Cut(text, "\n")
		fenced := strings.HasPrefix(first, "```")
		if !fenced {
			rest = strings.TrimLeft(text, "\n")
		}
		text = setOut(rest)
		if fenced || regexp.MustCompile(`^(---|[A-Za-z]+:)( .*)?\n`).MatchString(text) {
			blocks = append(blocks, block{line, text})
		}
	}
	return blocks
}

// setOut removes the first line's indentation from every line.
func setOut(text string) string {
	indent := text[:len(text)-len(strings.TrimLeft(text, " "))]
	return strings.ReplaceAll(strings.TrimPrefix(text, indent), "\n"+indent, "\n")
}

// readExample returns an error if an example is invalid. It inserts parts of a cluster file into the whole one first.
func readExample(text, whole string) error {
	documents, err := decoded(text)
	if err != nil {
		return err
	}
	switch first := documents[0]; {
	case first["kind"] == "EncryptionConfiguration":
		_, err := encryption.Parse([]byte(text))
		return err
	case first["kind"] == config.KindCluster:
		return readClusterFile(text)
	case isPart(first):
		file, err := completed(whole, documents)
		if err != nil {
			return err
		}
		return readClusterFile(file)
	case first["resources"] != nil, first["patches"] != nil, first["kind"] == types.KustomizationKind:
		return new(types.Kustomization).Unmarshal([]byte(text))
	case first["apiVersion"] == nil || first["kind"] == nil:
		return errors.New("it has no apiVersion or no kind")
	}
	return nil
}

// isPart reports whether a document is only a part of a cluster file.
func isPart(document map[string]any) bool {
	return document["kind"] == config.KindLoadBalancer || document["kind"] == nil &&
		(document["spec"] != nil || document["hosts"] != nil || document["files"] != nil || document["syncer"] != nil)
}

// readClusterFile parses a whole cluster file like the commands do. It also returns an error if there are warnings.
func readClusterFile(text string) error {
	source := config.Source{Name: "cluster.yaml", Dir: "/home/anna/prod", Home: "/home/anna"}
	file, err := source.Parse([]byte(text))
	if err != nil {
		return err
	}
	if err := file.Complete(); err != nil {
		return err
	}
	if len(file.Warnings) > 0 {
		return errors.New(strings.Join(file.Warnings, "\n"))
	}
	return nil
}

// completed returns the whole file, with the parts merged into it.
func completed(whole string, parts []map[string]any) (string, error) {
	documents, err := decoded(whole)
	if err != nil {
		return "", err
	}
	for _, part := range parts {
		if part["kind"] == config.KindLoadBalancer {
			documents[1] = part
			continue
		}
		merge(placeOf(part, documents[0], documents[1]), part)
	}
	var text bytes.Buffer
	encoder := yaml.NewEncoder(&text)
	for _, document := range documents {
		if err := encoder.Encode(document); err != nil {
			return "", err
		}
	}
	return text.String(), nil
}

// placeOf returns the map in a cluster file that a part belongs to.
func placeOf(part, cluster, balancer map[string]any) map[string]any {
	spec := cluster["spec"].(map[string]any)
	below, _ := part["spec"].(map[string]any)
	switch {
	case part["files"] != nil:
		return spec["hosts"].([]any)[0].(map[string]any)
	case part["hosts"] != nil:
		return spec
	case part["syncer"] != nil:
		return balancer["spec"].(map[string]any)
	case below["syncer"] != nil:
		return balancer
	}
	return cluster
}

// merge copies the fields of part into another map, and merges maps that both have.
func merge(into, part map[string]any) {
	for name, value := range part {
		mine, both := into[name].(map[string]any)
		theirs, deeper := value.(map[string]any)
		if both && deeper {
			merge(mine, theirs)
		} else {
			into[name] = value
		}
	}
}

// decoded returns the YAML documents in a text. There's at least one, or else an error.
func decoded(text string) ([]map[string]any, error) {
	var documents []map[string]any
	decoder := yaml.NewDecoder(strings.NewReader(text))
	for {
		var document map[string]any
		err := decoder.Decode(&document)
		switch {
		case errors.Is(err, io.EOF) && len(documents) > 0:
			return documents, nil
		case err != nil:
			return nil, fmt.Errorf("not YAML: %w", err)
		case len(document) > 0:
			documents = append(documents, document)
		}
	}
}
