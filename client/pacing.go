package client

import (
	"math/rand/v2"
	"time"
)

const (
	// maxSpread limits how much a node can slow the client down.
	maxSpread = 2 * time.Second
	// spreadMemory is how long the spread cannot fall after a session has ended. A node that has just restarted has not
	// seen the whole fleet yet.
	spreadMemory = time.Minute
)

// pacing derives the client's pauses from the size of its fleet (PROTOCOL.md, section 15). Guarded by Client.mu.
type pacing struct {
	// spread is how long the nodes take to announce a leader to all their clients. It is 0 unless there are hundreds.
	spread   time.Duration
	lostAt   time.Duration // when a session last ended
	lostNode uint64        // of that session
	returnAt time.Duration // discovery dials nothing before it
}

// noteSpread records the spread that a node has reported. Only a leader's announcement can lower it.
func (p *pacing) noteSpread(ms uint32, announced bool, now time.Duration) {
	if announced && now-p.lostAt > spreadMemory {
		p.spread = 0
	}
	p.spread = max(p.spread, min(milliseconds(ms), maxSpread))
}

// noteLoss records that a session with node has ended, and reports whether one with another node ended just before.
func (p *pacing) noteLoss(node uint64, now time.Duration) (together bool) {
	together = now-p.lostAt < p.spread && p.lostNode != 0 && node != p.lostNode
	p.lostAt, p.lostNode = now, node
	return together
}

// delayReturn delays the next dial by a random time, because the whole fleet is about to dial.
func (p *pacing) delayReturn(limit, now time.Duration) {
	p.returnAt = now + rand.N(limit+1)
}

// returnBefore shortens that delay for a call that could not outlast it. Perhaps only this client's connections were
// reset.
func (p *pacing) returnBefore(deadline, now time.Duration) {
	if limit := max(deadline-now, 0) / 3 * 2; p.returnAt-now > limit {
		p.returnAt = now + rand.N(limit+1)
	}
}

// probePause returns the time between two probes on a standby session while the client has no leader.
func (p *pacing) probePause() time.Duration { return maxBackoff + 2*p.spread }

// turnPause returns the mean time between the turns of an address. It grows with the fleet, so that a restarted node gets
// a few hundred handshakes a second.
func (p *pacing) turnPause() time.Duration { return 2*time.Second + 10*p.spread }

// jitter returns a random duration between half of d and one and a half times d.
func jitter(d time.Duration) time.Duration { return d/2 + rand.N(d+1) }
