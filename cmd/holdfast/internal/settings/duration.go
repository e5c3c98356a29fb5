package settings

import (
	"time"

	"github.com/holdfast-lock/holdfast/internal/duration"
)

// Duration declares a non-negative duration. A number without a unit means seconds.
func (t *Table) Duration(p *time.Duration, name, usage string) {
	t.duration(p, name, usage, time.Nanosecond)
}

// WholeSeconds declares a duration that is rounded up to whole seconds, the unit of the wire protocol.
func (t *Table) WholeSeconds(p *time.Duration, name, usage string) {
	t.duration(p, name, usage, time.Second)
}

func (t *Table) duration(p *time.Duration, name, usage string, step time.Duration) {
	t.add(&Setting{
		Name: name, Kind: "duration", Usage: usage, Default: duration.Format(*p),
		hint: "use seconds, or a number with a unit, such as 500ms, 10s or 2m",
		parse: func(text string) error {
			d, err := duration.Parse(text)
			if err != nil {
				return err
			}
			*p = (d + step - 1).Truncate(step)
			return nil
		},
	})
}
