package datacmd

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/holdfast-lock/holdfast/cluster"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/exit"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/table"
	"github.com/holdfast-lock/holdfast/internal/plural"
)

// inspection is what "holdfast inspect" prints.
type inspection struct {
	Node        string            `json:"node"`
	Incarnation string            `json:"incarnation"`
	Cluster     string            `json:"cluster"`
	ClusterID   string            `json:"cluster_id"`
	Term        uint64            `json:"term"`
	LogStore    string            `json:"log_store"`
	First       uint64            `json:"first_index"`
	Last        uint64            `json:"last_index"`
	Snapshots   []snapshotSummary `json:"snapshots"`
	Problems    []string          `json:"problems"`
	Entries     []cluster.Record  `json:"entries"`
}

type snapshotSummary struct {
	ID        string   `json:"id"`
	Index     uint64   `json:"index"`
	Term      uint64   `json:"term"`
	Members   []string `json:"members"`
	Problem   string   `json:"problem"` // why the snapshot is unusable; empty if it is usable
	Locks     int      `json:"locks"`
	LastToken uint64   `json:"last_token,string"`

	LongestLeaseMS int64 `json:"longest_lease_ms"`
	PauseLeftMS    int64 `json:"pause_left_ms,omitempty"`
}

func newInspect(env *cli.Env) *cobra.Command {
	limit := 50
	key := ""
	cmd := &cobra.Command{
		Use:   "inspect DATA-DIR",
		Short: "Show a stopped node's log and snapshots",
		Long: `Print the log entries and snapshots in the data directory of a stopped node, or
in a copy of it. The directory is not modified. If parts of it cannot be read,
they are reported, the rest is still printed, and the exit code is 70. Damage
that affects only writes is not reported, so a node may refuse to start from a
directory that shows no problem here.

The log is replayed to show the outcome of each operation: which client was
granted a key, with which token, and which found it held. The outcome may be
missing for the oldest entries.`,
		Example: `  holdfast inspect /var/lib/holdfast --key nightly-report --entries 0`,
		Args:    cli.PathArgs("DATA-DIR"),
	}
	t := env.Flags(cmd)
	t.Int(&limit, "entries", "Number of most recent log entries to print; 0 = all")
	t.String(&key, "key", "text", "Show only operations on this key")
	out := cli.OutputFlag(env, cmd)
	cmd.RunE = func(_ *cobra.Command, args []string) error {
		d, err := cluster.OpenStopped(args[0])
		if err != nil {
			return exit.Errorf(exit.Failed, "%v", err)
		}
		defer d.Close()
		v := inspect(d, limit, key)
		var lines []string
		if !out.JSON() { // the log may be long
			lines = v.lines()
		}
		if err := out.Print(v, lines...); err != nil {
			return err
		}
		if len(v.Problems) > 0 {
			return exit.Errorf(exit.Failed, "%s: %s", args[0], plural.First(v.Problems, 10, "; "))
		}
		return nil
	}
	return cmd
}

func inspect(d *cluster.Stopped, limit int, key string) *inspection {
	v := &inspection{
		Node: d.NodeID, Incarnation: d.Incarnation, Cluster: d.ClusterName, ClusterID: d.ClusterID, Term: d.Term,
		LogStore: d.LogStore, First: d.First, Last: d.Last,
		Snapshots: []snapshotSummary{}, Problems: []string{}, Entries: []cluster.Record{},
	}
	for i := range d.Snapshots {
		s := &d.Snapshots[i]
		sum := snapshotSummary{ID: s.ID, Index: s.Index, Term: s.Term, Members: s.Members}
		if t := s.Table(); t != nil {
			sum.Locks = t.Len()
			sum.LastToken = t.LastToken()
			sum.LongestLeaseMS = t.LongestLease().Milliseconds()
			sum.PauseLeftMS = t.PauseLeft().Milliseconds()
		}
		if s.Problem != nil {
			sum.Problem = exit.OneLine(s.Problem)
			v.Problems = append(v.Problems, sum.Problem)
		}
		v.Snapshots = append(v.Snapshots, sum)
	}
	for _, err := range d.Problems {
		v.Problems = append(v.Problems, exit.OneLine(err))
	}
	for r := range d.Records {
		if r.Problem != "" {
			v.Problems = append(v.Problems, fmt.Sprintf("log entry %d: %s", r.Index, r.Problem))
		}
		if key != "" {
			r.Operations = slices.DeleteFunc(r.Operations, func(o cluster.Operation) bool { return o.Key != key })
			if len(r.Operations) == 0 {
				continue
			}
		}
		v.Entries = append(v.Entries, r)
		if limit > 0 && len(v.Entries) > 2*limit {
			v.Entries = slices.Delete(v.Entries, 0, limit)
		}
	}
	if n := len(v.Entries) - limit; limit > 0 && n > 0 {
		v.Entries = v.Entries[n:]
	}
	return v
}

