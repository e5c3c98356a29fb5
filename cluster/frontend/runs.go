package frontend

import (
	"fmt"
	"math"
	"time"

	"github.com/holdfast-lock/holdfast/fsm"
	"github.com/holdfast-lock/holdfast/internal/jobindex"
	"github.com/holdfast-lock/holdfast/internal/jobs"
	"github.com/holdfast-lock/holdfast/wire"
)

// A run request (wire.OpRun) is an exclusive acquire that is answered Done if the job's marker covers it. The marker is an
// ordinary grant in the table, so Done follows its commit. A wrong Done skips a job in silence, so nothing but a marker
// leads to one. successes.go writes the markers, and section 22 of wire/PROTOCOL.md is the specification.

// call describes the call of a scheduled run, which may outlast many requests.
type call struct {
	period time.Duration // for which a success is remembered; 0 if the request ignores markers
	began  time.Duration // monotonic
}

func (r *request) call() call { return call{period: r.period, began: r.readAt.mono - r.waited} }

// marker is a job's marker at one moment. Its Grant is zero if the marker is free.
type marker struct {
	fsm.Grant
	done      bool          // it records a success
	undated   bool          // its date is known to be wrong, and nothing else bounds its age
	successAt time.Duration // monotonic: when the job succeeded
	callAge   time.Duration // of the call that completed the job; 0 if the marker does not say
}

// markerOf returns the marker of the job with this key.
func (q *sequencer) markerOf(key string) marker {
	g, _ := q.table.Lookup(key + jobs.MarkerSuffix)
	m := marker{Grant: g}
	success, done := jobs.ParseMarker(g.Value)
	if !done || g.Limit > 1 {
		return m
	}

	now := q.cfg.wallClock()
	markerAge, exact := q.replicated.GrantAge(g.Token)
	m.done = true
	// A marker of this term is about as old as this node has seen it. An earlier one may come from a backup of any age.
	m.undated = !exact && g.Token <= q.tokenAtLead && success.IsAfter(now)
	m.successAt = q.mono - min(success.Age(markerAge, exact, now), maxAge)
	if !success.Started.IsZero() {
		m.callAge = min(max(now.Sub(success.Started), time.Millisecond), maxAge)
	}
	return m
}

// maxAge is the highest age that a frame can carry.
const maxAge = math.MaxUint32 * time.Millisecond

// covers reports whether the marker's success was younger than the period when c began.
func (m *marker) covers(c call) bool { return m.done && c.period > 0 && c.began-m.successAt < c.period }

// isOrdinaryKey reports whether the marker's key is held for another purpose, so that no success can be recorded.
func (m *marker) isOrdinaryKey() bool {
	isProbe := m.Value == jobs.MarkerProbe && m.Limit == 1
	return m.Token != 0 && !m.done && !isProbe
}

// answerRunOnArrival answers a run request with a period on its arrival, unless it must queue. It reports whether it has answered.
func (q *sequencer) answerRunOnArrival(s *session, r *request, key string) bool {
	return q.answerByMarker(s, r.owner, key, r.call()) || q.refuseBadPeriod(s, r, key) || q.refuseIfAbsent(s, r, key)
}

// answerByMarker answers a request if the job's marker keeps it from running, and reports whether it has.
func (q *sequencer) answerByMarker(s *session, owner uint64, key string, c call) bool {
	if c.period == 0 {
		return false
	}

	m := q.markerOf(key)
	switch {
	case m.covers(c) && m.undated:
		q.refuse(s, owner, wire.CodeUnknownRun, "the job's last success is dated in the future, so a clock is wrong, and this run may be due or complete")
	case m.covers(c):
		q.replyDone(s, owner, &m)
	case m.isOrdinaryKey():
		q.refuseOrdinaryKey(s, owner, key)
	default:
		return false
	}
	return true
}

