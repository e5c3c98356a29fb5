package jobindex

import (
	"github.com/holdfast-lock/holdfast/internal/jobs"
	"github.com/holdfast-lock/holdfast/wire"
)

// A rank says how closely a grant belongs to the job that its key names. A grant of a lower rank never changes a record of
// a higher one, so a look at a job's key under a plain or a shared lock does not count as that job's success.
type rank uint8

const (
	auxiliaryRank rank = iota // a reader, or a further key of a command
	plainRank
	scheduledRank // a run under --once or --at-least
)

func (r *record) rank() rank {
	switch {
	case r.Scheduled:
		return scheduledRank
	case r.Auxiliary:
		return auxiliaryRank
	}
	return plainRank
}

// isScheduledRun reports whether a grant of a scheduled job's key is a run, given the token of the latest run that has
// started. A semaphore under --at-least announces no start, and neither does a minimum hold of release 0.19. While a job has
// announced none, each holder but a reader counts, so that a crash cannot leave the last success standing as the last run.
func isScheduledRun(runToken uint64, last *Run, token uint64, limit uint32) bool {
	// A caller that has reported a run without a grant is newer than 0.19, and would announce an exclusive run.
	wouldAnnounce := limit == 1 && last != nil && last.Token == NoToken
	return token == runToken || (runToken == 0 && limit != wire.Unlimited && !wouldAnnounce)
}

// rankFor returns the rank of an ending of r's key. An ending without a result raises no rank by itself, because nothing shows
// what its holder has done.
func (r *record) rankFor(e *Ending) rank {
	isReported := e.Result.Kind != jobs.Unreported
	isRun := r.Scheduled && isScheduledRun(r.RunToken, r.Run, e.Token, e.Limit)
	if r.RunToken == 0 { // without a start, a holder shows by its release whether it was a run
		isCutShort := e.Run.Result == Expired || e.Run.Result == Broken
		isRun = isRun && isCutShort && !e.MarkedBefore // behind a marker, it was a waiter that would have skipped the job
	}

	switch {
	case e.Limit == wire.Unlimited || e.Result.Further:
		return auxiliaryRank
	case e.Result.Scheduled || e.MarkedDuring || isRun:
		return scheduledRank
	case isReported:
		return plainRank
	case e.Delayed: // the minimum hold of a client library
		return r.rank()
	}
	return min(r.rank(), plainRank)
}

// raise gives the record a higher rank. What it had from lower ones is dropped, so that it does not matter in which order
// a member has seen the ranks.
func (r *record) raise(to rank) {
	if r.Inherited || r.rank() < to {
		r.Run = nil
		r.RunIndex = 0
		r.SuccessAt = 0
	}
	r.Inherited = false
	r.Unranked = false
	r.Auxiliary = to == auxiliaryRank
	r.Scheduled = to == scheduledRank
}

// outranks reports whether the last run and the last success of r replace those of other, whichever is later.
func (r *record) outranks(other *record) bool {
	return r.rank() > other.rank() || (r.rank() == other.rank() && other.Inherited && !r.Inherited)
}
