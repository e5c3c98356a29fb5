package faulty

import (
	"context"
	"slices"
	"time"

	"github.com/holdfast-lock/holdfast/client/conformance/internal/adapter"
	"github.com/holdfast-lock/holdfast/internal/jobs"
	"github.com/holdfast-lock/holdfast/wire"
)

// An acquisition is one call of acquire, across its attempts.
type acquisition struct {
	*Client
	adapter.Command
	start, sendBy, deadline time.Time
	owner                   uint64
	resent                  bool
	earlier                 []uint64 // owners of attempts without a reply
}

func (a *acquisition) setDeadlines(start time.Time) {
	a.sendBy = start.Add(millis(a.WaitMS))
	a.deadline = a.sendBy.Add(transport)
	if a.WaitMS == 0 || a.has("send-late") {
		a.sendBy = a.deadline
	}
	if a.has("no-transport-time") {
		a.deadline = a.sendBy
	}
}

// acquire returns a lock, or the kind of error.
func (c *Client) acquire(ctx context.Context, cmd adapter.Command, start time.Time) (*lock, string) {
	if (wire.ValidKey(cmd.Key) != nil || wire.ValidValue(cmd.Value) != nil) && !c.has("unchecked-text") {
		return nil, adapter.Refused
	}
	if cmd.UnsetWait {
		cmd.WaitMS = c.defaultWaitMS(cmd.AtLeastMS)
	}
	a := &acquisition{Client: c, Command: cmd, start: start, owner: c.newAcquireOwner()}
	a.setDeadlines(start)
	for ; ; a.resent = true {
		s, kind := c.connect(a.sendBy)
		if s == nil && c.has("outage-is-timeout") {
			return nil, adapter.Timeout
		}
		if s == nil {
			return nil, a.failure(kind)
		}
		req := a.encode()
		if a.Listed {
			a.makeRun(&req)
		}
		sent := time.Now()
		rep := a.await(ctx, s, s.ask(req))
		switch {
		case ctx.Err() != nil:
			return nil, adapter.Cancelled
		case rep.Op == wire.OpMoved && c.has("new-owner-after-move"):
			a.owner = c.newAcquireOwner()
		case rep.Op == wire.OpMoved && c.has("restart-deadline"):
			a.setDeadlines(time.Now())
		case rep.Op == wire.OpMoved:
		case rep.Op == wire.OpDone:
			a.warnOfNextTick(rep)
			return nil, skipped
		case rep.Code == wire.CodeUnknownRun && c.has("unknown-is-a-skip"):
			return nil, skipped
		case rep.Code == wire.CodeUnknownRun:
			return nil, adapter.UnknownRun
		case rep.Code == wire.CodeUnsupported && c.has("weaken-request"):
			a.Limit = 1
		case rep.Op == wire.OpBusy && c.has("busy-is-timeout"):
			return nil, adapter.Timeout
		case rep.Op == wire.OpTimeout, rep.Op == wire.OpBusy, rep.Op == wire.OpRefused:
			return nil, a.failure(kindOf(rep))
		case rep.Token != 0, rep.Op != 0 && c.has("any-reply-grants"):
			return a.deliver(s, rep, sent)
		case !a.startOver(s):
			return nil, adapter.Indeterminate
		}
	}
}

func (c *Client) defaultWaitMS(atLeastMS int) int {
	switch {
	case atLeastMS == 0 || c.has("wait-outlasts-minimum"):
		return 30_000
	case atLeastMS < 3000:
		return 0
	}
	return min(30_000, atLeastMS/3)
}

// firstLease returns the lease to acquire with, given the caller's.
func (a *acquisition) firstLease(lease time.Duration) time.Duration {
	earlierKey := len(a.Keys) > 0 && a.Key != slices.Max(a.Keys)
	if earlierKey || a.has("short-first-lease") {
		return lease
	}
	return max(lease, millis(a.AtLeastMS))
}

// startOver ends an attempt that got no valid reply, and reports whether another follows.
func (a *acquisition) startOver(s *session) bool {
	if a.has("close-current-session") {
		s = a.current.Load()
	}
	s.reset()
	if a.has("resend") {
		return true
	}
	if !a.has("no-listening") {
		time.Sleep(2 * a.spread())
	}
	a.earlier = append(a.earlier, a.owner)
	if !a.has("attempt-keeps-owner") {
		a.owner = a.newAcquireOwner()
	}
	return a.Retry && (a.WaitMS > 0 || a.has("retry-wait-zero"))
}

