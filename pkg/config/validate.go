package config

import (
	"slices"
	"strings"
)

// standIn begins the value that Validate gives a variable that isn't set. The value is a valid hostname.
const standIn = "unset-variable-"

// Validate is like Load, but also returns the warnings of a file with problems. It accepts any value in place of a
// variable that isn't set, because a pipeline for pull requests has no secrets.
func Validate(texts []Text, balancers ...string) (warnings []string, err error) {
	parts, err := partsFor(texts)
	if err != nil {
		return nil, err
	}
	f, problems := parseParts(parts, true)
	if f == nil {
		return nil, problems
	}
	if problems, err = f.completeAfter(problems, balancers); err != nil {
		return nil, err
	}
	warnings = slices.DeleteFunc(f.Warnings, hasStandIn)
	problems = slices.DeleteFunc(problems, func(p Problem) bool { return hasStandIn(p.Message) })
	for i, text := range warnings {
		warnings[i] = f.HideSecrets(text)
	}
	for i, p := range problems {
		problems[i].Message = f.HideSecrets(p.Message)
	}
	if len(problems) > 0 {
		return warnings, problems
	}
	return warnings, nil
}

func standInFor(variable string) string {
	return standIn + strings.ToLower(strings.ReplaceAll(variable, "_", "0"))
}

func hasStandIn(text string) bool { return strings.Contains(text, standIn) }
