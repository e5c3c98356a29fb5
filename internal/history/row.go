package history

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-lock/holdfast/internal/jobs"
	"github.com/holdfast-lock/holdfast/internal/monitor/activity"
)

// Values of Row.Ended.
const (
	Released = "released"
	Expired  = "expired"
	Broken   = "broken"
)

// Endings lists them.
var Endings = []string{Released, Expired, Broken}

// Grant says who held a key, and for how long. Token is a string because some JSON parsers lose precision above 2^53.
type Grant struct {
	Key            string `json:"key"`
	Token          string `json:"token"`
	HolderIdentity string `json:"holder_identity"`
	HolderLabel    string `json:"holder_label"`
	HolderAddr     string `json:"holder_addr"`
	Mode           string `json:"mode"`  // see activity.ModeOf
	Limit          int    `json:"limit"` // 0 if the mode is shared
	Slot           int    `json:"slot"`
	LeaseMS        int64  `json:"lease_ms"`
	// Delayed is set in List.Held for a grant that has ended, but whose delay still blocks the key.
	Delayed bool `json:"delayed,omitempty"`

	// StartedAt and DurationMS are nil if the grant began in a gap, or was restored from a backup.
	StartedAt  *time.Time `json:"started_at"`
	DurationMS *int64     `json:"duration_ms"`
}

// Row is a grant that has ended.
type Row struct {
	Grant
	EndedAt  time.Time `json:"ended_at"`
	Ended    string    `json:"ended"`
	BrokenBy string    `json:"broken_by,omitempty"`
	// DelayMS is the delay of a release or a graceful break. A break that cuts a delay short has a row of its own,
	// with that delay and a LeaseMS of 0.
	DelayMS int64 `json:"delay_ms,omitempty"`
	// Result names the jobs.Kind that the release has reported, if any. ExitCode belongs to a failure.
	Result   string `json:"result,omitempty"`
	ExitCode int    `json:"exit_code,omitempty"`

	at Cursor
}

// ResultText describes the job's result for display. It is empty if none was reported.
func (r Row) ResultText() string { return jobs.Describe(r.Result, r.ExitCode) }

// ModeText describes the mode for display.
func (g Grant) ModeText() string { return activity.DescribeMode(g.Mode, g.Limit) }

// Outcome describes for display how the grant ended. The text is not escaped.
func (r Row) Outcome() string {
	text := r.Ended
	delay := activity.FormatMillis(r.DelayMS)
	if r.BrokenBy != "" {
		text += " by " + r.BrokenBy
	}

	switch {
	case r.DelayMS > 0 && r.Ended == Broken && r.LeaseMS > 0:
		return fmt.Sprintf("%s, gracefully with a delay of %s", text, delay)
	case r.DelayMS > 0 && r.Ended == Broken:
		return fmt.Sprintf("%s, during a delayed release of %s", text, delay)
	case r.DelayMS > 0:
		return fmt.Sprintf("%s with a delay of %s", text, delay)
	}
	return text
}

// Gap is a period for which rows may be missing.
type Gap struct {
	From    *time.Time `json:"from"` // nil: all time before To
	To      time.Time  `json:"to"`
	Missing []string   `json:"missing"` // one or more of short_releases, long_releases, expiries, breaks
	// Partial is set if the period still has the rows of identities that took little space.
	Partial bool `json:"partial,omitempty"`

	at Cursor
}

// What describes for display which rows are missing.
func (g Gap) What() string {
	var kinds []string
	for _, s := range streamKinds {
		if slices.Contains(g.Missing, s.missing) {
			kinds = append(kinds, s.display)
		}
	}

	what := "no records"
	if g.Partial {
		what = "incomplete records" // even for a quiet identity, because the archives do not keep earlier gaps
	}
	if len(kinds) == len(streamKinds) {
		return what
	}
	return what + " of " + strings.Join(kinds, " or of ")
}

// Page is the result of a query. Rows and gaps are ordered by their end, newest first.
type Page struct {
	Rows []Row  `json:"rows"`
	Gaps []Gap  `json:"gaps"`
	Next string `json:"next"` // the cursor for older rows; empty if there are none
	// MoreRows is the number of older rows. Counting them takes a scan of the whole period, so only the first page of a
	// period with both bounds has it.
	MoreRows int `json:"more_rows,omitempty"`
}

// Item is either a row or a gap.
type Item struct {
	*Row
	Gap *Gap
}

// Items returns the rows and gaps in one list, newest first.
func (p Page) Items() []Item {
	var items []Item
	gaps := p.Gaps
	for i := range p.Rows {
		for len(gaps) > 0 && gaps[0].To.After(p.Rows[i].EndedAt) {
			items = append(items, Item{Gap: &gaps[0]})
			gaps = gaps[1:]
		}
		items = append(items, Item{Row: &p.Rows[i]})
	}

	for i := range gaps {
		items = append(items, Item{Gap: &gaps[i]})
	}
	return items
}

// List is the body of /v1/history.
type List struct {
	Node string `json:"node"`
	// Stale is true if that node is not the leader, so that the latest rows may be missing.
	Stale bool `json:"stale"`
	// Held has, on the first page for a key, a prefix or a period, the oldest grants that have not ended.
	Held     []Grant `json:"held"`
	MoreHeld int     `json:"more_held,omitempty"` // those beyond the limit
	Page
}
