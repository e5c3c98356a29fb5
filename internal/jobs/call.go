package jobs

import (
	"fmt"
	"time"

	"github.com/holdfast-lock/holdfast/internal/duration"
	"github.com/holdfast-lock/holdfast/wire"
)

// Run describes the call of a scheduled run. Its times, and those of a [Success], are readings of the client's clock.
type Run struct {
	Key      string        // of the job; the other keys of an AcquireAll are acquired as usual
	Period   time.Duration // for which a success is remembered; 0 for a minimum hold
	CalledAt time.Duration
}

// Success describes the success of a run, and how long to try to record it.
type Success struct {
	Run
	At    time.Duration
	Delay time.Duration // of the key's release
	Limit time.Duration // counts from At
	// AwaitsAttempt makes the end of the context wait for the attempt in progress. The command does not wait, because a
	// signal puts its success in doubt.
	AwaitsAttempt bool
}

// Done is the cause of a run that a recorded success covers.
type Done struct {
	Label   string        // of the caller that completed the job
	Age     time.Duration // of the success
	CallAge time.Duration // of the call that completed the job; 0 if it is unknown
}

// DoneOf returns the content of a wire.OpDone.
func DoneOf(reply *wire.Reply) *Done {
	return &Done{
		Label:   string(reply.Text),
		Age:     time.Duration(reply.AgeMS) * time.Millisecond,
		CallAge: time.Duration(reply.CallMS) * time.Millisecond,
	}
}

func (*Done) Error() string { return "the job has succeeded within the period" }

// NextTickWarning returns the warning for a skipped call that is probably the schedule's next tick, and otherwise "". This
// is the rule once-next-tick in wire/PROTOCOL.md. periodName is the caller's name for the period, such as "--once".
//
// The rule is a guess, so it only warns. A leader that ran such calls would repeat the ticks that a scheduler has delayed
// at random, as systemd does, and would still lose ticks of pods.
func (d *Done) NextTickWarning(callAge, period time.Duration, periodName string) string {
	gap := (d.CallAge - callAge).Truncate(time.Second)
	if d.CallAge == 0 || gap < period*9/10 {
		return ""
	}

	advice := fmt.Sprintf("so if this is the next scheduled run, lower %s below the interval minus the job's duration", periodName)
	if d.Age < callAge { // however short the period, it would cover this call
		advice = "and succeeded only while this one waited"
	}
	return fmt.Sprintf("that run was due %s earlier, %s", duration.Format(gap), advice)
}
