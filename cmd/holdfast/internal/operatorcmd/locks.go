package operatorcmd

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"math"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/adminclient"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/connect"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/exit"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/table"
	"github.com/holdfast-lock/holdfast/internal/adminapi"
	"github.com/holdfast-lock/holdfast/internal/escape"
	"github.com/holdfast-lock/holdfast/internal/monitor/holds"
)

func newLocks(env *cli.Env) *cobra.Command {
	q := adminclient.Query{Limit: 100}
	watch := false
	cmd := &cobra.Command{
		Use:   "locks",
		Short: "List the locks that are held",
		Long: `List the locks that are held, sorted by key, as reported by the leader. If there
is no leader, another node reports its own state, without waiter counts. A node
that has had no leader since its start does not know the locks, and is not used.

A key with several holders has a row for each, oldest first; WAITERS is the
length of the key's queue. The columns MODE (limit or shared, slot, released) and
VALUE appear if a listed lock has one. A released lock keeps its key taken for
the REMAINING time.

A terminal also shows AGE, the time since the grant (">=" marks a lower bound),
and IDENTITY if a holder has authenticated. Elsewhere, use -o json for these.

With --watch, the table is refreshed on a terminal. If stdout is not a terminal,
or with -o json, one line is printed for each lock that is acquired ("held"),
starts a delayed release ("released") or ends ("over"). The cluster is polled
once a second, so locks held for less time may be missed.`,
		Args: cli.ExactArgs(),
	}
	o := connect.RetryFlags(env, cmd, 0)
	t := env.Flags(cmd)
	t.String(&q.Prefix, "prefix", "text", "Show only keys with this prefix")
	t.Int(&q.Limit, "limit", "Maximum number of locks to show, 1 to 10000")
	t.Bool(&watch, "watch", "Keep watching until interrupted")
	out := cli.OutputFlag(env, cmd)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if q.Limit < 1 || q.Limit > 10_000 {
			return exit.Usagef("--limit is %d: use 1 to 10000", q.Limit)
		}
		fetch := func(ctx context.Context) (list adminapi.LockList, err error) {
			err = o.Retry(ctx, func() error { list, err = o.Locks(ctx, q); return err })
			return list, err
		}
		if watch && !out.JSON() && env.Terminal(env.Out) != nil {
			return live(cmd.Context(), env, func(ctx context.Context, w io.Writer, s size) error {
				list, err := fetch(ctx)
				if err != nil {
					return err
				}
				var note []string
				if text := lockRestriction(ctx, o, q.Prefix); text != "" {
					note = table.Wrap(text, s.columns)
					s.rows = max(s.rows-len(note), 1)
				}
				return cli.WriteLines(w, append(note, lockLines(list, s)...))
			})
		}
		if watch {
			ctx, stop := cli.Interruptible(cmd.Context())
			defer stop()
			warnIf(env, lockRestriction(ctx, o, q.Prefix))
			return followLocks(ctx, out, fetch)
		}
		list, err := fetch(cmd.Context())
		if err != nil {
			return err
		}
		warnIf(env, lockRestriction(cmd.Context(), o, q.Prefix))
		var s size
		if cli.IsTerminal(env.Out) {
			s.columns = math.MaxInt // every column, in full
		}
		return out.Print(list, lockLines(list, s)...)
	}
	return cmd
}

// lockLines renders list as a table that fits in s, shortening keys and holders and omitting the last
// locks as needed. A dimension of 0 means no limit.
func lockLines(list adminapi.LockList, s size) []string {
	var notes []string
	if list.Stale {
		notes = table.Wrap(fmt.Sprintf("reported by %s, which is not the leader; may be stale", list.Node), s.columns)
	}
	capacity := len(list.Locks) + 1
	if s.rows > 0 {
		capacity = s.rows - 1 - len(notes)
	}
	if list.Truncated || len(list.Locks) > capacity {
		list.Locks = list.Locks[:min(len(list.Locks), max(capacity-1, 1))]
		if more := list.Total - len(list.Locks); more > 0 {
			notes = append([]string{fmt.Sprintf("... %d more", more)}, notes...)
		}
	}
	return append(lockTable(list.Locks, s.columns).Lines(s.columns), notes...)
}

