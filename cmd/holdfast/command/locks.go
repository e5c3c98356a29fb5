package command

import (
	"context"
	"fmt"
	"io"
	"net/url"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"

	"github.com/holdfast-lock/holdfast/cluster/admin"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/settings"
)

func (a *app) newLocks() *cobra.Command {
	prefix, limit, watch := "", 100, false
	cmd := &cobra.Command{
		Use:     "locks",
		GroupID: "cluster",
		Short:   "List the locks that are held",
		Long: `List the locks that are held, sorted by key, as reported by the leader. If there
is no leader, another node reports its own state, without waiter counts.

With --watch, the table is refreshed on a terminal. If stdout is not a terminal,
or with -o json, one line is printed for each lock that is acquired or ends. The
cluster is polled once a second, so locks held for less time may be missed.`,
		Args: exactArgs(),
	}
	o, shared := a.adminFlags(cmd)
	t := settings.NewLocal()
	t.String(&prefix, "prefix", "text", "Show only keys with this prefix")
	t.Int(&limit, "limit", "Maximum number of locks to show, 1 to 10000")
	t.Bool(&watch, "watch", "Keep watching until interrupted")
	a.bind(cmd, t)
	out := a.outputFlag(cmd)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if err := a.loadAdmins(shared, &o.admins); err != nil {
			return err
		}
		if limit < 1 || limit > 10_000 {
			return usagef("--limit is %d: use 1 to 10000", limit)
		}
		fetch := func(ctx context.Context) (list admin.LockList, err error) {
			return list, o.read(ctx, fmt.Sprintf("/v1/locks?limit=%d&prefix=%s", limit, url.QueryEscape(prefix)), &list)
		}
		if watch && *out == outputTable && a.terminal() != nil {
			return a.live(cmd.Context(), func(ctx context.Context, w io.Writer, s size) error {
				list, err := fetch(ctx)
				if err != nil {
					return err
				}
				return lockTable(w, fitRows(list, s.rows))
			})
		}
		if watch {
			return a.followLocks(cmd.Context(), *out, fetch)
		}
		list, err := fetch(cmd.Context())
		if err != nil {
			return err
		}
		return a.print(*out, list, func() error { return lockTable(a.Out, list) })
	}
	return cmd
}

// fitRows truncates list so that lockTable, with its header and footers, fits in rows lines.
func fitRows(list admin.LockList, rows int) admin.LockList {
	if capacity := max(rows-3, 1); len(list.Locks) > capacity {
		list.Locks, list.Truncated = list.Locks[:capacity], true
	}
	return list
}

func lockTable(out io.Writer, list admin.LockList) error {
	w := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, "KEY\tTOKEN\tREMAINING\tWAITERS\tHOLDER")
	for _, l := range list.Locks {
		waiters := "-"
		if l.Waiters != nil {
			waiters = fmt.Sprint(*l.Waiters)
		}
		fmt.Fprintf(w, "%s\t%s\t%s\t%s\t%s\n", admin.Visible(l.Key), l.Token, l.Left(), waiters, holder(l))
	}
	if list.Truncated {
		fmt.Fprintf(w, "... %d more\n", list.Total-len(list.Locks))
	}
	if list.Stale {
		fmt.Fprintf(w, "reported by %s, which is not the leader; may be stale\n", list.Node)
	}
	return w.Flush()
}

// lockEvent is one line of a watch.
type lockEvent struct {
	At    time.Time  `json:"at"`
	Event string     `json:"event"` // held or over
	Lock  admin.Lock `json:"lock"`
}

// followLocks prints a line for each lock that is acquired or ends, until ctx is cancelled or no node
// responds.
func (a *app) followLocks(ctx context.Context, out string, fetch func(context.Context) (admin.LockList, error)) error {
	ctx, stop := interruptible(ctx)
	defer stop()
	emit := func(event string, l admin.Lock) error {
		e := lockEvent{time.Now().UTC(), event, l}
		if out == outputJSON {
			return a.jsonEncoder().Encode(e)
		}
		_, err := fmt.Fprintf(a.Out, "%s %s %s token %s, %s\n", e.At.Format(time.RFC3339), event, admin.Visible(l.Key), l.Token, holder(l))
		return err
	}
	known := map[string]admin.Lock{} // by token
	seen := uint64(0)                // highest applied index of any list so far
	warned := false                  // that the list is truncated
	for {
		list, err := fetch(ctx)
		if ctx.Err() != nil {
			return nil
		}
		if err != nil {
			return err
		}
		if !list.Stale || list.AppliedIndex >= seen { // skip a follower that is behind an earlier response
			seen = max(seen, list.AppliedIndex)
			if list.Truncated && !warned {
				warned = true
				fmt.Fprintf(a.Err, "holdfast: watching only the first %d of %d locks; see --prefix and --limit\n", len(list.Locks), list.Total)
			}
			if known, err = emitChanges(known, list, emit); err != nil {
				return err
			}
		}
		select {
		case <-ctx.Done():
			return nil
		case <-time.After(refreshInterval):
		}
	}
}

// emitChanges emits an event for each lock that ended or was acquired since known, and returns the
// locks held now.
func emitChanges(known map[string]admin.Lock, list admin.LockList, emit func(event string, l admin.Lock) error) (map[string]admin.Lock, error) {
	now := make(map[string]admin.Lock, len(list.Locks))
	for _, l := range list.Locks {
		now[l.Token] = l
	}
	for token, l := range known {
		if _, held := now[token]; held {
			continue
		}
		if list.Truncated && l.Key > list.Locks[len(list.Locks)-1].Key {
			now[token] = l
			continue
		}
		if err := emit("over", l); err != nil {
			return nil, err
		}
	}
	for _, l := range list.Locks {
		if _, old := known[l.Token]; !old {
			if err := emit("held", l); err != nil {
				return nil, err
			}
		}
	}
	return now, nil
}
