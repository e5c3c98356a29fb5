package command

import (
	"cmp"
	"context"
	"fmt"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/holdfast-lock/holdfast/client"
	"github.com/holdfast-lock/holdfast/internal/escape"
)

func (a *app) newQuery() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "query KEY",
		GroupID: "lock",
		Short:   "Show who holds a key, and for how long",
		Long: `Show the key's holders, oldest first, with their labels and values, and the
number of waiters. The exit code is 1 if the key is free.

The state "released" is a delayed release: the token no longer works, but the
key stays taken for the remaining time. Columns that are empty for every holder
are left out, so use -o json in scripts.`,
		Args: exactArgs("KEY"),
	}
	endpoints, shared := a.endpointsFlag(cmd)
	out := a.outputFlag(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if err := a.load(shared); err != nil {
			return err
		}
		return a.withClient(cmd.Context(), *endpoints, func(ctx context.Context, cl *client.Client) error {
			holders, err := fetchHolders(ctx, cl, args[0])
			if err != nil {
				return err
			}
			if len(holders.List) == 0 {
				a.code = ExitNotHeld
			}
			return a.printState(*out, args[0], holders)
		})
	}
	return cmd
}

func (a *app) printState(out, key string, holders client.Holders) error {
	info, columns := newKeyInfo(key, holders), a.columns()
	return a.print(out, info, func() error { return writeLines(a.Out, stateLines(info, columns)) })
}

// stateLines renders the state for a terminal with that many columns, or 0 for no limit. If the table is too
// wide, each holder's label and value go below its row: shortened, an address would be useless.
func stateLines(info keyInfo, columns int) []string {
	if t := stateTable(info, true); t.fits(columns) || !info.Held {
		return t.lines(columns)
	}
	rows := stateTable(info, false).lines(columns)
	lines := []string{rows[0]}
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
func stateTable(info keyInfo, withText bool) *textTable {
	var slots, labels, values bool
	for _, h := range info.Holders {
		slots, labels, values = slots || h.Limit != 1, labels || h.Label != "", values || h.Value != ""
	}
	t := &textTable{elastic: []int{0}}
	add := func(cells []string, slot, limit, label, value string) {
		if slots {
			cells = append(cells, slot, limit)
		}
		if labels && withText {
			cells = append(cells, cmp.Or(label, "-"))
		}
		if values && withText {
			cells = append(cells, cmp.Or(value, "-"))
		}
		t.add(cells...)
	}
	add([]string{"KEY", "STATE", "TOKEN", "REMAINING", "WAITERS"}, "SLOT", "LIMIT", "LABEL", "VALUE")
	waiters := strconv.Itoa(info.Waiters)
	if !info.Held {
		t.add(info.Key, "free", "-", "-", waiters)
	}
	for _, h := range info.Holders {
		state, limit := "held", strconv.Itoa(h.Limit)
		if h.Released {
			state = "released"
		}
		if h.Shared {
			limit = "shared"
		}
		remaining := fmt.Sprintf("%.1fs", float64(h.RemainingMS)/1000)
		add([]string{info.Key, state, h.Token, remaining, waiters}, strconv.Itoa(h.Slot), limit, h.Label, h.Value)
	}
	return t
}
