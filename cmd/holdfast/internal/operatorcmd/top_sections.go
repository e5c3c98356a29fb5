package operatorcmd

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/adminclient"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/table"
	"github.com/holdfast-lock/holdfast/internal/adminapi"
	"github.com/holdfast-lock/holdfast/internal/history"
	"github.com/holdfast-lock/holdfast/internal/monitor/activity"
)

// maxListed limits the rows of each section of top, except that of the locks.
const maxListed = 5

// topActivity is the part of a frame that needs the query permission and a current version. What could not be read
// is empty.
type topActivity struct {
	contention  activity.ContentionList
	clients     activity.ClientList
	waiters     activity.WaiterList
	history     history.List
	denied      bool
	restriction string // of the locks
}

func readTopActivity(ctx context.Context, o *adminclient.Client) (a topActivity) {
	q := adminclient.Query{Limit: maxListed}
	var errs [4]error
	if a.contention, errs[0] = o.Contention(ctx, q); !errors.Is(errs[0], adminclient.ErrRefused) {
		a.clients, errs[1] = o.Clients(ctx, q)
		a.waiters, errs[2] = o.Waiters(ctx, q)
		q.RunsOnly = true
		a.history, errs[3] = o.History(ctx, q)
	}
	a.restriction = lockRestriction(ctx, o, "")
	a.denied = errors.Is(errors.Join(errs[:]...), adminclient.ErrRefused)
	return a
}

// sections renders the lists between the members and the locks, the most important first. Each is a heading and
// a line per row.
func (a topActivity) sections(all adminapi.Overview, columns int) [][]string {
	return [][]string{a.contentionLines(all.Hot, columns), a.clientLines(columns), eventLines(all.Events, columns), a.waiterLines(columns), a.historyLines(columns)}
}

func (a topActivity) contentionLines(hot []adminapi.HotKey, columns int) []string {
	const title = "MOST CONTENDED KEYS"
	if len(a.contention.Keys) > 0 && !a.contention.Stale {
		return contentionTable(title, a.contention.Keys).Lines(columns)
	}
	t := table.New(title, "WAITERS").Elastic(0)
	for _, k := range hot[:min(len(hot), maxListed)] {
		t.Add(k.Key, k.Waiters)
	}
	return t.Lines(columns)
}

func (a topActivity) clientLines(columns int) []string {
	t := table.New("BUSIEST CLIENTS", "REQ/S", "NOT-GRANTED/S", "GRANTS", "WAITERS", "SESSIONS").Elastic(0)
	for _, c := range a.clients.Clients {
		if !a.clients.Stale {
			t.Add(clientName(c.Label, c.Identity, c.Addr), activity.FormatRate(c.Rates.All()), activity.FormatRate(c.Rates.Failed()),
				c.Grants, c.Waiters, c.Sessions)
		}
	}
	return t.Lines(columns)
}

func eventLines(events []adminapi.Event, columns int) []string {
	lines := []string{"RECENT EVENTS"}
	for _, e := range events[:min(len(events), maxListed)] {
		lines = append(lines, e.At.Local().Format(time.TimeOnly)+"  "+table.ShortenWords(e.Text, columns-len(time.TimeOnly)-table.Gap))
	}
	return lines
}

func (a topActivity) waiterLines(columns int) []string {
	t := table.New("WAITING FOR", "POSITION", "WAITED", "WAITER").Elastic(0, 3)
	for _, w := range a.waiters.Waiters {
		t.Add(w.Key, w.Position, activity.FormatMillis(w.WaitedMS), cmp.Or(w.Label, w.Addr))
	}
	return t.Lines(columns)
}

func (a topActivity) historyLines(columns int) []string {
	t := table.New("HISTORY", "END", "DURATION", "HOLDER", "ENDED").Elastic(0, 3, 4)
	for _, item := range a.history.Items() {
		if item.Gap != nil {
			t.Add("(gap)", item.Gap.To.Local().Format(time.TimeOnly), "-", "-", item.Gap.What())
			continue
		}
		held := "unknown"
		if item.DurationMS != nil {
			held = activity.FormatMillis(*item.DurationMS)
		}
		t.Add(item.Key, item.EndedAt.Local().Format(time.TimeOnly), held, cmp.Or(item.HolderLabel, item.HolderAddr), cmp.Or(item.ResultText(), item.Outcome()))
	}
	return t.Lines(columns)
}

// fitSections returns as much of the sections as fits in free rows, each after a blank line. They get their rows in
// turn, so that a small terminal shows the first row of several sections.
func fitSections(sections [][]string, free int) (lines []string) {
	rows := make([]int, len(sections))
	for range maxListed {
		for i, section := range sections {
			cost := 1
			if rows[i] == 0 {
				cost += 2 // the blank line and the heading
			}
			if rows[i] < len(section)-1 && cost <= free {
				rows[i]++
				free -= cost
			}
		}
	}
	for i, section := range sections {
		if rows[i] > 0 {
			lines = slices.Concat(lines, []string{""}, section[:1+rows[i]])
		}
	}
	return lines
}
