package jobindex

import "time"

// Verdict answers whether a job has succeeded recently.
type Verdict int

// The verdicts. All from NotCurrent on mean that the answer is unknown.
const (
	Success Verdict = iota + 1
	NoSuccess
	NotCurrent // the node may lack the latest entries of the log
	NotCovered // its records do not reach back far enough
	Unrecorded // a release had no result, the job was evicted, or its success was dated in the future
)

// Check judges whether the key that the list selects has had a success within maxAge.
func (l List) Check(maxAge time.Duration) Verdict {
	from := l.Now.Add(-maxAge)
	isWithin := func(t *time.Time) bool { return t != nil && !t.Before(from) }
	switch {
	case len(l.Jobs) == 1 && isWithin(l.Jobs[0].LastSuccessAt):
		return Success
	case l.Stale:
		return NotCurrent
	case l.CompleteSince == nil || l.CompleteSince.After(from):
		return NotCovered
	case isWithin(l.UnrecordedAt):
		return Unrecorded
	}
	return NoSuccess
}

// Only returns the list that a request for one of the list's jobs would have got.
func (l List) Only(j Job) List {
	l.Jobs = []Job{j}
	l.UnrecordedAt = j.UnrecordedAt
	return l
}
