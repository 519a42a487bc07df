package report

import (
	"io"
	"strings"
)

// Branch is an entry in a tree.
type Branch struct {
	Text  string // if it has several lines, they're all indented
	Below []Branch
}

// WriteTree draws a tree. It uses getenv to find out which characters the locale supports.
func WriteTree(out io.Writer, getenv func(string) string, root Branch) error {
	var b strings.Builder
	b.WriteString(root.Text + "\n")
	drawBelow(&b, marksFor(getenv), "", root.Below)
	_, err := io.WriteString(out, b.String())
	return err
}

func drawBelow(b *strings.Builder, m marks, indent string, branches []Branch) {
	for i, branch := range branches {
		fork, beside := m.fork, m.beside
		if i == len(branches)-1 {
			fork, beside = m.end, "   "
		}
		first, rest, more := strings.Cut(firstLines(branch.Text), "\n")
		b.WriteString(indent + fork + first + "\n")
		if more {
			for line := range strings.SplitSeq(rest, "\n") {
				b.WriteString(strings.TrimRight(indent+beside+line, " ") + "\n")
			}
		}
		drawBelow(b, m, indent+beside, branch.Below)
	}
}
