package operatorcmd

import (
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/adminclient"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/exit"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/table"
	"github.com/holdfast-lock/holdfast/internal/history"
	"github.com/holdfast-lock/holdfast/internal/monitor/activity"
)

func newHistory(env *cli.Env) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "history [KEY]",
		Short: "Show who held a lock, and how each grant ended",
		Long: `Show the grants that have ended, newest first: who held each, from when, for how
long, and whether it was released, expired, or broken and by whom. For a KEY, a
prefix or a period, current holders come first, as "still held". Times are local.

RESULT says how a job of "holdfast lock" has ended. Skips and the markers of --once
are shown only with --all.

--since and --until select the grants that were held at some time in that period.
Each takes a duration before now (90m, 2d), a time of day (03:15), today or
yesterday with an optional time of day, or a date such as "2026-01-31 03:15" or
2026-01-31T03:15:00Z. A day without a time means its beginning. If a local time
occurs twice, as when summer time ends, --since takes the earlier one and --until
the later. A time of day that has not come yet is yesterday's for --since. For
--until it is today's, unless --since is an earlier time of yesterday.

Every node keeps its own history, within --history-bytes, and the leader's is
shown. A line that starts with "gap:" marks a period for which that node has no
records. Another node may have them: see --node.`,
		Example: `  holdfast history nightly-report --since yesterday
  holdfast history --prefix jobs/ --ended expired --since 03:00 --until 04:00`,
		Args: cli.RangeArgs(0, "KEY"),
	}
	q := adminclient.Query{Limit: 100}
	since := ""
	until := ""
	all := false
	t := env.Flags(cmd)
	t.String(&q.Prefix, "prefix", "text", "Show only keys with this prefix")
	t.String(&since, "since", "time", "Show only grants that were held at or after this time")
	t.String(&until, "until", "time", "Show only grants that were held at or before this time")
	t.Choice(&q.Ended, "ended", "Show only grants that ended this way", history.Endings...)
	t.Bool(&all, "all", "Also show skips and the markers of --once")
	t.Int(&q.Limit, "limit", "Maximum number of ended grants to show, 1 to 100000")
	t.String(&q.Before, "before", "cursor", "Continue where an earlier call reached its --limit")
	t.String(&q.Node, "node", "name", "Show this member's history instead of the leader's")
	cmd.Args = cobra.MatchAll(cmd.Args, func(*cobra.Command, []string) error {
		q.RunsOnly = !all
		return setPeriod(&q, since, until, time.Now())
	})
	return listing(env, cmd, &q, maxListRows, (*adminclient.Client).History, func(list history.List) (lines, notes []string) {
		if period := history.DescribePeriod(q.Since, q.Until, time.Local); period != "" {
			notes = append(notes, "showing grants held "+period)
		}
		if len(list.Rows)+len(list.Held) == 0 {
			notes = append(notes, noMatch("grants", q)...)
		}
		return historyLines(list), append(notes, historyNotes(list, q.Node)...)
	})
}

// setPeriod validates the flags that select a period, and adds it to q.
func setPeriod(q *adminclient.Query, since, until string, now time.Time) (err error) {
	if q.Since, err = history.ParseSince(since, now); err != nil {
		return exit.Usagef("--since: %v", err)
	}
	if q.Until, err = history.ParseUntil(until, q.Since, now); err != nil {
		return exit.Usagef("--until: %v", err)
	}
	if !q.Until.IsZero() && q.Since.After(q.Until) {
		return exit.Usagef("--since (%s) is later than --until (%s)", localTime(q.Since), localTime(q.Until))
	}
	if _, err := history.ParseCursor(q.Before); err != nil && q.Before != "" {
		return exit.Usagef("--before is %q: use the cursor that an earlier call printed, or --until for a time", q.Before)
	}
	return nil
}

// historyNotes says what a table of the history does not show.
func historyNotes(list history.List, node string) (notes []string) {
	if list.Stale && node == "" {
		notes = append(notes, fmt.Sprintf("reported by %s, which is not the leader; the latest grants may be missing", list.Node))
	}
	// All nodes run out of space for one kind of row at about the same time.
	if slices.ContainsFunc(list.Gaps, func(g history.Gap) bool { return g.From != nil || len(g.Missing) > 1 }) {
		notes = append(notes, fmt.Sprintf("the gaps are in the history of %s; another node may have these records (--node)", list.Node))
	}
	if list.MoreHeld > 0 {
		notes = append(notes, fmt.Sprintf("there are newer grants that are still held (%d): holdfast locks lists them", list.MoreHeld))
	}
	if list.Next != "" {
		older := "there are older grants"
		if list.MoreRows > 0 {
			older = fmt.Sprintf("%s (%d)", older, list.MoreRows)
		}
		notes = append(notes, fmt.Sprintf("%s: raise --limit, or continue with --before %s", older, list.Next))
	}
	return notes
}

// historyLines renders a history as a table with a line for each gap.
func historyLines(list history.List) []string {
	t := table.New("KEY", "TOKEN", "HOLDER", "MODE", "START", "DURATION", "ENDED", "RESULT")
	rows := 0
	add := func(g history.Grant, outcome, result string) {
		rows++
		start := "unknown"
		held := "unknown"
		if g.StartedAt != nil && g.DurationMS != nil {
			start = localTime(*g.StartedAt)
			held = activity.FormatMillis(*g.DurationMS)
		}
		t.Add(g.Key, g.Token, clientName(g.HolderLabel, g.HolderIdentity, g.HolderAddr), g.ModeText(), start, held, outcome, result)
	}
	for _, g := range list.Held {
		if g.Delayed {
			add(g, "ended, but its delay still blocks the key", "")
		} else {
			add(g, "still held", "")
		}
	}
	gaps := map[int][]string{} // by the line that they follow
	for _, item := range list.Items() {
		switch gap := item.Gap; {
		case gap == nil && item.StartedAt == nil:
			add(item.Grant, item.Outcome()+" at "+localTime(item.EndedAt), item.ResultText())
		case gap == nil:
			add(item.Grant, item.Outcome(), item.ResultText())
		case gap.From == nil:
			gaps[rows] = append(gaps[rows], fmt.Sprintf("gap: %s before %s", gap.What(), localTime(gap.To)))
		default:
			gaps[rows] = append(gaps[rows], fmt.Sprintf("gap: %s from %s to %s", gap.What(), localTime(*gap.From), localTime(gap.To)))
		}
	}
	t.DropIfAll("", "RESULT")

	var lines []string
	for i, line := range t.Lines(0) {
		lines = append(append(lines, line), gaps[i]...)
	}
	return lines
}
