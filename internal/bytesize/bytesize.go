// Package bytesize parses and formats amounts of memory as people write them.
package bytesize

import (
	"fmt"
	"math"
	"regexp"
	"strconv"
	"strings"
)

var syntax = regexp.MustCompile(`^(?i)(\d+(?:\.\d+)?(?:e\+?\d+)?)\s*(?:([kmgt])(i?))?b?$`)

// Parse accepts bytes ("4096") and decimal or binary units in any case, with or without a B ("64MB", "1.5 Gi").
func Parse(text string) (int, error) {
	m := syntax.FindStringSubmatch(strings.TrimSpace(text))
	if m == nil {
		return 0, fmt.Errorf("%q is not a size", text)
	}
	n, _ := strconv.ParseFloat(m[1], 64) // +Inf if out of range
	base := 1000.0
	if m[3] != "" {
		base = 1024
	}
	if m[2] != "" {
		n *= math.Pow(base, float64(1+strings.Index("kmgt", strings.ToLower(m[2]))))
	}
	if n >= math.MaxInt/2 {
		return 0, fmt.Errorf("%q is too large", text)
	}
	return int(math.Ceil(n)), nil
}

// Format returns n in the largest binary unit that leaves at least two digits, rounded down.
func Format(n int) string {
	unit := "B"
	for _, larger := range []string{"KiB", "MiB", "GiB"} {
		if n < 10<<10 {
			break
		}
		n >>= 10
		unit = larger
	}
	return strconv.Itoa(n) + unit
}
