package jobs

import (
	"slices"
	"sync"
)

// A Reporter decides which result the releases of one call of a job carry. The client asks it, because the client also
// releases by itself: an orphan, a grant that arrives after a cancel, or the first of several keys.
type Reporter struct {
	Key       string // names the job; any other key of the call is a further key
	Scheduled bool

	mu     sync.Mutex
	tokens []uint64 // of the grants under which the job has run
	result Result   // of that run
}

// RecordRun must be called before the grants with these tokens are released.
func (r *Reporter) RecordRun(result Result, tokens ...uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.tokens = tokens
	r.result = result
}

// Of returns the result for the release of a grant.
func (r *Reporter) Of(key string, token uint64) Result {
	r.mu.Lock()
	defer r.mu.Unlock()

	result := Result{Kind: NotStarted}
	if slices.Contains(r.tokens, token) {
		result = r.result
	}
	result.Scheduled = r.Scheduled
	result.Further = key != r.Key
	return result
}
