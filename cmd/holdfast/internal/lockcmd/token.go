package lockcmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"github.com/holdfast-lock/holdfast/client"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/connect"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/exit"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/table"
	"github.com/holdfast-lock/holdfast/internal/duration"
	"github.com/holdfast-lock/holdfast/internal/escape"
)

// outputToken is the format that only acquire has.
const outputToken = "token"

// grantInfo is a grant as acquire and keep print it.
type grantInfo struct {
	Key         string    `json:"key"`
	Token       string    `json:"token"` // a string, because some JSON parsers round 64-bit numbers
	Expires     time.Time `json:"expires"`
	RemainingMS int64     `json:"remaining_ms"`
	Slot        *int      `json:"slot,omitempty"` // only acquire knows it
	Cluster     string    `json:"cluster,omitempty"`
}

func newGrantInfo(cl *client.Client, key string, token uint64, expires time.Time) grantInfo {
	return grantInfo{
		Key: key, Token: strconv.FormatUint(token, 10), Cluster: cl.Cluster().Name,
		Expires: expires.Round(time.Millisecond), RemainingMS: time.Until(expires).Milliseconds(),
	}
}

func newAcquire(env *cli.Env) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "acquire KEY",
		Short: "Acquire a lock and print its token",
		Long: `Acquire a lock and print its fencing token and the time at which its lease
expires. Nothing renews the lease, so --lease is required, and must outlast the
work. Renew it with "holdfast keep", and release the lock with "holdfast
release". To run a command under a lock, use "holdfast lock", which does all
three.

With -o token, only the token is printed. Check the exit code before you start
the work, as the example does. A pipe, "export token=$(...)" and "local token=$(...)"
all hide it, even under "set -e", and the work would run without the lock. So
does --conflict-exit-code 0, which -o token therefore refuses.

With --limit or --shared the key can have several holders, as described for
"holdfast lock", and the table also shows this holder's slot.

If the leader or the connection fails during the wait, holdfast queues again for
the rest of --wait. It exits with code 76 only if it cannot confirm by then that
the interrupted attempt does not hold the lock.`,
		Example: `  token=$(holdfast acquire staging --wait 1h --lease 2h -o token) || exit
  ./deploy.sh
  holdfast release staging "$token"`,
		Args: cobra.MatchAll(cli.ExactArgs("KEY"), func(cmd *cobra.Command, _ []string) error {
			if cmd.Flags().Changed("lease") {
				return nil
			}
			if err := checkFlagVariables(env, cmd); err != nil { // names a HOLDFAST_LEASE that was meant for the flag
				return err
			}
			return exit.Usagef(`missing --lease: nothing renews this lock, so give a lease that outlasts the work, such as --lease 1h; ` +
				`or use "holdfast lock", which renews it`)
		}),
	}
	cmd.SetFlagErrorFunc(func(cmd *cobra.Command, err error) error {
		return cmp.Or(flockFlagError(cmd, err), cli.FlagError(cmd, err))
	})

	dialer := connect.ClientFlags(env, cmd)
	r := requestFlags(env, cmd, 0, "Lease duration, required: the lock expires after this time unless renewed")
	out := cli.OutputFlag(env, cmd, outputToken)

	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if err := r.check(); err != nil {
			return err
		}
		if err := checkFlagVariables(env, cmd); err != nil {
			return err
		}
		if out.Format == outputToken && r.conflictCode == exit.OK {
			return exit.Usagef("--%s 0 cannot be combined with -o token: a script would continue without the lock; "+
				"use another code and test for it", conflictFlagName)
		}

		r.keys = args
		cli.CatchSIGPIPE() // so that the lock can be released if the token cannot be printed
		w := newWaiter(env, r)
		return dialer.WithUntil(cmd.Context(), w.until, func(ctx context.Context, cl *client.Client) error {
			locks, err := w.acquire(ctx, cl, client.WithoutRenewal())
			if err != nil {
				return err
			}

			lock := locks.All()[0]
			grant := newGrantInfo(cl, lock.Key(), lock.Token(), lock.Expires())
			grant.Slot = new(lock.Slot())
			if err := printGrant(out, "EXPIRES", grant, r.usesSlots()); err != nil {
				_ = lock.Release(ctx) // the caller never received the token
				return err
			}
			return nil
		}, w.clientOptions(client.Hooks{})...)
	}
	return cmd
}

// printGrant prints a grant. In a table, heading is the title of the expiry column.
func printGrant(out *cli.Output, heading string, g grantInfo, showSlot bool) error {
	if out.Format == outputToken {
		return printChange(out, g.Cluster, g, g.Token)
	}

	t := table.New("KEY", "TOKEN", heading, "SLOT")
	t.Add(g.Key, g.Token, g.Expires.Format(time.RFC3339), *cmp.Or(g.Slot, new(0)))
	if !showSlot {
		t.Drop("SLOT")
	}
	return printChange(out, g.Cluster, g, t.Lines(0)...)
}

