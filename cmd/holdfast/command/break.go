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
code is 1 if the key is free.`,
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
		if token == "" {
			lock, err := o.currentGrant(cmd.Context(), args[0])
			if err != nil {
				return err
			}
			token = lock.Token
		}
		done, err := o.change(cmd.Context(), "/v1/locks/break", admin.Change{Key: args[0], Token: token})
		if err != nil {
			return err
		}
		return a.printChange(*out, done)
	}
	return cmd
}

// currentGrant returns the key's active grant according to the leader.
func (o *adminClient) currentGrant(ctx context.Context, key string) (lock admin.Lock, err error) {
	err = o.onLeader(ctx, false, func(ctx context.Context, addr string) (bool, error) {
		var list admin.LockList
		// Locks are sorted by key, so an exact match comes first.
		if err := o.readFrom(ctx, addr, "/v1/locks?limit=1&prefix="+url.QueryEscape(key), &list); err != nil {
			return true, err
		}
		if len(list.Locks) == 0 || list.Locks[0].Key != key {
			return false, failf(ExitNotHeld, "%s is not locked", admin.Visible(key))
		}
		lock = list.Locks[0]
		return false, nil
	})
	return lock, err
}

// holder formats a lock's holder for display.
func holder(l admin.Lock) string {
	if l.HolderLabel == "" {
		return admin.Visible(l.HolderAddr)
	}
	return fmt.Sprintf("%s (%s)", admin.Visible(l.HolderLabel), admin.Visible(l.HolderAddr))
}
