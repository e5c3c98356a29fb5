package frontend

import (
	"slices"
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
	wire.OpState: activity.Read, wire.OpPage: activity.Read, wire.OpDone: activity.Read,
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

// queue yields the acquires that wait for a holder of the key, in order.
func (k *keyState) queue(yield func(*waiter) bool) {
	for w := k.head; w != nil; w = w.next {
		if !w.tentative && !yield(w) {
			return
		}
	}
}

// Contention returns the keys that have waiters or were recently contended, most contended first. If only is not
// empty, it looks at that key alone. The caller must not modify the result.
func (s *Server) Contention(only string) []activity.ContendedKey {
	return s.surveyQueues(only, false).ranked()
}

// ClientActivity returns the recent clients without their grants, in no particular order. A client may have several
// elements, which activity.Group adds up.
func (s *Server) ClientActivity() []activity.Client {
	waiters := s.surveyQueues("", false).bySession
	list := slices.Grow(s.clients.List(s.mono()), len(waiters))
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

// View returns the n keys with the most waiters and the recent expiries. The caller must not modify View.Hot.
func (s *Server) View(n int) (v View) {
	hot := s.surveyQueues("", false).byLength()
	v.Hot = hot[:min(n, len(hot))]

	s.do(func() {
		now := time.Now()
		for _, e := range slices.Backward(s.q.expiries) {
			v.Lapsed = append(v.Lapsed, Lapsed{*e.grant, now.Add(e.at - s.q.mono)})
		}
	})
	return v
}

// recordExpiry remembers an expired grant for View, and logs it.
func (q *sequencer) recordExpiry(g *fsm.Grant) {
	q.logExpiry(g)
	if len(q.expiries) == maxRecentExpiries {
		q.expiries = slices.Delete(q.expiries, 0, 1)
	}
	q.expiries = append(q.expiries, expiry{g, q.mono})
}
