package frontend

// Pending operations are proposed in FIFO order, renewals included. To keep one session from filling
// that queue, each request counts against its session's quota from when it is submitted to the sequencer
// until it is handled and, if it needs the log, is within the next entry. The server stops reading from
// a session that has used its quota, so further requests wait in that session's socket and delay no
// other client.

// sessionQuota is the quota in requests. It is two messages, so that the reader can decode one while the
// sequencer handles the other.
const sessionQuota = 2 * readChunk

// reservation is the part of a session's quota held by one message's pending operations.
type reservation struct {
	sess *session
	n    int
	last uint64 // value of sequencer.built, counting its last operation
}

// acquireQuota charges n requests (at most readChunk) to the session's quota. It blocks until they fit
// or the session is closing.
func (s *session) acquireQuota(n int) {
	s.flowMu.Lock()
	defer s.flowMu.Unlock()
	for s.quotaUsed+n > sessionQuota && !s.closing {
		s.flowCond.Wait()
	}
	s.quotaUsed += n
}

func (s *session) releaseQuota(n int) {
	s.flowMu.Lock()
	s.quotaUsed -= n
	s.flowCond.Signal()
	s.flowMu.Unlock()
}

// chargeQuota releases the quota of a message that was just handled, or turns it into a reservation if
// its operations are queued beyond the next entry. before is sequencer.built before the message.
func (q *sequencer) chargeQuota(in *inbound, before uint64) {
	if q.built == before || q.inNextEntry(q.built) {
		in.sess.releaseQuota(len(in.reqs))
		return
	}
	q.reservations = append(q.reservations, reservation{in.sess, len(in.reqs), q.built})
}

// releaseReservations releases the quota of operations that are now within the next entry, or were
// dropped at the end of a term.
func (q *sequencer) releaseReservations() {
	n := 0
	for ; n < len(q.reservations) && q.inNextEntry(q.reservations[n].last); n++ {
		q.reservations[n].sess.releaseQuota(q.reservations[n].n)
	}
	q.reservations = shift(q.reservations, n)
}

// inNextEntry reports whether less than a full entry is pending ahead of operation number op.
func (q *sequencer) inNextEntry(op uint64) bool {
	behind := int(q.built - op)
	return len(q.ops)-behind <= q.cfg.MaxBatchOps
}
