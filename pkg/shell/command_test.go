package shell

import (
	"strings"
	"testing"
)

func FuzzShellReadsArgumentsUnchanged(f *testing.F) {
	for _, seed := range []string{
		"", "plain", "a b", "it's", `"$(id)"`, "`id`", "fd00::1%x;id>marker", "%s", "%!s", "a\nb\n", "~", "*", "-n", "\xff",
	} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		if strings.Contains(text, "\x00") || len(text) > 1000 {
			t.Skip("not a possible argument")
		}
		echo := Exec("printf", "<%s>", text)
		for name, command := range map[string]Command{
			"Exec":              echo,
			"Format":            Format("printf '<%%s>' %s", text),
			"Format of a list":  Format("printf %s", []string{"<%s>", text}),
			"Format of Command": Format("{ %s; }", echo),
			"Script":            Script(`printf '<%s>' "$@"`, text),
			"With":              Script(`printf '<%s>' "$value"`).With("value", text),
			"And":               And(Exec("true", text), echo),
			"inner shell":       Exec("sh", "-c", echo.String()),
		} {
			if got := readByShell(t, command.String()); got != "<"+text+">" {
				t.Errorf("%s: the shell read %q, want %q", name, got, text)
			}
		}
	})
}

func TestAndStopsAtAFailure(t *testing.T) {
	command := Format("%s || echo failed", And(Exec("echo", "one"), Exec("false"), Exec("echo", "two")))
	if got := readByShell(t, command.String()); got != "one\nfailed\n" {
		t.Errorf("got %q", got)
	}
}
