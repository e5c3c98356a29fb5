package frontend

import (
	"time"

	"github.com/holdfast-lock/holdfast/internal/monitor/activity"
)

// Queues returns at most limit waiters of the keys that match, by key and then in queue order, after skipping offset
// of them. total counts them all. If key is not empty, only that key can match, which spares a scan.
func (s *Server) Queues(key string, match func(key string) bool, offset, limit int) (list []activity.Waiter, total int) {
	// Skip whole queues here, so that the sequencer walks only those that are listed.
	queues := s.surveyQueues(key, offset > 0).queues
	first := 0 // the queue in which the page begins
	skipped := 0
	for i, k := range queues {
		if !match(k.Key) {
			continue
		}
		total += k.Waiters
		if total <= offset {
			skipped = total
			first = i + 1
		}
	}
	offset -= skipped

	// Read on until the page is full, because queues may have emptied since the scan.
	list = []activity.Waiter{} // not nil, which JSON would encode as null
	for queues = queues[first:]; len(queues) > 0 && len(list) < limit; {
		var keys []string
		for ; len(queues) > 0 && len(keys) < limit; queues = queues[1:] {
			if match(queues[0].Key) {
				keys = append(keys, queues[0].Key)
			}
		}
		s.do(func() { list = s.q.appendWaiters(list, keys, offset, limit) })
		offset = 0
	}
	return list, total
}

// appendWaiters appends the waiters of keys until list has limit of them. It skips offset waiters of the first key.
func (q *sequencer) appendWaiters(list []activity.Waiter, keys []string, offset, limit int) []activity.Waiter {
	now := time.Now()
	for _, key := range keys {
		if k := q.keys[key]; k != nil {
			position := 0
			for w := range k.queue {
				if len(list) == limit {
					return list
				}
				position++
				if position > offset {
					list = append(list, q.describe(w, position, now))
				}
			}
		}
		offset = 0
	}
	return list
}

func (q *sequencer) describe(w *waiter, position int, now time.Time) activity.Waiter {
	waited := q.mono - w.since
	d := activity.Waiter{
		Key: w.key.key, Position: position, Identity: w.sess.identity, Label: *w.sess.label.Load(), Addr: w.sess.addr,
		LeaseMS: w.lease.Milliseconds(), Since: now.Add(-waited).UTC().Truncate(time.Millisecond),
		WaitedMS: waited.Milliseconds(),
	}
	d.Mode, d.Limit = activity.ModeOf(w.limit)
	if !w.overdue { // an overdue acquire has no time left, although its waitEnd is never
		d.TimeoutMS = max(w.waitEnd-q.mono, 0).Milliseconds()
	}
	return d
}
