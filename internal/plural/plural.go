// Package plural counts things in messages.
package plural

import "fmt"

// Count formats a number of things: "1 lock", "2 locks".
func Count(n int, noun string) string {
	if n != 1 {
		noun += "s"
	}
	return fmt.Sprint(n, " ", noun)
}
