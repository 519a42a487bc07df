package config

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"regexp"
	"slices"
	"sort"
	"strconv"
	"strings"
	"unicode/utf8"

	"go.yaml.in/yaml/v3"
)

// Limits for files in which aliases expand to a huge or deeply nested document.
const (
	maxNodes = 100_000
	maxDepth = 100
)

// documents splits a file into its YAML documents, and skips empty ones. If the file isn't valid YAML, it only returns
// that problem.
func documents(name string, data []byte) ([]*yaml.Node, Problems) {
	data = bytes.TrimPrefix(data, []byte("\xef\xbb\xbf"))
	if line, message := unreadable(data); message != "" {
		return nil, Problems{{File: name, Line: line, Message: message}}
	}
	var docs []*yaml.Node
	decoder := yaml.NewDecoder(bytes.NewReader(data))
	for {
		var doc yaml.Node
		err := decoder.Decode(&doc)
		if errors.Is(err, io.EOF) {
			return docs, nil
		}
		if err != nil {
			line, message := syntaxError(data, err)
			return nil, Problems{{File: name, Line: line, Message: message}}
		}
		if len(doc.Content) == 0 || isNull(doc.Content[0]) {
			continue
		}
		if line, message := tooBig(doc.Content[0]); message != "" {
			return nil, Problems{{File: name, Line: line, Message: message}}
		}
		docs = append(docs, doc.Content[0])
	}
}

// unreadable finds characters that aren't allowed in YAML.
func unreadable(data []byte) (line int, message string) {
	if bytes.HasPrefix(data, []byte("\xff\xfe")) || bytes.HasPrefix(data, []byte("\xfe\xff")) {
		return 1, "the file is in UTF-16: save it as UTF-8"
	}
	for i := 0; i < len(data); {
		r, size := utf8.DecodeRune(data[i:])
		lineHere := func() int { return len(splitLines(data[:i])) }
		if r == utf8.RuneError && size == 1 {
			return lineHere(), fmt.Sprintf("byte 0x%02x isn't valid UTF-8: save the file as UTF-8", data[i])
		}
		if !printable(r) {
			return lineHere(), fmt.Sprintf("YAML doesn't allow the control character U+%04X: remove it", r)
		}
		i += size
	}
	return 0, ""
}

// printable reports whether YAML 1.1 allows the character (c-printable).
func printable(r rune) bool {
	switch {
	case r == '\t', r == '\n', r == '\r', r >= 0x20 && r <= 0x7e, r == 0x85:
		return true
	case r == 0xfeff:
		return false
	}
	return r >= 0xa0 && r <= 0xd7ff || r >= 0xe000 && r <= 0xfffd || r >= 0x10000
}

// syntaxError returns the line of a YAML error, and a message with the likely fix. The YAML library's own line number
// is often wrong: it counts some lines from 0, or reports the start of a block instead of its end.
func syntaxError(data []byte, err error) (line int, message string) {
	message = err.Error()
	if m := regexp.MustCompile(`^yaml: (?:line (\d+): )?([\s\S]*)$`).FindStringSubmatch(message); m != nil {
		line, _ = strconv.Atoi(m[1])
		message = m[2]
	}
	remedy := "check the YAML"
	switch {
	case strings.HasPrefix(message, "did not find expected ',' or"):
		line++
		remedy = "close the bracket, and quote values that contain brackets or commas"
	case strings.HasPrefix(message, "did not find expected"):
		line = firstLineThatFails(data, err)
		remedy = "indent the line like those around it"
	case strings.HasPrefix(message, "unknown anchor"):
		if m := regexp.MustCompile(`^unknown anchor '(.*)'`).FindStringSubmatch(message); m != nil {
			line = len(splitLines(data[:max(0, bytes.Index(data, []byte("*"+m[1])))]))
			message = fmt.Sprintf("the anchor &%s doesn't exist", m[1])
			remedy = fmt.Sprintf("define it above, or put *%s in quotes", m[1])
		}
	case message == "found character that cannot start any token":
		if startsWithTab(data, line) {
			message, remedy = "the line is indented with a tab", "use spaces"
		} else {
			remedy = "put the value in quotes"
		}
	case message == "mapping values are not allowed in this context":
		remedy = "check the indentation, and quote values that contain a colon"
	case message == "could not find expected ':'":
		remedy = "add a colon after the name, or close the quotes above"
	case message == "found unexpected end of stream":
		remedy = "close the quotes"
	}
	return max(1, min(line, len(splitLines(data)))), fmt.Sprintf("invalid YAML: %s: %s", message, remedy)
}

