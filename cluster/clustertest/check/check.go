// Package check has moved to package verify. It remains for compatibility.
//
// This package is not designed for other programs: do not build on it (see docs/compatibility.md).
//
// Deprecated: Use [github.com/holdfast-lock/holdfast/cluster/verify].
package check

import (
	"cmp"
	"io"
	"time"

	"github.com/holdfast-lock/holdfast/cluster/verify"
)

// Aliases of the types in package verify.
type (
	Kind      = verify.Kind
	Result    = verify.Result
	Op        = verify.Op
	Fault     = verify.Fault
	History   = verify.History
	Recorder  = verify.Recorder
	Violation = verify.Violation
	Done      = verify.Done
	Belief    = verify.Belief
	Resource  = verify.Resource
	Gap       = verify.Gap
	Lateness  = verify.Lateness
	Options   = verify.Options
	Coverage  = verify.Coverage
)

// The kinds and results of operations.
const (
	Acquire     = verify.Acquire
	Release     = verify.Release
	Keep        = verify.Keep
	Write       = verify.Write
	Unknown     = verify.Unknown
	NotExecuted = verify.NotExecuted
	Acquired    = verify.Acquired
	Timeout     = verify.Timeout
	Busy        = verify.Busy
	Released    = verify.Released
	Kept        = verify.Kept
	NotHeld     = verify.NotHeld
	Accepted    = verify.Accepted
	TurnedAway  = verify.TurnedAway
)

// Fenced calls [verify.Fenced].
func Fenced(h *History) (found []Violation) {
	return verify.Fenced(h)
}

// NewRecorder calls [verify.NewRecorder].
func NewRecorder() *Recorder {
	return verify.NewRecorder()
}

// Linear calls [verify.Linear].
func Linear(h *History, limit time.Duration) (found []Violation) {
	return verify.Linear(h, limit)
}

// Visualize calls [verify.Visualize].
func Visualize(h *History, key string, limit time.Duration, w io.Writer) error {
	return verify.Visualize(h, key, limit, w)
}

// Answered calls [verify.Answered].
func Answered(h *History) (found []Violation) {
	return verify.Answered(h)
}

// Gaps calls [verify.Gaps].
func Gaps(h *History, least time.Duration) (gaps []Gap) {
	return verify.Gaps(h, least)
}

// Late calls [verify.Late].
func Late(h *History, allowed Lateness) (worst time.Duration, checked int, found []Violation) {
	return verify.Late(h, allowed)
}

// Recovered calls [verify.Recovered].
func Recovered(h *History, stopped, limit time.Duration) []Violation {
	return verify.Recovered(h, stopped, limit)
}

// All calls [verify.All].
func All(h *History, o Options) (found []Violation) {
	return verify.All(h, o)
}

// Cover calls [verify.Cover].
func Cover(h *History) (c Coverage) {
	return verify.Cover(h)
}

// Percentile calls [verify.Percentile].
func Percentile[T cmp.Ordered](all []T, p int) (v T) {
	return verify.Percentile(all, p)
}

// Log calls [verify.Log].
func Log(h *History, log []Done) (found []Violation) {
	return verify.Log(h, log)
}

// Tokens calls [verify.Tokens].
func Tokens(h *History) (found []Violation) {
	return verify.Tokens(h)
}

// FIFO calls [verify.FIFO].
func FIFO(h *History) (found []Violation) {
	return verify.FIFO(h)
}

// Beliefs calls [verify.Beliefs].
func Beliefs(h *History) (all []Belief) {
	return verify.Beliefs(h)
}

// Exclusive calls [verify.Exclusive].
func Exclusive(beliefs []Belief) (found []Violation) {
	return verify.Exclusive(beliefs)
}
