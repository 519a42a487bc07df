package cli

import (
	"fmt"
)

// Count returns a number with its noun: "1 controller", "3 controllers".
func Count(n int, thing string) string {
	if n == 1 {
		return "1 " + thing
	}
	return fmt.Sprintf("%d %ss", n, thing)
}
