package operatorcmd

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/adminclient"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/connect"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/exit"
	"github.com/holdfast-lock/holdfast/internal/adminapi"
	"github.com/holdfast-lock/holdfast/internal/escape"
	"github.com/holdfast-lock/holdfast/internal/jobs"
)

// breakMode says when a broken grant ends, and whether the command waits for that.
type breakMode int

const (
	breakAndWait    breakMode = iota // with its lease; the default
	breakGracefully                  // with its lease, but the command does not wait
	breakNow
)

func (m breakMode) graceful() bool { return m != breakNow }

func newBreak(env *cli.Env) *cobra.Command {
	token := ""
	var now, graceful bool
	var all breakAllOptions
	cmd := &cobra.Command{
		Use:   "break KEY",
		Short: "End a lock, or all locks with a prefix or identity",
		Long: `End the current grant of KEY, so that the next waiter gets the lock. Pass
--token to end only that grant. Without it, each run of the command looks up the
key's current token and ends that grant, so a repeat can end the next holder's.

The holder's renewals are refused from now on, and the key passes on when its
lease ends, including any --at-least. By then "holdfast lock" has stopped its
command. A program that ignores the loss of its lock, or is slow to stop, can
still run beside the next holder.

The command prints how long the lease lasts, and waits for its end. If that would
take over 5 minutes, it exits with code 75 at once, and the break stays in
force. With --graceful it never waits.

With --now the key passes on at once, even after another break or during a
minimum hold. A live holder keeps working until its next renewal, and only
resources that check fencing tokens are protected in the meantime. The marker of
"lock --once", KEY.holdfast-once, has no job, so naming it implies --now.

If KEY has several holders, select one with --token. Without it, the command
lists them, changes nothing and exits with code 64.

With --prefix, --identity or both in place of KEY, the command shows the matching
grants and asks for confirmation, which --yes gives in advance. It breaks only
those grants, not ones made since. Without confirmation it exits with code 64.

The leader's log and status page record who broke the lock and from which
address. The exit code is 1 if the key is free or nothing matches, and 77 without
the permission.`,
		Example: `  holdfast break jobs/nightly --token 398006160136000
  holdfast break --identity billing --dry-run
  holdfast break --prefix tmp/ --yes
  # Only after you have seen that the holder has stopped:
  holdfast break jobs/nightly --now --token 398006160136000`,
		Args: breakArgs,
	}
	o := connect.LeaderFlags(env, cmd)
	t := env.Flags(cmd)
	t.Bool(&now, "now", "Pass the key on at once, even if its holder is still working")
	t.Bool(&graceful, "graceful", "Do not wait for the lease to end; false is the same as --now")
	t.String(&token, "token", "number", "Break only the grant with this token; required if the key has several holders")
	t.String(&all.prefix, "prefix", "text", "Break the grants of all keys that start with this text")
	t.String(&all.identity, "identity", "name", "Break the grants of this identity, even if it has been removed from the access file")
	t.Bool(&all.yes, "yes", "Do not ask for confirmation")
	t.Rows()[len(t.Rows())-1].Short = "y"
	t.Bool(&all.dryRun, "dry-run", "Show what --prefix or --identity would break, and change nothing")
	out := cli.OutputFlag(env, cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		ctx := cmd.Context()
		if now && graceful {
			return exit.Usagef("--now frees the key at once, and --graceful when its lease ends: choose one")
		}

		mode := breakAndWait
		namesMarker := len(args) > 0 && strings.HasSuffix(args[0], jobs.MarkerSuffix)
		switch {
		case graceful:
			mode = breakGracefully
		case now, t.FromFlag("graceful"), namesMarker:
			mode = breakNow
		}

		if len(args) == 0 {
			return breakAll(ctx, o, all, mode, out)
		}
		return breakOne(ctx, o, args[0], token, mode, out)
	}
	return cmd
}

