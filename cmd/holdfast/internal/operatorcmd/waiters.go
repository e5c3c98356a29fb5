package operatorcmd

import (
	"github.com/spf13/cobra"

	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/adminclient"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/table"
	"github.com/holdfast-lock/holdfast/internal/monitor/activity"
)

func newWaiters(env *cli.Env) *cobra.Command {
	q := adminclient.Query{Limit: 100}
	cmd := &cobra.Command{
		Use:   "waiters [KEY]",
		Short: "List who is waiting for a lock, in queue order",
		Long: `List the acquires that wait for a lock, by key and then in queue order. POSITION 1
is granted next. TIMEOUT is the time until the request gives up. Times are local.

Only the leader has queues, so the command fails if there is no leader.`,
		Args: cli.RangeArgs(0, "KEY"),
	}
	t := env.Flags(cmd)
	t.String(&q.Prefix, "prefix", "text", "Show only keys with this prefix")
	t.Int(&q.Limit, "limit", "Maximum number of waiters to show, 1 to 100000")
	return listing(env, cmd, &q, maxListRows, (*adminclient.Client).Waiters, func(list activity.WaiterList) (lines, notes []string) {
		lines, notes = waiterReport(list)
		if len(list.Waiters) == 0 {
			notes = append(notes, noMatch("waiters", q)...)
		}
		return lines, notes
	})
}

func waiterReport(list activity.WaiterList) (lines, notes []string) {
	t := table.New("KEY", "POSITION", "WAITER", "MODE", "SINCE", "WAITED", "TIMEOUT")
	for _, w := range list.Waiters {
		t.Add(w.Key, w.Position, clientName(w.Label, w.Identity, w.Addr), activity.DescribeMode(w.Mode, w.Limit),
			localTime(w.Since), activity.FormatMillis(w.WaitedMS), activity.FormatMillis(w.TimeoutMS))
	}
	return append(t.Lines(0), moreLines(list.Truncated, list.Total-len(list.Waiters))...), nil
}
