package systemtest

import (
	"time"

	. "github.com/holdfast-lock/holdfast/internal/testutil/virtual"
	"github.com/holdfast-lock/holdfast/wire"
)

func answered(req wire.Request, op wire.Op) func(*cell) {
	return func(x *cell) {
		req.Text = []byte(x.key)
		x.answered(req, op)
	}
}

func acquireAnswered(wait uint8, op wire.Op) func(*cell) {
	return func(x *cell) { x.answered(x.acquire(wait, 0, x.key), op) }
}

func acquireFree(wait uint8) func(*cell) {
	return func(x *cell) {
		owner := newOwner()
		x.c.Send(x.acquire(wait, owner, x.key))
		x.granted(x.c, owner)
	}
}

// acquireQueues expects one acquire to be granted in its turn, and another behind it to time out.
func acquireQueues(x *cell) {
	owner := x.c.Queue(x.key, 60, 30, uint32(len(x.waiting)+1))
	if len(x.waiting)+1 < maxWaitersPerKey {
		late := x.node.Dial()
		begin := time.Now()
		lateOwner := late.Queue(x.key, 1, 2, uint32(len(x.waiting)+2))
		late.Expect(wire.OpTimeout, lateOwner)
		elapsed(x, "a timeout", begin, time.Second, time.Second+Prompt)
	}
	x.waiting = append(x.waiting, waiter{x.c, owner})
	x.untouched()
	if op := x.holder.Release(x.key, x.token); op != wire.OpReleased {
		x.Fatalf("release: %c", op)
	}
	x.handedOver()
}

// acquireServerFull expects an acquire that needs a new table slot to be rejected. A held key needs
// none, because a lock handoff reuses the slot.
func acquireServerFull(wait uint8) func(*cell) {
	return func(x *cell) {
		x.answered(x.acquire(wait, 0, x.key+"/free"), wire.OpBusy)
		if s := x.c.Query(x.key + "/free"); s.Token != 0 || s.Waiters != 0 {
			x.Fatalf("the key that was refused says %+v", s)
		}
		if wait == 0 {
			x.answered(x.acquire(wait, 0, x.key), wire.OpTimeout)
			return
		}
		acquireQueues(x)
	}
}

// acquireAgainFree expects an owner whose first grant has ended to get a new one.
func acquireAgainFree(x *cell) {
	owner := newOwner()
	x.c.Send(x.acquire(0, owner, x.key))
	x.granted(x.c, owner)
	x.c.Send(x.acquire(0, owner, x.key))
	x.granted(x.c, owner)
}

// acquireAgain expects an acquire with the holder's owner to neither return the token nor renew the
// lease.
func acquireAgain(x *cell) {
	before := x.c.Query(x.key).RemainingMS
	req := x.acquire(0, x.owner, x.key)
	req.Lease = 200
	x.c.Send(req)
	x.c.Expect(wire.OpTimeout, x.owner)
	x.holder.Send(req) // on its own session too
	x.holder.Expect(wire.OpTimeout, x.owner)
	if after := x.c.Query(x.key).RemainingMS; after > before {
		x.Fatalf("the lease had %d ms left, then %d", before, after)
	}
	x.untouched()
}

func acquireAgainMoved(x *cell) {
	owner := newOwner()
	for range 2 {
		x.c.Send(x.acquire(5, owner, x.key))
		x.c.Expect(wire.OpMoved, owner)
	}
}

func releaseExact(x *cell) {
	// Any session that knows the token may release.
	if op := x.c.Release(x.key, x.token); op != wire.OpReleased {
		x.Fatalf("release: %c", op)
	}
	if len(x.waiting) > 0 {
		// The handoff is in the same commit, so the key was never free.
		if s := x.c.Query(x.key); s.Holder != x.waiting[0].owner {
			x.Fatalf("right after the release the key says %+v", s)
		}
	}
	if op := x.c.Release(x.key, x.token); op != wire.OpNotHeld {
		x.Fatalf("second release: %c", op)
	}
	x.handedOver()
}

func keepExact(x *cell) {
	if op := x.c.Keep(x.key, x.token, 200); op != wire.OpKept {
		x.Fatalf("keep: %c", op)
	}
	s := x.c.Query(x.key)
	if s.RemainingMS <= uint32(x.lease)*1000 || s.RemainingMS > 200_000 {
		x.Fatalf("%d ms remain after a keep for 200 s", s.RemainingMS)
	}
	x.lease = 200
	x.untouched()
}

