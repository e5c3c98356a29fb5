package adminclient

import (
	"context"
	"net/http"
	"time"

	"github.com/holdfast-lock/holdfast/internal/adminapi"
)

const pausePath = "/v1/pause"

// Pause replaces the cluster's pause with one of at least d. 0 ends it.
func (c *Client) Pause(ctx context.Context, d time.Duration) (adminapi.Changed, error) {
	ms := (d + time.Millisecond - 1).Milliseconds()
	return c.change(ctx, pausePath, adminapi.Change{PauseMS: &ms})
}

// lacksPause reports whether a response comes from a node that does not know the route of a pause.
func lacksPause(path string, code int) bool { return path == pausePath && code == http.StatusNotFound }
