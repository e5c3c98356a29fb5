package frontend

// The work queue is first come, first served, and renewals stand in it too. So that no session can
// fill it, a request counts against its session's share from when it is handed to the sequencer until it is decided
// and, if it needs the log, has moved up into the next entry. A session that has used its share is not
// read: the rest waits in its own socket, in nobody else's way.

// share is that many requests: one message can be decoded while another is decided.
const share = 2 * readChunk

// loan is a part of a session's share that stands in the work queue.
type loan struct {
	sess *session
	n    int
	last uint64 // sequencer.built with the last of its operations
}

// takeShare counts n requests, at most readChunk, against the session's share, and waits until they fit or the session ends.
func (s *session) takeShare(n int) {
	s.flow.Lock()
	defer s.flow.Unlock()
	for s.ahead+n > share && !s.gone {
		s.room.Wait()
	}
	s.ahead += n
}

func (s *session) giveShare(n int) {
	s.flow.Lock()
	s.ahead -= n
	s.room.Signal()
	s.flow.Unlock()
}

// account settles the share of a message that was just decided; before is sequencer.built before that.
func (q *sequencer) account(in *inbound, before uint64) {
	if q.built == before || q.isNext(q.built) {
		in.sess.giveShare(len(in.reqs))
		return
	}
	q.loans = append(q.loans, loan{in.sess, len(in.reqs), q.built})
}

// repay lets sessions go on whose operations have moved up, or were dropped with the term.
func (q *sequencer) repay() {
	n := 0
	for ; n < len(q.loans) && q.isNext(q.loans[n].last); n++ {
		q.loans[n].sess.giveShare(q.loans[n].n)
	}
	q.loans = shift(q.loans, n)
}

// isNext says that less than a full entry stands before the operation of this number.
func (q *sequencer) isNext(op uint64) bool {
	behind := int(q.built - op)
	return len(q.ops)-behind <= q.cfg.MaxBatchOps
}
