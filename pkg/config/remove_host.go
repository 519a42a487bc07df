package config

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"slices"
	"unicode/utf8"

	"go.yaml.in/yaml/v3"
)

// RemoveHost removes the host with this connection from the cluster file at path, and changes nothing else. It reports
// whether the file had such a host. It replaces the file atomically and keeps its mode.
func RemoveHost(path string, conn Connection) (removed bool, err error) {
	data, err := os.ReadFile(path)
	if err != nil {
		return false, fmt.Errorf("reading cluster file: %w", err)
	}
	edited, err := TextWithoutHost(path, data, conn)
	if err != nil || edited == nil {
		return false, err
	}
	if err := replace(path, edited); err != nil {
		return false, byHand(path, conn, err)
	}
	return true, nil
}

func byHand(path string, conn Connection, err error) error {
	return fmt.Errorf("removing %s from %s: %w: remove its entry by hand", conn, path, err)
}

// TextWithoutHost returns the file's content without the host, or nil if the file has no entry for it. The path is only
// for error messages.
func TextWithoutHost(path string, data []byte, conn Connection) ([]byte, error) {
	s, err := sourceOf(path)
	if err != nil {
		return nil, err
	}
	edited, err := s.textWithout(data, conn)
	if err != nil {
		return nil, byHand(path, conn, err)
	}
	return edited, nil
}

// textWithout returns the file's content without the host's entry, or nil if there's none.
func (s Source) textWithout(data []byte, conn Connection) ([]byte, error) {
	file, err := s.Parse(data)
	if err != nil {
		return nil, err
	}
	index := slices.IndexFunc(file.Cluster.entries, func(h *HostEntry) bool { return h.Conn.key() == conn.key() })
	if index < 0 {
		return nil, nil
	}
	hidden, err := editable(data)
	if err != nil {
		return nil, err
	}
	if _, hosts, err := hostList(s.Name, hidden); err != nil || len(hosts.Content) != len(file.Cluster.entries) {
		return nil, errors.Join(err, errors.New("a variable contains several hosts"))
	}
	edited, err := withoutHost(hidden, index)
	return showVariables(edited), err
}

// withoutHost removes an entry from spec.hosts, with its comments and an empty line next to it. Then it parses the
// result, and compares it with the original. Only that entry may be missing.
func withoutHost(data []byte, index int) ([]byte, error) {
	before, hosts, err := hostList("", data)
	if err != nil {
		return nil, err
	}
	if index < 0 || index >= len(hosts.Content) {
		return nil, fmt.Errorf("it has %d hosts, and this would be number %d", len(hosts.Content), index+1)
	}
	cuts := blockCuts
	if hosts.Style&yaml.FlowStyle != 0 {
		cuts = flowCuts
	}
	candidates := cuts(data, hosts, index)
	hosts.Content = slices.Delete(hosts.Content, index, index+1)
	for _, c := range candidates {
		edited := slices.Concat(data[:c.from], data[c.to:])
		if c.to == len(data) && !endsInBreak(data) {
			edited = bytes.TrimSuffix(edited, []byte(breakOf(splitLines(data))))
		}
		if after, _, err := hostList("", edited); err == nil && slices.EqualFunc(before, after, sameNode) {
			return edited, nil
		}
	}
	return nil, errors.New("can't remove the entry without changing other parts of the file")
}

// cut is a range of bytes to remove.
type cut struct{ from, to int }

// blockCuts returns the ways to remove an entry from a list with dashes. The best one comes first.
func blockCuts(data []byte, list *yaml.Node, index int) []cut {
	lines := splitLines(data)
	line, column := dashOf(lines, list.Content[index].Line)
	if line == 0 {
		return nil
	}
	first, end := line-1, len(lines)
	if index+1 < len(list.Content) {
		next, _ := dashOf(lines, list.Content[index+1].Line)
		end = next - 1
	} else if i := slices.IndexFunc(lines[first+1:], func(l []byte) bool { return ends(l, column) }); i >= 0 {
		end = first + 1 + i
	}
	// Comments before the next entry belong to that one, unless they're indented like this entry's fields.
	last := end
	for last > first+1 && (blank(lines[last-1]) || comment(lines[last-1]) && indentation(lines[last-1]) <= column) {
		last--
	}
	if index > 0 { // a comment above the first entry may be about the whole list
		for first > 0 && comment(lines[first-1]) && indentation(lines[first-1]) == column {
			first--
		}
	}
	at := func(line int) int { return len(bytes.Join(lines[:line], nil)) }
	plain := cut{at(first), at(last)}
	below, above := last, first
	for below < len(lines) && blank(lines[below]) {
		below++
	}
	for above > 0 && blank(lines[above-1]) {
		above--
	}
	switch {
	case below > last && (above < first || index == 0):
		return []cut{{at(first), at(below)}, plain}
	case above < first && below == last:
		return []cut{{at(above), at(last)}, plain}
	}
	return []cut{plain}
}

