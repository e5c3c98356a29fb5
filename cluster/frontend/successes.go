package frontend

import (
	"time"

	"github.com/holdfast-lock/holdfast/fsm"
	"github.com/holdfast-lock/holdfast/internal/jobs"
	"github.com/holdfast-lock/holdfast/wire"
)

// A report of success (wire.OpSuccess) is proposed as a release. Its entry begins with the grant of the job's marker, and
// with a delayed release of that grant, without which the marker's end would count as a lost lease. That release needs
// the marker's token. So the markers come first, and the entry waits until no other is in flight: the table then shows
// exactly what they are applied to. Like the successor of a regrant, a marker passes neither a queue nor a grant pause.

// markerKind is the kind of the records of these operations. The request waits for its release, so the sequencer resolves
// them like ticks.
const markerKind = fsm.KindTick

// markerBytes is roughly what the three operations for a marker add to an entry, apart from the job's key and the identity.
const markerBytes = 512

// replacedBy is the author of the break that makes room for a marker.
const replacedBy = "a later success"

// success is a report of success, from its arrival until its entry is resolved.
type success struct {
	call
	at time.Duration // monotonic: when the job succeeded

	// Set when its entry is closed.
	verdict  successVerdict
	exceeded limit    // with successBusy
	marker   marker   // with successRecorded
	account  *account // of the identity; may be nil
	reserved int      // bytes, for a new marker; 0 if the entry has none for this report
}

type successVerdict uint8

const (
	successUnrecorded successVerdict = iota // the token is another identity's, or it is gone and the period is over
	successRecorded                         // by a new marker, or by one that the table has already
	successBusy
	successRevoked
	successOrdinaryKey
)

// addSuccess adds a report of success to the batch.
func (q *sequencer) addSuccess(s *session, r *request, key string) {
	op := fsm.Op{Kind: fsm.KindRelease, Key: key, Token: r.token, Delay: r.delay, Identity: s.identity}
	if !q.permits(s, r.owner, &op) || q.refuseBadPeriod(s, r, key) {
		return
	}

	q.addEnding(op, record{sess: s, owner: r.owner, result: r.result, success: &success{call: r.call(), at: r.readAt.mono - r.age}})
	q.keys[key].successes++
	q.successes++
}

// markerWriter builds the markers of one entry.
type markerWriter struct {
	q         *sequencer
	ops       []fsm.Op
	recs      []record
	lastToken uint64
	written   map[string]marker // by the job's key: the markers in ops, which the table does not show yet
	reported  map[grantRef]bool // the runs whose reports have a marker in ops
}

// appendMarkers begins an entry with the markers for the reports among the first n pending operations.
func (q *sequencer) appendMarkers(ops []fsm.Op, recs []record, n int) ([]fsm.Op, []record) {
	if q.successes == 0 {
		return ops, recs
	}

	w := markerWriter{q, ops, recs, q.table.LastToken(), make(map[string]marker), make(map[grantRef]bool)}
	for i := range q.recs[:n] {
		r := &q.recs[i]
		if r.success == nil {
			continue
		}

		q.successes--
		r.success.verdict = w.decide(r)
		if r.success.verdict > successRecorded { // Busy and Refused promise that nothing was executed
			q.ops[i].Token = voidToken
		}
	}
	return w.ops, w.recs
}

// decide writes the marker for a report if it needs one and may have it.
func (w *markerWriter) decide(r *record) successVerdict {
	q := w.q
	report := r.success
	key := r.key.key
	old, isWritten := w.written[key]
	if !isWritten {
		old = q.markerOf(key)
	}

	run, found := q.table.LookupToken(key, r.token)
	held := found && !run.Released && run.Deadline > q.clock.cluster && !w.reported[grantRef{key, r.token}]
	// A marker from a backup has a later token too, but its success is older than the call.
	hasNewerMarker := old.done && old.Token > r.token && old.successAt >= report.began
	// The waiters behind a held key need time to return after an outage. Without the key, none is kept waiting.
	lifetime := report.period
	if !held {
		lifetime = (report.period - (q.mono - report.at)).Truncate(time.Millisecond)
	}

	switch {
	case held && !run.BelongsTo(r.sess.identity): // the table forbids the release
		return successUnrecorded
	case !q.mayAcquire(r.sess, key):
		return successRevoked
	case old.isOrdinaryKey():
		return successOrdinaryKey
	case !held && hasNewerMarker:
		report.marker = old
		return successRecorded
	case lifetime <= 0:
		return successUnrecorded
	}

	grant := q.markerOp(r, lifetime)
	replacesOwnGrant := held || (old.Token != 0 && old.Identity == r.sess.identity)
	if !replacesOwnGrant {
		report.exceeded = q.markerLimit(r.sess, &grant)
	}
	if report.exceeded != noLimit {
		return successBusy
	}
	w.write(r, &old, grant, lifetime)
	return successRecorded
}

