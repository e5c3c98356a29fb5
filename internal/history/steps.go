package history

import "time"

const (
	// minStep is the smallest step that is corrected, in milliseconds. A smaller difference is more likely the delay
	// between stamping an entry and appending it.
	minStep = 250
	// minLead is the same for a new leader whose clock is ahead, where the delay of replication counts too.
	minLead = 2000
)

// stepDetector finds steps of the leaders' wall clock by comparing it with the cluster clock, which is monotonic.
//
// The cluster clock stops between leaders, so the log cannot tell an outage from a new leader whose clock is ahead.
// A node that has followed the old leader can, because it has timed the outage itself.
type stepDetector struct {
	epoch  uint64 // 0 before the first entry
	offset int64  // wall clock minus cluster clock, in milliseconds

	seenAt   time.Time // when this node applied the current entry with the least delay; a monotonic reading
	seenWall int64     // the time of that entry, moved along with later steps
}

// observe returns by how many milliseconds the wall clock has stepped before an entry.
func (d *stepDetector) observe(e Entry, epoch uint64, clock time.Duration) (step int64) {
	wall := e.Appended.UnixMilli()
	jump := wall - clock.Milliseconds() - d.offset
	lead := wall - d.seenWall - time.Since(d.seenAt).Milliseconds()
	switch {
	case d.epoch == 0:
	case epoch != d.epoch && jump > 0:
		if !d.seenAt.IsZero() && lead >= minLead {
			step = min(lead, jump)
		}
	case max(jump, -jump) < minStep:
		jump = 0
	default:
		step = jump
	}
	d.epoch, d.offset, d.seenWall = epoch, d.offset+jump, d.seenWall+step
	if e.Current && (d.seenAt.IsZero() || lead >= step) {
		d.seenAt, d.seenWall = time.Now(), wall
	}
	return step
}
