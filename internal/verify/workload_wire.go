package verify

import (
	"context"
	"math/rand/v2"
	"time"

	"github.com/holdfast-lock/holdfast/wire"
)

// replyTimeout is how long a client waits for a reply, in addition to an acquire's wait.
const replyTimeout = 5 * time.Second

// wireCaller is the caller that speaks the wire protocol.
type wireCaller struct {
	cfg      *Workload
	rng      *rand.Rand
	version2 bool // it asks for protocol version 2
	sess     *session
	target   string // the address of sess, or the one to dial next
}

// connect opens a session if there is none. If it returns false, the next attempt picks a random node.
func (c *wireCaller) connect(ctx context.Context) bool {
	if c.sess != nil {
		return true
	}
	if c.target == "" {
		c.target = pick(c.rng, c.cfg.Endpoints)
	}

	var err error
	c.sess, err = openSession(ctx, c.cfg, c.target, c.version2)
	if err != nil {
		c.target = ""
	}
	return err == nil
}

func (c *wireCaller) extended() bool { return c.sess != nil && c.sess.version2 }

func (c *wireCaller) disconnect() { c.drop("") }

// drop closes the session. The next one goes to next, or to a random node if next is empty.
func (c *wireCaller) drop(next string) {
	if c.sess != nil {
		c.sess.close()
		c.sess = nil
	}
	c.target = next
}

func (c *wireCaller) roundTrip(ctx context.Context, op *Op, cancel <-chan time.Time) {
	rec := c.cfg.Recorder
	op.Server = c.cfg.name(c.target)
	op.Result = Unknown
	reqs := c.requests(op)

	op.Call = rec.Now()
	if err := c.sess.send(reqs...); err != nil {
		op.Return = rec.Now()
		c.drop("")
		return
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
			if done := c.reply(op, reqs, rep, open); done {
				return
			}
			continue
		case <-end.C:
			op.Return = rec.Now()
			op.GaveUp = true
			c.drop("")
			return
		case <-cancel:
		case <-stop:
		}

		// Cancel once, and go on waiting: the acquire still gets its reply, which may be a grant.
		cancel = nil
		stop = nil
		op.Cancelled = rec.Now()
		_ = c.sess.send(wire.Request{Op: wire.OpCancel, Owner: op.Owner}) // a failed write ends the session
	}
}

// requests returns the frames for op, those of version 1 whenever they can express it. An acquire is
// followed by a ping: the server handles requests in order, so the pong proves that the acquire is queued.
func (c *wireCaller) requests(op *Op) []wire.Request {
	ms := func(d time.Duration) uint32 { return uint32(d.Milliseconds()) }
	req := wire.Request{ // each op uses only its own fields
		Owner: c.rng.Uint64(), Token: op.Token, Text: []byte(op.Key),
		Wait: uint8(op.Wait / time.Second), Lease: uint8(op.Lease / time.Second),
		WaitMS: ms(op.Wait), LeaseMS: ms(op.Lease), DelayMS: ms(op.Delay), WaitedMS: ms(op.AlreadyWaited), Limit: op.limit(),
	}

	ops := requestOps[op.Kind]
	req.Op = ops.version1
	usesExtension := op.Limit > 1 || op.Delay > 0 || op.AlreadyWaited > 0
	needsMilliseconds := op.Wait%time.Second != 0 || op.Lease%time.Second != 0
	if usesExtension || needsMilliseconds {
		req.Op = ops.version2
	}

	if op.Kind != Acquire {
		return []wire.Request{req}
	}
	op.Owner = req.Owner
	return []wire.Request{req, {Op: wire.OpPing, Owner: c.rng.Uint64()}}
}

var requestOps = map[Kind]struct{ version1, version2 wire.Op }{
	Acquire: {wire.OpAcquire, wire.OpAcquireExt},
	Keep:    {wire.OpKeep, wire.OpKeepExt},
	Release: {wire.OpRelease, wire.OpReleaseAfter},
}

// reply handles one reply, or the end of the session, and reports whether op is complete.
func (c *wireCaller) reply(op *Op, reqs []wire.Request, rep wire.Reply, open bool) (done bool) {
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
		// The pong may also be left over from an earlier acquire, and then proves nothing.
		answersOwnPing := rep.Op == wire.OpPong && op.Kind == Acquire && rep.Owner == reqs[1].Owner
		if answersOwnPing {
			op.Queued = now
		}
		return false
	}

	op.Return = now
	res, legal := results[exchange{reqs[0].Op, rep.Op}]
	switch {
	case rep.Op == wire.OpMoved:
		op.Result = NotExecuted
		c.drop(c.cfg.reachable(string(rep.Text)))
	case !legal:
		c.cfg.Recorder.AddStrange("reply %c %q to %v", rep.Op, rep.Text, op)
	case res == Acquired:
		op.Result = res
		op.Token = rep.Token
		op.Slot = rep.Slot
		op.Waited = time.Duration(rep.WaitedMS) * time.Millisecond
	default:
		op.Result = res
	}
	return true
}

type exchange struct{ request, reply wire.Op }

// results lists the legal replies to each request, other than a redirect or a refusal.
var results = map[exchange]Result{
	{wire.OpAcquire, wire.OpAcquired}:      Acquired,
	{wire.OpAcquire, wire.OpTimeout}:       Timeout,
	{wire.OpAcquire, wire.OpBusy}:          Busy,
	{wire.OpAcquireExt, wire.OpGranted}:    Acquired,
	{wire.OpAcquireExt, wire.OpTimeout}:    Timeout,
	{wire.OpAcquireExt, wire.OpBusy}:       Busy,
	{wire.OpRelease, wire.OpReleased}:      Released,
	{wire.OpRelease, wire.OpNotHeld}:       NotHeld,
	{wire.OpReleaseAfter, wire.OpReleased}: Released,
	{wire.OpReleaseAfter, wire.OpNotHeld}:  NotHeld,
	{wire.OpKeep, wire.OpKept}:             Kept,
	{wire.OpKeep, wire.OpNotHeld}:          NotHeld,
	{wire.OpKeepExt, wire.OpKept}:          Kept,
	{wire.OpKeepExt, wire.OpNotHeld}:       NotHeld,
}
