package adminclient

import (
	"context"
	"net/http"
	"regexp"
	"sync"
	"time"

	"github.com/holdfast-lock/holdfast/internal/adminapi"
	"github.com/holdfast-lock/holdfast/internal/monitor/drift"
)

// AddSettings fills in the Settings and Differences of the nodes that have responded, and the RejectedFiles of those
// whose version does not report them.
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
			_ = c.getJSON(ctx, s.Endpoint, "/v1/settings", nil, &report) // older versions lack the route
			statuses[i].Settings = report.Settings
			statuses[i].Differences = report.Differences
		})
		wg.Go(func() {
			ctx, cancel := withResponseTimeout(ctx, timeout)
			defer cancel()
			if s.RejectedFiles == nil && c.hasStaleFiles(ctx, s.Endpoint) {
				s.RejectedFiles = []adminapi.Rejection{{Node: s.Node, What: "access rules or TLS files"}}
			}
		})
	}
	wg.Wait()
}

var staleFiles = regexp.MustCompile(`(?m)^holdfast_security_files_stale [1-9]`)

// hasStaleFiles reads the metric by which every release reports a rejected reload. An older node is the likeliest to
// reject a file, because it runs on after its package is upgraded.
func (c *Client) hasStaleFiles(ctx context.Context, addr string) bool {
	return c.hasMetric(ctx, addr, staleFiles)
}

// Health checks and LeaderProber use the other routes.
var servedHTTP = regexp.MustCompile(`(?m)^holdfast_http_requests_total\{code="ok",route="/v1/(acquire|renew|release)"\} [1-9]`)

// HasServedHTTP reports whether the node at addr is known to have served a lock over the HTTP API since it started.
func (c *Client) HasServedHTTP(ctx context.Context, addr string, timeout time.Duration) bool {
	ctx, cancel := withResponseTimeout(ctx, timeout)
	defer cancel()
	return c.hasMetric(ctx, addr, servedHTTP)
}

func (c *Client) hasMetric(ctx context.Context, addr string, line *regexp.Regexp) bool {
	_, body, err := c.roundTrip(ctx, http.MethodGet, addr, "/metrics", nil, nil)
	return err == nil && line.Match(body)
}
