package operatorcmd

import (
	"github.com/spf13/cobra"

	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/adminclient"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/table"
	"github.com/holdfast-lock/holdfast/internal/monitor/activity"
)

func newContention(env *cli.Env) *cobra.Command {
	q := adminclient.Query{Limit: 20}
	cmd := &cobra.Command{
		Use:   "contention",
		Short: "List the most contended keys",
		Long: `List the most contended keys. WAITERS is the length of the queue. NOT-GRANTED
counts the acquires that were answered Timeout or Busy in the last 5 minutes. WAITED
adds up the waits that ended in that time and those that are in progress.

Keys are ranked by the sum of WAITERS, NOT-GRANTED and WAITED in seconds.
With more than 1024 contended keys in a minute, the figures are lower bounds.`,
		Args: cli.ExactArgs(),
	}
	t := env.Flags(cmd)
	t.String(&q.Prefix, "prefix", "text", "Show only keys with this prefix")
	t.Int(&q.Limit, "limit", "Maximum number of keys to show, 1 to 1000")
	return listing(env, cmd, &q, adminclient.PageRows, (*adminclient.Client).Contention, func(list activity.ContentionList) (lines, notes []string) {
		return contentionTable("KEY", list.Keys).Lines(0), nil
	})
}

func contentionTable(title string, keys []activity.ContendedKey) *table.Table {
	t := table.New(title, "WAITERS", "NOT-GRANTED", "WAITED").Elastic(0)
	for _, k := range keys {
		t.Add(k.Key, k.Waiters, k.Failed, activity.FormatMillis(k.WaitedMS))
	}
	return t
}
