package cluster

import (
	"context"
	"log/slog"
	"time"

	"github.com/holdfast-lock/holdfast/internal/sleep"
	"github.com/holdfast-lock/holdfast/internal/tokenfloor"
)

const (
	// maxTokenLead is how far the token counter may be ahead of the clock without a warning. It allows for small differences
	// between the nodes' clocks, and for the gap that a recovery adds to a counter that is slightly ahead.
	maxTokenLead = time.Minute
	// tokenCheckInterval is the time between two comparisons, and tokenWarningInterval that between two warnings.
	tokenCheckInterval   = 10 * time.Second
	tokenWarningInterval = 10 * time.Minute
)

// warnWhileTokensAreAhead compares the token counter with the wall clock until ctx ends. Once would not do, because the
// clock may be corrected during a term.
func warnWhileTokensAreAhead(ctx context.Context, log *slog.Logger, lastToken func() uint64) {
	for {
		pause := tokenCheckInterval
		caughtUp := tokenfloor.Passes(lastToken())
		lead := caughtUp.Sub(wallClock())
		if lead > maxTokenLead {
			log.Warn("the token counter is ahead of this node's clock, so a cluster that is rebuilt without a backup would issue "+
				"lower tokens until the clock catches up; check the nodes' clocks, and then save a backup",
				"ahead", lead.Round(time.Second), "until", caughtUp)
			pause = tokenWarningInterval
		}

		if !sleep.For(ctx, pause) {
			return
		}
	}
}
