package frontend

import (
	"log/slog"
	"time"
)

const (
	// maxReconnectPause bounds a reconnectPause, because anyone who reaches the port can overload the handshake gate.
	maxReconnectPause = 2 * time.Minute
	// redialTime is how long a client that the gate has rejected may take to renew, or to be rejected again.
	redialTime = 2 * time.Second
)

// reconnectPause decides when a new leader stops its clock because clients cannot get through the handshake gate to
// renew. That happens after a restart of all nodes, or a leader change behind one load balancer.
//
// It applies only in the first maxReconnectPause of a term. An overload can itself cause elections, so a node's terms
// also share one allowance of that length, which is restored once the cluster clock has run for as long.
type reconnectPause struct {
	log *slog.Logger
	// overloadedAt returns the monotonic time at which the gate was last overloaded. It is nil without TLS.
	overloadedAt func() time.Duration

	windowEnd  time.Duration // monotonic; no pause of this term lasts beyond it
	active     bool
	from, to   time.Duration // monotonic; the extent of the active pause so far
	used       time.Duration // of the allowance, by the pauses that have ended
	restoredAt time.Duration // cluster time from which a new term has the whole allowance
}

// beginTerm is called with a clock that has just been started.
func (p *reconnectPause) beginTerm(clock *leaderClock) {
	p.windowEnd = clock.last.mono + maxReconnectPause
	if clock.cluster >= p.restoredAt {
		p.used = 0
	}
}

// holdClock begins or prolongs a pause if the gate is overloaded. It is called before the clock advances, so that the
// time since its last reading does not count either.
func (p *reconnectPause) holdClock(clock *leaderClock) {
	last := clock.last.mono
	if p.overloadedAt == nil || last >= p.windowEnd {
		return
	}

	if !p.active {
		p.from = last
	}
	p.to = min(p.overloadedAt()+redialTime, p.limit())
	if p.to <= last { // the gate has not been overloaded lately, or the allowance is used up
		return
	}

	if !p.active {
		p.active = true
		p.restoredAt = clock.cluster + maxReconnectPause
		p.log.Warn("lease expiry paused: too many clients wait for a TLS handshake, and cannot renew",
			"at_most", (p.limit() - last).Round(time.Second))
	}
	clock.hold(p.to)
}

// limit returns the monotonic time at which a pause that began at p.from must end.
func (p *reconnectPause) limit() time.Duration {
	return min(p.windowEnd, p.from+maxReconnectPause-p.used)
}

// endIfOver ends the active pause if its time has passed.
func (p *reconnectPause) endIfOver(now time.Duration) {
	if now >= p.to {
		p.end(p.to)
	}
}

// end charges the active pause, if there is one, to the allowance, and logs its length.
func (p *reconnectPause) end(at time.Duration) {
	if !p.active {
		return
	}

	length := at - p.from
	if at < p.limit() {
		p.log.Info("lease expiry resumed", "paused", length.Round(time.Millisecond))
	} else {
		p.log.Warn("lease expiry resumed at the time limit, so clients that still wait for a TLS handshake may lose "+
			"their locks. Add cores, use an ECDSA certificate, or block unwanted connections",
			"paused", length.Round(time.Millisecond))
	}

	p.active = false
	p.used += length
}
