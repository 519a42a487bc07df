package config

import (
	"bytes"
	"regexp"
	"strings"

	"go.yaml.in/yaml/v3"
)

// hidden replaces text that may be secret.
const hidden = "***"

const secretWords = `(?:passw|auth-?pass|secret|token|credential|data-?source|api-?key|access-?key|private-?key)`

var (
	// secretNames matches fields that may contain secrets, for example in Helm repositories, kine, extraArgs and charts.
	secretNames = regexp.MustCompile(`(?i)` + secretWords)
	secretFlags = regexp.MustCompile(`(?i)(--?[a-z0-9-]*` + secretWords + `[a-z0-9-]*[= ])[^\s"',\]}]+`)
	separator   = regexp.MustCompile(`, *$`)
	userInfo    = regexp.MustCompile(`://[^/@\s]+@`)
	query       = regexp.MustCompile(`(://[^?\s]+\?)[^\s"',\]}]+`)
)

// Redact hides text that may be secret in a cluster file or a k0s.yaml, so that we can show it. That includes
// everything in fields such as "password" and "environment", a file's data, a chart's values, and passwords in URLs and
// flags.
func Redact(data []byte) ([]byte, error) {
	data = hideVariables(data)
	docs, problems := documents("", data)
	if problems != nil {
		return nil, problems
	}
	r := redactor{secret: map[*yaml.Node]bool{}}
	for _, doc := range docs {
		r.find(doc, false)
	}
	for _, doc := range docs {
		r.place(data, doc)
	}
	var b bytes.Buffer
	for i, s := range r.starts {
		end := len(data)
		if i+1 < len(r.starts) {
			end = r.starts[i+1].offset
		}
		if i == 0 {
			b.Write(data[:s.offset])
		}
		if text := data[s.offset:end]; s.secret {
			b.WriteString(hide(string(text)))
		} else {
			b.Write(text)
		}
	}
	if len(r.starts) == 0 {
		b.Write(data)
	}
	return []byte(WithoutSecretWords(string(showVariables(b.Bytes())))), nil
}

// redactor finds the nodes that may be secret, and their positions in the text.
type redactor struct {
	secret map[*yaml.Node]bool
	starts []start
}

type start struct {
	offset int
	secret bool
}

// find marks nodes that may be secret. It follows aliases, because a secret can be in another place.
func (r *redactor) find(n *yaml.Node, secret bool) {
	if n.Kind == yaml.AliasNode {
		if secret && !r.secret[n.Alias] {
			r.find(n.Alias, true)
		}
		return
	}
	if secret {
		r.secret[n] = true
	}
	for i, child := range n.Content {
		below := secret
		if n.Kind == yaml.MappingNode && i%2 == 1 {
			name := n.Content[i-1].Value
			inText := (name == "values" || name == "data") && child.Kind == yaml.ScalarNode
			below = below || name == "environment" || inText || secretNames.MatchString(name)
		}
		r.find(child, below)
	}
}

// place records the positions at which secret and other text starts. Secret text ends where the next node that isn't
// secret starts.
func (r *redactor) place(data []byte, n *yaml.Node) {
	secret := r.secret[n]
	if len(r.starts) == 0 || r.starts[len(r.starts)-1].secret != secret {
		r.starts = append(r.starts, start{offsetOf(data, n.Line, n.Column), secret})
	}
	for _, child := range n.Content {
		r.place(data, child)
	}
}

// hide replaces a secret text, but keeps the parts that belong to the following node: its line break and indentation,
// or the comma before it.
func hide(text string) string {
	lines := strings.Split(text, "\n")
	if len(lines) == 1 {
		return hidden + separator.FindString(text)
	}
	kept := []string{hidden}
	for _, l := range lines[1 : len(lines)-1] {
		if strings.HasPrefix(l, "---") {
			kept = append(kept, l)
		}
	}
	last := lines[len(lines)-1]
	if trimmed := strings.TrimLeft(last, " -"); trimmed == "" {
		kept = append(kept, last)
	} else {
		kept = append(kept, "")
	}
	return strings.Join(kept, "\n")
}

// WithoutSecretWords hides secrets that don't have their own field: passwords and queries in URLs, passwords
// in flags, and comments about secrets.
func WithoutSecretWords(text string) string {
	text = userInfo.ReplaceAllString(text, "://"+hidden+"@")
	text = query.ReplaceAllString(text, "${1}"+hidden)
	text = secretFlags.ReplaceAllString(text, "${1}"+hidden)
	lines := strings.Split(text, "\n")
	for i, l := range lines {
		if before, comment, found := strings.Cut(l, "#"); found && secretNames.MatchString(comment) {
			lines[i] = before + "# " + hidden
		}
	}
	return strings.Join(lines, "\n")
}
