package jobindex

import "github.com/holdfast-lock/holdfast/internal/jobs"

// Started records that a scheduled run has been granted its key.
func (x *Index) Started(key, identity string, token uint64) {
	j := x.take(key)
	if j.rank() == plainRank && j.SeenIndex != 0 { // a healthy job that moves to --once must not look overdue meanwhile
		j.Scheduled = true
		j.Inherited = true
		j.Unranked = false
	} else if !j.Scheduled {
		j.raise(scheduledRank)
	}
	j.see(identity, x.Through)
	j.RunToken = token
	j.RunStartedAt = x.Latest
	x.put(j)
}

// endedMarker describes the latest marker of a job that has expired, or was broken or replaced.
type endedMarker struct {
	SuccessAt int64 `json:"success_at"`
	EndedAt   int64 `json:"ended_at"`
}

// MarkerEnded records the end of a marker that has recorded a success at successAt.
func (x *Index) MarkerEnded(key string, successAt, now int64) {
	j := x.jobs[key]
	if j == nil { // it was evicted, or its marker came from a backup
		x.doubt([]byte(key), now)
		return
	}
	j.Marker = endedMarker{SuccessAt: successAt, EndedAt: now}
}

// Missed says whether a call has missed a marker: one that covered the call, and has ended since the call began.
type Missed int

// The answers.
const (
	MaybeMissed Missed = iota // the index cannot tell
	NoneMissed
	MarkerMissed
)

// MissedMarker answers for a call of a job that began at calledAt, with a period in milliseconds.
func (x *Index) MissedMarker(key string, calledAt, period, now int64) Missed {
	var m endedMarker
	unrecordedAt := x.unrecorded[cellOf([]byte(key))]
	if j := x.jobs[key]; j != nil {
		m = j.Marker
		unrecordedAt = 0
	}

	// A marker that an outage has prolonged may have ended since, but it was too old to cover the call.
	coveredCall := m.EndedAt >= calledAt && calledAt-m.SuccessAt < period
	hasGap := x.Since == 0 || x.Since > calledAt || max(unrecordedAt, x.markersSince) >= calledAt
	switch {
	case m.EndedAt > now+jobs.MaxSkewMS: // a wrong clock has dated it
		return MaybeMissed
	case coveredCall:
		return MarkerMissed
	case hasGap:
		return MaybeMissed
	}
	return NoneMissed
}
