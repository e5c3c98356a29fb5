package operatorcmd

import (
	"strings"

	"github.com/spf13/cobra"

	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/adminclient"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/table"
	"github.com/holdfast-lock/holdfast/internal/monitor/activity"
)

func newClients(env *cli.Env) *cobra.Command {
	q := adminclient.Query{Limit: 100}
	cmd := &cobra.Command{
		Use:   "clients",
		Short: "List the clients and their request rates, busiest first",
		Long: `List the leader's clients by label, identity and address, busiest first.

The columns that end in /S are replies per second over the last 5 to 10 seconds;
a column is omitted if no client has that outcome. TOTAL counts all replies since
the client was first listed, and FAILED the acquires among them that were
answered Timeout or Busy. GRANTS, WAITERS and SESSIONS are what it has now.

A client stays listed for 10 minutes after its last session. A label usually
names one process, so use --by to find a host or an identity that starts many.`,
		Args: cli.ExactArgs(),
	}
	t := env.Flags(cmd)
	t.Choice(&q.By, "by", "Add up the clients that have this in common", "label", "identity", "address")
	t.Int(&q.Limit, "limit", "Maximum number of clients to show, 1 to 1000")
	return listing(env, cmd, &q, adminclient.PageRows, (*adminclient.Client).Clients, func(list activity.ClientList) (lines, notes []string) {
		return append(clientTable(list.Clients, q.By).Lines(0), moreLines(list.Truncated, list.Total-len(list.Clients))...), nil
	})
}

func clientTable(clients []activity.Client, by string) *table.Table {
	t := table.New("LABEL", "IDENTITY", "ADDRESS", "GRANTED/S", "TIMEOUT/S", "BUSY/S",
		"RELEASED/S", "RENEWED/S", "NOT-HELD/S", "READ/S", "REFUSED/S", "MOVED/S",
		"TOTAL", "FAILED", "GRANTS", "WAITERS", "SESSIONS")
	rate := activity.FormatRate
	for _, c := range clients {
		r := c.Rates
		t.Add(c.Label, c.Identity, c.Addr, rate(r.Granted), rate(r.Timeout), rate(r.Busy),
			rate(r.Released), rate(r.Renewed), rate(r.NotHeld), rate(r.Read), rate(r.Refused), rate(r.Moved),
			c.Totals.All(), c.Totals.Failed(), c.Grants, c.Waiters, c.Sessions)
	}
	t.DropIfAll(rate(0), "RELEASED/S", "RENEWED/S", "NOT-HELD/S", "READ/S", "REFUSED/S", "MOVED/S")
	for _, title := range []string{"LABEL", "IDENTITY", "ADDRESS"} {
		if by != "" && !strings.EqualFold(by, title) {
			t.Drop(title)
		}
	}
	return t
}
