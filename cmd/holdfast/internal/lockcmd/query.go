package lockcmd

import (
	"context"
	"fmt"
	"slices"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/holdfast-lock/holdfast/client"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/connect"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/exit"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/table"
	"github.com/holdfast-lock/holdfast/internal/escape"
	"github.com/holdfast-lock/holdfast/internal/monitor/holds"
)

func newQuery(env *cli.Env) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "query KEY",
		Short: "Show who holds a key, and for how long",
		Long: `Show the key's holders, oldest first, with their labels and values, and the
number of waiters. The exit code is 1 if the key is free.

On a terminal, AGE is the time since the grant; ">=" marks a lower bound.

The state "released" is a delayed release: the token no longer works, but the
key stays taken for the remaining time. Columns that are empty for every holder
are left out, so use -o json in scripts.`,
		Args: cli.ExactArgs("KEY"),
	}

	dialer := connect.ClientFlags(env, cmd)
	out := cli.OutputFlag(env, cmd)

	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		return dialer.With(cmd.Context(), func(ctx context.Context, cl *client.Client) error {
			holders, err := cl.Holders(ctx, args[0])
			if err != nil {
				return err
			}
			if err := printState(out, args[0], holders); err != nil {
				return err
			}
			if len(holders.List) == 0 {
				return &exit.Error{Code: exit.NotHeld}
			}
			return nil
		})
	}
	return cmd
}

func printState(out *cli.Output, key string, holders client.Holders) error {
	info := newKeyInfo(key, holders)
	return out.Print(info, stateLines(info, out.Columns())...)
}

// stateLines renders the state for a terminal with that many columns, or 0 for a script. If the table is too
// wide, each holder's label and value go below its row: shortened, an address would be useless.
func stateLines(info keyInfo, columns int) []string {
	t := stateTable(info)
	forScript := columns == 0
	if forScript {
		t.Drop("AGE") // scripts may rely on which column is the last
	}
	if forScript || t.Width() <= columns || !info.Held {
		return t.Lines(columns)
	}

	t.Drop("LABEL", "VALUE")
	rows := t.Lines(columns)
	lines := []string{rows[0]} // the heading
	for i, h := range info.Holders {
		lines = append(lines, rows[i+1])
		if h.Label != "" {
			lines = append(lines, "  label: "+escape.Text(h.Label))
		}
		if h.Value != "" {
			lines = append(lines, "  value: "+escape.Text(h.Value))
		}
	}
	return lines
}

// stateTable has one row per holder. Scripts rely on the positions of the first five columns.
func stateTable(info keyInfo) *table.Table {
	t := table.New("KEY", "STATE", "TOKEN", "REMAINING", "WAITERS", "SLOT", "LIMIT", "LABEL", "VALUE", "AGE").Elastic(0)
	if !info.Held {
		t.Add(info.Key, "free", "-", "-", info.Waiters)
	}
	for _, h := range info.Holders {
		state := "held"
		limit := strconv.Itoa(h.Limit)
		if h.Released {
			state = "released"
		}
		if h.Shared {
			limit = "shared"
		}
		age := holds.FormatAge(h.AgeMS, h.AgeExact)
		remaining := fmt.Sprintf("%.1fs", float64(h.RemainingMS)/1000)
		t.Add(info.Key, state, h.Token, remaining, info.Waiters, h.Slot, limit, h.Label, h.Value, age)
	}

	allExclusive := !slices.ContainsFunc(info.Holders, func(h holderInfo) bool { return h.Limit != 1 })
	if allExclusive {
		t.Drop("SLOT", "LIMIT")
	}
	t.DropIfAll("", "LABEL", "VALUE", "AGE")
	return t
}