func cancelQueued(x *cell) {
	if x.state == queueFull {
		w := x.waiting[0]
		x.waiting = x.waiting[1:]
		w.c.Send(wire.Request{Op: wire.OpCancel, Owner: w.owner})
		w.c.Expect(wire.OpTimeout, w.owner)
		x.untouched()
		return
	}
	owner := x.c.Queue(x.key, 60, 30, uint32(len(x.waiting)+1))
	// A cancel with the same owner from another session has no effect.
	x.holder.Send(wire.Request{Op: wire.OpCancel, Owner: owner})
	x.holder.Quiet()
	x.c.Quiet()
	x.c.Send(wire.Request{Op: wire.OpCancel, Owner: owner})
	x.c.Expect(wire.OpTimeout, owner)
	x.untouched()
	x.c.Quiet()
}

// cancelQueuedServerFull expects that an acquire queued before the server filled up can still be
// cancelled. The fixture has already filled the server, so one slot is freed and refilled.
func cancelQueuedServerFull(x *cell) {
	place := x.key + "/0"
	token := x.c.Query(place).Token
	if op := x.c.Release(place, token); op != wire.OpReleased {
		x.Fatalf("release: %c", op)
	}
	owner := x.c.Queue(x.key, 60, 30, 1)
	x.holder.Lock(place, 60)
	x.c.Send(wire.Request{Op: wire.OpCancel, Owner: owner})
	x.c.Expect(wire.OpTimeout, owner)
	x.untouched()
}

func cancelNothing(x *cell) {
	x.c.Send(wire.Request{Op: wire.OpCancel, Owner: newOwner()}, wire.Request{Op: wire.OpCancel, Owner: x.owner})
	owner := newOwner()
	x.c.Send(wire.Request{Op: wire.OpPing, Owner: owner})
	op := wire.OpPong
	if x.state == follower {
		op = wire.OpMoved
	}
	x.c.Expect(op, owner) // the cancels must not have been answered
	x.untouched()
}

func query(x *cell) {
	s := x.answered(wire.Request{Op: wire.OpQuery, Text: []byte(x.key)}, wire.OpState)
	if s.Token != x.token || s.Holder != x.owner || int(s.Waiters) != len(x.waiting) {
		x.Fatalf("got %+v, want token %d holder %d waiters %d", s, x.token, x.owner, len(x.waiting))
	}
	most := uint32(x.lease) * 1000
	if x.token == 0 {
		most = 0
	}
	if s.RemainingMS > most || x.token != 0 && s.RemainingMS == 0 {
		x.Fatalf("%d ms remain of at most %d", s.RemainingMS, most)
	}
}

func leaseRunsOut(x *cell) {
	lease := time.Duration(x.lease) * time.Second
	if len(x.waiting) == 0 {
		time.Sleep(time.Until(x.sent.Add(lease - time.Millisecond)))
		heldBy(x, x.c, x.key, x.token)
		time.Sleep(Prompt)
		heldBy(x, x.c, x.key, 0)
		if op := x.holder.Release(x.key, x.token); op != wire.OpNotHeld {
			x.Fatalf("release of a lease that ran out: %c", op)
		}
		return
	}
	w := x.waiting[0]
	x.waiting = x.waiting[1:]
	next := w.c.Expect(wire.OpAcquired, w.owner).Token
	elapsed(x, "the next grant", x.sent, lease, lease+Prompt)
	if s := heldBy(x, w.c, x.key, next); next <= x.token || s.Holder != w.owner {
		x.Fatalf("after token %d the key says %+v", x.token, s.Reply)
	}
	release(w.c, x.key, next)
	x.handedOver()
	if op := x.holder.Keep(x.key, x.token, 5); op != wire.OpNotHeld {
		x.Fatalf("keep of a lease that ran out: %c", op)
	}
}

func sessionCloses(x *cell) {
	for len(x.waiting) > 0 {
		_ = x.waiting[0].c.Close()
		x.waiting = x.waiting[1:]
		awaitWaiters(x, Prompt, x.c, x.key, len(x.waiting))
	}
	_ = x.holder.Close()
	x.holder = x.c
	x.untouched()
	if op := x.c.Keep(x.key, x.token, x.lease); op != wire.OpKept {
		x.Fatalf("keep after the session closed: %c", op)
	}
}
