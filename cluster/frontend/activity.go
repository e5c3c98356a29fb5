package frontend

import (
	"iter"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-lock/holdfast/fsm"
	"github.com/holdfast-lock/holdfast/internal/monitor/activity"
	"github.com/holdfast-lock/holdfast/wire"
)

// This file shows operators who waits, which clients are busy and which keys are contended. Its exported methods are
// for package admin.

// replyOutcomes classifies the sequencer's replies.
var replyOutcomes = [256]activity.Outcome{
	wire.OpAcquired: activity.Granted, wire.OpGranted: activity.Granted, wire.OpTimeout: activity.Timeout,
	wire.OpBusy: activity.Busy, wire.OpReleased: activity.Released, wire.OpKept: activity.Renewed,
	wire.OpNotHeld: activity.NotHeld, wire.OpRefused: activity.Refused, wire.OpMoved: activity.Moved,
	wire.OpState: activity.Read, wire.OpPage: activity.Read,
}

// countReply records the client's activity. Answers to pings and probes do not count, because an idle client gets
// them too.
func (s *session) countReply(r *wire.Reply, now time.Duration) {
	if r.Op == wire.OpPong || r.Op == wire.OpLeader || r.Op == wire.OpView {
		return
	}

	s.client.Count(replyOutcomes[r.Op], now)
	if now-time.Duration(s.usedAt.Load()) >= time.Second {
		s.usedAt.Store(int64(now))
	}
}

// nameClient counts the session under its current label and identity. The reader calls it whenever they change, which
// is before the first request.
func (s *session) nameClient() {
	now := s.srv.mono()
	previous := s.client
	s.client = s.srv.clients.Join(activity.NameOf(*s.label.Load(), s.identity, s.addr), now)
	s.srv.clients.Leave(previous, now)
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

// queue yields the acquires that wait for a holder of the key, in order.
func (k *keyState) queue(yield func(*waiter) bool) {
	for w := k.head; w != nil; w = w.next {
		if !w.tentative && !yield(w) {
			return
		}
	}
}

// queueLengths returns the keys that scanQueues visits, in no particular order.
func (s *Server) queueLengths(only string) (keys []HotKey) {
	s.scanQueues(only, func(k *keyState) { keys = append(keys, HotKey{k.key, k.waiters()}) })
	return keys
}

// Contention returns the keys that have waiters or were recently contended, most contended first. If only is not
// empty, it looks at that key alone.
func (s *Server) Contention(only string) []activity.ContendedKey {
	keys := map[string]activity.Waiting{}
	s.do(func() { keys = s.q.contention.Sum(s.q.mono) })
	maps.DeleteFunc(keys, func(key string, _ activity.Waiting) bool { return only != "" && key != only })

	// The sums include only waits that have ended, so add those that are in progress.
	s.scanQueues(only, func(k *keyState) {
		sum := keys[k.key]
		sum.Waiters = k.waiters()
		for w := range k.queue {
			sum.Waited += s.q.mono - w.enqueuedAt
		}
		keys[k.key] = sum
	})
	return activity.Rank(keys)
}

// ClientActivity returns the recent clients without their grants, in no particular order. A client may have several
// elements, which activity.Group adds up.
func (s *Server) ClientActivity() []activity.Client {
	waiters := make(map[*session]int)
	s.scanQueues("", func(k *keyState) {
		for w := range k.queue {
			waiters[w.sess]++
		}
	})

	list := s.clients.List(s.mono())
	for sess, n := range waiters {
		list = append(list, activity.Client{Name: activity.NameOf(*sess.label.Load(), sess.identity, sess.addr), Waiters: n})
	}
	return list
}

// View is the state shown to operators in addition to Stats.
type View struct {
	Hot    []HotKey // the keys with the most waiters, in descending order
	Lapsed []Lapsed // recently expired grants, newest first
}

// HotKey is a key that has waiters.
type HotKey struct {
	Key     string
	Waiters int
}

// Lapsed is a grant whose lease expired.
type Lapsed struct {
	fsm.Grant
	At time.Time
}

// maxRecentExpiries is the number of expired grants retained for View.
const maxRecentExpiries = 32

// expiry is an expired grant with the monotonic time of its expiry.
type expiry struct {
	grant *fsm.Grant
	at    time.Duration
}

// View returns the n keys with the most waiters and the recent expiries. It scans every key with waiters, so
// call it about once a second and share the result.
func (s *Server) View(n int) (v View) {
	hot := s.queueLengths("")
	slices.SortFunc(hot, compareHotKeys)
	v.Hot = append(v.Hot, hot[:min(n, len(hot))]...)

	s.do(func() {
		now := time.Now()
		for _, e := range slices.Backward(s.q.expiries) {
			v.Lapsed = append(v.Lapsed, Lapsed{*e.grant, now.Add(e.at - s.q.mono)})
		}
	})
	return v
}

func compareHotKeys(a, b HotKey) int {
	if a.Waiters != b.Waiters {
		return b.Waiters - a.Waiters
	}
	return strings.Compare(a.Key, b.Key)
}

// recordExpiry remembers an expired grant for View, and logs it.
func (q *sequencer) recordExpiry(g *fsm.Grant) {
	q.logExpiry(g)
	if len(q.expiries) == maxRecentExpiries {
		q.expiries = slices.Delete(q.expiries, 0, 1)
	}
	q.expiries = append(q.expiries, expiry{g, q.mono})
}
