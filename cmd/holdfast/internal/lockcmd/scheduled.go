package lockcmd

import (
	"context"
	"time"

	"github.com/holdfast-lock/holdfast/client"
	"github.com/holdfast-lock/holdfast/internal/clienthook"
	"github.com/holdfast-lock/holdfast/internal/jobs"
)

// notStartedTimeout is by how long the report of a run that could not start may delay the exit.
const notStartedTimeout = 2 * time.Second

// isScheduled reports whether the command is a run of a scheduled job.
func (c *lockConfig) isScheduled() bool { return (c.once > 0 || c.atLeast > 0) && !c.shared }

// run describes this call to the leader.
func (c *lockConfig) run() jobs.Run {
	return jobs.Run{Key: c.keys[0], Period: c.once, CalledAt: c.calledAt}
}

func withRun(run jobs.Run) client.AcquireOption {
	return clienthook.WithRun(run).(client.AcquireOption)
}

// reportNotStarted tells the cluster that the program of a scheduled job cannot be run here. It takes no key, so another
// machine runs the job at once. A failure is silent, because the caller is about to name the real problem.
func reportNotStarted(ctx context.Context, cfg *lockConfig) {
	ctx, cancel := context.WithTimeout(ctx, notStartedTimeout)
	defer cancel()

	cl, err := cfg.dialer.Dial(ctx, append(cfg.labelOptions(), client.WithLogger(nil))...)
	if err != nil {
		return
	}
	defer cl.Close()
	_ = clienthook.ReportNotStarted(ctx, cl, cfg.keys[0])
}