// printChange prints the result of a command that changed something. value includes the cluster's name.
// The lines do not, because scripts parse them, so the name then goes to stderr.
func printChange(out *cli.Output, cluster string, value any, lines ...string) error {
	err := out.Print(value, lines...)
	if err == nil && !out.JSON() && cluster != "" {
		out.Warnf("acted on cluster %s", cluster)
	}
	return err
}

// parseToken reads a token as acquire prints it.
func parseToken(text string) (uint64, error) {
	token, err := strconv.ParseUint(text, 10, 64)
	if err != nil || token == 0 {
		return 0, exit.Usagef("invalid token %q: expected a positive integer, as printed by acquire", text)
	}
	return token, nil
}

func newKeep(env *cli.Env) *cobra.Command {
	var lease time.Duration // 0 is the grant's own
	cmd := &cobra.Command{
		Use:     "keep KEY TOKEN",
		Aliases: []string{"renew"},
		Short:   "Renew a lock's lease by its token",
		Long: `Renew the lease on KEY from now, for as long as it was last acquired or renewed,
or for --lease. A renewal never shortens a lease: if more time remains on the
current one, the key may stay locked for that long. The printed time is
therefore a lower bound; "holdfast query" shows what remains. The exit code is 1
if TOKEN is not the key's active grant. "holdfast renew" is an alias.`,
		Args: cli.ExactArgs("KEY", "TOKEN"),
	}

	dialer := connect.ClientFlags(env, cmd)
	env.Flags(cmd).WholeSeconds(&lease, "lease", "New lease duration, counted from now; 1s to 24h, rounded up to whole seconds; defaults to the grant's own")
	out := cli.OutputFlag(env, cmd)

	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if err := checkLease(lease); err != nil && cmd.Flags().Changed("lease") {
			return err
		}
		if err := checkFlagVariables(env, cmd); err != nil {
			return err
		}
		token, err := parseToken(args[1])
		if err != nil {
			return err
		}

		return dialer.With(cmd.Context(), func(ctx context.Context, cl *client.Client) error {
			expires, err := cl.KeepToken(ctx, args[0], token, lease)
			if err != nil {
				return err
			}
			return printGrant(out, "EXPIRES NO EARLIER THAN", newGrantInfo(cl, args[0], token, expires), false)
		})
	}
	return cmd
}

func newRelease(env *cli.Env) *cobra.Command {
	var after time.Duration
	cmd := &cobra.Command{
		Use:     "release KEY TOKEN",
		Aliases: []string{"unlock"},
		Short:   "Release a lock by its token",
		Long: `Release the lock on KEY if TOKEN is its active grant. If the grant was already
released, has expired or never existed, nothing changes and the exit code is 1.
"holdfast unlock" is an alias.

With --after, the token stops working at once, but the key stays taken for that
long, whatever remained of the lease. "holdfast break --now" ends the delay.`,
		Args: cli.ExactArgs("KEY", "TOKEN"),
	}

	dialer := connect.ClientFlags(env, cmd)
	env.Flags(cmd).Duration(&after, "after", "Keep the key taken for this long from now, up to 24h")
	out := cli.OutputFlag(env, cmd)

	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if err := checkDelay("after", after); err != nil {
			return err
		}
		if err := checkFlagVariables(env, cmd); err != nil {
			return err
		}
		token, err := parseToken(args[1])
		if err != nil {
			return err
		}

		return dialer.With(cmd.Context(), func(ctx context.Context, cl *client.Client) error {
			if err := cl.ReleaseTokenAfter(ctx, args[0], token, after); err != nil {
				return explainNotHeld(ctx, cl, args[0], token, err)
			}

			result := struct {
				Key      string `json:"key"`
				Token    string `json:"token"`
				Released bool   `json:"released"`
				AfterMS  int64  `json:"after_ms,omitempty"`
				Cluster  string `json:"cluster,omitempty"`
			}{args[0], args[1], true, after.Milliseconds(), cl.Cluster().Name}
			text := "released " + escape.Text(args[0])
			if after > 0 {
				text += "; the key stays taken for " + duration.Format(after)
			}
			return printChange(out, result.Cluster, result, text)
		})
	}
	return cmd
}

// explainNotHeld adds to ErrNotHeld when the token's grant ends, if it still occupies the key. The table does not tell a
// graceful break from a release with a delay, so the text names both.
func explainNotHeld(ctx context.Context, cl *client.Client, key string, token uint64, err error) error {
	if !errors.Is(err, client.ErrNotHeld) {
		return err
	}
	for _, h := range lookUpHolders(ctx, cl, key, token-1).List {
		if h.Token == token && h.Released {
			left := h.Remaining.Truncate(time.Second) + time.Second
			return fmt.Errorf("%w: the lock was broken, or released with a delay, and is free in %s, at %s",
				err, duration.Format(left), time.Now().Add(left).UTC().Format(time.RFC3339))
		}
	}
	return err
}
