package lockcmd

import (
	"github.com/holdfast-lock/holdfast/client"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/supervise"
	"github.com/holdfast-lock/holdfast/internal/clienthook"
	"github.com/holdfast-lock/holdfast/internal/jobs"
)

// withResults returns the option with which the releases of the command's keys report its result.
func (c *lockConfig) withResults() client.AcquireOption {
	return clienthook.WithResults(&c.results).(client.AcquireOption)
}

// recordRun must be called before lock is released.
func (c *lockConfig) recordRun(lock heldLock, result jobs.Result) {
	var tokens []uint64
	for _, grant := range lock.Grants() {
		tokens = append(tokens, grant.token)
	}
	c.results.RecordRun(result, tokens...)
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
