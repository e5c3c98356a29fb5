package client

import (
	"time"

	"github.com/holdfast-lock/holdfast/internal/relay"
	"github.com/holdfast-lock/holdfast/wire"
)

// An overdueAttempt is an attempt whose reply is still accepted while its call goes on to other attempts. See the rules
// overdue-renewal and release in wire/PROTOCOL.md. It keeps a draining session open. But it is no part of the session's
// load, for whose sake the health check would close the session early. Guarded by Client.mu.
type overdueAttempt struct {
	transmission
	call     *call
	session  *session
	previous *overdueAttempt // of the same call
	retried  bool            // of the call, when this attempt was sent
}

// keepOutstanding makes the latest attempt of k, which was sent on s, an overdue attempt. Requires c.mu.
func keepOutstanding(k *call, s *session) {
	a := &overdueAttempt{transmission: k.transmission, call: k, session: s, previous: k.lastOverdue, retried: k.retried}
	k.lastOverdue = a
	if s.overdueAttempts == nil {
		s.overdueAttempts = make(map[uint64]*overdueAttempt)
	}
	s.overdueAttempts[a.owner] = a
}

// decides reports whether a reply to the attempt ends its call. A lease that has already run out is of no use to the
// caller, while a later attempt may yet bring a valid one.
func (a *overdueAttempt) decides(reply wire.Op, now time.Duration) bool {
	switch reply {
	case wire.OpMoved, wire.OpRefused, wire.OpBusy: // a later attempt may yet be executed
		return false
	case wire.OpKept:
		return now < leaseDeadline(a.sentAt, a.call.lease)
	}
	return true
}

// reinstate withdraws the call's current attempt, and makes this one pending in its place. The lease thus counts from
// when this attempt was sent. Requires c.mu.
func (a *overdueAttempt) reinstate() {
	k := a.call
	switch k.state {
	case waiting:
		k.list.remove(k)
	case queued:
		k.session.detach(k)
	case possiblySent:
		k.session.drop(k)
	}

	if k.sentAt == a.sentAt { // no retry has been sent, so none can have ended the grant
		k.retried = a.retried
	}
	k.state = possiblySent
	k.transmission = a.transmission
	if k.relay != nil { // a gateway relies on which leader has answered
		k.relay.sentTo = relay.Leader{Session: a.session.id, Epoch: a.sentTo.epoch}
	}
	k.session = a.session
	a.session.pending[a.owner] = k
	a.session.count(k, 1)
}

// forget stops waiting for the reply. Requires c.mu.
func (a *overdueAttempt) forget() {
	s := a.session
	delete(s.overdueAttempts, a.owner)
	if s.drained() {
		s.c.timers.schedule(&s.timer, s.c.now()) // closes it
	}
}
