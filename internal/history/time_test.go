package history

import (
	"errors"
	"testing"
	"time"
	_ "time/tzdata" // the machine may have no time zones
)

func TestParseTime(t *testing.T) {
	now := time.Date(2026, 3, 10, 4, 0, 0, 0, time.FixedZone("", 3600))
	for want, texts := range map[string][]string{
		"2026-03-10 04:00:00": {"now", " NOW ", "0s"},
		"2026-03-10 02:30:00": {"90m", "-1h30m", "90 minutes ago", "02:30", "2:30:00", "today 02:30", "2026-03-10T01:30:00Z", "2026-03-10t01:30z",
			"2026-03-10 01:30 UTC", "01:30 utc", "2026-03-10T03:30:00.000+02:00", "2026-03-10 03:30:00 +0200", "2026-03-10  02:30", "@1773106200", "1773106200"},
		"2026-03-09 22:00:00": {"22:00", "Yesterday 22:00", "10pm", "yesterday 10:00 PM", "202603092200", "20260309T210000Z", "21600"},
		"2026-03-09 00:00:00": {"yesterday", "2026-03-09", "20260309", "2026/3/9", "9 Mar 2026", "March 9, 2026"},
		"2026-03-08 04:00:00": {"2d"},
		"": {"soon", "25:00", "2026-02-30", "03/09/2026", "1M", "today noon", "@12",
			"2026", "202603", "260309", "0315", "3.15", "09032026", "20260230", "2026030922", "1773106200000"},
	} {
		for _, text := range texts {
			got, err := ParseSince(text, now)
			if (err != nil) != (want == "") || err == nil && got.In(now.Location()).Format(time.DateTime) != want {
				t.Errorf("%q is %v, %v; want %q", text, got, err, want)
			}
		}
	}
}

func TestLocalTimesThatOccurTwice(t *testing.T) {
	const layout = "2006-01-02 15:04"
	for _, c := range []struct {
		zone, now, text string
		since           string        // in UTC, as is now
		untilIsLater    time.Duration // than since
	}{
		// Berlin goes back from 03:00 to 02:00 at 01:00 UTC.
		{"Europe/Berlin", "2025-10-26 12:00", "01:59", "2025-10-25 23:59", 0},
		{"Europe/Berlin", "2025-10-26 12:00", "02:00", "2025-10-26 00:00", time.Hour},
		{"Europe/Berlin", "2025-10-26 12:00", "today 02:59", "2025-10-26 00:59", time.Hour},
		{"Europe/Berlin", "2025-10-26 12:00", "03:00", "2025-10-26 02:00", 0},
		{"Europe/Berlin", "2025-10-27 12:00", "yesterday 02:30", "2025-10-26 00:30", time.Hour},

		// A time of day is today's from its first occurrence.
		{"Europe/Berlin", "2025-10-26 00:15", "02:30", "2025-10-25 00:30", 0},
		{"Europe/Berlin", "2025-10-26 00:45", "02:30", "2025-10-26 00:30", time.Hour},
		{"Europe/Berlin", "2025-10-26 01:15", "02:30", "2025-10-26 00:30", time.Hour},

		// These forms name one instant, even in that hour.
		{"Europe/Berlin", "2025-10-26 01:45", "02:30+02:00", "2025-10-26 00:30", 0},
		{"Europe/Berlin", "2025-10-26 01:45", "2025-10-26 02:30 +0100", "2025-10-26 01:30", 0},
		{"Europe/Berlin", "2025-10-26 01:45", "15m", "2025-10-26 01:30", 0},
		{"Europe/Berlin", "2025-10-26 01:45", "now", "2025-10-26 01:45", 0},

		// Nothing repeats when the clocks go forward.
		{"Europe/Berlin", "2025-03-30 12:00", "01:30", "2025-03-30 00:30", 0},
		{"Europe/Berlin", "2025-03-30 12:00", "03:30", "2025-03-30 01:30", 0},

		{"America/New_York", "2025-12-01 00:00", "2025-11-02 01:30", "2025-11-02 05:30", time.Hour},
		{"America/Havana", "2025-12-01 00:00", "2025-11-02", "2025-11-02 04:00", time.Hour},
		{"Australia/Lord_Howe", "2025-12-01 00:00", "202504060145", "2025-04-05 14:45", 30 * time.Minute},
		{"UTC", "2025-10-26 12:00", "02:30", "2025-10-26 02:30", 0},
	} {
		zone, zoneErr := time.LoadLocation(c.zone)
		now, nowErr := time.Parse(layout, c.now)
		if err := errors.Join(zoneErr, nowErr); err != nil {
			t.Fatal(err)
		}

		since, sinceErr := ParseSince(c.text, now.In(zone))
		until, untilErr := ParseUntil(c.text, since, now.In(zone))
		err := errors.Join(sinceErr, untilErr)
		if err != nil || since.UTC().Format(layout) != c.since || until.Sub(since) != c.untilIsLater {
			t.Errorf("%v: got from %v until %v, %v", c, since.UTC(), until.UTC(), err)
		}
	}
}

// The two readings of a text are the same instant, or the same local time before and after the clocks go back.
func FuzzParseTime(f *testing.F) {
	for _, text := range []string{"", "now", "90m", "2 days ago", "yesterday 3pm", "02:30", "2026-10-25 02:30", "2026-03-29 02:30",
		"2026-01-31T03:15:00.5+01:00", "Jan 31, 2026", "202601310315", "@1769829300", "03/09/2026", "99999999999d"} {
		f.Add(text)
	}
	berlin, err := time.LoadLocation("Europe/Berlin")
	if err != nil {
		f.Fatal(err)
	}
	now := time.Date(2026, 10, 25, 12, 0, 0, 0, berlin)

	f.Fuzz(func(t *testing.T, text string) {
		r, err := parseTime(text, now)
		if err != nil {
			return
		}
		if r.later.Before(r.earlier) || r.later.Format(time.DateTime) != r.earlier.Format(time.DateTime) {
			t.Errorf("%q reads as %v and %v", text, r.earlier, r.later)
		}
	})
}
