package host

import (
	"bytes"
	"io"
	"strings"
)

// sshd passes each command to the user's login shell. That can be tcsh or fish, and its startup files can print
// anything.

// portableShell returns a command line that runs a script in sh, and that all login shells read in the same way.
//
// tcsh doesn't allow a newline in quotes. So each line is an argument, and sh joins them with the last character of its
// default IFS. Even in quotes, tcsh interprets "!", and fish interprets "\". So those are escaped outside of them.
func portableShell(script string) string {
	escape := strings.NewReplacer("\n", `' '`, `'`, `'\''`, `!`, `'\!'`, `\`, `'\\'`)
	return `sh -c 'IFS=${IFS#??}; eval "$*"' sh 'unset IFS; set --; ` + escape.Replace(script) + `'`
}

// outputMark is the first line that each command writes to standard output.
const outputMark = "kubectl-ha-output"

// afterGreeting drops everything up to the line outputMark, because it's from the login shell.
type afterGreeting struct {
	w      io.Writer
	seen   []byte // the end of the greeting so far, which may be the start of the mark
	marked bool
}

func (a *afterGreeting) Write(p []byte) (int, error) {
	output := p
	if !a.marked {
		seen := append(a.seen, p...) //nolint:gocritic // a.seen is replaced below
		_, output, a.marked = bytes.Cut(seen, []byte(outputMark+"\n"))
		a.seen = seen[max(0, len(seen)-len(outputMark)):]
	}
	if len(output) == 0 {
		return len(p), nil
	}
	_, err := a.w.Write(output)
	return len(p), err
}
