package shell

import (
	"fmt"
	"strings"
)

// Command is a command line or a script for a POSIX shell. Connections to hosts only run this type. A string can't be
// converted to it, so text from a host or the cluster can only become a quoted argument.
type Command struct{ text string }

// String returns the text that the shell reads.
func (c Command) String() string { return c.text }

// constant is a string that callers can only write as a constant, because they can't name its type.
type constant string

// Exec returns the command that runs a program with arguments. It quotes every word.
func Exec(words ...string) Command { return Command{Join(words)} }

// Format returns a command with an argument in place of each %s, or %[n]s for the nth one. A literal percent sign is
// %%.
//
// A Command is inserted as it is, and a []string as one word for each item. Any other value is printed and becomes one
// word. Don't put quotes around %s: they would undo the quoting.
func Format(format constant, args ...any) Command {
	words := make([]any, len(args))
	for i, arg := range args {
		switch arg := arg.(type) {
		case Command:
			words[i] = arg.text
		case []string:
			words[i] = Join(arg)
		default:
			words[i] = Word(fmt.Sprint(arg))
		}
	}
	return Command{fmt.Sprintf(string(format), words...)}
}

// Script returns a command that runs a constant script. The script finds the arguments in $1, $2 and so on.
func Script(script constant, args ...string) Command { return Trusted(string(script), args...) }

// Trusted is like Script, for text that isn't a constant. Only use it for embedded scripts and for the user's own
// commands, such as hooks.
func Trusted(script string, args ...string) Command {
	if len(args) == 0 {
		return Command{script}
	}
	return Command{"set -- " + Join(args) + "\n" + script}
}

// With returns the command after an assignment to a shell variable. The value is printed and becomes one word.
func (c Command) With(name constant, value any) Command {
	return Command{string(name) + "=" + Word(fmt.Sprint(value)) + "\n" + c.text}
}

// And returns a command that runs the commands until one fails.
func And(commands ...Command) Command {
	texts := make([]string, len(commands))
	for i, c := range commands {
		texts[i] = c.text
	}
	return Command{strings.Join(texts, " && ")}
}