func (a *acquisition) encode() wire.Request {
	wait, lease := max(time.Until(a.sendBy), 1), millis(a.LeaseMS)
	switch {
	case a.has("zero-becomes-one"):
		wait = time.Second
	case a.WaitMS == 0, a.has("full-wait"):
		wait = millis(a.WaitMS)
	case a.has("round-down"):
		wait = wait.Truncate(time.Second)
	}
	lease = a.firstLease(lease)
	if a.has("clamp-lease") {
		lease = min(lease, 255*time.Second)
	}
	req := wire.Request{
		Op: wire.OpAcquire, Owner: a.owner, Text: []byte(a.Key), Value: []byte(a.Value), Limit: uint32(max(a.Limit, 1)),
		Wait: uint8(ceil(wait, time.Second)), WaitMS: ceil(wait, time.Millisecond),
		Lease: uint8(ceil(lease, time.Second)), LeaseMS: ceil(lease, time.Millisecond),
	}
	if a.Shared {
		req.Limit = wire.Unlimited
	}
	addedByRounding := time.Duration(req.Wait)*time.Second - wait
	fractional := a.WaitMS%1000 != 0 || (addedByRounding >= 20*time.Millisecond && !a.has("round-later-keys"))
	if fractional && !a.has("whole-second-waits") {
		req.Op = wire.OpAcquireExt
	}
	if a.resent && wait > 0 && !a.has("no-queued-ms") {
		req.Op, req.WaitedMS = wire.OpAcquireExt, uint32(time.Since(a.start).Milliseconds())
	}
	if req.Limit > 1 || a.Value != "" || max(wait, lease) > 255*time.Second {
		req.Op = wire.OpAcquireExt
	}
	return req
}

// await returns the attempt's reply, or the zero Reply.
func (a *acquisition) await(ctx context.Context, s *session, reply <-chan wire.Reply) wire.Reply {
	deadline, second := time.After(time.Until(a.deadline)), time.Tick(time.Second)
	for {
		select {
		case rep := <-reply:
			if a.has("clock-before-replies") && time.Now().After(a.deadline) {
				return wire.Reply{}
			}
			return rep
		case <-second:
			if !a.has("forget-earlier-attempts") {
				go a.releaseEarlier(s, a.earlier)
			}
		case <-deadline:
			select { // after a pause, the reply may be in the socket
			case rep := <-reply:
				if !a.has("clock-before-replies") {
					return rep
				}
			case <-time.After(300 * time.Millisecond):
			}
			return wire.Reply{}
		case <-ctx.Done():
			if !a.has("no-cancel") {
				s.send(wire.Request{Op: wire.OpCancel, Owner: a.owner})
			}
			go func() {
				if rep := <-reply; rep.Token != 0 && !a.has("forget-cancelled") {
					a.newLock(s, rep).release(0)
				}
			}()
			return wire.Reply{}
		}
	}
}

func (a *acquisition) releaseEarlier(s *session, owners []uint64) {
	for _, owner := range owners {
		req := wire.Request{Op: wire.OpFind, Owner: a.newOwner(), Holder: owner, Text: []byte(a.Key)}
		if a.has("release-any-holder") {
			req.Op = wire.OpQuery
		}
		if rep := <-s.ask(req); rep.Token != 0 {
			a.newLock(s, rep).release(0)
		}
	}
}

// failure returns the result for a definite failure of the last attempt. It never confirms a timeout.
func (a *acquisition) failure(kind string) string {
	if len(a.earlier) > 0 && !a.has("unconfirmed-timeout") {
		return adapter.Indeterminate
	}
	return kind
}

func (a *acquisition) newLock(s *session, rep wire.Reply) *lock {
	l := &lock{c: a.Client, session: s, key: a.Key, token: rep.Token, slot: int(rep.Slot), lease: millis(a.LeaseMS)}
	if a.Listed && !a.has("no-results") {
		l.result = jobs.NotStarted
	}
	return l
}

// deliver is the final validity check.
func (a *acquisition) deliver(s *session, rep wire.Reply, sent time.Time) (*lock, string) {
	l, now := a.newLock(s, rep), time.Now()
	granted := sent.Add(millis(int(rep.WaitedMS)))
	if granted.After(now) && !a.has("unbounded-waited-ms") || a.has("lease-from-grant-reply") {
		granted = now
	}
	l.extend(granted.Add(a.firstLease(l.lease) - l.lease))
	valid := l.held() || a.has("deliver-expired")
	if now.Sub(sent) > 255*time.Second && !a.has("trust-long-wait") {
		valid = l.keepFor(l.lease) == ""
	}
	if valid && (now.Before(a.deadline) || a.has("ignore-total-deadline")) {
		if !a.NoRenew || a.Op == "acquire_all" && !a.has("first-keys-expire") {
			go l.renew()
		}
		return l, ""
	}
	if !a.has("drop-late-grant") {
		go l.release(0)
	}
	return nil, adapter.Indeterminate
}
