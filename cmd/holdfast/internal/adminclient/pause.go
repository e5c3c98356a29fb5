package adminclient

import (
	"context"
	"time"

	"github.com/holdfast-lock/holdfast/internal/adminapi"
)

const pausePath = "/v1/pause"

// Pause replaces the cluster's pause with one of at least d. 0 ends it.
func (c *Client) Pause(ctx context.Context, d time.Duration) (adminapi.Changed, error) {
	ms := (d + time.Millisecond - 1).Milliseconds()
	return c.change(ctx, pausePath, adminapi.Change{PauseMS: &ms})
}