// ends reports whether a line comes after the end of a list, whose dashes are in the given column.
func ends(line []byte, column int) bool {
	switch {
	case blank(line) || comment(line):
		return false
	case bytes.HasPrefix(line, []byte("---")) || bytes.HasPrefix(line, []byte("...")):
		return true
	}
	return indentation(line) <= column
}

func blank(line []byte) bool { return len(bytes.TrimSpace(line)) == 0 }

func comment(line []byte) bool { return bytes.HasPrefix(bytes.TrimLeft(line, " \t"), []byte("#")) }

func indentation(line []byte) int { return len(line) - len(bytes.TrimLeft(line, " ")) }

// flowCuts returns the ways to remove an entry from a list in brackets.
func flowCuts(data []byte, list *yaml.Node, index int) []cut {
	entries := flowEntries(data, offsetOf(data, list.Line, list.Column))
	if len(entries) != len(list.Content) {
		return nil // flowEntries doesn't support this syntax
	}
	this := entries[index]
	if index+1 < len(entries) || index == 0 {
		return []cut{wholeLine(data, cut{this.from, this.next})}
	}
	before := entries[index-1]
	if bytes.ContainsRune(data[before.to:this.from], '#') {
		return []cut{wholeLine(data, cut{this.from, this.next})} // YAML allows the remaining comma
	}
	return []cut{{before.to, this.to}}
}

// wholeLine extends a cut to the whole line if only an empty line would remain.
func wholeLine(data []byte, c cut) cut {
	from := len(bytes.TrimRight(data[:c.from], " \t"))
	rest := bytes.TrimLeft(data[c.to:], " \t")
	to := len(data) - len(rest)
	switch {
	case from == 0 || data[from-1] != '\n':
		return c
	case bytes.HasPrefix(rest, []byte("\r\n")):
		return cut{from, to + 2}
	case bytes.HasPrefix(rest, []byte("\n")):
		return cut{from, to + 1}
	}
	return c
}

// offsetOf converts a line and column from the YAML library to an offset in bytes. Columns count characters.
func offsetOf(data []byte, line, column int) int {
	lines := splitLines(data)
	offset := 0
	for _, l := range lines[:min(line-1, len(lines))] {
		offset += len(l)
	}
	if line == 1 && bytes.HasPrefix(data, []byte("\xef\xbb\xbf")) {
		offset += 3
	}
	for range column - 1 {
		if offset < len(data) {
			_, size := utf8.DecodeRune(data[offset:])
			offset += size
		}
	}
	return offset
}

// flowEntry is an entry in a list in brackets. next is the offset after the comma and spaces that follow it.
type flowEntry struct{ from, to, next int }

// flowEntries returns the entries of the list with the first opening bracket at or after start. They don't include the
// white space and comments around them.
func flowEntries(data []byte, start int) []flowEntry {
	var entries []flowEntry
	depth, from, to := 0, -1, 0
	end := func(i int) {
		if from >= 0 {
			next := to
			if data[i] == ',' {
				next = len(data) - len(bytes.TrimLeft(data[i+1:], " "))
			}
			entries = append(entries, flowEntry{from, to, next})
		}
		from = -1
	}
	for i := start; i < len(data); i++ {
		begin := i
		switch c := data[i]; {
		case bytes.IndexByte([]byte(" \t\r\n"), c) >= 0:
			continue
		case c == '#' && i > 0 && bytes.IndexByte([]byte(" \t\r\n"), data[i-1]) >= 0:
			for i+1 < len(data) && data[i+1] != '\n' && data[i+1] != '\r' {
				i++
			}
			continue
		case c == '[' || c == '{':
			if depth++; depth == 1 {
				continue
			}
		case c == ']' || c == '}':
			if depth--; depth == 0 {
				end(i)
				return entries
			}
		case c == ',' && depth == 1:
			end(i)
			continue
		case (c == '"' || c == '\'') && startsWord(data, i):
			i = closingQuote(data, i)
		}
		if from < 0 {
			from = begin
		}
		to = min(i+1, len(data))
	}
	return nil
}

// startsWord reports whether a quote starts a quoted scalar, and isn't an apostrophe in a plain one.
func startsWord(data []byte, i int) bool {
	return i == 0 || bytes.ContainsAny(data[i-1:i], " \t\r\n,[{:")
}

func closingQuote(data []byte, open int) int {
	quote := data[open]
	for i := open + 1; i < len(data); i++ {
		switch {
		case data[i] == '\\' && quote == '"':
			i++
		case data[i] == quote && quote == '\'' && i+1 < len(data) && data[i+1] == quote:
			i++
		case data[i] == quote:
			return i
		}
	}
	return len(data)
}
