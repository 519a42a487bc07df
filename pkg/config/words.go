package config

import (
	"errors"
	"strings"
)

// splitWords splits a command line into words like a POSIX shell, and handles quotes and backslashes. No shell runs the
// words, so all other characters are plain text.
func splitWords(s string) ([]string, error) {
	var words []string
	var word strings.Builder
	inWord := false
	for i := 0; i < len(s); i++ {
		switch c := s[i]; c {
		case ' ', '\t', '\n', '\r':
			if inWord {
				words = append(words, word.String())
				word.Reset()
				inWord = false
			}
			continue
		case '\'':
			end := strings.IndexByte(s[i+1:], '\'')
			if end < 0 {
				return nil, errors.New("the closing single quote is missing")
			}
			word.WriteString(s[i+1 : i+1+end])
			i += end + 1
		case '"':
			end, err := quotedWord(s[i:], &word)
			if err != nil {
				return nil, err
			}
			i += end
		case '\\':
			i++
			if i == len(s) {
				return nil, errors.New("the text ends with a backslash: remove it")
			}
			word.WriteByte(s[i])
		default:
			word.WriteByte(c)
		}
		inWord = true
	}
	if inWord {
		words = append(words, word.String())
	}
	return words, nil
}

// quotedWord adds the text in double quotes at the start of s to the word. It returns the index of the closing quote.
func quotedWord(s string, word *strings.Builder) (end int, err error) {
	for i := 1; i < len(s); i++ {
		c := s[i]
		switch {
		case c == '"':
			return i, nil
		case c == '\\' && i+1 < len(s) && strings.IndexByte("$`\"\\", s[i+1]) >= 0:
			i++
			word.WriteByte(s[i])
		default:
			word.WriteByte(c)
		}
	}
	return 0, errors.New("the closing double quote is missing")
}
