package verify

import (
	"context"
	"math/rand/v2"
	"time"

	"github.com/holdfast-lock/holdfast/wire"
)

// replyTimeout is how long a client waits for a reply, in addition to an acquire's wait.
const replyTimeout = 5 * time.Second

// client sends one request at a time.
type client struct {
	cfg    *Workload
	id     int
	rng    *rand.Rand
	sess   *session
	target string // the address of sess, or the one to dial next
}

// connect opens a session if there is none. If it returns false, the next attempt picks a random node.
func (c *client) connect(ctx context.Context) bool {
	if c.sess != nil {
		return true
	}
	if c.target == "" {
		c.target = c.cfg.Endpoints[c.rng.IntN(len(c.cfg.Endpoints))]
	}
	conn, err := c.cfg.Dial(ctx, c.target)
	if err != nil {
		c.target = ""
		c.pause(ctx, 50*time.Millisecond)
		return false
	}
	c.sess = newSession(conn, c.cfg.Recorder)
	return true
}

// drop closes the session. The next one goes to next, or to a random node if next is empty.
func (c *client) drop(next string) {
	if c.sess != nil {
		c.sess.close()
		c.sess = nil
	}
	c.target = next
}

// pause sleeps for a random time up to d.
func (c *client) pause(ctx context.Context, d time.Duration) {
	t := time.NewTimer(time.Duration(c.rng.Int64N(int64(d))))
	defer t.Stop()
	select {
	case <-t.C:
	case <-ctx.Done():
	}
}

// roundTrip sends a request once, records the outcome and returns the record. An acquire is cancelled
// when cancel fires or ctx is done.
func (c *client) roundTrip(ctx context.Context, op Op, cancel <-chan time.Time) Op {
	rec := c.cfg.Recorder
	op.Client, op.Server, op.Result = c.id, c.cfg.name(c.target), Unknown
	reqs := c.requests(&op)
	op.Call = rec.Now()
	if err := c.sess.send(reqs...); err != nil {
		op.Return = rec.Now()
		c.drop("")
		rec.Add(op)
		return op
	}
	end := time.NewTimer(op.Wait + replyTimeout)
	defer end.Stop()
	stop := ctx.Done()
	if op.Kind != Acquire {
		stop = nil
	}
	for {
		select {
		case rep, open := <-c.sess.replies:
			if done := c.reply(&op, reqs, rep, open); !done {
				continue
			}
		case <-end.C:
			op.Return, op.GaveUp = rec.Now(), true
			c.drop("")
		case <-cancel:
			_ = c.sess.send(wire.Request{Op: wire.OpCancel, Owner: reqs[0].Owner}) // a failed write ends the session
			continue
		case <-stop:
			stop = nil
			_ = c.sess.send(wire.Request{Op: wire.OpCancel, Owner: reqs[0].Owner})
			continue
		}
		rec.Add(op)
		return op
	}
}

// requests returns the frames for op. An acquire is followed by a ping: the server handles requests in
// order, so the pong proves that the acquire is queued.
func (c *client) requests(op *Op) []wire.Request {
	req := wire.Request{Owner: c.rng.Uint64(), Token: op.Token, Lease: uint8(op.Lease / time.Second), Text: []byte(op.Key)}
	switch op.Kind {
	case Acquire:
		req.Op, req.Wait, req.Token = wire.OpAcquire, uint8(op.Wait/time.Second), 0
		op.Owner = req.Owner
		return []wire.Request{req, {Op: wire.OpPing, Owner: c.rng.Uint64()}}
	case Keep:
		req.Op = wire.OpKeep
	default:
		req.Op, req.Lease = wire.OpRelease, 0
	}
	return []wire.Request{req}
}

// reply handles one reply, or the end of the session, and reports whether op is complete.
func (c *client) reply(op *Op, reqs []wire.Request, rep wire.Reply, open bool) (done bool) {
	now := c.cfg.Recorder.Now()
	if !open {
		op.Return = now
		c.drop("")
		return true
	}
	if !c.sess.match(&rep) {
		c.cfg.Recorder.AddStrange("reply %c for owner %d, which has no request pending", rep.Op, rep.Owner)
		return false
	}
	if rep.Owner != reqs[0].Owner {
		if rep.Op == wire.OpPong && op.Kind == Acquire && rep.Owner == reqs[1].Owner {
			op.Queued = now
		}
		return false
	}
	op.Return = now
	op.Result = result(op.Kind, rep.Op)
	switch op.Result {
	case Acquired:
		op.Token, op.Waited = rep.Token, time.Duration(rep.WaitedMS)*time.Millisecond
	case NotExecuted:
		c.drop(c.cfg.reachable(string(rep.Text)))
	case Unknown:
		c.cfg.Recorder.AddStrange("reply %c %q to %v", rep.Op, rep.Text, op)
	}
	return true
}

func result(kind Kind, op wire.Op) Result {
	type reply struct {
		kind Kind
		op   wire.Op
	}
	if op == wire.OpMoved {
		return NotExecuted
	}
	known := map[reply]Result{
		{Acquire, wire.OpAcquired}: Acquired,
		{Acquire, wire.OpTimeout}:  Timeout,
		{Acquire, wire.OpBusy}:     Busy,
		{Release, wire.OpReleased}: Released,
		{Release, wire.OpNotHeld}:  NotHeld,
		{Keep, wire.OpKept}:        Kept,
		{Keep, wire.OpNotHeld}:     NotHeld,
	}
	if res, ok := known[reply{kind, op}]; ok {
		return res
	}
	return Unknown
}
