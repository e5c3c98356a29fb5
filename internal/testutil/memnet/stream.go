package memnet

import (
	"container/list"
	"syscall"
	"time"

	"github.com/holdfast-lock/holdfast/wire/tcp"
)

// MinRTO is Linux's minimum retransmission timeout.
const MinRTO = 200 * time.Millisecond

// segmentSize is the payload of one Ethernet frame. Each segment is lost independently.
const segmentSize = 1448

// segment is the unit of transmission. Sequence numbers count segments, not bytes.
type segment struct {
	seq  int
	data []byte
	fin  bool

	sentAs   int  // the number of its latest transmission; 0 = not sent yet
	received bool // selectively acknowledged
}

// stream is the protocol state of one end of a connection.
type stream struct {
	acceptor *listener     // gets the connection when its first segment arrives
	entry    *list.Element // in Host.conns, from open on
	err      error         // why the connection broke

	nextSeq       int
	finSent       bool
	unacked       []*segment
	unackedBytes  int
	transmissions int
	backoff       int       // consecutive timeouts; new segments wait while it is not 0
	progressAt    time.Time // when unacked last shrank or became non-empty
	timerAt       time.Time // zero = stopped
	timerIndex    int       // in connTimers.queue

	expected int              // the next sequence number to deliver
	early    map[int]*segment // arrived after a gap
	eof      bool
	heardAt  time.Time
}

func (c *conn) open() {
	c.entry = c.host.conns.PushBack(c)
	c.heardAt = time.Now()
	c.restartTimer()
}

// release stops the timer of a connection that has nothing more to send.
func (c *conn) release() {
	if !c.timerAt.IsZero() {
		c.host.net.timers.stop(c)
		c.host.conns.Remove(c.entry)
	}
}

func (c *conn) releaseIfDone() {
	if c.closed && c.finSent && len(c.unacked) == 0 {
		c.release()
	}
}

// fail breaks the connection without telling the peer.
func (c *conn) fail(err error) {
	if c.err == nil {
		c.err, c.unacked, c.unackedBytes = err, nil, 0
		c.release()
		c.changed.Broadcast()
	}
}

// reset breaks the connection and sends an RST. If that is lost, the peer's next packet causes another.
func (c *conn) reset() {
	c.fail(syscall.ECONNRESET)
	n := c.host.net
	n.send(n.hosts[c.host.name], c.peer.host, func() { c.peer.fail(syscall.ECONNRESET) }, nil)
}

// send transmits a packet, which also acknowledges all segments received in order. arrive runs if the peer
// still has the connection.
func (c *conn) send(arrive func()) {
	peer, ack := c.peer, c.expected
	c.host.net.send(c.host, peer.host, func() {
		if peer.err != nil || peer.host.state == vanished || peer.acceptor != nil && peer.acceptor.closed {
			peer.reset()
			return
		}
		if l := peer.acceptor; l != nil {
			peer.acceptor, l.backlog = nil, append(l.backlog, peer)
			peer.open()
			l.changed.Broadcast()
		}
		peer.heardAt = time.Now()
		peer.acknowledged(ack)
		arrive()
	}, func() { c.fail(syscall.ECONNRESET) })
}

func (c *conn) enqueue(s *segment) {
	s.seq = c.nextSeq
	c.nextSeq++
	c.unacked, c.unackedBytes = append(c.unacked, s), c.unackedBytes+len(s.data)
	if len(c.unacked) == 1 {
		c.progressAt = time.Now()
		c.restartTimer()
	}
	if c.backoff == 0 {
		c.transmit(s)
	}
}

func (c *conn) transmit(s *segment) {
	c.transmissions++
	s.sentAs = c.transmissions
	if limit := c.host.net.link(c.host, c.peer.host).maxSize; limit > 0 && len(s.data) > limit {
		return
	}
	number := s.sentAs
	c.send(func() { c.peer.receive(s, number) })
}

// receive handles the arrival of the peer's transmission with the given number.
func (c *conn) receive(s *segment, number int) {
	if c.closed && c.host.thawed == nil && len(s.data) > 0 && s.seq >= c.expected {
		c.reset()
		return
	}
	if s.seq > c.expected {
		if c.early == nil {
			c.early = map[int]*segment{}
		}
		c.early[s.seq] = s
	}
	for next := s; next != nil && next.seq == c.expected; next = c.early[c.expected] {
		delete(c.early, next.seq)
		c.unread.Write(next.data)
		c.eof = next.fin
		c.expected++
		c.changed.Broadcast()
	}
	c.send(func() { c.peer.retransmitOvertaken(s, number) })
}

// acknowledged handles the peer's report that it has all segments below seq.
func (c *conn) acknowledged(seq int) {
	if len(c.unacked) == 0 || c.unacked[0].seq >= seq {
		return
	}
	for len(c.unacked) > 0 && c.unacked[0].seq < seq {
		c.unackedBytes -= len(c.unacked[0].data)
		c.unacked[0], c.unacked = nil, c.unacked[1:]
	}
	if c.backoff > 0 {
		for _, s := range c.unacked {
			if !s.received {
				c.transmit(s)
			}
		}
	}
	c.backoff, c.progressAt = 0, time.Now()
	c.restartTimer()
	c.releaseIfDone()
	if c.writing {
		c.changed.Broadcast()
	}
}

// retransmitOvertaken handles the peer's report that a segment arrived. Earlier segments that were sent before
// it and have not arrived count as lost (RFC 8985).
func (c *conn) retransmitOvertaken(arrived *segment, number int) {
	arrived.received = true
	for _, s := range c.unacked {
		if s.seq >= arrived.seq {
			return
		}
		if !s.received && s.sentAs < number {
			c.transmit(s)
		}
	}
}

// restartTimer sets the timer for the next retransmission or, if all is acknowledged, keepalive probe.
func (c *conn) restartTimer() {
	wait := tcp.KeepAlive.Idle
	if len(c.unacked) > 0 {
		rto := (MinRTO + c.host.net.roundTrip(c.host, c.peer.host)) << c.backoff
		wait = min(rto, tcp.DeadPeerTimeout-time.Since(c.progressAt))
	}
	c.setTimer(wait)
}

func (c *conn) setTimer(wait time.Duration) { c.host.net.timers.set(c, time.Now().Add(wait)) }

func (c *conn) timeout() {
	switch silence := time.Since(c.heardAt); {
	case len(c.unacked) > 0 && time.Since(c.progressAt) < tcp.DeadPeerTimeout:
		c.backoff++
		c.transmit(c.unacked[0])
		c.restartTimer()
	case len(c.unacked) > 0 || silence >= tcp.DeadPeerTimeout:
		c.fail(syscall.ETIMEDOUT)
		c.release() // fail does nothing if the connection is broken already
	case silence < tcp.KeepAlive.Idle:
		c.setTimer(tcp.KeepAlive.Idle - silence)
	default:
		c.send(func() { c.peer.send(func() {}) })
		c.setTimer(min(tcp.KeepAlive.Interval, tcp.DeadPeerTimeout-silence))
	}
}