func (v *inspection) lines() (lines []string) {
	lines = append(lines, fmt.Sprintf("node %s (%s) of cluster %s (%s), term %d", cmp.Or(v.Node, "-"), cmp.Or(v.Incarnation, "-"), cmp.Or(v.Cluster, "-"), cmp.Or(v.ClusterID, "-"), v.Term))
	for _, s := range v.Snapshots {
		if s.Problem != "" {
			lines = append(lines, s.Problem)
			continue
		}
		lines = append(lines, fmt.Sprintf("snapshot %s: log index %d, %s, last token %d, members %s", s.ID, s.Index, plural.Count(s.Locks, "lock"), s.LastToken, strings.Join(s.Members, ", ")))
		if s.PauseLeftMS > 0 {
			lines = append(lines, fmt.Sprintf("  grants are paused for another %s", time.Duration(s.PauseLeftMS)*time.Millisecond))
		}
	}
	lines = append(lines, fmt.Sprintf("log in %s: entries %d to %d\n", cmp.Or(v.LogStore, "-"), v.First, v.Last))
	t := table.New("INDEX", "TERM", "WRITTEN", "CLOCK", "OPERATION", "TOKEN", "OUTCOME")
	t.Blank = ""
	for i := range v.Entries {
		r := &v.Entries[i]
		written := "-"
		if !r.Appended.IsZero() {
			written = r.Appended.UTC().Format("2006-01-02T15:04:05.000Z")
		}
		clock := "-"
		if r.Epoch > 0 {
			clock = (time.Duration(r.ClockMS) * time.Millisecond).String()
		}
		row := func(what, token, outcome string) { t.Add(r.Index, r.Term, written, clock, what, token, outcome) }
		switch {
		case r.Problem != "":
			row("unreadable: "+r.Problem, "-", "")
		case r.Type == "members":
			row("members "+strings.Join(r.Members, ", "), "-", "")
		case len(r.Operations) == 0:
			row(r.Type, "-", "")
		}
		for _, o := range r.Operations {
			outcome := o.Outcome
			token := "-"
			if o.Token != 0 {
				token = fmt.Sprint(o.Token)
			}
			if r.Stale {
				outcome = "not executed: proposed by a previous leader"
			}
			row(describe(&o), token, outcome)
		}
	}
	return append(lines, t.Lines(0)...)
}

// describe summarizes an operation.
func describe(o *cluster.Operation) string {
	switch {
	case o.Op == "pause" && o.DelayMS == 0:
		return "end the pause"
	case o.Op == "pause":
		return fmt.Sprintf("pause grants for %s", time.Duration(o.DelayMS)*time.Millisecond)
	}

	text := o.Op
	add := func(applies bool, format string, args ...any) {
		if applies {
			text += fmt.Sprintf(format, args...)
		}
	}
	add(o.Node != "", " by %s", o.Node)
	add(o.Key != "", " %s", o.Key)
	add(o.LeaseMS > 0, " for %g s", float64(o.LeaseMS)/1000)
	add(o.DelayMS > 0, " after %g s", float64(o.DelayMS)/1000)
	add(o.Label != "" || o.Addr != "", " to %s (%s)", o.Label, o.Addr)
	add(o.Identity != "", " as %s", o.Identity)
	add(o.BrokenBy != "", ", a break by %s", o.BrokenBy)
	add(o.Shared, ", shared")
	add(o.Limit > 0, ", limit %d", o.Limit)
	add((o.Shared || o.Limit > 0) && o.Token != 0, ", slot %d", o.Slot)
	add(o.Released, ", released")
	add(o.Value != "", ", value %s", o.Value)
	return text
}
