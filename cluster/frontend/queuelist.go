package frontend

import (
	"slices"
	"strings"
	"time"

	"github.com/holdfast-lock/holdfast/internal/monitor/activity"
)

// sortedQueues returns the length of key's queue or, if key is empty, of all queues by key. The later pages of a list
// use an earlier scan to find where they start. The caller must not modify the result.
func (s *Server) sortedQueues(key string, laterPage bool) []HotKey {
	if key != "" {
		return s.queueLengths(key)
	}
	if keys := s.queueScan.Load(); laterPage && keys != nil {
		return *keys
	}

	keys := s.queueLengths("")
	slices.SortFunc(keys, func(a, b HotKey) int { return strings.Compare(a.Key, b.Key) })
	keys = slices.CompactFunc(keys, func(a, b HotKey) bool { return a.Key == b.Key }) // the scan may visit a key twice
	s.queueScan.Store(&keys)
	return keys
}

// Queues returns at most limit waiters of the keys that match, by key and then in queue order, after skipping offset
// of them. total counts them all. If key is not empty, only that key can match, which spares a scan.
func (s *Server) Queues(key string, match func(key string) bool, offset, limit int) (list []activity.Waiter, total int) {
	// Skip whole queues here, so that the sequencer walks only those that are listed.
	sorted := s.sortedQueues(key, offset > 0)
	keys := make([]HotKey, 0, len(sorted))
	skipped := 0
	for _, k := range sorted {
		if !match(k.Key) {
			continue
		}
		total += k.Waiters
		if total <= offset {
			skipped = total
		} else { // even beyond the limit, so that the page is full if the first queues have emptied
			keys = append(keys, k)
		}
	}
	offset -= skipped

	list = []activity.Waiter{} // not nil, which JSON would encode as null
	s.do(func() {
		now := time.Now()
		for i := 0; i < len(keys) && len(list) < limit; i++ {
			if k := s.q.keys[keys[i].Key]; k != nil { // the queue may have emptied since the scan
				position := 0
				for w := range k.queue {
					if len(list) == limit {
						break
					}
					position++
					if position > offset {
						list = append(list, s.q.describe(w, position, now))
					}
				}
			}
			offset = 0 // it applies to the first queue only
		}
	})
	return list, total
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
