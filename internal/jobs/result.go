package jobs

import "fmt"

// Kind says how a job has ended. The values are part of the client protocol and of the log.
type Kind uint8

// The kinds.
const (
	Unreported Kind = iota
	Succeeded
	Failed
	Stopped // it was told to stop, whatever its exit code
	Overran // it was terminated at --at-most
	Lost    // it was terminated because its lock was lost
	Skipped // a caller that checks the marker itself found an earlier success
	NotStarted
)

var kindNames = [...]string{
	Succeeded: "succeeded", Failed: "failed", Stopped: "stopped", Overran: "overran", Lost: "lost",
	Skipped: "skipped", NotStarted: "not-started",
}

// String returns the name in the admin API, which is empty for Unreported.
func (k Kind) String() string { return kindNames[k] }

// Result is what "holdfast lock" or a client library reports with a release.
type Result struct {
	Kind      Kind
	ExitCode  uint8 // of a job that has failed
	Completed bool  // of a job that overran: its command had exited with 0
	Scheduled bool  // it runs under --once or --at-least
	Further   bool  // the key is not the first of its command, and so does not name the job
}

// The layout of a packed Result, as in section 21 of wire/PROTOCOL.md. The kind is the lowest byte.
const (
	exitCodeShift = 8
	scheduledBit  = 1 << 16
	completedBit  = 1 << 17
	furtherBit    = 1 << 18
)

// Pack returns the form that a result has on the wire, in the log and in the history.
func (r Result) Pack() uint32 {
	packed := uint32(r.Kind) | uint32(r.ExitCode)<<exitCodeShift
	if r.Scheduled {
		packed |= scheduledBit
	}
	if r.Completed {
		packed |= completedBit
	}
	if r.Further {
		packed |= furtherBit
	}
	return packed
}

// Unpack is the inverse of [Result.Pack]. It returns the zero Result for an unknown kind.
func Unpack(packed uint32) Result {
	kind := Kind(packed)
	if kind == Unreported || int(kind) >= len(kindNames) {
		return Result{}
	}
	return Result{
		Kind: kind, ExitCode: uint8(packed >> exitCodeShift),
		Completed: packed&completedBit != 0, Scheduled: packed&scheduledBit != 0, Further: packed&furtherBit != 0,
	}
}

// Describe returns the name of a result for display, with the exit code of a failure. A function that has failed has none.
func Describe(result string, exitCode int) string {
	if result == Failed.String() && exitCode != 0 {
		return fmt.Sprintf("%s with exit code %d", result, exitCode)
	}
	return result
}