// firstLineThatFails returns the line that causes the error. Without it and everything after it, the file has no error,
// or a different one.
func firstLineThatFails(data []byte, err error) int {
	lines := splitLines(data)
	message := func(e error) string {
		text := e.Error()
		return text[strings.LastIndex(text, ": ")+1:]
	}
	want := message(err)
	return 1 + sort.Search(len(lines)-1, func(n int) bool {
		decoder := yaml.NewDecoder(bytes.NewReader(bytes.Join(lines[:n+1], nil)))
		for {
			var doc yaml.Node
			if err := decoder.Decode(&doc); err != nil {
				return !errors.Is(err, io.EOF) && message(err) == want
			}
		}
	})
}

// startsWithTab reports whether there is a tab in the indentation of a line.
func startsWithTab(data []byte, line int) bool {
	lines := splitLines(data)
	return line > 0 && line <= len(lines) && bytes.HasPrefix(bytes.TrimLeft(lines[line-1], " "), []byte("\t"))
}

// splitLines splits after each of YAML's line breaks, so that line numbers match those from the YAML library.
func splitLines(data []byte) [][]byte {
	lines := [][]byte{}
	start := 0
	for i := 0; i < len(data); {
		r, size := utf8.DecodeRune(data[i:])
		i += size
		switch {
		case r == '\r' && i < len(data) && data[i] == '\n':
			continue
		case r == '\n', r == '\r', r == 0x85, r == 0x2028, r == 0x2029:
			lines = append(lines, data[start:i])
			start = i
		}
	}
	return append(lines, data[start:])
}

// tooBig reports aliases that contain themselves, and documents that are too big or too deeply nested with their
// aliases expanded.
func tooBig(root *yaml.Node) (line int, message string) {
	type size struct{ nodes, depth int }
	sizes := map[*yaml.Node]size{}
	var open []*yaml.Node
	var measure func(n *yaml.Node) size
	measure = func(n *yaml.Node) size {
		if n.Kind == yaml.AliasNode {
			if slices.Contains(open, n.Alias) {
				line, message = n.Line, fmt.Sprintf("the anchor &%s contains itself: write the value instead of the alias", n.Value)
				return size{}
			}
			return measure(n.Alias)
		}
		if s, ok := sizes[n]; ok {
			return s
		}
		if len(open) >= maxDepth {
			line, message = n.Line, fmt.Sprintf("more than %d levels of nesting: this isn't a cluster file", maxDepth)
			return size{}
		}
		open = append(open, n)
		s := size{nodes: 1}
		for _, child := range n.Content {
			c := measure(child)
			s.nodes = min(s.nodes+c.nodes, maxNodes+1)
			s.depth = max(s.depth, c.depth)
			if message != "" {
				break
			}
		}
		open = open[:len(open)-1]
		s.depth++
		sizes[n] = s
		return s
	}
	s := measure(root)
	switch {
	case message != "":
		return line, message
	case s.nodes > maxNodes:
		return root.Line, fmt.Sprintf("the aliases expand to more than %d values: use fewer aliases", maxNodes)
	case s.depth > maxDepth:
		return root.Line, fmt.Sprintf("the aliases expand to more than %d levels of nesting: use fewer aliases", maxDepth)
	}
	return 0, ""
}

func isNull(n *yaml.Node) bool { return n.Kind == yaml.ScalarNode && n.ShortTag() == "!!null" }
