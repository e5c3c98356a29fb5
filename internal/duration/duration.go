// Package duration parses and formats durations as people write them.
package duration

import (
	"fmt"
	"math"
	"regexp"
	"strings"
	"time"
)

// maxDuration leaves room to round up without overflow.
const maxDuration = time.Duration(math.MaxInt64) - time.Second

var (
	bareNumber   = regexp.MustCompile(`^(\d+\.?\d*|\.\d+)$`)
	durationTerm = regexp.MustCompile(`^(\d+\.?\d*|\.\d+)\s*(\pL+)\s*`)
)

// Parse accepts Go's syntax ("1m30s"), bare seconds ("90"), days, and units that are spelled out,
// capitalized or set off by a space ("2 min").
func Parse(text string) (time.Duration, error) {
	rest, negative := strings.CutPrefix(strings.TrimSpace(text), "-")
	rest = strings.TrimPrefix(rest, "+")
	if bareNumber.MatchString(rest) {
		rest += "s"
	}
	if strings.Contains(rest, ",") {
		return 0, fmt.Errorf("%q is not a duration: a comma could separate decimals or thousands, so write 1.5 or 1500", text)
	}
	var total time.Duration
	for more := true; more; more = rest != "" {
		term := durationTerm.FindStringSubmatch(rest)
		if term == nil {
			return 0, fmt.Errorf("%q is not a duration", text)
		}
		if term[2] == "M" {
			return 0, fmt.Errorf("%q is not a duration: M could mean minutes or months", text)
		}
		unit, factor := goUnit(term[2])
		if unit == "" {
			return 0, fmt.Errorf("%q is not a duration: unknown unit %q", text, term[2])
		}
		d, err := time.ParseDuration(term[1] + unit)
		if err != nil || d > (maxDuration-total)/factor {
			return 0, fmt.Errorf("%q is too long", text)
		}
		total += d * factor
		rest = rest[len(term[0]):]
	}
	if negative && total > 0 {
		return 0, fmt.Errorf("%q is negative", text)
	}
	return total, nil
}

// goUnit expresses a unit as a multiple of one that time.ParseDuration knows. It returns "" for an unknown unit.
func goUnit(name string) (unit string, factor time.Duration) {
	name = strings.ToLower(name)
	switch name {
	case "ns", "us", "µs", "μs":
		return name, 1
	case "ms", "msec", "msecs", "millisecond", "milliseconds":
		return "ms", 1
	case "s", "sec", "secs", "second", "seconds":
		return "s", 1
	case "m", "min", "mins", "minute", "minutes":
		return "m", 1
	case "h", "hr", "hrs", "hour", "hours":
		return "h", 1
	case "d", "day", "days":
		return "h", 24
	}
	return "", 0
}

// Format formats a duration as a user would type it: "2m", not "2m0s".
func Format(d time.Duration) string {
	text := d.String()
	if strings.HasSuffix(text, "m0s") {
		text = strings.TrimSuffix(text, "0s")
	}
	if strings.HasSuffix(text, "h0m") {
		text = strings.TrimSuffix(text, "0m")
	}
	return text
}
