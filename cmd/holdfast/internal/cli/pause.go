package cli

import (
	"fmt"
	"time"

	"github.com/holdfast-lock/holdfast/fsm"
)

// ParsePause parses the length of a pause. It rejects 0, which a failed calculation can yield, because that would end
// the pause. none names the way to ask for that.
func ParsePause(text, none string) (time.Duration, error) {
	d, err := time.ParseDuration(text)
	switch {
	case err != nil:
		return 0, fmt.Errorf("%q is not a duration: give one such as 10m or 48h", text)
	case d <= 0:
		return 0, fmt.Errorf("%s is not positive: for no pause, use %s", text, none)
	case d > fsm.MaxPause:
		return 0, fmt.Errorf("%s is too long: a pause lasts at most 720h, which is 30 days", text)
	}
	return (d + time.Millisecond - 1).Truncate(time.Millisecond), nil
}
