package frontend

import (
	"bytes"
	"time"

	"github.com/holdfast-lock/holdfast/wire"
)

// simClient is a process with one session at a time, which does what comes to its mind.
type simClient struct {
	w    *simWorld
	id   int
	node int // where it believes the leader to be
	sess *simSession
	held []*simGrant
	open int           // acquires without an answer
	rest time.Duration // it asks nothing before
}

var simKeyNames = [simKeys]string{"k0", "k1", "k2"}

func (c *simClient) act() {
	w := c.w
	if w.calm() {
		return
	}
	w.after(time.Duration(w.rnd.Int64N(int64(2*w.odds.pause))), c.act)
	if c.sess != nil && c.sess.conn.closed {
		c.sess = nil
	}
	n := w.nodes[c.node]
	switch {
	case w.now < c.rest:
	case c.sess == nil && !n.up:
		c.node = w.rnd.IntN(simNodes)
	case c.sess == nil:
		c.sess, c.open = n.accept(c), 0
	case w.chance(2):
		s := c.sess
		w.logf("c%d leaves n%d", c.id, s.node.id)
		s.gone, c.sess = true, nil
		s.node.after(w.soon(), s.end)
	default:
		for range max(w.rnd.IntN(5)-1, 1) {
			c.request()
		}
	}
}

func (c *simClient) request() {
	w := c.w
	r := simRequest{op: wire.OpAcquire, key: simKeyNames[w.rnd.IntN(simKeys)], sess: c.sess, sent: w.now, after: w.answered}
	var g *simGrant
	if len(c.held) > 0 {
		i := w.rnd.IntN(len(c.held))
		g = c.held[i]
		if w.chance(50) { // else it is named again later, when it may be over
			c.held = append(c.held[:i:i], c.held[i+1:]...)
		}
	}
	switch dice := w.rnd.IntN(10); {
	case dice < 5 && g != nil:
		r.op, r.key, r.token = wire.OpRelease, g.key, g.token
	case dice < 7 && g != nil:
		r.op, r.key, r.token, r.lease = wire.OpKeep, g.key, g.token, uint8(w.rnd.IntN(simLease)+1)
	case dice == 7:
		r.op = wire.OpQuery
	case dice == 8 && len(w.requests) > 0:
		// Its own latest acquire, if that still waits.
		for i := len(w.requests) - 1; i >= 0; i-- {
			if o := &w.requests[i]; o.op == wire.OpAcquire && o.sess == c.sess {
				c.send(request{op: wire.OpCancel, owner: uint64(i + 1)})
				return
			}
		}
	}
	if r.op == wire.OpAcquire {
		if c.open >= 3 {
			return
		}
		c.open++
		r.wait, r.lease = uint8(w.rnd.IntN(6)), uint8(w.rnd.IntN(simLease)+1)
	}
	w.requests = append(w.requests, r)
	owner := uint64(len(w.requests))
	w.logf("c%d asks n%d: %c %d of %s token %d wait %d lease %d", c.id, c.sess.node.id, r.op, owner, r.key, r.token, r.wait, r.lease)
	c.send(request{op: r.op, owner: owner, key: []byte(r.key), token: r.token, wait: r.wait, lease: r.lease})
}

func (c *simClient) send(r request) {
	s := c.sess
	s.flight = append(s.flight, r)
	c.w.after(c.w.soon(), func() {
		r := s.flight[0]
		s.flight = s.flight[1:]
		if !s.ending && !s.conn.closed {
			s.arrive(r)
		}
	})
}

// receive reads the replies that have come.
func (c *simClient) receive(s *simSession) {
	if s.gone {
		return
	}
	for _, r := range s.written {
		if c.sess == s && c.w.requests[r.Owner-1].op == wire.OpAcquire {
			c.open--
		}
		if g := c.w.received(&r); g != nil {
			c.held = append(c.held, g)
		}
		if r.Op == wire.OpMoved && c.sess == s {
			c.sess, c.node = nil, c.w.rnd.IntN(simNodes)
			c.rest = c.w.now + time.Duration(c.w.rnd.IntN(100))*time.Millisecond
			if len(r.Text) == 1 {
				c.node = int(r.Text[0] - 'a')
			}
		}
	}
	s.written = nil
}

// hangUp is the end of a connection at the client.
func (c *simClient) hangUp(s *simSession) {
	if c.w.chance(50) {
		c.receive(s) // the last words arrived
	}
	s.gone = true
	if c.sess == s {
		c.sess = nil
	}
}

// fault does one of the history's kinds of harm, and goes on until calm.
func (w *simWorld) fault() {
	if w.calm() {
		return
	}
	w.odds.faults[w.rnd.IntN(len(w.odds.faults))](w)
	w.after(time.Duration(w.rnd.Int64N(int64(2*w.odds.every))), w.fault)
}

func (w *simWorld) someNode() *simNode { return w.nodes[w.rnd.IntN(simNodes)] }

// depose elects another leader while the present one is well.
func (w *simWorld) depose() {
	if n := w.someNode(); n.awake() && !n.leads {
		n.campaign()
	}
}

// regain lets the leader lose and win an election before it can tell.
func (w *simWorld) regain() {
	for _, n := range w.nodes {
		if n.awake() && n.leads {
			n.campaign()
			return
		}
	}
}

// part cuts a link in one direction or both, or a node from the rest.
func (w *simWorld) part() {
	a, b := w.rnd.IntN(simNodes), w.rnd.IntN(simNodes)
	both, off := w.rnd.IntN(2) == 0, w.rnd.IntN(2) == 0
	set := func(cut bool) {
		for i := range simNodes {
			if i == a || i != b && !off {
				continue
			}
			w.cut[a][i] = cut
			w.cut[i][a] = cut && both
		}
	}
	set(true)
	w.logf("links of n%d are cut", a)
	w.after(time.Duration(w.rnd.IntN(3000))*time.Millisecond, func() { set(false); w.logf("links of n%d are whole", a) })
}

// freeze stops a process for a while, as SIGSTOP does.
func (w *simWorld) freeze() {
	n, d := w.someNode(), time.Duration(w.rnd.IntN(1000))*time.Millisecond
	if w.rnd.IntN(3) == 0 {
		d *= 4
	}
	if n.awake() {
		w.logf("n%d is frozen for %v", n.id, d)
		w.seen.Freezes++
		n.thaw = w.now + d
	}
}

func (w *simWorld) crash() {
	if n := w.someNode(); n.up {
		n.crash()
		w.after(time.Duration(w.rnd.IntN(1500))*time.Millisecond, n.start)
	}
}

// snapshot keeps a node's state for its next start.
func (w *simWorld) snapshot() {
	n := w.someNode()
	if !n.awake() || n.applied == 0 {
		return
	}
	var buf bytes.Buffer
	f := n.table.Freeze()
	defer f.Release()
	if err := f.Persist(&buf); err != nil {
		w.fail("n%d: %v", n.id, err)
	}
	n.snap, n.snapAt = buf.Bytes(), n.applied
}
