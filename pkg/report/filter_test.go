package report

import (
	"bytes"
	"fmt"
	"strings"
	"testing"
)

const hostile = "a\x1b]0;title\a\x1b[31m\r\b\u009b2J\u202e\u2066\x9bb"

func TestFilterRemovesControlCharacters(t *testing.T) {
	var out bytes.Buffer
	f := NewFilter(&out)
	fmt.Fprint(f, hostile, "\t→\n", Painter{f.escape}.Bad("ours"))
	if want := "a]0;title[31m2J\ufffdb\t→\n\x1b[31mours\x1b[0m"; out.String() != want {
		t.Errorf("got %q, want %q", &out, want)
	}
}

func TestTextIsLimited(t *testing.T) {
	var out bytes.Buffer
	fmt.Fprintln(NewFilter(&out), strings.Repeat("ä", 1<<20))
	if out.Len() > 2*maxLineLength || !strings.HasSuffix(out.String(), "ä... (shortened)\n") {
		t.Errorf("got %d bytes", out.Len())
	}
	if got := Printable(strings.Repeat("a\n", maxLines+4) + "a"); !strings.HasSuffix(got, "a\n... (5 more lines)") {
		t.Errorf("got %d bytes", len(got))
	}
}

func TestProgressIsFilteredInEveryMode(t *testing.T) {
	for _, mode := range []Mode{ModePlain, ModeTTY, ModeJSON} {
		var out bytes.Buffer
		f := NewFilter(&out)
		HideSecrets(f, strings.NewReplacer(`hunter"2`, "${PASSWORD}").Replace)
		r := New(f, Options{Mode: mode, Getenv: func(string) string { return "" }})
		r.Warn(hostile + `hunter"2`)
		r.Host(hostile).Done(hostile)
		if err := r.Close(); err != nil {
			t.Fatal(err)
		}
		got := out.String()
		if strings.ContainsAny(got, "\a\b\u009b\u202e") || strings.Contains(got, `\u001b`) ||
			!strings.Contains(got, "${PASSWORD}") || strings.Contains(got, "\x1b[33m") != (mode == ModeTTY) {
			t.Errorf("%s: got %q", mode, got)
		}
	}
}

func TestScreenKeepsItsOwnCodes(t *testing.T) {
	var out bytes.Buffer
	f := NewFilter(&out)
	s := &Screen{out: f, size: func() (int, int) { return 80, 24 }, terminal: true}
	s.Show(Painter{f.escape}.Good("\x1b[2J"))
	s.Clear()
	if want := "\x1b[32m[2J\x1b[0m\n\x1b[1A\r\x1b[J"; out.String() != want {
		t.Errorf("got %q, want %q", &out, want)
	}
}
