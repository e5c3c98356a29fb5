package operatorcmd

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/adminclient"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/connect"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/table"
	"github.com/holdfast-lock/holdfast/internal/adminapi"
)

func newTop(env *cli.Env) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "top",
		Short: "Show a live view of members, rates, clients, queues and locks",
		Long: `Show a live view of the cluster as reported by the leader: members; grants,
waits and acquires not granted per second; the most contended keys, the busiest
clients, recent events, waiters, the latest history and the locks held. A small
terminal shows only the first of these lists.
Press q to quit. If stdout is not a terminal, the view is printed once.

On a terminal, long keys and labels are shortened to fit, and values may be left
out; "holdfast locks" prints them in full.`,
		Args: cli.ExactArgs(),
	}
	o := connect.RetryFlags(env, cmd, 0)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		draw := func(ctx context.Context, w io.Writer, s size) error {
			var all adminapi.Overview
			var locks adminapi.LockList
			err := o.Retry(ctx, func() (err error) {
				if all, err = o.Overview(ctx); err == nil {
					locks, err = o.Locks(ctx, adminclient.Query{Limit: max(s.rows, 10)})
				}
				return err
			})
			if err != nil {
				return err
			}
			return drawTop(w, s, all, locks, readTopActivity(ctx, o))
		}
		if env.Terminal(env.Out) == nil {
			return draw(cmd.Context(), env.Out, size{rows: 60})
		}
		return live(cmd.Context(), env, draw)
	}
	return cmd
}

// drawTop draws one frame that fits in s. The summary and the members come first. The locks are entitled to half of
// the remaining rows, and also get those that the other sections do not use. If s.columns is 0, nothing is shortened.
func drawTop(out io.Writer, s size, all adminapi.Overview, locks adminapi.LockList, more topActivity) error {
	lines := summaryLines(all, s.columns)
	if more.restriction != "" {
		lines = append(lines, table.Wrap(more.restriction, s.columns)...)
	}
	if more.denied {
		lines = append(lines, table.Wrap("clients, waiters and history need the query permission", s.columns)...)
	}
	members := memberTable(all.Members)
	members.Drop("VOTER", "ADMIN", "VERSION")
	lines = slices.Concat(lines, []string{""}, members.Elastic(3, 0).Lines(s.columns))
	free := s.rows - len(lines)
	free -= min(1+len(lockLines(locks, size{columns: s.columns})), (free+1)/2)
	lines = slices.Concat(lines, fitSections(more.sections(all, s.columns), free), []string{""})
	return cli.WriteLines(out, append(lines, lockLines(locks, size{s.columns, max(s.rows-len(lines), 1)})...))
}

func summaryLines(all adminapi.Overview, columns int) []string {
	st := all.Status
	lines := table.Wrap(fmt.Sprintf("%s: %s. %s", st.Cluster, all.Health.Title, all.Health.Text), columns)
	if st.Node != st.Leader.Node {
		held := fmt.Sprintf("%d held", st.Grants)
		if st.Replaying {
			held = "log not replayed"
		}
		return slices.Concat(lines,
			table.Wrap(fmt.Sprintf("%s   clock %s   reported by %s", held, st.ClockText(), st.Node), columns),
			table.Wrap(onlyLeader(st.Leader.Node, "waiters"), columns))
	}
	lines = append(lines, table.Wrap(fmt.Sprintf("%d held   %d waiting   %d watching   %d sessions   clock %s   reported by %s",
		st.Grants, st.Waiters, st.Watchers, st.Sessions, st.ClockText(), st.Node), columns)...)
	width := min(max(cmp.Or(columns, 80)-29, 10), 60)
	return append(lines,
		fmt.Sprintf("grants/s      %7d  %s", last(all.Rates.Grants), sparkline(all.Rates.Grants, width)),
		fmt.Sprintf("waits/s       %7d  %s", last(all.Rates.Waits), sparkline(all.Rates.Waits, width)),
		fmt.Sprintf("not granted/s %7d  %s", last(all.Rates.Failed), sparkline(all.Rates.Failed, width)),
	)
}

func last(list []uint64) uint64 {
	if len(list) == 0 {
		return 0
	}
	return list[len(list)-1]
}

// sparkline draws the latest counts, one character each.
func sparkline(counts []uint64, width int) string {
	const levels = "▁▂▃▄▅▆▇█"
	steps := []rune(levels)
	counts = counts[max(0, len(counts)-width):]
	if len(counts) == 0 {
		return ""
	}
	peak := max(slices.Max(counts), 1)
	var b strings.Builder
	for _, n := range counts {
		b.WriteRune(steps[int(n*uint64(len(steps)-1)/peak)])
	}
	return b.String()
}
