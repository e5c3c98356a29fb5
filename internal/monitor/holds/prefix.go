package holds

import (
	"fmt"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/holdfast-lock/holdfast/fsm"
	"github.com/holdfast-lock/holdfast/internal/duration"
)

// maxPrefixes bounds the work of a scrape, which compares every key with every prefix.
const maxPrefixes = 100

// Prefix selects the keys that share one set of metrics.
type Prefix struct {
	Text   string
	MaxAge time.Duration // from which the alert fires; 0 = never
}

// ParsePrefixes parses entries of the form PREFIX or PREFIX=DURATION.
func ParsePrefixes(entries []string) ([]Prefix, error) {
	if len(entries) > maxPrefixes {
		return nil, fmt.Errorf("%d prefixes are too many: use at most %d", len(entries), maxPrefixes)
	}
	var list []Prefix
	for _, entry := range entries {
		p := Prefix{Text: entry}
		if i := strings.LastIndex(entry, "="); i >= 0 {
			maxAge, err := duration.Parse(strings.TrimSpace(entry[i+1:]))
			if err != nil || maxAge < 0 {
				return nil, fmt.Errorf(`%q needs a duration after its last "=": use one like 90m or 48h, `+
					"or 0s for no alert, and put commas between entries", entry)
			}
			p = Prefix{Text: strings.TrimSpace(entry[:i]), MaxAge: maxAge}
		}
		switch {
		case !utf8.ValidString(p.Text) || len(p.Text) > fsm.MaxKeyLen:
			return nil, fmt.Errorf("no key can start with %q: use UTF-8 of at most %d bytes", p.Text, fsm.MaxKeyLen)
		case strings.HasSuffix(p.Text, "*"): // it would match nothing, and so never alert
			return nil, fmt.Errorf(`%q looks like a pattern: leave out the "*"`, p.Text)
		case slices.ContainsFunc(list, func(other Prefix) bool { return other.Text == p.Text }):
			return nil, fmt.Errorf("%q is listed twice: remove one", p.Text)
		}
		list = append(list, p)
	}
	return list, nil
}
