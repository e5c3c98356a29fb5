package operatorcmd

import (
	"context"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/holdfast-lock/holdfast/cluster/admin"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/adminclient"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/connect"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/exit"
	"github.com/holdfast-lock/holdfast/internal/escape"
)

func newBreak(env *cli.Env) *cobra.Command {
	token := ""
	graceful := false
	var all breakAllOptions
	cmd := &cobra.Command{
		Use:   "break KEY",
		Short: "Force-release a lock, or all locks with a prefix or identity",
		Long: `Force-release the current grant of KEY; the next waiter gets the lock. Pass
--token to end only that grant. Without it, each run of the command looks up the
key's current token and ends that grant, so a repeat can end the next holder's.

Prefer --graceful if the holder may be alive. Its renewals are refused from now
on, and the key passes on when its lease ends, including any --at-least. By then
"holdfast lock" has stopped its command. The output says when that is; repeating
the command does not shorten it. A program that ignores the loss of its lock, or
is slow to stop, can still run beside the next holder.

Without --graceful the key passes on at once, even during a graceful break or a
minimum hold (lock --at-least). The holder finds out at its next renewal and
may keep working until then. Only resources that check fencing tokens are
protected in the meantime.

If KEY has several holders, select one with --token. Without it, the command
lists them, changes nothing and exits with code 64.

With --prefix, --identity or both in place of KEY, the command shows the matching
grants and asks for confirmation, which --yes gives in advance. It breaks only
those grants, not ones made since. Without confirmation it exits with code 64.

The leader's log and status page record who broke the lock and from which
address. The exit code is 1 if the key is free or nothing matches, and 77 without
the permission or if a node is too old for --graceful.`,
		Example: `  holdfast break jobs/nightly --graceful --token 398006160136000
  holdfast break --identity billing --dry-run
  holdfast break --prefix tmp/ --graceful --yes
  # Only after you have seen that the holder has stopped:
  holdfast break jobs/nightly --token 398006160136000`,
		Args: breakArgs,
	}
	o := connect.LeaderFlags(env, cmd)
	t := env.Flags(cmd)
	t.Bool(&graceful, "graceful", "Refuse renewals now, and pass the key on only when the holder's lease ends")
	t.String(&token, "token", "number", "Break only the grant with this token; required if the key has several holders")
	t.String(&all.prefix, "prefix", "text", "Break the grants of all keys that start with this text")
	t.String(&all.identity, "identity", "name", "Break the grants of this identity, even if it has been removed from the access file")
	t.Bool(&all.yes, "yes", "Do not ask for confirmation")
	t.Rows()[len(t.Rows())-1].Short = "y"
	t.Bool(&all.dryRun, "dry-run", "Show what --prefix or --identity would break, and change nothing")
	out := cli.OutputFlag(env, cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if len(args) == 0 {
			return breakAll(cmd.Context(), o, all, graceful, out)
		}
		done, err := breakLock(cmd.Context(), o, args[0], token, graceful)
		if err != nil {
			return err
		}
		err = out.Print(done, changeLine(done))
		mayBeAlive := done.Lock != nil && !done.Lock.Released
		interactive := !out.JSON() && cli.IsTerminal(env.RawErr) // a script may take output on stderr for a failure
		if !graceful && mayBeAlive && interactive {
			env.Warnf("%s", immediateBreakNote)
		}
		return err
	}
	return cmd
}

const immediateBreakNote = "a live holder keeps working until its next renewal; " +
	"with --graceful, a key passes on only when the lease ends"

// breakArgs accepts either a key or the flags that select several grants.
func breakArgs(cmd *cobra.Command, args []string) error {
	flags := cmd.Flags()
	for _, name := range []string{"prefix", "identity"} {
		if flags.Changed(name) && flags.Lookup(name).Value.String() == "" { // most likely an unset variable
			return exit.Usagef("--%s is empty, which would select every lock", name)
		}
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
func breakLock(ctx context.Context, o *adminclient.Client, key, token string, graceful bool) (admin.Changed, error) {
	looksFree := false
	if token == "" {
		// Locks are sorted by key, so exact matches come first.
		list, err := o.LeaderLocks(ctx, adminclient.Query{Prefix: key, Limit: maxHoldersNamed + 1})
		if err != nil {
			return admin.Changed{}, err
		}
		if token, err = onlyToken(key, list.Locks); err != nil {
			return admin.Changed{}, err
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
func onlyToken(key string, locks []admin.Lock) (string, error) {
	locks = slices.DeleteFunc(locks, func(l admin.Lock) bool { return l.Key != key })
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
func holder(l admin.Lock) string { return escape.Text(clientName(l.HolderLabel, "", l.HolderAddr)) }
