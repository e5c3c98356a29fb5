package command

import (
	"context"
	"fmt"
	"net/url"

	"github.com/spf13/cobra"

	"github.com/holdfast-lock/holdfast/cluster/admin"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/settings"
)

func (a *app) newBreak() *cobra.Command {
	token := ""
	cmd := &cobra.Command{
		Use:     "break KEY",
		GroupID: "cluster",
		Short:   "Force-release a lock",
		Long: `Force-release the current grant of KEY; the next waiter gets the lock. The
command looks up the grant's token first and ends only that grant, never a later
one.

The holder finds out at its next renewal and may keep working until then. Only
resources that check fencing tokens are protected in the meantime. The leader's
log and status page record who broke the lock and from which address. The exit
code is 1 if the key is free, and 77 without the permission to break it.`,
		Args: exactArgs("KEY"),
	}
	o, shared := a.leaderFlags(cmd)
	t := settings.NewLocal()
	t.String(&token, "token", "number", "Break the lock only if it is held with this token")
	a.bind(cmd, t)
	out := a.outputFlag(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if err := a.loadAdmins(shared, &o.admins); err != nil {
			return err
		}
		done, err := o.breakLock(cmd.Context(), args[0], token)
		if err != nil {
			return err
		}
		return a.printChange(*out, done)
	}
	return cmd
}

// noToken is never the token of a grant.
const noToken = "0"

// breakLock ends the grant with the given token or, if token is empty, the key's current grant.
func (o *adminClient) breakLock(ctx context.Context, key, token string) (done admin.Changed, err error) {
	if token == "" {
		if token, err = o.currentToken(ctx, key); err != nil {
			return done, err
		}
	}
	// The lock list omits keys that the operator may not see, so a key that looks free may be held. Send
	// the request anyway: the node checks the permission before the token.
	done, err = o.change(ctx, "/v1/locks/break", admin.Change{Key: key, Token: token})
	switch code, text := exitStatus(err); {
	case token == noToken && (code == ExitOK || code == ExitNotHeld):
		return done, failf(ExitNotHeld, "%s is not locked (cluster %s)", admin.Visible(key), admin.Visible(done.Cluster))
	case code == ExitNotHeld:
		return done, failf(ExitNotHeld, "%s (cluster %s)", text, admin.Visible(done.Cluster))
	}
	return done, err
}

// currentToken returns the token of the key's active grant according to the leader, or noToken.
func (o *adminClient) currentToken(ctx context.Context, key string) (token string, err error) {
	err = o.onLeader(ctx, false, func(ctx context.Context, addr string) (bool, error) {
		var list admin.LockList
		// Locks are sorted by key, so an exact match comes first.
		if err := o.readFrom(ctx, addr, "/v1/locks?limit=1&prefix="+url.QueryEscape(key), &list); err != nil {
			return true, err
		}
		token = noToken
		if len(list.Locks) > 0 && list.Locks[0].Key == key {
			token = list.Locks[0].Token
		}
		return false, nil
	})
	return token, err
}

// holder formats a lock's holder for display.
func holder(l admin.Lock) string {
	if l.HolderLabel == "" {
		return admin.Visible(l.HolderAddr)
	}
	return fmt.Sprintf("%s (%s)", admin.Visible(l.HolderLabel), admin.Visible(l.HolderAddr))
}
