package report

import (
	"io"
	"os"
	"strings"
)

// Screen shows a text that changes. On a terminal, it updates the text in place. Otherwise, it writes each version
// below the last one.
type Screen struct {
	out      io.Writer
	size     func() (columns, rows int)
	terminal bool
	drawn    []int // length of each line on the terminal, in characters
	shown    bool
}

// NewScreen creates a Screen that writes to out.
func NewScreen(out io.Writer) *Screen {
	return &Screen{
		out:      out,
		size:     func() (int, int) { return terminalSize(out) },
		terminal: IsTerminal(out) && os.Getenv("TERM") != "dumb",
	}
}

// Show replaces the text. On a terminal, it truncates text that doesn't fit, because lines that have scrolled away
// can't be replaced.
func (s *Screen) Show(text string) {
	if !s.terminal {
		if s.shown {
			text = "\n" + text
		}
		s.shown = true
		_, _ = io.WriteString(s.out, text) // ignore errors, like jsonView.show
		return
	}
	if f, ok := s.out.(*Filter); ok {
		text = f.filter(text)
	}
	columns, rows := s.size()
	lines := strings.Split(strings.TrimSuffix(text, "\n"), "\n")
	lines = lines[:min(len(lines), max(1, rows-1))]
	var b strings.Builder
	b.WriteString(s.erase(columns, rows))
	for _, line := range lines {
		line, length := cutPainted(line, columns-1)
		b.WriteString(line + "\n")
		s.drawn = append(s.drawn, length)
	}
	_, _ = io.WriteString(Unfiltered(s.out), b.String())
}

// Replaces reports whether Show updates the text in place.
func (s *Screen) Replaces() bool { return s.terminal }

// Clear removes the text from the terminal.
func (s *Screen) Clear() { _, _ = io.WriteString(Unfiltered(s.out), s.erase(s.size())) }

func (s *Screen) erase(columns, rows int) string {
	drawn := s.drawn
	s.drawn = nil
	return erasing(drawn, columns, rows)
}

// cutPainted truncates a line to the given number of characters, and returns its new length. Color codes don't count.
func cutPainted(line string, columns int) (short string, length int) {
	inCode := false
	for i, r := range line {
		switch {
		case r == '\x1b':
			inCode = true
		case inCode:
			inCode = r != 'm'
		case length == columns:
			if strings.Contains(line[i:], "\x1b") {
				return line[:i] + "\x1b[0m", length
			}
			return line[:i], length
		default:
			length++
		}
	}
	return line, length
}

// Painter adds colors to text on a terminal, unless $NO_COLOR is set.
type Painter struct {
	escape string // starts a color code; empty if there are no colors
}

// NewPainter creates a Painter for text that's written to out.
func NewPainter(out io.Writer) Painter {
	if !IsTerminal(out) || os.Getenv("NO_COLOR") != "" || os.Getenv("TERM") == "dumb" {
		return Painter{}
	}
	if f, ok := out.(*Filter); ok {
		return Painter{f.escape}
	}
	return Painter{"\x1b"}
}

// Good makes text green, for things that are healthy.
func (p Painter) Good(text string) string { return p.paint(green, text) }

// Doubtful makes text yellow, for warnings.
func (p Painter) Doubtful(text string) string { return p.paint(yellow, text) }

// Strong makes text bold, for the most important information.
func (p Painter) Strong(text string) string { return p.paint(bold, text) }

// Bad makes text red, for errors.
func (p Painter) Bad(text string) string { return p.paint(red, text) }

func (p Painter) paint(code, text string) string {
	if p.escape == "" {
		return text
	}
	return p.escape + "[" + code + "m" + text + p.escape + "[0m"
}
