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
	last position // of its last operation and its last key for admission
}

// position is a place in the two queues from which entries are filled. 0 is before any element.
type position struct {
	op  uint64 // a value of sequencer.built
	key uint64 // a value of admission.total
}

func (q *sequencer) position() position { return position{q.built, q.admission.total} }

// acquireQuota charges n requests (at most readChunk) to the session's quota. It blocks until they fit
// or the session is closing.
func (s *session) acquireQuota(n int) {
	s.flowMu.Lock()
	defer s.flowMu.Unlock()
	for s.quotaUsed+n > sessionQuota && !s.closing {
		s.srv.wake() // renewals in the inbox may hold the quota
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
// its operations are queued beyond the next entry. before is the position before the message.
func (q *sequencer) chargeQuota(in *inbound, before position) {
	// A message does not wait for a queue to which it has added nothing.
	last := q.position()
	if last.op == before.op {
		last.op = 0
	}
	if last.key == before.key {
		last.key = 0
	}

	if q.inNextEntry(last) {
		in.sess.releaseQuota(len(in.reqs))
		return
	}
	q.reservations = append(q.reservations, reservation{in.sess, len(in.reqs), last})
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

// inNextEntry reports whether less than a full entry is pending ahead of p.
func (q *sequencer) inNextEntry(p position) bool {
	// From the length of each queue, subtract what was appended after p.
	ops := int64(len(q.ops)) - int64(q.built-p.op)
	keys := int64(len(q.listedKeys)) - int64(q.admission.total-p.key)
	return max(ops, keys) <= int64(q.cfg.MaxBatchOps)
}
