package frontend

import (
	"slices"
	"time"

	"github.com/holdfast-lock/holdfast/wire"
)

// simClient is a process that has one session at a time and sends random requests.
type simClient struct {
	w            *simWorld
	id           int
	node         int // its guess of the leader
	sess         *simSession
	held         []*simGrant
	open         int           // acquires without an answer
	version      uint64        // of the holders in the latest page that it received
	backoffUntil time.Duration // it sends nothing before this time
}

var simKeyNames = [simKeys]string{"k0", "k1", "k2"}

func (c *simClient) act() {
	w := c.w
	if w.quiet() {
		return
	}
	w.after(time.Duration(w.rnd.Int64N(int64(2*w.odds.actionInterval))), c.act)
	if c.sess != nil && c.sess.conn.closed {
		c.sess = nil
	}
	n := w.nodes[c.node]
	switch {
	case w.now < c.backoffUntil:
	case c.sess == nil && !n.up:
		c.node = w.rnd.IntN(simNodes)
	case c.sess == nil:
		c.sess, c.open = n.accept(c), 0
	case w.chance(2):
		s := c.sess
		w.logf("c%d leaves n%d", c.id, s.node.id)
		s.clientClosed, c.sess = true, nil
		s.node.after(w.shortDelay(), s.end)
	default:
		c.requests()
	}
}

// requests sends a burst. Most requests are about one grant, as those of a program's goroutines can be,
// so the handling of each depends on others that are unresolved.
func (c *simClient) requests() {
	w := c.w
	key, token := c.someGrant()
	for range max(w.rnd.IntN(w.odds.burst+2)-1, 1) {
		c.request(key, token)
		if w.chance(30) {
			key, token = c.someGrant()
		}
	}
}

// someGrant returns a grant that the client holds or held, or a guessed one. The token is 0 if the
// client knows none.
func (c *simClient) someGrant() (key string, token uint64) {
	w := c.w
	switch {
	case w.chance(w.odds.guess): // the latest that was granted, or one of the next
		return w.someKey(), w.lastToken + uint64(w.rnd.IntN(3))
	case len(c.held) == 0:
		return w.someKey(), 0
	}
	i := w.rnd.IntN(len(c.held))
	g := c.held[i]
	if w.chance(50) { // otherwise it is used again later, possibly after it has ended
		c.held = append(c.held[:i:i], c.held[i+1:]...)
	}
	return g.key, g.token
}

func (w *simWorld) someKey() string { return simKeyNames[w.rnd.IntN(w.odds.keys)] }

func (c *simClient) request(key string, token uint64) {
	w := c.w
	r := simRequest{op: wire.OpAcquire, key: key, limit: 1, sess: c.sess}
	lease := time.Duration(w.rnd.IntN(simLease)+1) * time.Second
	switch dice := w.rnd.IntN(10); {
	case dice < 3 && token != 0:
		r.op, r.token = wire.OpRelease, token
	case dice < 6 && token != 0:
		r.op, r.token, r.lease = wire.OpKeep, token, lease
	case dice == 7:
		r.op = wire.OpQuery
	case dice == 8 && c.cancel():
		return
	case c.open >= 3:
		return
	default:
		c.open++
		r.wait, r.lease = time.Duration(w.rnd.IntN(6))*time.Second, lease
	}
	op := r.op
	if (op == wire.OpAcquire || op == wire.OpRelease) && w.chance(w.odds.scheduled) {
		op = c.schedule(&r)
	} else if w.chance(w.odds.version2) {
		op = c.extend(&r)
	}
	owner := w.onSend(r)
	w.logf("c%d asks n%d: %c %d of %s token %d wait %v lease %v limit %d delay %v waited %v period %v age %v",
		c.id, c.sess.node.id, op, owner, r.key, r.token, r.wait, r.lease, r.limit, r.delay, r.waited, r.period, r.age)
	c.send(request{op: op, owner: owner, key: []byte(r.key), token: r.token, wait: r.wait, lease: r.lease,
		limit: r.limit, value: r.value, delay: r.delay, waited: r.waited, known: r.known, period: r.period, age: r.age})
}

// extend adds the fields of protocol version 2 to a request and returns the op to send.
func (c *simClient) extend(r *simRequest) wire.Op {
	w := c.w
	someMillis := func() time.Duration { return time.Duration(1+w.rnd.IntN(999)) * time.Millisecond }
	if r.lease > time.Second && w.chance(30) {
		r.lease -= someMillis()
	}
	switch r.op {
	case wire.OpAcquire:
		r.limit = w.odds.limits[w.rnd.IntN(len(w.odds.limits))]
		if w.chance(30) {
			r.value, r.waited = "v"[:w.rnd.IntN(2)], someMillis()
		}
		return wire.OpAcquireExt
	case wire.OpKeep:
		return wire.OpKeepExt
	case wire.OpRelease:
		if w.chance(30) {
			r.delay = 2 * someMillis()
		}
		return wire.OpReleaseAfter
	}
	r.op, r.known, r.wait = wire.OpHolders, c.version, 3*someMillis()
	return r.op
}

// cancel cancels the session's latest acquire or holders request, whether or not that still waits.
func (c *simClient) cancel() bool {
	for i, r := range slices.Backward(c.w.requests) {
		if (r.op == wire.OpAcquire || r.op == wire.OpHolders) && r.sess == c.sess {
			c.send(request{op: wire.OpCancel, owner: uint64(i + 1)})
			return true
		}
	}
	return false
}

func (c *simClient) send(r request) {
	s := c.sess
	s.inTransit = append(s.inTransit, r)
	c.w.after(c.w.shortDelay(), func() {
		r := s.inTransit[0]
		s.inTransit = s.inTransit[1:]
		if !s.serverClosed && !s.conn.closed {
			s.arrive(r)
		}
	})
}

// receive reads the replies that have arrived.
func (c *simClient) receive(s *simSession) {
	if s.clientClosed {
		return
	}
	for _, r := range s.written {
		if c.sess == s && c.w.requests[r.Owner-1].op == wire.OpAcquire {
			c.open--
		}
		if g := c.w.received(&r); g != nil {
			c.held = append(c.held, g)
		}
		if r.Op == wire.OpPage {
			c.version = r.HoldersVersion
		}
		if r.Op == wire.OpMoved && c.sess == s {
			c.sess, c.node = nil, c.w.rnd.IntN(simNodes)
			c.backoffUntil = c.w.now + time.Duration(c.w.rnd.IntN(100))*time.Millisecond
			if len(r.Text) == 1 {
				c.node = int(r.Text[0] - 'a')
			}
		}
	}
	s.written = nil
}

// hangUp handles the close of a connection on the client's side.
func (c *simClient) hangUp(s *simSession) {
	if c.w.chance(50) {
		c.receive(s) // the final replies arrived
	}
	s.clientClosed = true
	if c.sess == s {
		c.sess = nil
	}
}
