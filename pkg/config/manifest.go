package config

import (
	"cmp"
	"encoding/json"
	"slices"
	"strings"
)

// Manifest is a document of another kind than ours, in JSON. It's an object for the cluster, and may be a Secret.
type Manifest []byte

// manifests parses the documents of other kinds. Like kubectl, it accepts the items of a List.
func (p *parser) manifests(docs []value) {
	lines := map[[4]string]int{}
	var add func(doc value)
	add = func(doc value) {
		version, _ := doc.find("apiVersion").required("write the object's apiVersion")
		kind, _ := doc.find("kind").required("write the object's kind")
		if items := doc.find("items"); strings.HasSuffix(kind, "List") && (kind == "List" || items.present()) {
			for _, item := range items.items() {
				add(item)
			}
			return
		}
		name, ok := doc.find("metadata", "name").required("a document of kind " + kind +
			" is a manifest for the cluster, so add its name")
		if !ok {
			return
		}
		group := version[:strings.Index(version, "/")+1]
		key := [4]string{group, kind, cmp.Or(doc.find("metadata", "namespace").str(), "default"), name}
		if first, found := lines[key]; found { // each run would change the object twice
			doc.fail("the %s %s is already in %s: remove one of the two", kind, name, p.layout.describe(first))
		}
		lines[key] = doc.line
		text, err := json.Marshal(doc.plain())
		if err != nil {
			doc.fail("the %s %s has a number that JSON doesn't allow: put .inf and .nan in quotes", kind, name)
		}
		p.file.Manifests = append(p.file.Manifests, text)
	}
	for _, doc := range docs {
		add(doc)
	}
}

// CheckManifests returns Problems if a manifest has a variable that isn't set. Its empty value would replace what's in
// the cluster, such as a password. Only commands that apply the manifests need this check.
func (f *File) CheckManifests() error {
	if len(f.unsetInManifests) == 0 {
		return nil
	}
	return f.layout.locate(slices.Clone(f.unsetInManifests))
}
