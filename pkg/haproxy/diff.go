package haproxy

import (
	"bytes"
	"fmt"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/pmezard/go-difflib/difflib"
)

// Diff returns a unified diff of a file without colors, or an empty string if nothing changes. Unprintable characters
// are written as \xNN, so that they can't affect the terminal. If both versions have CRLF line endings, the carriage
// returns are left out.
func Diff(path string, before, after []byte) string {
	if bytes.Equal(before, after) {
		return ""
	}
	crlf := usesCRLF(before) && usesCRLF(after)
	// This only fails if the writer does, and a buffer never does.
	text, _ := difflib.GetUnifiedDiffString(difflib.UnifiedDiff{
		A: displayLines(before, crlf), B: displayLines(after, crlf),
		FromFile: path, ToFile: path + " (new)",
		Context: 3,
	})
	return text
}

// displayLines splits a file into printable lines, each with its newline.
func displayLines(file []byte, crlf bool) []string {
	if len(file) == 0 {
		return nil
	}
	lines := strings.SplitAfter(string(file), "\n")
	if last := len(lines) - 1; lines[last] == "" {
		lines = lines[:last]
	} else {
		lines[last] += "\n\\ No newline at end of file\n"
	}
	for i, l := range lines {
		if crlf {
			l = strings.Replace(l, "\r\n", "\n", 1)
		}
		lines[i] = printable(l)
	}
	return lines
}

func printable(text string) string {
	var b strings.Builder
	for len(text) > 0 {
		r, size := utf8.DecodeRuneInString(text)
		if r == '\t' || r == '\n' || unicode.IsPrint(r) && (r != utf8.RuneError || size > 1) {
			b.WriteString(text[:size])
		} else {
			for i := range size {
				fmt.Fprintf(&b, `\x%02x`, text[i])
			}
		}
		text = text[size:]
	}
	return b.String()
}
