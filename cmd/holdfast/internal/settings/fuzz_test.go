package settings

import (
	"testing"
	"time"
)

// An accepted time is in UTC, and means the same when it is written to a file and read again.
func FuzzParseTime(f *testing.F) {
	for _, text := range []string{"", "2026-01-31T03:15:00Z", "2026-01-31 04:15:00.5 +0100", "2026-01-31t03:15 utc",
		"2026-01-31 03:15", "2026-01-31 03:15 CET", "24h"} {
		f.Add(text)
	}

	f.Fuzz(func(t *testing.T, text string) {
		parsed, err := parseTime(text)
		if err != nil {
			return
		}
		written, err := parsed.MarshalText()
		if err != nil {
			return // the offset has moved it out of the years 0 to 9999
		}

		again, err := parseTime(string(written))
		if err != nil || !again.Equal(parsed) || parsed.Location() != time.UTC {
			t.Errorf("%q reads as %v, and then as %v: %v", text, parsed, again, err)
		}
	})
}
