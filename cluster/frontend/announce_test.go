package frontend

import (
	"testing"
	"time"
)

// Clients pace themselves by the spread, so one that is out of date lets a fleet dial too fast.
func TestSubscribersKnowTheSpreadOfAGrowingFleet(t *testing.T) {
	a, sent := newAnnouncer(), 0
	for size := 1; size <= 10_000; size++ {
		v, now := view{epoch: 1, leads: true, spread: spreadOf(size)}, time.Duration(size)*50*time.Millisecond
		a.answered(new(session), v, now)
		if a.announce(v, now, func(*session) { sent++ }); size%100 != 0 || len(a.round) > 0 {
			continue
		}
		for _, known := range a.told {
			if known.spread < v.spread*3/4-unpacedSessions*announceCost {
				t.Fatalf("a subscriber knows %v instead of %v", known.spread, v.spread)
			}
		}
	}
	if sent > 6*len(a.told) {
		t.Errorf("%d announcements to %d subscribers", sent, len(a.told))
	}
}

// The requests that a burst of announcements brings back would keep a node that is already late from its heartbeats.
func TestLateRoundDoesNotCatchUp(t *testing.T) {
	const size = 10_000
	for _, delay := range []time.Duration{redirectPoll, 30 * time.Millisecond, time.Second} {
		a, v, total := newAnnouncer(), view{epoch: 2, leads: true, spread: spreadOf(size)}, 0
		for range size {
			a.answered(new(session), view{epoch: 1, leads: true}, 0)
		}
		now := time.Duration(0)
		for ; total < size && now < time.Hour; now += delay {
			before := total
			if a.announce(v, now, func(*session) { total++ }); total-before > 50 {
				t.Fatalf("%d announcements at once after a delay of %v", total-before, delay)
			}
		}
		if total != size || delay == redirectPoll && now > leaderRound(v.spread) {
			t.Errorf("with delays of %v, %d announcements took %v", delay, total, now)
		}
	}
}
