package adminclient

import (
	"context"
	"net/http"
	"regexp"
	"sync"
	"time"

	"github.com/holdfast-lock/holdfast/internal/monitor/drift"
)

// AddSettings fills in the Settings and Differences of the nodes that have responded. They stay empty if the
// request fails.
func (c *Client) AddSettings(ctx context.Context, statuses []NodeStatus, timeout time.Duration) {
	var wg sync.WaitGroup
	for i, s := range statuses {
		if !s.Responded() {
			continue
		}
		wg.Go(func() {
			ctx, cancel := withResponseTimeout(ctx, timeout)
			defer cancel()
			var report drift.Report
			_ = c.getJSON(ctx, s.Endpoint, "/v1/settings", nil, &report)
			statuses[i].Settings = report.Settings
			statuses[i].Differences = report.Differences
		})
	}
	wg.Wait()
}

// Health checks and LeaderProber use the other routes.
var servedHTTP = regexp.MustCompile(`(?m)^holdfast_http_requests_total\{code="ok",route="/v1/(acquire|renew|release)"\} [1-9]`)

// HasServedHTTP reports whether the node at addr is known to have served a lock over the HTTP API since it started.
func (c *Client) HasServedHTTP(ctx context.Context, addr string, timeout time.Duration) bool {
	ctx, cancel := withResponseTimeout(ctx, timeout)
	defer cancel()
	_, body, err := c.roundTrip(ctx, http.MethodGet, addr, "/metrics", nil, nil)
	return err == nil && servedHTTP.Match(body)
}
