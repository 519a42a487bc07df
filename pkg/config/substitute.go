package config

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strings"
)

// substitute replaces environment variables in the whole text, like k0sctl: $NAME, ${NAME}, ${NAME:-default},
// ${NAME-default}, ${NAME:+other}, and $$ for a dollar sign. Variables that aren't set are empty. A dollar sign before
// anything else stays, such as in $(command), or in $1, which no environment has. substitute returns the new text, and
// the original line of each of its lines. For before, see layout. For standIns, see Validate.
func (r *reader) substitute(data []byte, before int, standIns bool) (text []byte, lines []int) {
	if r.variables == nil {
		r.variables = map[string]string{}
	}
	effect := "so it's empty: set it"
	if r.standIns {
		effect = "so its value isn't checked: set it for the other commands"
	}
	original := splitLines(data)
	for i, line := range original {
		number := before + i + 1
		replaced, err := replaceVariables(string(line), func(expression string) string {
			return r.evaluate(expression, func(name string) string {
				if !comment(line) {
					r.unset = append(r.unset, Problem{r.name, number, "", fmt.Sprintf(
						"the environment variable %s isn't set, %s, or write $$ for a dollar sign", name, effect)})
				}
				if standIns {
					return standInFor(name)
				}
				return ""
			})
		})
		if err != nil {
			replaced = string(line)
			if !comment(line) {
				r.fail(number, "", "%v", err)
			}
		}
		text = append(text, replaced...)
		count := len(splitLines([]byte(replaced))) // a value can have several lines
		if i < len(original)-1 {
			count-- // the text after the line break is the next line
		}
		lines = append(lines, slices.Repeat([]int{number}, count)...)
	}
	return text, lines
}

// explainUnset reports the variables that aren't set. Each is only a problem if its line has another one.
func (r *reader) explainUnset() {
	problems := r.problems
	for _, u := range r.unset {
		if !r.standIns && slices.ContainsFunc(problems, func(p Problem) bool { return p.Line == u.Line }) {
			r.problems = append(r.problems, u)
		} else {
			r.warnings = append(r.warnings, u)
		}
	}
}

// evaluate returns the value of $$, $NAME or ${...}. unset returns that of a variable that's needed but not set.
func (r *reader) evaluate(expression string, unset func(name string) string) string {
	if expression == "$$" {
		return "$"
	}
	inner := strings.TrimSuffix(strings.TrimPrefix(expression[1:], "{"), "}")
	name := variableName(inner)
	operator, other := inner[len(name):], ""
	for _, known := range []string{":-", ":=", ":+", "-", "=", "+"} {
		if rest, found := strings.CutPrefix(operator, known); found {
			operator, other = known, rest
			break
		}
	}
	if name == "" || name == "_" {
		return expression // such as ${1}, which no environment has
	}
	value, set := r.lookupEnv(name)
	r.variables[name] = value
	switch operator {
	case "+", ":+":
		if !set {
			return ""
		}
	case "-", "=":
		if set {
			return value
		}
	case ":-", ":=":
		if value != "" {
			return value
		}
	default: // k0sctl ignores other operators
		if !set {
			return unset(name)
		}
		return value
	}
	value, err := replaceVariables(other, func(nested string) string { return r.evaluate(nested, unset) })
	if err != nil {
		return other
	}
	return value
}

// replaceVariables replaces each $$, $NAME and ${...} in a line.
func replaceVariables(line string, replace func(expression string) string) (string, error) {
	var b strings.Builder
	for {
		start := strings.IndexByte(line, '$')
		if start < 0 {
			b.WriteString(line)
			return b.String(), nil
		}
		b.WriteString(line[:start])
		rest := line[start+1:]
		end := len(variableName(rest))
		switch {
		case strings.HasPrefix(rest, "$"):
			end = 1
		case strings.HasPrefix(rest, "{"):
			if end = closingBrace(rest) + 1; end == 0 {
				return "", errors.New("${ has no closing brace in this line: add it, or write $$ for a dollar sign")
			}
		}
		expression := "$" + rest[:end]
		if end > 0 {
			expression = replace(expression)
		}
		b.WriteString(expression)
		line = rest[end:]
	}
}

// closingBrace returns the index of the closing brace for the ${ whose brace is at the start of s, or -1.
func closingBrace(s string) int {
	depth := 0
	for i := range len(s) {
		switch {
		case i == 0 || s[i-1:i+1] == "${":
			depth++
		case s[i] == '}':
			if depth--; depth == 0 {
				return i
			}
		}
	}
	return -1
}

// firstHidden is the first of the private-use characters that hideVariables uses.
const firstHidden = 0xe000

// editable returns the text of a cluster file with hidden variables. It returns an error if showVariables couldn't
// restore every byte.
func editable(data []byte) ([]byte, error) {
	hidden := hideVariables(data)
	if !bytes.Equal(showVariables(hidden), data) {
		return nil, errors.New("the file contains private-use characters (U+E000 to U+E07E): remove them")
	}
	return hidden, nil
}

// hideVariables replaces the special characters in each ${...}, so that the text is valid YAML before its variables are
// replaced. Line breaks and columns stay the same.
func hideVariables(data []byte) []byte {
	var hidden []byte
	for _, line := range splitLines(data) {
		text, err := replaceVariables(string(line), func(expression string) string {
			return strings.Map(func(c rune) rune {
				if c <= '~' && strings.HasPrefix(expression, "${") {
					return firstHidden + c
				}
				return c
			}, expression)
		})
		if err != nil {
			text = string(line)
		}
		hidden = append(hidden, text...)
	}
	return hidden
}

// showVariables is the inverse of hideVariables.
func showVariables(data []byte) []byte {
	return bytes.Map(func(c rune) rune {
		if c >= firstHidden && c <= firstHidden+'~' {
			return c - firstHidden
		}
		return c
	}, data)
}

// variableName returns the name of an environment variable at the start of s, or "".
func variableName(s string) string {
	i := 0
	for i < len(s) && (isLetter(s[i]) || s[i] == '_' || i > 0 && isDigit(s[i])) {
		i++
	}
	return s[:i]
}

func isLetter(c byte) bool { return c >= 'a' && c <= 'z' || c >= 'A' && c <= 'Z' }

func isDigit(c byte) bool { return c >= '0' && c <= '9' }
