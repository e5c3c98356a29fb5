// Package handshake bounds the CPU that a server spends on TLS handshakes, so that a storm of connections leaves room
// for Raft and for established sessions.
//
// A handshake computes twice: to answer the ClientHello, and to verify the client's certificate. Each time it needs one
// of a gate's few slots. It takes the slot only once its input has arrived, and frees it before any further I/O, so a
// slow peer holds none. Handshakes that have begun go first. The others go in order of arrival, or under overload
// newest first, because those clients are still listening.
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
	// maxWait is half of the time that a client allows for the handshake.
	maxWait = 500 * time.Millisecond
	// A slot rests for this fraction of the time that it was used, in pieces of minRest or more. The Go scheduler polls
	// the network promptly only when a core has nothing to run.
	restDivisor = 4
	minRest     = time.Millisecond
	logInterval = 10 * time.Second
)

var shedTotal atomic.Uint64

// Shed returns the number of connections that the gates of this process have closed.
func Shed() uint64 { return shedTotal.Load() }

// A Gate admits the handshakes of one port.
type Gate struct {
	log *slog.Logger

	mu           sync.Mutex
	free         int
	begun, fresh list.List     // of waiter, oldest first
	rest         time.Duration // that the slots still owe
	loggedAt     time.Time
}

type waiter struct {
	turn  chan struct{} // closed to pass it a slot
	since time.Time
}

// NewGate returns a gate with a slot for every second core.
func NewGate(log *slog.Logger) *Gate { return &Gate{log: log, free: max(runtime.GOMAXPROCS(0)/2, 1)} }

// enter waits for a slot. For a handshake that has not begun, it returns false after maxWait.
func (g *Gate) enter(begun bool) bool {
	g.mu.Lock()
	if g.free > 0 {
		g.free--
		g.mu.Unlock()
		return true
	}
	turn := make(chan struct{})
	if begun {
		g.begun.PushBack(waiter{turn: turn})
		g.mu.Unlock()
		<-turn
		return true
	}
	entry := g.fresh.PushBack(waiter{turn, time.Now()})
	g.mu.Unlock()
	select {
	case <-turn:
		return true
	case <-time.After(maxWait):
		return !g.shed(entry)
	}
}

// shed removes a waiting handshake, and reports false if it has just been given a slot.
func (g *Gate) shed(entry *list.Element) bool {
	g.mu.Lock()
	select {
	case <-entry.Value.(waiter).turn:
		g.mu.Unlock()
		return false
	default:
	}
	g.fresh.Remove(entry)
	waiting, warn := g.fresh.Len(), time.Since(g.loggedAt) >= logInterval
	if warn {
		g.loggedAt = time.Now()
	}
	g.mu.Unlock()
	if total := shedTotal.Add(1); warn {
		g.log.Warn("too many TLS handshakes; closing some new connections. If this lasts, add cores or use an ECDSA certificate",
			"waiting", waiting, "closed_total", total)
	}
	return true
}

// leave frees a slot that was used for the given time.
func (g *Gate) leave(used time.Duration) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.rest += min(used, maxWait) / restDivisor; g.rest >= minRest {
		time.AfterFunc(g.rest, g.endRest)
		g.rest = 0
		return
	}
	switch oldest := g.fresh.Front(); {
	case g.begun.Len() > 0:
		close(g.begun.Remove(g.begun.Front()).(waiter).turn)
	case oldest == nil:
		g.free++
	case time.Since(oldest.Value.(waiter).since) < maxWait/2:
		close(g.fresh.Remove(oldest).(waiter).turn)
	default:
		close(g.fresh.Remove(g.fresh.Back()).(waiter).turn)
	}
}

// endRest frees a slot once the goroutines that wait for the CPU have had a turn. A timer runs ahead of them, and so
// does each handshake that is passed the slot, which would leave a busy node's sessions and Raft only the rests.
func (g *Gate) endRest() {
	runtime.Gosched()
	g.leave(0)
}
