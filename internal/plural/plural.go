// Package plural counts things in messages.
package plural

import (
	"fmt"
	"strings"
)

// Count formats a number of things: "1 lock", "2 locks".
func Count(n int, noun string) string {
	if n != 1 {
		noun += "s"
	}
	return fmt.Sprint(n, " ", noun)
}

// First joins at most limit items, and counts the rest: "a, b and 3 more".
func First(items []string, limit int, separator string) string {
	if len(items) <= limit {
		return strings.Join(items, separator)
	}
	return fmt.Sprintf("%s and %d more", strings.Join(items[:limit], separator), len(items)-limit)
}
