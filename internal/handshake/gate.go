// Package handshake bounds the CPU that a server spends on TLS handshakes, so that a storm of connections leaves room
// for Raft and for established sessions.
//
// A handshake computes twice: to answer the ClientHello, and to verify the client's certificate. Each time it needs one
// of a gate's few slots. It takes the slot only once its input has arrived, and frees it before any further I/O, so a
// slow peer holds none. Handshakes that have begun go first. The others go in order of arrival, or under overload
// newest first, because those clients are still listening. A handshake waits for as long as its caller does, within
// the server's deadline for the connection, unless that caller [Retries].
package handshake

import (
	"container/list"
	"log/slog"
	"runtime"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// maxWaiting bounds the memory of the queue. A further handshake displaces the oldest.
	maxWaiting = 4096
	// smallPort is the number of connections for which maxWaiting is enough: the default of --max-sessions. See
	// Gate.SetConnectionLimit.
	smallPort = 20_000
	// longWait is a quarter of the time that an official client allows for the handshake. A wait of this length means
	// overload, and after each one the gate checks that the caller is still there.
	longWait = 250 * time.Millisecond
	// A slot rests for this fraction of the time that it was used, in pieces of minRest or more. The Go scheduler polls
	// the network promptly only when a core has nothing to run.
	restDivisor = 4
	minRest     = time.Millisecond
	logInterval = 10 * time.Second
)

// The warnings about shed handshakes. A longer queue helps only if handshakes are displaced from it.
const (
	overloadWarning  = "too many TLS handshakes; closing some new connections. If this lasts, add cores or use an ECDSA certificate"
	fullQueueWarning = "too many TLS handshakes; closing some new connections, because their queue is full. If this lasts, " +
		"set --max-sessions to 20000 plus twice the number of clients, and raise the open-file limit to match"
)

var shedTotal atomic.Uint64

// Shed returns the number of connections that the gates of this process have closed.
func Shed() uint64 { return shedTotal.Load() }

// A Gate admits the handshakes of one port.
type Gate struct {
	log          *slog.Logger
	overloadedAt atomic.Pointer[time.Time]

	mu           sync.Mutex
	free         int
	moreWaiting  int           // beyond maxWaiting
	isResizable  bool          // --max-sessions sets moreWaiting, unlike on the admin port or at the Redis gateway
	begun, fresh list.List     // of waiter, oldest first
	rest         time.Duration // that the slots still owe

	overloadLoggedAt, fullQueueLoggedAt time.Time
}

type waiter struct {
	turn  chan bool // receives whether it gets a slot
	since time.Time
}

// NewGate returns a gate with a slot for every second core.
func NewGate(log *slog.Logger, cores int) *Gate { return &Gate{log: log, free: max(cores/2, 1)} }

// SetConnectionLimit lengthens the queue of a port that admits many connections. The queue must hold the whole fleet,
// because a displaced client dials again three times as often as one that waits. Waiting handshakes count against the
// limit too, so they get only half of the further connections. A nil gate ignores the call.
func (g *Gate) SetConnectionLimit(limit int) {
	if g == nil {
		return
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	g.moreWaiting = max(limit-smallPort, 0) / 2
	g.isResizable = true
}

// OverloadedAt returns when the gate last shed a handshake, or kept one waiting for so long that a caller that
// [Retries] would be shed. It returns the zero time if that has never happened, or if the gate is nil.
func (g *Gate) OverloadedAt() time.Time {
	if g == nil || g.overloadedAt.Load() == nil {
		return time.Time{}
	}
	return *g.overloadedAt.Load()
}

func (g *Gate) noteOverload() { g.overloadedAt.Store(new(time.Now())) }

// enter waits for a slot. A handshake that has not begun gives up if it is displaced, or once abandoned reports true.
func (g *Gate) enter(begun bool, abandoned func() bool) bool {
	g.mu.Lock()
	if g.free > 0 {
		g.free--
		g.mu.Unlock()
		return true
	}
	w := waiter{turn: make(chan bool, 1), since: time.Now()}
	if begun {
		g.begun.PushBack(w)
		g.mu.Unlock()
		return <-w.turn
	}
	if g.fresh.Len() >= maxWaiting+g.moreWaiting {
		endWait(&g.fresh, g.fresh.Front(), false)
	}
	entry := g.fresh.PushBack(w)
	g.mu.Unlock()

	check := time.NewTicker(longWait)
	defer check.Stop()
	withdrawn := false
	for {
		select {
		case admitted := <-w.turn:
			if !admitted {
				g.noteShed(!withdrawn)
			}
			return admitted
		case <-check.C:
			if time.Since(w.since) >= resetAfter {
				g.noteOverload()
			}
			if abandoned() {
				withdrawn = true
				g.withdraw(entry)
			}
		}
	}
}

// endWait removes a waiter from its queue, and tells it whether it has a slot. Requires Gate.mu.
func endWait(queue *list.List, entry *list.Element, admitted bool) {
	queue.Remove(entry).(waiter).turn <- admitted
}

// withdraw ends the calling handshake's wait without a slot, unless that wait has just ended.
func (g *Gate) withdraw(entry *list.Element) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if len(entry.Value.(waiter).turn) == 0 {
		endWait(&g.fresh, entry, false)
	}
}

// noteShed counts a handshake that has waited in vain. Each warning has its own interval, so that one does not hide the other.
func (g *Gate) noteShed(displaced bool) {
	g.noteOverload()
	total := shedTotal.Add(1)

	g.mu.Lock()
	waiting := g.fresh.Len()
	warning, loggedAt := overloadWarning, &g.overloadLoggedAt
	if displaced && g.isResizable {
		warning, loggedAt = fullQueueWarning, &g.fullQueueLoggedAt
	}
	isDue := time.Since(*loggedAt) >= logInterval
	if isDue {
		*loggedAt = time.Now()
	}
	g.mu.Unlock()

	if isDue {
		g.log.Warn(warning, "waiting", waiting, "closed_total", total)
	}
}

// leave frees a slot that was used for the given time.
func (g *Gate) leave(used time.Duration) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.rest += min(used, longWait) / restDivisor // a longer use means that the process was paused
	if g.rest >= minRest {
		time.AfterFunc(g.rest, g.endRest)
		g.rest = 0
		return
	}
	switch oldest := g.fresh.Front(); {
	case g.begun.Len() > 0:
		endWait(&g.begun, g.begun.Front(), true)
	case oldest == nil:
		g.free++
	case time.Since(oldest.Value.(waiter).since) < longWait:
		endWait(&g.fresh, oldest, true)
	default:
		endWait(&g.fresh, g.fresh.Back(), true)
	}
}

// endRest frees a slot once the goroutines that wait for the CPU have had a turn. A timer runs ahead of them, and so
// does each handshake that is passed the slot, which would leave a busy node's sessions and Raft only the rests.
func (g *Gate) endRest() {
	runtime.Gosched()
	g.leave(0)
}
