package settings

import (
	"fmt"
	"strings"
	"time"
)

// Time declares an instant, written as in RFC 3339. It has no default, and an empty value is the zero time.
func (t *Table) Time(p *time.Time, name, usage string) {
	t.add(&Setting{
		Name: name, Kind: "time", Usage: usage,
		hint: "use a date, a time and a zone, such as 2026-01-31T03:15:00Z or 2026-01-31T04:15:00+01:00",
		parse: func(text string) (err error) {
			*p, err = parseTime(text)
			return err
		},
	})
}

// parseTime also accepts the variants of RFC 3339 that date(1) and YAML tools write. It rejects whatever could mean
// another instant on another host or after a restart: a duration, a local time, or a zone's name other than UTC.
func parseTime(text string) (time.Time, error) {
	s := strings.ToUpper(strings.Join(strings.Fields(text), " "))
	if s == "" {
		return time.Time{}, nil
	}

	for _, clock := range []string{"T15:04:05", " 15:04:05", "T15:04", " 15:04"} {
		local := time.DateOnly + clock
		if _, err := time.Parse(local, s); err == nil {
			return time.Time{}, fmt.Errorf("%q has no time zone", text)
		}
		for _, zone := range []string{"Z07:00", "Z0700", "Z07", "UTC"} {
			for _, layout := range []string{local + zone, local + " " + zone} {
				if t, err := time.Parse(layout, s); err == nil {
					return t.UTC(), nil
				}
			}
		}
	}
	return time.Time{}, fmt.Errorf("%q is not an RFC 3339 time", text)
}
