package history

import "time"

// All in milliseconds.
const (
	// jitter is by how much the delay between appending and applying an entry varies on a healthy follower, which
	// may learn of a commit only from the next tick.
	jitter = 500
	// minStep is the smallest forward step that jitter cannot imitate.
	minStep = 2 * jitter
	// maxDelay bounds how far slow disks can skew a comparison of two entries. An entry may be appended long after it
	// was stamped, but the cluster clock counts only a second of each wait for a commit.
	maxDelay = 2000
)

// stepDetector finds steps of the leaders' wall clock.
//
// The cluster clock never runs fast, so the log proves a step back. It cannot prove a step forward, because the cluster
// clock also stops: between leaders, and whenever lease expiry is paused. Only a node that applies the entries as they
// commit can tell the two apart, with its own monotonic clock. Any other node assumes a pause.
type stepDetector struct {
	wall, clock int64 // of the previous entry, in milliseconds

	// The anchor is an earlier entry, from which this node's monotonic clock predicts the time of later ones.
	anchorApplied time.Time // a monotonic reading; zero before the first entry
	anchorWall    int64     // moved along with later steps
	following     bool      // entries have kept pace with the anchor, so it was not part of a replay or a backlog
}

// observe returns by how many milliseconds the wall clock has stepped before an entry. idle says that no start time
// depends on the answer.
func (d *stepDetector) observe(e Entry, clock time.Duration, idle bool) (step int64) {
	wall := e.Appended.UnixMilli()
	if d.anchorApplied.IsZero() {
		d.wall = wall
		d.clock = clock.Milliseconds()
		d.anchor(wall)
		return 0
	}

	// jump is what the wall clock has gained on the cluster clock, and lead what it has gained on this node's clock.
	jump := (wall - d.wall) - (clock.Milliseconds() - d.clock)
	sinceAnchor := time.Since(d.anchorApplied).Milliseconds()
	lead := wall - d.anchorWall - sinceAnchor
	switch {
	case wall < d.wall || jump <= -maxDelay: // the log proves a step back
		step = jump
	case !d.following || jump < minStep: // a pause or jitter could explain it
	case lead > jump-jitter: // this node's clock confirms the jump
		step = jump
	case lead >= maxDelay: // the cluster clock has stopped too
		step = lead
	}

	d.wall = wall
	d.clock = clock.Milliseconds()
	d.anchorWall += step
	lead -= step

	// A late entry does not replace a good anchor, or the end of each stall would look like a step. While idle it does,
	// because it may instead follow a step back that the stopped cluster clock has hidden.
	early := lead >= jitter
	late := lead <= -jitter
	replaceable := idle || !d.following
	keptPace := sinceAnchor >= minStep && jump < jitter
	switch {
	case early || (late && replaceable):
		d.anchor(wall)
	case e.Current && keptPace:
		d.following = true
	}
	return step
}

// anchor makes the entry that is being applied the anchor.
func (d *stepDetector) anchor(wall int64) {
	d.anchorApplied = time.Now()
	d.anchorWall = wall
	d.following = false
}
