package command

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"

	"github.com/holdfast-lock/holdfast/client"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/settings"
	"github.com/holdfast-lock/holdfast/internal/escape"
)

// grantInfo is a grant as acquire and keep print it.
type grantInfo struct {
	Key         string    `json:"key"`
	Token       string    `json:"token"` // a string, because some JSON parsers round 64-bit numbers
	Expires     time.Time `json:"expires"`
	RemainingMS int64     `json:"remaining_ms"`
}

func (a *app) newAcquire() *cobra.Command {
	wait, lease := 30*time.Second, 15*time.Second
	cmd := &cobra.Command{
		Use:     "acquire KEY",
		GroupID: "lock",
		Short:   "Acquire a lock and print its token",
		Long: `Acquire a lock and print its fencing token and the time at which its lease
expires. The lease is not renewed automatically: renew it with "holdfast keep"
and release the lock with "holdfast release". To run a command under a lock, use
"holdfast lock", which does all three.

If the leader or the connection fails during the wait, holdfast queues again for
the rest of --wait. It exits with code 76 only if it cannot confirm by then that
the interrupted attempt does not hold the lock.`,
		Args: exactArgs("KEY"),
	}
	endpoints, shared := a.endpointsFlag(cmd)
	t := settings.NewLocal()
	t.Duration(&wait, "wait", "Maximum time to wait for the lock, up to 255s; 0s tries once")
	t.WholeSeconds(&lease, "lease", "Lease duration: the lock expires after this time unless renewed; 1s to 255s, rounded up to whole seconds")
	a.bind(cmd, t)
	conflict := a.conflictFlag(cmd)
	out := a.outputFlag(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if err := a.load(shared); err != nil {
			return err
		}
		if err := errors.Join(checkWait(wait), checkLease(lease), conflict.check()); err != nil {
			return err
		}
		catchSIGPIPE() // so that the lock can be released if the token cannot be printed
		until := time.Now().Add(wait)
		return a.withClientUntil(cmd.Context(), *endpoints, until, func(ctx context.Context, cl *client.Client) error {
			if err := a.refuseNested(ctx, cl, args[0]); err != nil {
				return err
			}
			lock, err := cl.Acquire(ctx, args[0], client.WithWait(max(time.Until(until), 0)), client.WithLease(lease), client.WithoutRenewal(), client.WithRetry())
			if err != nil {
				return conflict.apply(err)
			}
			if err := a.printGrant(*out, "EXPIRES", args[0], lock.Token(), lock.Expires()); err != nil {
				_ = lock.Release(ctx) // the caller never received the token
				return err
			}
			return nil
		})
	}
	return cmd
}

// printGrant prints a grant. In a table, heading is the title of the expiry column.
func (a *app) printGrant(out, heading, key string, token uint64, expires time.Time) error {
	g := grantInfo{
		Key: key, Token: strconv.FormatUint(token, 10),
		Expires: expires.Round(time.Millisecond), RemainingMS: time.Until(expires).Milliseconds(),
	}
	return a.print(out, g, func() error {
		w := tabwriter.NewWriter(a.Out, 0, 0, 2, ' ', 0)
		fmt.Fprintln(w, "KEY\tTOKEN\t"+heading)
		fmt.Fprintf(w, "%s\t%s\t%s\n", escape.Text(g.Key), g.Token, g.Expires.Format(time.RFC3339))
		return w.Flush()
	})
}

// withClient calls f with a client. A signal cancels ctx and sets the exit code to 128+n.
func (a *app) withClient(ctx context.Context, endpoints []string, f func(context.Context, *client.Client) error) error {
	return a.withClientUntil(ctx, endpoints, time.Time{}, f)
}

// withClientUntil is withClient for commands that wait for a lock; see dialUntil.
func (a *app) withClientUntil(ctx context.Context, endpoints []string, until time.Time, f func(context.Context, *client.Client) error) error {
	ctx, stop := interruptible(ctx)
	defer stop()
	cl, err := a.dialUntil(ctx, endpoints, until)
	if err == nil {
		defer cl.Close()
		err = f(ctx, cl)
	}
	if cause := interrupted(ctx); err != nil && cause != nil && !errors.Is(err, client.ErrIndeterminate) {
		return cause
	}
	return err
}

// parseToken reads a token as acquire prints it.
func parseToken(text string) (uint64, error) {
	token, err := strconv.ParseUint(text, 10, 64)
	if err != nil || token == 0 {
		return 0, usagef("invalid token %q: expected a positive integer, as printed by acquire", text)
	}
	return token, nil
}