// markerOp returns the grant of a report's marker. The leader's wall clock dates it, so the callers' clocks do not matter.
func (q *sequencer) markerOp(r *record, lifetime time.Duration) fsm.Op {
	now := q.cfg.wallClock()
	late := q.mono - r.success.at
	overran := jobs.Unpack(r.result).Kind == jobs.Overran // the key may be gone, and then no release carries that result
	completion := jobs.Completion{Started: now.Add(r.success.began - q.mono), Ended: now.Add(-late), Overran: overran, Late: late}
	return fsm.Op{
		Kind: fsm.KindGrant, Key: r.key.key + jobs.MarkerSuffix, Owner: r.owner, Limit: 1, Value: completion.MarkerValue(),
		Lease: max(lifetime, millis(wire.MinLeaseMS)), Label: *r.sess.label.Load(), Addr: r.sess.addr, Identity: r.sess.identity,
	}
}

// markerLimit returns the limit that one more grant would exceed, or noLimit.
func (q *sequencer) markerLimit(s *session, grant *fsm.Op) limit {
	a := q.accountOf(s)
	switch {
	case a != nil && q.grantsLeft(s.identity, a) <= 0:
		return limitQuotaGrants
	case q.table.Len()+q.grants >= q.cfg.MaxGrants:
		return limitGrants
	case q.exceedsValueBytes(grant.Value):
		return limitValueBytes
	}
	return q.bytesLimit(s, grant.GrantBytes())
}

// write appends the operations that put a report's marker in the place of old.
func (w *markerWriter) write(r *record, old *marker, grant fsm.Op, lifetime time.Duration) {
	q := w.q
	k := q.stateFor(grant.Key)
	k.vacant = false
	if old.Token != 0 {
		w.ops = append(w.ops, fsm.BreakNote(replacedBy, 1), fsm.Op{Kind: fsm.KindBreak, Key: grant.Key, Token: old.Token})
		w.recs = append(w.recs, record{kind: auditNoteKind}, record{kind: markerKind})
	}

	w.lastToken++
	w.ops = append(w.ops, grant, fsm.Op{Kind: fsm.KindRelease, Key: grant.Key, Token: w.lastToken, Delay: lifetime})
	w.recs = append(w.recs, record{kind: markerKind}, record{kind: markerKind, key: k, grantsMarker: true})

	report := r.success
	report.marker = marker{
		Grant: fsm.Grant{Token: w.lastToken, Deadline: q.clock.cluster + lifetime, Label: grant.Label, Identity: grant.Identity, Value: grant.Value},
		done:  true, successAt: report.at, callAge: min(q.mono-report.began, maxAge),
	}
	w.written[r.key.key] = report.marker
	w.reported[grantRef{r.key.key, r.token}] = true

	report.account = q.accountOf(r.sess)
	report.reserved = grant.GrantBytes()
	q.countMarker(report, 1)
}

// countMarker counts a report's new marker as a grant in flight if delta is 1, and stops counting it if delta is -1.
// Otherwise admission would give the room of the released run to another grant.
func (q *sequencer) countMarker(report *success, delta int) {
	if report.reserved == 0 {
		return
	}
	q.grants += delta
	report.account.addGranting(delta)
	q.reserveBytes(report.account, delta*report.reserved, delta*len(report.marker.Value))
}

// replySuccess answers a report whose entry has been applied. released says whether it has ended its own grant.
func (q *sequencer) replySuccess(r *record, released bool) {
	report := r.success
	switch {
	case report.verdict == successBusy:
		q.replyBusy(r.sess, r.owner, r.key.key, report.exceeded)
	case report.verdict == successRevoked:
		q.replyRevoked(r.sess, r.owner, r.key.key)
	case report.verdict == successOrdinaryKey:
		q.refuseOrdinaryKey(r.sess, r.owner, r.key.key)
	case report.verdict == successRecorded && !released:
		q.replyDone(r.sess, r.owner, &report.marker)
	default:
		q.replyReleaseOrKeep(r, report.verdict == successRecorded, wire.OpReleased)
	}
}
