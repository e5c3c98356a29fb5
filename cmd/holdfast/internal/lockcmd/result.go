package lockcmd

import (
	"sync"

	"github.com/holdfast-lock/holdfast/client"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/supervise"
	"github.com/holdfast-lock/holdfast/internal/clienthook"
	"github.com/holdfast-lock/holdfast/internal/jobs"
)

// A resultReporter decides which result each release of one "holdfast lock" carries. The client asks it, because the
// client also releases by itself: an orphan, a grant that arrives after a cancel, or the first of several keys.
type resultReporter struct {
	mu      sync.Mutex
	skipped bool               // --once has found a success by itself; see oldleader.go
	grants  map[string]grantID // under which the command has run
	result  jobs.Result        // of that run
}

// reportResults returns the option with which a client reports the results of c.
func (c *lockConfig) reportResults() client.Option {
	return clienthook.WithResults(func(key string, token uint64) uint32 {
		if c.once > 0 && key != c.keys[0] { // the marker is no job
			return 0
		}
		result := c.results.of(key, token)
		result.Scheduled = c.isScheduled()
		result.Further = key != c.keys[0]
		return result.Pack()
	}).(client.Option)
}

// of returns the result for the release of a grant.
func (r *resultReporter) of(key string, token uint64) jobs.Result {
	r.mu.Lock()
	defer r.mu.Unlock()

	switch {
	case r.grants[key].token == token:
		return r.result
	case r.skipped:
		return jobs.Result{Kind: jobs.Skipped}
	}
	return jobs.Result{Kind: jobs.NotStarted}
}

// recordRun must be called before lock is released.
func (r *resultReporter) recordRun(lock heldLock, result jobs.Result) {
	grants := lock.Grants() // outside r.mu, which the client takes under its own mutex
	r.mu.Lock()
	defer r.mu.Unlock()
	r.grants = grants
	r.result = result
}

// resultOf judges a command that was started.
func resultOf(run supervise.Result) jobs.Result {
	switch {
	case run.Overran:
		return jobs.Result{Kind: jobs.Overran, Completed: run.Completed}
	case run.Lost:
		return jobs.Result{Kind: jobs.Lost}
	case run.Stopped:
		return jobs.Result{Kind: jobs.Stopped}
	case run.Code != 0:
		return jobs.Result{Kind: jobs.Failed, ExitCode: uint8(run.Code)}
	}
	return jobs.Result{Kind: jobs.Succeeded}
}