// refuseBadPeriod refuses a request if the job may not have a marker for its period, and reports whether it has.
func (q *sequencer) refuseBadPeriod(s *session, r *request, key string) bool {
	longest := min(q.cfg.MaxLease, q.cfg.Access.Quota(s.identity).Lease)
	source := "the server's --max-lease"
	if longest < q.cfg.MaxLease {
		source = "this client's quota"
	}

	switch {
	case len(key) > jobs.MaxOnceKeyLen:
		q.refuse(s, r.owner, wire.CodeBadKey, fmt.Sprintf("the key of a job with a period must be at most %d bytes", jobs.MaxOnceKeyLen))
	case r.period > longest:
		q.refuse(s, r.owner, wire.CodeBadDelay, fmt.Sprintf("the period must be at most %s, %s", longest, source))
	default:
		return false
	}
	return true
}

// refuseIfAbsent refuses a run request whose marker may have come and gone before it arrived, and reports whether it has.
// The index of jobs follows the wall clock and may have gaps, so it never answers Done, and a younger call ignores it.
func (q *sequencer) refuseIfAbsent(s *session, r *request, key string) bool {
	callAge := q.mono - r.call().began
	if callAge < r.period {
		return false
	}

	// Under a new leader the whole cluster may have been away, and every caller would give up a job that none has run.
	ledForAPeriod := q.mono-q.ledAt >= r.period
	missed := q.replicated.MissedMarker(key, callAge, r.period)
	unknown := missed == jobindex.MarkerMissed || (missed == jobindex.MaybeMissed && ledForAPeriod)
	if unknown {
		q.refuse(s, r.owner, wire.CodeUnknownRun, "this call reached the leader a whole period after it began, and another caller may have completed the job meanwhile")
	}
	return unknown
}

// awaitsMarker reports whether w is a run that must not be granted yet, because a marker for its job is on the way to the table.
func (q *sequencer) awaitsMarker(w *waiter) bool {
	if w.call.period == 0 {
		return false
	}
	markerKey := q.keys[w.key.key+jobs.MarkerSuffix]
	return w.key.successes > 0 || (markerKey != nil && markerKey.granting > 0)
}

// reconcileRuns runs when a grant of key has been resolved. If key is a marker, it answers the waiting runs that the marker
// covers, and lets the others go on.
func (q *sequencer) reconcileRuns(key string) {
	job, isMarker := jobs.OfMarker(key)
	if !isMarker || q.keys[job] == nil {
		return
	}

	k := q.keys[job]
	m := q.markerOf(job)
	for w := k.head; w != nil && m.done; {
		next := w.next // dequeue clears it
		if m.covers(w.call) && !m.undated {
			q.dequeue(w)
			q.replyDone(w.sess, w.owner, &m)
		}
		w = next
	}
	q.reconcileKey(k)
}

func (q *sequencer) replyDone(s *session, owner uint64, m *marker) {
	q.reply(s, &wire.Reply{
		Op: wire.OpDone, Owner: owner, Text: []byte(m.Label), RemainingMS: q.remainingMS(&m.Grant),
		CallMS: uint32(m.callAge.Milliseconds()), AgeMS: uint32(min(max(q.mono-m.successAt, 0), maxAge).Milliseconds()),
	}, grantRef{})
}

func (q *sequencer) refuseOrdinaryKey(s *session, owner uint64, key string) {
	const shownRunes = 40 // of up to ten bytes each when quoted, which leaves room for the rest of the reason
	q.refuse(s, owner, wire.CodeBadKey, fmt.Sprintf("the job's marker, %s, is in use as an ordinary key; rename one of the keys",
		quoteStart(key+jobs.MarkerSuffix, shownRunes)))
}

// addNotStarted adds the report that a run could not start.
func (q *sequencer) addNotStarted(s *session, owner uint64, key string) {
	q.addJobNote(fsm.NotStartedNote(s.addr, *s.label.Load()), key, record{sess: s, owner: owner})
}
