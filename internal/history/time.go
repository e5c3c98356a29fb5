package history

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/holdfast-lock/holdfast/internal/duration"
)

// ParseSince parses the start of a period as people write it: a duration before now ("90m", "2 days ago"), a date with
// or without a time and an offset, a time of day (its latest occurrence), Unix seconds after "@", or "now", "today" or
// "yesterday", the last two optionally with a time of day. Without an offset, the location is that of now. It returns
// the zero time for "".
//
// A local time occurs twice if the clocks go back over it. ParseSince returns the earlier reading.
func ParseSince(text string, now time.Time) (time.Time, error) {
	r, err := parseTime(text, now)
	return r.earlier, err
}

// ParseUntil is [ParseSince] for the end of a period that begins at since. It returns the later reading, so that the
// period covers both. A time of day that has not come yet is today's, unless the period begins earlier yesterday, as
// "from 22:00 until 23:00" does after midnight.
func ParseUntil(text string, since, now time.Time) (time.Time, error) {
	latest, err := parseTime(text, now)
	if err != nil || latest.later.IsZero() {
		return latest.later, err
	}

	today, err := parseTime("today "+text, now)
	isTimeOfDay := err == nil
	beginsThatDay := since.In(now.Location()).Format(time.DateOnly) == latest.later.In(now.Location()).Format(time.DateOnly) && !since.After(latest.later)
	if isTimeOfDay && !beginsThatDay {
		return today.later, nil
	}
	return latest.later, nil
}

// readings are the instants that a text can mean. They differ only for a local time that occurs twice.
type readings struct{ earlier, later time.Time }

func exactly(t time.Time) readings { return readings{earlier: t, later: t} }

// localReadings returns the instants at which the clocks of t's location show the same date and time as at t. Package
// time does not specify which of the two it chooses, and not every location goes back by one hour.
func localReadings(t time.Time) readings {
	_, offset := t.Zone()
	withOffsetAt := func(nearby time.Time) time.Time {
		_, nearbyOffset := nearby.Zone()
		candidate := t.Add(time.Duration(offset-nearbyOffset) * time.Second)
		if candidate.Format(time.DateTime) != t.Format(time.DateTime) {
			return t
		}
		return candidate
	}

	const day = 24 * time.Hour
	return readings{earlier: withOffsetAt(t.Add(-day)), later: withOffsetAt(t.Add(day))}
}

func parseTime(text string, now time.Time) (readings, error) {
	s := strings.Join(strings.Fields(text), " ")
	day, clock, _ := strings.Cut(strings.ToLower(s), " ")
	switch {
	case s == "":
		return readings{}, nil
	case strings.EqualFold(s, "now"):
		return exactly(now), nil
	case day == "today":
		s = strings.TrimSpace(now.Format(time.DateOnly) + " " + clock)
	case day == "yesterday":
		s = strings.TrimSpace(now.AddDate(0, 0, -1).Format(time.DateOnly) + " " + clock)
	}

	if r, ok := parseDate(s, now.Location()); ok {
		return r, nil
	}
	if ambiguous.MatchString(s) {
		return readings{}, fmt.Errorf("%.40q is not a time, or is ambiguous: write a date as 2026-01-31, a time of day as 03:15, "+
			"a duration with its unit, or Unix seconds after @", text)
	}

	// As a duration, a number of this size would be more than 30 years.
	seconds, err := strconv.ParseInt(strings.TrimPrefix(s, "@"), 10, 64)
	if err == nil && seconds >= 1e9 && seconds < 1e10 {
		return exactly(time.Unix(seconds, 0)), nil
	}

	ago := strings.TrimPrefix(strings.TrimSuffix(s, " ago"), "-")
	if d, err := duration.Parse(ago); err == nil {
		return exactly(now.Add(-d)), nil
	}

	// A time of day that has not come yet is yesterday's.
	for _, day := range []time.Time{now, now.AddDate(0, 0, -1)} {
		if r, ok := parseDate(day.Format(time.DateOnly)+" "+s, now.Location()); ok && !r.earlier.After(now) {
			return r, nil
		}
	}
	return readings{}, fmt.Errorf("%.40q is not a time: use for example 90m, 2d, yesterday, 03:15, \"2026-01-31 03:15\" or 2026-01-31T03:15:00Z", text)
}

// ambiguous matches the numbers that are more likely a date or a time of day than seconds, and dates whose order of day
// and month is unknown.
var ambiguous = regexp.MustCompile(`^(` + strings.Join([]string{
	`0\d+`,          // 0315
	`20\d\d(\d\d)*`, // 2026, 202612, 2026122703
	`\d\d(0[1-9]|1[0-2])(0[1-9]|[12]\d|3[01])`, // 261227
	`\d{8,9}|\d{11,}`,                          // 27122026
	`\d+[./]\d\d|\d\d?[./-]\d\d?[./-]\d*`,      // 3.15, 03/09/2026
}, "|") + `)$`)

// parseDate parses a date with an optional time and offset. loc applies if there is no offset.
func parseDate(s string, loc *time.Location) (readings, bool) {
	s = strings.NewReplacer(" UTC", "Z", ", ", " ", " AM", "AM", " PM", "PM").Replace(strings.ToUpper(s))

	layouts := []string{"200601021504", "20060102150405"}
	for _, date := range []string{"2006-1-2", "2006/1/2", "2006.1.2", "20060102", "2 Jan 2006", "2 January 2006", "Jan 2 2006", "January 2 2006"} {
		layouts = append(layouts, date)
		// Parse accepts a fraction after the seconds.
		for _, clock := range []string{" 15:04", " 15:04:05", "T15:04", "T15:04:05", "T1504", "T150405", " 3PM", " 3:04PM"} {
			for _, zone := range []string{"", "Z07:00", "Z0700", " Z07:00", " Z0700"} {
				layouts = append(layouts, date+clock+zone)
			}
		}
	}

	digitsOnly := strings.Trim(s, "0123456789") == ""
	for _, layout := range layouts {
		t, err := time.ParseInLocation(layout, s, loc)
		if err != nil {
			continue
		}

		// A bare number may be something else, so it counts only with every digit of the layout and a year 20xx.
		plausible := t.Year()/100 == 20 && len(s) == len(layout)
		if digitsOnly && !plausible {
			continue
		}

		hasOffset := strings.Contains(layout, "Z07")
		if hasOffset {
			return exactly(t), true
		}
		return localReadings(t), true
	}
	return readings{}, false
}

// DescribePeriod says how the bounds of a period were understood. It returns "" if both are zero.
func DescribePeriod(since, until time.Time, loc *time.Location) string {
	if since.IsZero() && until.IsZero() {
		return ""
	}

	format := func(t time.Time, open string) string {
		if t.IsZero() {
			return open
		}
		return t.In(loc).Format(time.DateTime + " -07:00 (MST)")
	}
	return "from " + format(since, "the oldest record") + " until " + format(until, "now")
}
