package admin

import (
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-lock/holdfast/internal/history"
	"github.com/holdfast-lock/holdfast/internal/jobindex"
	"github.com/holdfast-lock/holdfast/internal/monitor/activity"
)

// section is a list on a page, or the reason why it cannot be shown.
type section[T any] struct {
	List    T
	Problem string
}

func newSection[T any](list T, err error) section[T] {
	if err != nil {
		return section[T]{Problem: notShown(err)}
	}
	return section[T]{List: list}
}

func notShown(err error) string { return "Not shown: " + err.Error() + "." }

// historyData is the input of the template history.html.
type historyData struct {
	frame
	Period string
	Params url.Values
	Key    string // if empty, the page has only the timeline

	Job        jobindex.List // it has the key's job, if there is one
	Holders    section[[]lockRow]
	HolderN    int
	Waiters    section[activity.WaiterList]
	Contention activity.ContendedKey
	Timeline   section[timeline]

	Newest, Older string // URLs; empty if there is no such page
	Elsewhere     []link // the same page on the other members, if this one has a gap
}

// historyPage serves the page of one key, or the history of all keys with a prefix.
func (h *handler) historyPage(w http.ResponseWriter, r *http.Request) {
	overview := h.newOverview(r)
	data := historyData{frame: h.frameOf(r, overview, "history"), Params: r.URL.Query()}
	params := withWholeDay(r.URL.Query(), data.Now)
	code := http.StatusOK
	var list history.List
	q, err := parseHistoryQuery(params, false)
	if err != nil { // show it beside the form
		code = http.StatusBadRequest
	} else {
		data.Period = history.DescribePeriod(q.Since, q.Until, time.UTC)
		list, err = h.listHistory(r, q, "the field End")
	}
	data.Timeline = newSection(newTimeline(list, data.Now), err)

	data.Key = q.Key
	if q.Key != "" {
		h.describeKey(r, &data)
	}

	pageURL := func(before string) string {
		params := r.URL.Query()
		params.Del("before")
		if before != "" {
			params.Set("before", before)
		}
		return withQuery("history", params)
	}
	data.JSON = withQuery("v1/history", params)
	if data.Params.Get("before") != "" {
		data.Newest = pageURL("")
	}
	if list.Next != "" {
		data.Older = pageURL(list.Next)
	}
	for _, m := range memberRows(overview) {
		if len(list.Gaps) > 0 && m.Node != data.Status.Node { // a cursor is valid only on its own node
			data.Elsewhere = append(data.Elsewhere, link{m.Node, data.NodeURL(m.Node) + pageURL("")})
		}
	}

	h.render(w, code, "history.html", data)
}

// withWholeDay moves the parameter until to the end of the day if since is the same date. In a form, that pair means the
// day, and not its first instant. Equal times of day still ask who held a key at that instant.
func withWholeDay(params url.Values, now time.Time) url.Values {
	// Only a date can be followed by a time of day.
	since, sinceErr := history.ParseSince(params.Get("since")+" 00:00", now)
	until, untilErr := history.ParseSince(params.Get("until")+" 00:00", now)
	areGiven := strings.TrimSpace(params.Get("since")) != "" && strings.TrimSpace(params.Get("until")) != ""
	if areGiven && sinceErr == nil && untilErr == nil && since.Equal(until) {
		params.Set("until", until.AddDate(0, 0, 1).Format(time.RFC3339))
	}
	return params
}

// describeKey adds the job, the holders, the queue and the contention of data.Key.
func (h *handler) describeKey(r *http.Request, data *historyData) {
	data.Job, _ = h.jobsForPage(r) // the other sections show the same error

	if !h.keyFilter(r)(data.Key) {
		_, err := h.keysToQuery(r, data.Key)
		data.Holders = newSection[[]lockRow](nil, err)
	} else if err := checkReplayed(h.cfg.Node.Status()); err != nil {
		data.Holders = newSection[[]lockRow](nil, err)
	} else {
		holders := h.cfg.Locks.Holders(data.Key, 0, defaultLimit)
		clock := h.cfg.Locks.Clock()
		data.HolderN = holders.Count
		for _, g := range holders.Grants {
			l := h.heldLock(g, clock)
			if !h.queryFilter(r)(g.Key) {
				hideValue(&l)
			}
			data.Holders.List = append(data.Holders.List, h.newLockRow(l, data.frame))
		}
	}

	data.Waiters = newSection(h.listWaiters(r, listQuery{key: data.Key, limit: defaultLimit}))
	if list, _ := h.listContention(r, listQuery{key: data.Key, limit: 1}); len(list.Keys) > 0 { // Waiters shows the error
		data.Contention = list.Keys[0]
	}
}

// timeline is a history with a bar for each row, on a common time axis.
type timeline struct {
	From, To           time.Time
	MoreHeld, MoreRows int
	HasOlder           bool
	Rows               []timelineRow
}

// timelineRow is a grant or a gap.
type timelineRow struct {
	Grant  *history.Grant
	Gap    *history.Gap
	Ended  *history.Row // nil for a gap, or if the grant is held
	Class  string       // held, gap, or how the grant ended
	Detail string       // completes Class
	X, W   float64      // the bar, in percent of the axis

	from *time.Time
	to   time.Time
}

func newTimeline(list history.List, now time.Time) (t timeline) {
	t.MoreHeld = list.MoreHeld
	t.MoreRows = list.MoreRows
	t.HasOlder = list.Next != ""
	for i := range list.Held {
		g := &list.Held[i]
		t.Rows = append(t.Rows, timelineRow{Grant: g, Class: "held", from: g.StartedAt, to: now})
	}
	for _, item := range list.Items() {
		if gap := item.Gap; gap != nil {
			t.Rows = append(t.Rows, timelineRow{Gap: gap, Class: "gap", from: gap.From, to: gap.To})
		} else {
			detail := strings.TrimLeft(strings.TrimPrefix(item.Outcome(), item.Ended), ", ")
			t.Rows = append(t.Rows, timelineRow{
				Grant: &item.Grant, Class: item.Ended, Detail: detail, Ended: item.Row,
				from: item.StartedAt, to: item.EndedAt,
			})
		}
	}

	// The axis spans all rows, except for a gap without a start.
	var times []time.Time
	for _, row := range t.Rows {
		if row.from != nil {
			times = append(times, *row.from, row.to)
		} else if row.Grant != nil {
			times = append(times, row.to)
		}
	}
	if len(times) == 0 {
		return t
	}
	t.From = slices.MinFunc(times, time.Time.Compare)
	t.To = slices.MaxFunc(times, time.Time.Compare)

	const minWidth = 1.5
	span := max(t.To.Sub(t.From), time.Millisecond) // never 0, because it is a divisor
	at := func(when time.Time) float64 {
		x := 100 * when.Sub(t.From).Seconds() / span.Seconds()
		return min(max(x, 0), 100)
	}
	for i := range t.Rows {
		row := &t.Rows[i]
		if row.from != nil {
			row.X = min(at(*row.from), 100-minWidth)
		}
		row.W = max(at(row.to)-row.X, minWidth)
	}
	return t
}