// breakOne breaks one grant of key.
func breakOne(ctx context.Context, o *adminclient.Client, key, token string, mode breakMode, out *cli.Output) error {
	done, err := breakLock(ctx, o, key, token, mode.graceful())
	if err != nil {
		return err
	}
	if done.Lock == nil { // an attempt whose response was lost has ended it
		mode = breakNow
	}

	// A repeat changes nothing. Unlike a list of locks, it needs no further permission, and its answer is never stale.
	return reportBreak(ctx, out, mode, done, func() (bool, time.Duration, error) {
		again, err := o.Break(ctx, key, done.Lock.Token, true)
		if errors.Is(err, adminclient.ErrNotHeld) {
			return true, 0, nil
		}
		return again.Lock == nil, restOf(again), err
	})
}

// breakArgs accepts either a key or the flags that select several grants.
func breakArgs(cmd *cobra.Command, args []string) error {
	flags := cmd.Flags()
	if flags.Changed("prefix") && flags.Lookup("prefix").Value.String() == "" { // most likely an unset variable
		return exit.Usagef("--prefix is empty, which would select every lock")
	}
	switch several := flags.Changed("prefix") || flags.Changed("identity"); {
	case !several && flags.Changed("dry-run"):
		return exit.Usagef("--dry-run needs --prefix or --identity; 'holdfast query KEY' shows the grants of one key")
	case !several:
		return cli.ExactArgs("KEY")(cmd, args)
	case len(args) > 0 || flags.Changed("token"):
		return exit.Usagef("--prefix and --identity select the locks themselves: leave out KEY and --token")
	}
	return nil
}

// noToken is never the token of a grant.
const noToken = "0"

// breakLock ends the grant with the given token or, if token is empty, the key's only grant.
func breakLock(ctx context.Context, o *adminclient.Client, key, token string, graceful bool) (adminapi.Changed, error) {
	looksFree := false
	if token == "" {
		// Locks are sorted by key, so exact matches come first.
		list, err := o.LeaderLocks(ctx, adminclient.Query{Prefix: key, Limit: maxHoldersNamed + 1})
		if err != nil {
			return adminapi.Changed{}, err
		}
		if token, err = onlyToken(key, list.Locks); err != nil {
			return adminapi.Changed{}, err
		}
		looksFree = token == noToken
	}
	// The lock list omits keys that the operator may not see, so a key that looks free may be held. Send
	// the request anyway: the node checks the permission before the token.
	done, err := o.Break(ctx, key, token, graceful)
	switch e := exit.Of(err); {
	case looksFree && (e.Code == exit.OK || e.Code == exit.NotHeld):
		return done, exit.Errorf(exit.NotHeld, "%s is not locked (cluster %s)", escape.Text(key), escape.Text(done.Cluster))
	case e.Code == exit.NotHeld:
		return done, exit.Errorf(exit.NotHeld, "%s (cluster %s)", e.Text, escape.Text(done.Cluster))
	}
	return done, err
}

// maxHoldersNamed limits the holders that an error lists.
const maxHoldersNamed = 5

// onlyToken returns the token of the key's grant, or noToken. It fails if the key has several.
func onlyToken(key string, locks []adminapi.Lock) (string, error) {
	locks = slices.DeleteFunc(locks, func(l adminapi.Lock) bool { return l.Key != key })
	switch len(locks) {
	case 0:
		return noToken, nil
	case 1:
		return locks[0].Token, nil
	}
	var named []string
	for _, l := range locks[:min(len(locks), maxHoldersNamed)] {
		named = append(named, l.Token+" of "+holder(l))
	}
	if len(locks) > maxHoldersNamed {
		named = append(named, "and more that 'holdfast locks' lists")
	}
	return "", exit.Usagef("%s has several holders, so nothing was broken; select one with --token: %s", escape.Text(key), strings.Join(named, ", "))
}

// holder formats a lock's holder for display.
func holder(l adminapi.Lock) string { return escape.Text(clientName(l.HolderLabel, "", l.HolderAddr)) }
