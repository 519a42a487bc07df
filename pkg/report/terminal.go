package report

import (
	"context"
	"errors"
	"os"
	"strings"

	"golang.org/x/term"
)

// IsTerminal reports whether a stream is a terminal.
func IsTerminal(stream any) bool {
	file, ok := fileOf(stream)
	return ok && term.IsTerminal(int(file.Fd()))
}

func fileOf(stream any) (file *os.File, ok bool) {
	if f, filtered := stream.(*Filter); filtered {
		stream = f.out
	}
	file, ok = stream.(*os.File)
	return file, ok
}

// ReadSecret reads a line from a terminal without showing it. If ctx ends, it restores the terminal's settings.
func ReadSecret(ctx context.Context, stream any) ([]byte, error) {
	file, ok := stream.(*os.File)
	if !ok {
		return nil, errors.New("there's no terminal to read it from")
	}
	fd := int(file.Fd())
	before, err := term.GetState(fd)
	if err != nil {
		return nil, err
	}
	type reply struct {
		secret []byte
		err    error
	}
	replies := make(chan reply, 1)
	go func() { // reading from a terminal can't be canceled, but the process exits soon after ctx ends
		secret, err := term.ReadPassword(fd)
		replies <- reply{secret, err}
	}()
	select {
	case <-ctx.Done():
		return nil, errors.Join(ctx.Err(), term.Restore(fd, before))
	case r := <-replies:
		return r.secret, r.err
	}
}

// terminalSize returns the size of a terminal. If it's unknown, it returns 80 by 24.
func terminalSize(stream any) (columns, rows int) {
	if file, ok := fileOf(stream); ok {
		if columns, rows, err := term.GetSize(int(file.Fd())); err == nil && columns > 0 && rows > 0 {
			return columns, rows
		}
	}
	return 80, 24
}

// marks are the symbols at the start of lines.
type marks struct {
	done, failed, warning, host, ellipsis string
	fork, end, beside                     string // for WriteTree, each three columns wide
	spinner                               []string
}

// marksFor returns symbols that the locale supports.
func marksFor(getenv func(string) string) marks {
	locale := getenv("LC_ALL")
	if locale == "" {
		locale = getenv("LC_CTYPE")
	}
	if locale == "" {
		locale = getenv("LANG")
	}
	locale = strings.ToLower(locale)
	if strings.Contains(locale, "utf-8") || strings.Contains(locale, "utf8") {
		spinner := []string{"⠋", "⠙", "⠹", "⠸", "⠼", "⠴", "⠦", "⠧", "⠇", "⠏"}
		return marks{"✓", "✗", "!", "└", "…", "├─ ", "└─ ", "│  ", spinner}
	}
	return marks{"+", "x", "!", " ", "...", "|- ", "`- ", "|  ", []string{"|", "/", "-", "\\"}}
}
