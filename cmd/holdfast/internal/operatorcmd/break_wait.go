package operatorcmd

import (
	"context"
	"time"

	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/exit"
	"github.com/holdfast-lock/holdfast/internal/adminapi"
)

const (
	// maxBreakWait is the longest rest of a lease for which a plain break waits.
	maxBreakWait = 5 * time.Minute
	// breakCheckInterval is the least time between two checks. The leader expires a lease within it.
	breakCheckInterval = 250 * time.Millisecond
)

// A breakCheck asks the leader whether the broken grants have ended. If not, it may know how long they still last.
type breakCheck func() (ended bool, rest time.Duration, err error)

// restOf returns how long the grants of a graceful break still last.
func restOf(done adminapi.Changed) time.Duration {
	if done.FreeInMS == nil {
		return 0
	}
	return time.Duration(*done.FreeInMS) * time.Millisecond
}

// reportBreak prints the result of a break. In the mode that waits, it returns nil only once the grants have ended. The
// announced time does not prove that, because an outage or a leader change prolongs a lease.
func reportBreak(ctx context.Context, out *cli.Output, mode breakMode, done adminapi.Changed, check breakCheck) error {
	rest := restOf(done)
	if err := out.Print(done, changeLine(done)); err != nil || mode != breakAndWait {
		return err
	}

	// A repeat of the command could end the grant of the next holder.
	remedy := `see "holdfast locks", and free its key with "holdfast break KEY --now --token TOKEN"`
	if done.Lock != nil {
		remedy = "free the key with --now --token " + done.Lock.Token
	}
	if rest > maxBreakWait {
		return exit.Errorf(exit.Timeout, "the break is in force, but holdfast does not wait over %.0f minutes for the lease to end; "+
			"if a holder has stopped, %s", maxBreakWait.Minutes(), remedy)
	}
	if cli.IsTerminal(out.RawErr) { // a script may take output on stderr for a failure
		out.Warnf("waiting for the lease to end; if a holder has stopped, press Ctrl-C, and %s", remedy)
	}

	for cli.Sleep(ctx, max(rest, breakCheckInterval)) {
		var ended bool
		var err error
		ended, rest, err = check()
		switch {
		case ctx.Err() != nil:
		case err != nil:
			failure := exit.Of(err)
			return exit.Errorf(failure.Code, "the break is in force, but its end is not confirmed: %s", failure.Text)
		case ended:
			return nil
		}
	}
	return context.Cause(ctx)
}
