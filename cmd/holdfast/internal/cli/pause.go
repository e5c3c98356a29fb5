package cli

import (
	"fmt"
	"strings"
	"time"
	"unicode"

	"github.com/holdfast-lock/holdfast/fsm"
	"github.com/holdfast-lock/holdfast/internal/duration"
)

// ParsePause parses the length of a pause. It rejects 0, which a failed calculation can yield, because that would end
// the pause. none names the way to ask for that. It also rejects a bare number: 20 s in place of 20 h protects nothing.
func ParsePause(text, none string) (time.Duration, error) {
	d, err := duration.Parse(text)
	isNegative := strings.HasPrefix(text, "-")
	switch {
	case isNegative || (err == nil && d == 0):
		return 0, fmt.Errorf("%s is not positive: for no pause, use %s", text, none)
	case err != nil:
		return 0, fmt.Errorf("%w: give a duration such as 10m or 2d", err)
	case !strings.ContainsFunc(text, unicode.IsLetter):
		return 0, fmt.Errorf("%q has no unit: give a duration such as 10m or 2d", text)
	case d > fsm.MaxPause:
		return 0, fmt.Errorf("%s is too long: a pause lasts at most 30d", text)
	}
	return (d + time.Millisecond - 1).Truncate(time.Millisecond), nil
}
