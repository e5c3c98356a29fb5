// Package tokenfloor computes where a cluster's tokens continue, so that they exceed those of a cluster that it replaces.
//
// The floor follows the wall clock, and rises by about four million per second, faster than tokens are ever granted.
// That is enough unless a leader's clock has been ahead: the counter never decreases, so it stays ahead of the corrected
// clock until that catches up. [After] covers this time.
package tokenfloor

import (
	"time"

	"github.com/holdfast-lock/holdfast/fsm"
)

const (
	// shift makes the floor the time since origin, in units of 2^-shift seconds.
	shift = 22
	// minGap stands for the tokens that were issued after a copy of the counter, even if the clocks show no age.
	minGap = 1 << 26
)

var (
	origin           = time.Date(2024, 1, 1, 0, 0, 0, 0, time.UTC)
	minPlausibleTime = time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
)

// At returns the floor at the given time. It returns 0, no floor, if the time is implausible.
func At(now time.Time) uint64 {
	if now.Before(minPlausibleTime) {
		return 0
	}

	// Include the fraction of the second, because a cluster can be rebuilt within one.
	seconds := uint64(now.Unix() - origin.Unix())
	fraction := (uint64(now.Nanosecond()) << shift) / uint64(time.Second)
	floor := seconds<<shift | fraction
	if floor > fsm.MaxTokenFloor { // the FSM would ignore it, and a backup's lower floor with it
		return 0
	}
	return floor
}

// Passes returns the first whole second at which the floor exceeds token.
func Passes(token uint64) time.Time {
	return time.Unix(origin.Unix()+int64(token>>shift)+1, 0).UTC()
}

// After returns the floor for a cluster that continues from a copy of another, such as a backup. The counter was at last
// when the copy was taken. The result exceeds the tokens that were issued since, both by the original and by any cluster
// that continued from the same copy earlier. It is at least At(now), in case the clock is unset when the cluster starts.
func After(last uint64, taken, now time.Time) uint64 {
	// If the counter was behind the clock, it still is. A gap could put it ahead, and a later rebuild without a copy
	// would then begin too low. A backup's time is rounded down to the second.
	clockSuffices := last <= At(taken.Add(time.Second)) && last < At(now)
	if clockSuffices {
		return At(now)
	}

	// The gap grows at half the rate of the clock. That still outruns the grants, and lets the clock catch up.
	gap := uint64(minGap)
	ageIsKnown := At(taken) != 0 && At(now) > At(taken)
	if ageIsKnown {
		gap += (At(now) - At(taken)) / 2
	}

	if last > fsm.MaxTokenFloor-gap {
		return fsm.MaxTokenFloor // the FSM would ignore a higher one
	}
	return max(last+gap, At(now))
}
