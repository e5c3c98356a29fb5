package operatorcmd

import (
	"bufio"
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/adminclient"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/exit"
	"github.com/holdfast-lock/holdfast/internal/adminapi"
	"github.com/holdfast-lock/holdfast/internal/escape"
	"github.com/holdfast-lock/holdfast/internal/monitor/activity"
)

// breakAllOptions are the flags with which "holdfast break" selects several grants.
type breakAllOptions struct {
	prefix, identity string
	yes, dryRun      bool
}

// breakAll shows the selected grants, asks for confirmation, and breaks those grants and no later ones.
func breakAll(ctx context.Context, o *adminclient.Client, opts breakAllOptions, mode breakMode, out *cli.Output) error {
	graceful := mode.graceful()
	change := adminapi.Change{Prefix: opts.prefix, Identity: opts.identity, DryRun: true}
	preview, err := o.BreakAll(ctx, change, graceful)
	if err != nil {
		return err
	}
	lines := previewLines(preview, out.Columns())
	switch m := preview.Matched; {
	case m.Grants == 0 && m.Forbidden > 0:
		return adminclient.Errorf(adminclient.ErrRefused, "none of the %d matching locks may be broken: that requires the break permission for their keys in --access-file", m.Forbidden)
	case opts.dryRun:
		return out.Print(preview, lines...)
	case m.Grants == 0:
		return exit.Errorf(exit.NotHeld, "no lock matches (cluster %s)", escape.Text(preview.Cluster))
	}
	if !graceful {
		lines = append(lines, "a live holder keeps working until its next renewal")
	}
	if err := cli.WriteLines(out.Err, lines); err != nil {
		return err
	}
	if !opts.yes {
		if err := confirmBreak(ctx, out.Env); err != nil {
			return err
		}
	}
	change.DryRun = false
	change.ThroughToken = preview.Matched.ThroughToken
	for total := 0; ; {
		done, err := o.BreakAll(ctx, change, graceful)
		if err != nil {
			fmt.Fprintf(out.Err, "stopped after breaking at least %d of %d; repeat the command for the rest\n", total, preview.Matched.Grants)
			return err
		}
		total += done.Matched.Grants
		if done.Matched.More {
			fmt.Fprintf(out.Err, "broke %d of %d so far\n", total, preview.Matched.Grants)
			continue
		}
		if total != done.Matched.Grants {
			done.Done = fmt.Sprintf("broke %d of %d locks", total, preview.Matched.Grants)
			done.Matched.Grants = total
			if done.FreeInMS != nil { // it covers the earlier requests too
				done.Done = fmt.Sprintf("gracefully %s; free in %s", done.Done, activity.FormatMillis(*done.FreeInMS))
			}
		}
		return reportBreak(ctx, out, mode, done, checkSelection(ctx, o, change))
	}
}

// checkSelection returns the check for a break of several grants. Its dry run skips those that were made since.
func checkSelection(ctx context.Context, o *adminclient.Client, change adminapi.Change) breakCheck {
	change.DryRun = true
	return func() (bool, time.Duration, error) {
		left, err := o.BreakAll(ctx, change, true)
		return err == nil && left.Matched.Grants == 0, 0, err
	}
}

// previewLines describes the result of a dry run.
func previewLines(preview adminapi.Changed, columns int) (lines []string) {
	m := preview.Matched
	if len(m.Locks) > 0 {
		lines = lockLines(adminapi.LockList{Locks: m.Locks, Total: m.Grants, Truncated: m.Grants > len(m.Locks)}, size{columns: columns})
	}
	names := slices.SortedFunc(maps.Keys(m.Identities), func(a, b string) int {
		return cmp.Or(m.Identities[b]-m.Identities[a], strings.Compare(a, b))
	})
	for i, name := range names {
		names[i] = fmt.Sprintf("%s (%d)", escape.Text(name), m.Identities[name])
	}
	if len(names) > 0 {
		lines = append(lines, "identities: "+strings.Join(names, ", "))
	}
	if m.Forbidden > 0 {
		lines = append(lines, fmt.Sprintf("skipping %d more, for whose keys you lack the break permission", m.Forbidden))
	}
	return append(lines, changeLine(preview))
}

// confirmBreak asks at the terminal, and returns nil if the answer is yes.
func confirmBreak(ctx context.Context, env *cli.Env) error {
	if env.In == nil || !cli.IsTerminal(env.In) {
		return exit.Usagef("nothing was broken: standard input is not a terminal, so confirm with --yes")
	}
	fmt.Fprint(env.Err, "Break these locks? [y/N] ")
	answer := make(chan string, 1)
	go func() {
		line, _ := bufio.NewReader(env.In).ReadString('\n')
		answer <- strings.ToLower(strings.TrimSpace(line))
	}()
	select {
	case word := <-answer:
		if word == "y" || word == "yes" {
			return nil
		}
	case <-ctx.Done():
	}
	return exit.Usagef("not confirmed, so nothing was broken")
}