// lockTable returns the most detailed table that fits in columns. Holders' addresses are the first thing to
// go. Identities make way for values, which go if not even a shortened one would fit. Identities and ages go if
// shortening is not enough. If columns is 0, the table is for a script, which may rely on which column is the last.
func lockTable(locks []adminapi.Lock, columns int) *table.Table {
	const keyColumn, holderColumn = 0, 4
	var omitted []string
	if columns == 0 {
		omitted = []string{"AGE", "IDENTITY"}
	}
	build := func(holder func(adminapi.Lock) string, valueWidth int) *table.Table {
		t := table.New("KEY", "TOKEN", "REMAINING", "WAITERS", "HOLDER", "MODE", "VALUE", "AGE", "IDENTITY")
		t.Elastic(holderColumn, keyColumn)
		for _, l := range locks {
			waiters := ""
			if l.Waiters != nil {
				waiters = fmt.Sprint(*l.Waiters)
			}
			if l.ValueHidden {
				l.Value = "(needs the query permission)"
			}
			t.Add(l.Key, l.Token, l.Left(), waiters, holder(l), l.Mode(), table.Shorten(escape.Text(l.Value), valueWidth),
				holds.FormatAge(l.AgeMS, l.AgeExact), l.HolderIdentity)
		}
		t.DropIfAll("", "MODE", "VALUE", "AGE", "IDENTITY")
		t.Drop(omitted...)
		if valueWidth < table.MinElastic {
			t.Drop("VALUE")
		}
		return t
	}
	if t := build(holder, math.MaxInt); columns == 0 || t.Width() <= columns {
		return t
	}
	label := func(l adminapi.Lock) string { return cmp.Or(l.HolderLabel, l.HolderAddr) }
	hasValue := func(l adminapi.Lock) bool { return l.Value != "" || l.ValueHidden }
	if slices.ContainsFunc(locks, hasValue) && build(label, math.MaxInt).Width() > columns {
		omitted = []string{"IDENTITY"}
	}
	t := build(label, columns-build(label, 0).Width()-table.Gap)
	overflows := func(line string) bool { return table.Shorten(line, columns) != line }
	for _, name := range []string{"IDENTITY", "AGE"} {
		if slices.ContainsFunc(t.Lines(columns), overflows) {
			t.Drop(name)
		}
	}
	return t
}

// lockEvent is one line of a watch.
type lockEvent struct {
	At    time.Time     `json:"at"`
	Event string        `json:"event"` // held, released or over
	Lock  adminapi.Lock `json:"lock"`
}

// followLocks prints a line for each lock that is acquired or ends, until ctx is cancelled or no node
// responds.
func followLocks(ctx context.Context, out *cli.Output, fetch func(context.Context) (adminapi.LockList, error)) error {
	emit := func(event string, l adminapi.Lock) error {
		e := lockEvent{time.Now().UTC(), event, l}
		return out.Streamf(e, "%s %s %s %s", e.At.Format(time.RFC3339), event, escape.Text(l.Key), describeGrant(l))
	}
	known := map[string]adminapi.Lock{} // by token
	seen := uint64(0)                   // highest applied index of any list so far
	warned := false                     // that the list is truncated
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
				out.Warnf("watching only the first %d of %d locks; see --prefix and --limit", len(list.Locks), list.Total)
			}
			if known, err = emitChanges(known, list, emit); err != nil {
				return err
			}
		}
		if !cli.Sleep(ctx, refreshInterval) {
			return nil
		}
	}
}

// emitChanges emits an event for each lock that ended, was acquired or was released with a delay since
// known, and returns the locks held now.
func emitChanges(known map[string]adminapi.Lock, list adminapi.LockList, emit func(event string, l adminapi.Lock) error) (map[string]adminapi.Lock, error) {
	now := make(map[string]adminapi.Lock, len(list.Locks))
	for _, l := range list.Locks {
		now[l.Token] = l
	}
	for token, l := range known {
		if _, held := now[token]; held {
			continue
		}
		if list.Truncated && listedAfter(l, list.Locks[len(list.Locks)-1]) {
			now[token] = l
			continue
		}
		if err := emit("over", l); err != nil {
			return nil, err
		}
	}
	for _, l := range list.Locks {
		if before, old := known[l.Token]; old && before.Released == l.Released {
			continue
		}
		event := "held"
		if l.Released {
			event = "released"
		}
		if err := emit(event, l); err != nil {
			return nil, err
		}
	}
	return now, nil
}

// listedAfter reports whether a follows b in a lock list, which is sorted by key and then by token.
func listedAfter(a, b adminapi.Lock) bool {
	return cmp.Or(cmp.Compare(a.Key, b.Key), cmp.Compare(len(a.Token), len(b.Token)), cmp.Compare(a.Token, b.Token)) > 0
}

// describeGrant formats everything about a grant except its key and its lease.
func describeGrant(l adminapi.Lock) string {
	text := fmt.Sprintf("token %s, %s", l.Token, holder(l))
	if mode := l.Mode(); mode != "" {
		text += ", " + mode
	}
	if l.Value != "" {
		text += ", value " + escape.Text(l.Value)
	}
	return text
}
