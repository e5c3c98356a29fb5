package proxy

import (
	"math/rand/v2"
	"sync"
	"time"
)

// Faults configures a link. The zero value injects no fault.
type Faults struct {
	TurnAway bool // reset each new connection once it is assigned to the link
	Up, Down Flow // to the server, and from the server
}

// Flow configures one direction of a link.
type Flow struct {
	Delay  time.Duration // fixed latency
	Jitter time.Duration // maximum extra random latency; bytes stay in order
	// Lose is the simulated loss rate, per thousand chunks. A lost chunk is retransmitted, so the reader
	// sees it, and everything after it, late.
	Lose int
	// Hold blocks all data, and even the end of the connection. As in a network partition, both ends
	// keep sending, and their data arrives when Hold is cleared.
	Hold bool
	// CutAfter resets each connection, in both directions, once this many more bytes have passed in this
	// direction. 0 means never.
	CutAfter int64
}

// resend is TCP's minimum retransmission timeout. It doubles with each attempt.
const resend = 200 * time.Millisecond

// How is a way to end a connection.
type How int

const (
	Reset     How = iota // RST to both sides
	Orderly              // FIN to both sides
	HalfOpen             // RST to the server only: the client is not notified and gets no more replies
	Unnoticed            // RST to the client only: the server is not notified, and its replies are discarded
)

// Link is a set of connections with the same faults.
type Link struct {
	mu      sync.Mutex
	faults  Faults
	version int           // of faults
	changed chan struct{} // closed when faults change
	conns   map[*conn]struct{}
	closed  bool
}

func newLink() *Link {
	return &Link{changed: make(chan struct{}), conns: map[*conn]struct{}{}}
}

// Set replaces the faults, also for open connections.
func (l *Link) Set(f Faults) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.faults = f
	l.version++
	close(l.changed)
	l.changed = make(chan struct{})
}

// End ends all open connections.
func (l *Link) End(how How) {
	for _, k := range l.open() {
		k.end(how)
	}
}

// Conns returns the number of open connections.
func (l *Link) Conns() int { return len(l.open()) }

func (l *Link) open() (all []*conn) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for k := range l.conns {
		all = append(all, k)
	}
	return all
}

func (l *Link) close() {
	l.mu.Lock()
	l.closed = true
	l.mu.Unlock()
	for _, k := range l.open() {
		k.end(Reset)
		k.end(Orderly) // closes the client side of a half-open connection
	}
}

func (l *Link) rejects() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.faults.TurnAway
}

func (l *Link) add(k *conn) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.closed {
		return false
	}
	l.conns[k] = struct{}{}
	return true
}

func (l *Link) remove(k *conn) {
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.conns, k)
}

// flow returns the current faults of one direction, and a channel that is closed when they change.
func (l *Link) flow(up bool) (f Flow, version int, changed <-chan struct{}) {
	l.mu.Lock()
	defer l.mu.Unlock()
	f = l.faults.Down
	if up {
		f = l.faults.Up
	}
	return f, l.version, l.changed
}

func (f Flow) delay() time.Duration {
	d := f.Delay
	if f.Jitter > 0 {
		d += rand.N(f.Jitter)
	}
	for again := resend; f.Lose > 0 && rand.IntN(1000) < f.Lose && again < 8*resend; again *= 2 {
		d += again
	}
	return d
}
