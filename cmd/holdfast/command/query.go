package command

import (
	"cmp"
	"context"
	"fmt"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/holdfast-lock/holdfast/client"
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
	info := newKeyInfo(key, holders)
	return a.print(out, info, func() error { return writeLines(a.Out, stateTable(info).lines(0)) })
}

// stateTable has one row per holder. Scripts rely on the positions of the first five columns.
func stateTable(info keyInfo) *textTable {
	var slots, labels, values bool
	for _, h := range info.Holders {
		slots, labels, values = slots || h.Limit != 1, labels || h.Label != "", values || h.Value != ""
	}
	t := new(textTable)
	add := func(cells []string, slot, limit, label, value string) {
		if slots {
			cells = append(cells, slot, limit)
		}
		if labels {
			cells = append(cells, cmp.Or(label, "-"))
		}
		if values {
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
