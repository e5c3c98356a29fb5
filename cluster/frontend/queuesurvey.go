package frontend

import (
	"cmp"
	"iter"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/holdfast-lock/holdfast/internal/monitor/activity"
)

// manyQueues is the number of queues from which all operators' requests share a survey for lastscan.Life. Otherwise
// each open status page would keep the sequencer busy with scans of its own.
const manyQueues = 2000

// A queueSurvey is the result of one scan of the queues. It is immutable, and each of its lists is built on first use.
type queueSurvey struct {
	queues    []surveyedQueue  // by key
	bySession map[*session]int // the number of waiters

	byLength func() []HotKey
	ranked   func() []activity.ContendedKey
}

type surveyedQueue struct {
	HotKey
	waited time.Duration // the sum of its waits so far
}

// surveyQueues returns a survey of all queues or, if only is not empty, of that key's. The later pages of a list accept
// an earlier survey of any size.
func (s *Server) surveyQueues(only string, laterPage bool) *queueSurvey {
	if only != "" {
		return s.newSurvey(only)
	}
	if v := s.queueScan.Load(); v != nil && (laterPage || len(v.queues) >= manyQueues) {
		return v
	}

	v := s.newSurvey("")
	s.queueScan.Store(v)
	return v
}

func (s *Server) newSurvey(only string) *queueSurvey {
	v := &queueSurvey{bySession: make(map[*session]int)}
	var ended map[string]activity.Waiting // read first, so that no wait counts twice
	s.do(func() { ended = s.q.contention.Sum(s.q.mono) })
	maps.DeleteFunc(ended, func(key string, _ activity.Waiting) bool { return only != "" && key != only })

	// The buffer has room for all, so that the sequencer does not wait while it grows.
	if only == "" {
		v.queues = make([]surveyedQueue, 0, s.stats.waiters.Load())
	}
	s.scanQueues(only, func(k *keyState) {
		queue := surveyedQueue{HotKey: HotKey{k.key, k.waiters()}}
		for w := range k.queue {
			queue.waited += s.q.mono - w.enqueuedAt
			v.bySession[w.sess]++
		}
		v.queues = append(v.queues, queue)
	})

	slices.SortFunc(v.queues, func(a, b surveyedQueue) int { return strings.Compare(a.Key, b.Key) })
	v.queues = slices.CompactFunc(v.queues, func(a, b surveyedQueue) bool { return a.Key == b.Key }) // the scan may visit a key twice
	v.byLength = sync.OnceValue(v.longestFirst)
	v.ranked = sync.OnceValue(func() []activity.ContendedKey { return v.rank(ended) })
	return v
}

func (v *queueSurvey) longestFirst() []HotKey {
	keys := make([]HotKey, len(v.queues))
	for i, queue := range v.queues {
		keys[i] = queue.HotKey
	}
	slices.SortStableFunc(keys, func(a, b HotKey) int { return cmp.Compare(b.Waiters, a.Waiters) })
	return keys
}

// rank adds the waits that are in progress to those that have ended. It modifies ended.
func (v *queueSurvey) rank(ended map[string]activity.Waiting) []activity.ContendedKey {
	keys := make([]activity.ContendedKey, 0, len(v.queues)+len(ended))
	for _, queue := range v.queues {
		sum := ended[queue.Key]
		delete(ended, queue.Key)
		sum.Waiters = queue.Waiters
		sum.Waited += queue.waited
		keys = append(keys, sum.For(queue.Key))
	}
	return activity.Rank(keys, ended)
}

// scanStep is roughly how many keys and waiters the sequencer visits at a time for an operator.
const scanStep = 1024

// scanQueues calls visit, on the sequencer's goroutine, for each key that has waiters. Requests are served between
// the steps of the scan, so a queue that is created meanwhile may be missed or, rarely, visited twice. If only
// is not empty, it looks at that key alone.
func (s *Server) scanQueues(only string, visit func(*keyState)) {
	if only != "" {
		s.do(func() {
			if k := s.q.keys[only]; k != nil && k.waiters() > 0 {
				visit(k)
			}
		})
		return
	}

	// resetTerm assigns s.q.keys, so the field must not be read here. The closure reads it in the first call of next,
	// which the sequencer makes.
	next, stop := iter.Pull(func(yield func(*keyState) bool) { maps.Values(s.q.keys)(yield) })
	defer stop()

	for more := true; more; {
		more = false // stays false if the server has stopped
		s.do(func() {
			for work := 0; work < scanStep; work++ {
				var k *keyState
				k, more = next()
				if !more {
					return
				}
				if k.waiters() > 0 {
					visit(k)
					work += k.n
				}
			}
		})
	}
}
