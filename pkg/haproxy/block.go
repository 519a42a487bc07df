package haproxy

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strings"
)

const (
	beginMarker = "# BEGIN kubectl-ha"
	endMarker   = "# END kubectl-ha"
)

// Block is the position of the managed block in a file.
type Block struct {
	// Start and End are byte offsets. End is after the newline of the last line.
	Start, End int
	// FirstLine and LastLine are the lines of the markers, counted from 1.
	FirstLine, LastLine int
	// Name is the load balancer's name in the markers.
	Name string
}

// marker is a line that marks the beginning or end of the block.
type marker struct {
	begin              bool
	name               string
	line, start, after int
}

// FindBlock finds the managed block in a configuration. The file must have one BEGIN marker followed by one END marker
// with the same name, or none at all. If directives follow the block without a section of their own, that's an error,
// because HAProxy would add them to the block's last section.
func FindBlock(cfg []byte) (Block, bool, error) {
	markers := findMarkers(cfg)
	if len(markers) == 0 {
		return Block{}, false, nil
	}
	if len(markers) != 2 || !markers[0].begin || markers[1].begin || markers[0].name != markers[1].name ||
		markers[0].name == "" {
		var found []string
		for _, m := range markers {
			text := endMarker
			if m.begin {
				text = beginMarker
			}
			found = append(found, fmt.Sprintf("line %d: %s", m.line, strings.TrimSpace(text+" "+m.name)))
		}
		return Block{}, false, fmt.Errorf("the markers of the kubectl-ha block are wrong (%s): leave only one %q line "+
			"and one %q line after it, or delete all markers and the lines between them", strings.Join(found, "; "),
			beginMarker+" NAME", endMarker+" NAME")
	}
	block := Block{
		Start: markers[0].start, End: markers[1].after,
		FirstLine: markers[0].line, LastLine: markers[1].line,
		Name: markers[0].name,
	}
	if l, ok := strayDirective(cfg, block.End); ok {
		return Block{}, false, fmt.Errorf("line %d: %s follows the kubectl-ha block, so HAProxy adds it to the block's last "+
			"section: move it to its own section, or above line %d", l.number, describe(l), block.FirstLine)
	}
	return block, true, nil
}

func findMarkers(cfg []byte) []marker {
	var markers []marker
	for start, number := 0, 1; start < len(cfg); number++ {
		after := len(cfg)
		if i := bytes.IndexByte(cfg[start:], '\n'); i >= 0 {
			after = start + i + 1
		}
		text := strings.Trim(string(cfg[start:after]), " \t\r\n")
		for _, mark := range []string{beginMarker, endMarker} {
			rest, ok := strings.CutPrefix(text, mark)
			if !ok || rest != "" && rest[0] != ' ' && rest[0] != '\t' {
				continue
			}
			m := marker{begin: mark == beginMarker, line: number, start: start, after: after}
			if fields := strings.Fields(rest); len(fields) > 0 {
				m.name = fields[0]
			}
			markers = append(markers, m)
		}
		start = after
	}
	return markers
}

// strayDirective finds a directive after offset that isn't preceded by a section keyword.
func strayDirective(cfg []byte, offset int) (line, bool) {
	for _, l := range scanLines(cfg) {
		if l.start < offset || strings.HasPrefix(l.words[0], ".") {
			continue
		}
		return l, !isSectionKeyword(l.words[0])
	}
	return line{}, false
}

// ReplaceBlock replaces the block in cfg with the given one, which Render created. If cfg has no block, it's added at
// the end, or above defaults that would break it. Every byte outside the block stays the same, except that a missing
// newline at the end of the file is added, because HAProxy rejects such a file. If the file has CRLF line endings, the
// block gets them too. A block with another name is never replaced.
func ReplaceBlock(cfg, block []byte) ([]byte, error) {
	fresh, found, err := FindBlock(block)
	if err != nil {
		return nil, fmt.Errorf("new block: %w", err)
	}
	if !found || fresh.Start != 0 || fresh.End != len(block) {
		return nil, errors.New("new block: doesn't start and end with its markers")
	}
	old, found, err := FindBlock(cfg)
	if err != nil {
		return nil, err
	}
	if !found {
		cfg = completeLine(cfg)
		offset := place(cfg, len(cfg))
		return joinBlock(cfg[:offset], block, cfg[offset:], usesCRLF(cfg)), nil
	}
	if old.Name != fresh.Name {
		return nil, fmt.Errorf("line %d: the kubectl-ha block belongs to the load balancer %q, not %q: rename the "+
			"LoadBalancer to %q, or delete lines %d to %d", old.FirstLine, old.Name, fresh.Name, old.Name,
			old.FirstLine, old.LastLine)
	}
	around := slices.Concat(cfg[:old.Start], cfg[old.End:])
	if !bytes.Contains(around, []byte("\n")) {
		around = cfg
	}
	return joinBlock(cfg[:old.Start], block, cfg[old.End:], usesCRLF(around)), nil
}

// joinBlock inserts block between two parts of a file. The first part must be empty or end with a newline.
func joinBlock(before, block, after []byte, crlf bool) []byte {
	block = toLF(block)
	if !bytes.HasSuffix(block, []byte("\n")) {
		block = append(block, '\n')
	}
	if crlf {
		block = toCRLF(block)
	}
	return slices.Concat(before, block, after)
}

// completeLine adds a missing newline at the end of the file.
func completeLine(cfg []byte) []byte {
	switch {
	case len(cfg) == 0 || cfg[len(cfg)-1] == '\n':
		return cfg
	case usesCRLF(cfg) && cfg[len(cfg)-1] != '\r':
		return slices.Concat(cfg, []byte("\r\n"))
	}
	return slices.Concat(cfg, []byte("\n"))
}
