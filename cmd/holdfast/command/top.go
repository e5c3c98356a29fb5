package command

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"text/tabwriter"

	"github.com/spf13/cobra"

	"github.com/holdfast-lock/holdfast/cluster/admin"
)

func (a *app) newTop() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "top",
		GroupID: "cluster",
		Short:   "Show a live view of members, rates, queues and locks",
		Long: `Show a live view of the cluster as reported by the leader: members, grants and
waits per second, the most contended keys, recent events and the locks held.
Press q to quit. If stdout is not a terminal, the view is printed once.`,
		Args: exactArgs(),
	}
	o, shared := a.adminFlags(cmd)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if err := a.loadAdmins(shared, &o.admins); err != nil {
			return err
		}
		draw := func(ctx context.Context, w io.Writer, s size) error {
			var all admin.Overview
			var locks admin.LockList
			if err := o.read(ctx, "/v1/overview", &all); err != nil {
				return err
			}
			if err := o.read(ctx, fmt.Sprintf("/v1/locks?limit=%d", max(s.rows, 10)), &locks); err != nil {
				return err
			}
			return drawTop(w, s, all, locks)
		}
		if a.terminal() == nil {
			return draw(cmd.Context(), a.Out, size{80, 60})
		}
		return a.live(cmd.Context(), draw)
	}
	return cmd
}

// drawTop draws one frame, most important information first. Locks fill the remaining rows.
func drawTop(out io.Writer, s size, all admin.Overview, locks admin.LockList) error {
	var b bytes.Buffer
	st := all.Status
	fmt.Fprintf(&b, "%s: %s. %s\n\n", st.Cluster, all.Health.Title, all.Health.Text)
	fmt.Fprintf(&b, "%d held   %d waiting   %d sessions   clock %s   reported by %s\n", st.Grants, st.Waiters, st.Sessions, st.ClockText(), st.Node)
	if st.Node != st.Leader.Node {
		fmt.Fprintln(&b, onlyLeader(st.Leader.Node, "waiters"))
	}
	width := min(max(s.columns-24, 10), 60)
	fmt.Fprintf(&b, "grants/s %7d  %s\n", last(all.Rates.Grants), sparkline(all.Rates.Grants, width))
	fmt.Fprintf(&b, "waits/s  %7d  %s\n\n", last(all.Rates.Waits), sparkline(all.Rates.Waits, width))

	w := tabwriter.NewWriter(&b, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, "NODE\tROLE\tLAG\tPEER")
	for _, m := range all.Members.Members {
		if m.Problem != "" {
			fmt.Fprintf(w, "%s\tunreachable\t-\t%s\n", m.Node, admin.Visible(m.PeerAddr))
		} else {
			fmt.Fprintf(w, "%s\t%s\t%d\t%s\n", m.Node, m.Role, m.Lag, admin.Visible(m.PeerAddr))
		}
	}
	for _, m := range all.Members.Asking {
		fmt.Fprintf(w, "%s\tpending\t-\t%s\n", m.Node, admin.Visible(m.PeerAddr))
	}
	_ = w.Flush()
	if len(all.Hot) > 0 {
		fmt.Fprintln(w, "\nWAITERS\tMOST CONTENDED KEYS")
		for _, k := range all.Hot[:min(len(all.Hot), 5)] {
			fmt.Fprintf(w, "%d\t%s\n", k.Waiters, admin.Visible(k.Key))
		}
		_ = w.Flush()
	}
	if len(all.Events) > 0 {
		fmt.Fprintln(&b, "\nRECENT EVENTS")
		for _, e := range all.Events[:min(len(all.Events), 5)] {
			fmt.Fprintf(&b, "%s  %s\n", e.At.Local().Format("15:04:05"), admin.Visible(e.Text))
		}
	}
	used := bytes.Count(b.Bytes(), []byte("\n"))
	fmt.Fprintln(&b)
	if err := lockTable(&b, fitRows(locks, s.rows-used-1)); err != nil {
		return err
	}
	_, err := out.Write(b.Bytes())
	return err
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
