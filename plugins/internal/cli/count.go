package cli

import (
	"fmt"
	"slices"
	"strings"
)

// Count returns a number with its noun: "1 controller", "3 controllers".
func Count(n int, thing string) string {
	if n == 1 {
		return "1 " + thing
	}
	return fmt.Sprintf("%d %ss", n, thing)
}

// List joins names like a sentence: "cp1, cp2 and cp3". It shortens long lists.
func List(names []string) string {
	const most = 10
	if len(names) > most {
		names = append(slices.Clone(names[:most-1]), fmt.Sprintf("%d more", len(names)-most+1))
	}
	last := len(names) - 1
	if last == 0 {
		return names[0]
	}
	return strings.Join(names[:last], ", ") + " and " + names[last]
}
