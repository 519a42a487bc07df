package haproxy

import (
	"fmt"
	"strings"
)

// section is one section of a configuration file, from its keyword to its last directive. Comments and blank lines
// after that belong to whatever follows.
type section struct {
	keyword, name string
	// file is the path of the section's file. It's empty if that's the file with the managed block.
	file string
	// defaults is the defaults section that applies, or nil if there's none.
	defaults *section
	// referenced says that other sections refer to this defaults section by its name.
	referenced bool
	// lines begins with the line of the section's keyword.
	lines []line
	// conditional says that the section is inside an .if block or contains one. We can't tell whether HAProxy reads it.
	conditional bool
}

func (s *section) start() int { return s.lines[0].start }
func (s *section) end() int   { return s.lines[len(s.lines)-1].end }

// String returns the section's keyword and name.
func (s *section) String() string { return strings.TrimSpace(s.keyword + " " + s.name) }

// isFrontend and isBackend return the section's role. A listen section has both.
func (s *section) isFrontend() bool { return s.keyword == "frontend" || s.keyword == "listen" }
func (s *section) isBackend() bool  { return s.keyword == "backend" || s.keyword == "listen" }

// all returns the section's directives that begin with the given word.
func (s *section) all(directive string) []line {
	var found []line
	for _, l := range s.lines[1:] {
		if l.words[0] == directive {
			found = append(found, l)
		}
	}
	return found
}

// last returns the section's last directive that begins with the given word. It overrides the earlier ones.
func (s *section) last(directive string) (line, bool) {
	found := s.all(directive)
	if len(found) == 0 {
		return line{}, false
	}
	return found[len(found)-1], true
}

// mode returns the section's mode, which can come from its defaults.
func (s *section) mode() string {
	for from := s; from != nil; from = from.defaults {
		if l, ok := from.last("mode"); ok {
			return l.word(1)
		}
	}
	return "tcp"
}

// isSectionKeyword recognizes the sections of HAProxy 2.2 to 3.4.
func isSectionKeyword(word string) bool {
	switch word {
	case "global", "defaults", "frontend", "backend", "listen",
		"acme", "cache", "crt-store", "fcgi-app", "healthcheck", "http-errors", "log-forward", "log-profile",
		"mailers", "namespace_list", "peers", "program", "resolvers", "ring", "traces", "userlist":
		return true
	}
	return false
}

// sectionParser splits files into their sections, in the order in which HAProxy reads them. The last defaults section
// also applies to the files that follow.
type sectionParser struct {
	defaults *section
	named    map[string]*section
}

// parseSections splits a configuration that's in a single file.
func parseSections(cfg []byte) []*section { return new(sectionParser).parse(File{Content: cfg}) }

// parse reads both branches of an .if, and ignores everything before the file's first section.
func (p *sectionParser) parse(file File) []*section {
	var sections []*section
	var current *section
	if p.named == nil {
		p.named = map[string]*section{}
	}
	depth := 0
	dotted := false // there was an .if, .else or .endif since the last directive
	for _, l := range scanLines(file.Content) {
		word := l.words[0]
		switch {
		case strings.HasPrefix(word, "."):
			switch word {
			case ".if":
				depth++
			case ".endif":
				depth = max(0, depth-1)
			}
			dotted = true
			continue
		case isSectionKeyword(word):
			current = &section{keyword: word, name: l.word(1), file: file.Path, lines: []line{l}, conditional: depth > 0}
			sections = append(sections, current)
			p.applyDefaults(current)
		case current != nil:
			current.conditional = current.conditional || dotted
			current.lines = append(current.lines, l)
		}
		dotted = false
	}
	return sections
}

// applyDefaults finds the defaults section of a new section.
func (p *sectionParser) applyDefaults(s *section) {
	words := s.lines[0].words
	from := words[min(len(words), 2):]
	if s.keyword == "defaults" {
		p.defaults = s
		p.named[s.name] = s
		if s.name == "from" {
			from = words[1:]
		}
	}
	s.defaults = p.defaults
	if len(from) == 2 && from[0] == "from" {
		s.defaults = p.named[from[1]]
		if s.defaults != nil {
			s.defaults.referenced = true
		}
	}
	if s.defaults == s {
		s.defaults = nil
	}
}

// describe quotes a line of the user's file for a message.
func describe(l line) string {
	const limit = 80
	text := strings.Join(l.words, " ")
	if len(text) > limit {
		text = text[:limit] + "…"
	}
	return fmt.Sprintf("%q", text)
}
