package admin

import (
	"context"
	"fmt"
	"slices"

	"github.com/holdfast-lock/holdfast/cluster/frontend"
	"github.com/holdfast-lock/holdfast/fsm"
	"github.com/holdfast-lock/holdfast/internal/adminapi"
	"github.com/holdfast-lock/holdfast/internal/monitor/activity"
)

// Graceful breaks have routes of their own, because a leader refuses a route that it does not know. It would
// ignore an unknown field in a forwarded change, and break the lock at once.
const (
	gracefulPath    = "/v1/locks/break-graceful"
	gracefulAllPath = "/v1/locks/break-all-graceful"
)

// errGrantGone is answered 410, so that no caller takes the 404 of an unknown route for a free key.
var errGrantGone = fmt.Errorf("%w", frontend.ErrNotHeld)

func (cmd *command) graceful() bool { return cmd.Path == gracefulPath || cmd.Path == gracefulAllPath }

// withFreeIn adds when the grants of a graceful break end.
func withFreeIn(c adminapi.Changed, ms int64) adminapi.Changed {
	ms = max(ms, 0)
	c.FreeInMS = &ms
	c.Done += "; free in " + activity.FormatMillis(ms)
	return c
}

// breakOneGracefully is the graceful form of Clients.Break.
func (h *handler) breakOneGracefully(ctx context.Context, key string, token uint64, by string) (fsm.Grant, error) {
	n, g, err := h.cfg.Clients.BreakGracefully(ctx, slices.Values([]fsm.Grant{{Key: key, Token: token}}), by)
	if err == nil && n == 0 {
		err = errGrantGone
	}
	return g, err
}
