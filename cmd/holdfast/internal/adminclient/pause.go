package adminclient

import (
	"context"
	"net/http"
	"time"

	"github.com/holdfast-lock/holdfast/cluster/admin"
)

const pausePath = "/v1/pause"

// Pause replaces the cluster's pause with one of at least d. 0 ends it.
func (c *Client) Pause(ctx context.Context, d time.Duration) (admin.Changed, error) {
	ms := (d + time.Millisecond - 1).Milliseconds()
	return c.change(ctx, pausePath, admin.Change{PauseMS: &ms})
}

// lacksPause reports whether a response comes from a node that does not know the route of a pause.
func lacksPause(path string, code int) bool { return path == pausePath && code == http.StatusNotFound }
