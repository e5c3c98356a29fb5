package operatorcmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/adminclient"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/connect"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/exit"
	"github.com/holdfast-lock/holdfast/fsm"
	"github.com/holdfast-lock/holdfast/internal/adminapi"
	"github.com/holdfast-lock/holdfast/internal/escape"
)

// maxListRows is the highest --limit of a command that reads several pages.
const maxListRows = 100_000

// report completes a read-only command. fetch is retried for --timeout. Its result is printed as JSON, or as
// render describes it.
func report[T any](env *cli.Env, cmd *cobra.Command, fetch func(*adminclient.Client, context.Context) (T, error), render renderer[T]) *cobra.Command {
	o := connect.RetryFlags(env, cmd, 0)
	out := cli.OutputFlag(env, cmd)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		var result T
		err := o.Retry(cmd.Context(), func() (err error) {
			result, err = fetch(o, cmd.Context())
			return err
		})
		if err != nil {
			return err
		}
		return printReport(out, result, render)
	}
	return cmd
}

// renderer returns the lines of a report for stdout, and notes for stderr on what they do not show.
type renderer[T any] func(T) (lines, notes []string)

func printReport[T any](out *cli.Output, result T, render renderer[T]) error {
	if out.JSON() {
		return out.Print(result)
	}
	lines, notes := render(result)
	err := out.Print(result, lines...)
	for _, note := range notes {
		out.Warnf("%s", note)
	}
	return err
}

// listing is report for a list that q selects, with the key from the optional argument.
func listing[T any](env *cli.Env, cmd *cobra.Command, q *adminclient.Query, maxLimit int,
	list func(*adminclient.Client, context.Context, adminclient.Query) (T, error), render renderer[T]) *cobra.Command {
	cmd.Args = cobra.MatchAll(cmd.Args, func(_ *cobra.Command, args []string) error {
		if err := selectKeys(q, args); err != nil {
			return err
		}
		if q.Limit < 1 || q.Limit > maxLimit {
			return exit.Usagef("--limit is %d: use 1 to %d", q.Limit, maxLimit)
		}
		return nil
	})
	return report(env, cmd, func(o *adminclient.Client, ctx context.Context) (T, error) {
		result, err := list(o, ctx, *q)
		if err == nil || errors.Is(err, adminclient.ErrRefused) {
			warnIf(env, queryRestriction(ctx, o, q.Key+q.Prefix))
		}
		return result, err
	}, render)
}

// selectKeys sets q.Key from the optional argument, and validates it and q.Prefix.
func selectKeys(q *adminclient.Query, args []string) error {
	q.Key = strings.Join(args, "")
	switch {
	case len(args) > 0 && q.Key == "":
		return exit.Usagef("KEY is empty: leave it out to show all keys")
	case q.Key != "" && q.Prefix != "":
		return exit.Usagef("give either KEY or --prefix, not both")
	case len(q.Key+q.Prefix) > fsm.MaxKeyLen || !utf8.ValidString(q.Key+q.Prefix):
		return exit.Usagef("a key or prefix must be UTF-8 of at most %d bytes", fsm.MaxKeyLen)
	}
	return nil
}

// noMatch returns the note for an empty listing. It names the key, which may not be what the operator meant.
func noMatch(what string, q adminclient.Query) []string {
	if q.Key == "" {
		return nil
	}
	return []string{fmt.Sprintf("found no %s for the key %q; a key must match exactly, so try --prefix or leave it out", what, q.Key)}
}

// change completes a command that changes the cluster through its leader.
func change(env *cli.Env, cmd *cobra.Command, apply func(ctx context.Context, o *adminclient.Client, args []string) (adminapi.Changed, error)) *cobra.Command {
	o := connect.LeaderFlags(env, cmd)
	out := cli.OutputFlag(env, cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		done, err := apply(cmd.Context(), o, args)
		if err != nil {
			return err
		}
		return out.Print(done, changeLine(done))
	}
	return cmd
}

// changeLine describes a change and the cluster that made it.
func changeLine(done adminapi.Changed) string {
	return fmt.Sprintf("%s (cluster %s)", done.Done, escape.Text(done.Cluster))
}

// parent returns a command that only groups subcommands.
func parent(use, short, long string, subs ...*cobra.Command) *cobra.Command {
	cmd := &cobra.Command{
		Use: use, Short: short, Long: long,
		Args: cobra.ArbitraryArgs,
		RunE: func(cmd *cobra.Command, args []string) error {
			problem := "missing subcommand"
			if len(args) > 0 {
				problem = fmt.Sprintf("unknown subcommand %q", args[0])
			}
			var names []string
			for _, sub := range subs {
				names = append(names, sub.Name())
			}
			return exit.Usagef("%s (available: %s); see %s --help", problem, strings.Join(names, ", "), cmd.CommandPath())
		},
	}
	cmd.AddCommand(subs...)
	return cmd
}

// moreLines returns the last line of a truncated table.
func moreLines(truncated bool, more int) []string {
	if !truncated {
		return nil
	}
	return []string{fmt.Sprintf("... %d more", more)}
}

func localTime(t time.Time) string { return t.Local().Format(time.DateTime) }

// clientName describes a holder or waiter. The text is not escaped.
func clientName(label, identity, addr string) string {
	name := cmp.Or(label, addr)
	if label != "" {
		name += " (" + addr + ")"
	}
	if identity != "" {
		name += " as " + identity
	}
	return name
}
