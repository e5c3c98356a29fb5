package transport

import (
	"errors"
	"io"
	"math/rand/v2"
	"os"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
)

const minRTO = 200 * time.Millisecond // of Linux TCP

// fakeLink stands in for raft's transport to one peer, including its connection pool.
type fakeLink struct {
	// outcome decides how the nth attempt ends, counting from 1. dialed is set if it had no pooled
	// connection. Calls are serialized.
	outcome func(n int, dialed bool) (time.Duration, error)

	mu                              sync.Mutex
	attempts, dials, idle, inFlight int
	peak                            int // of inFlight
}

func (l *fakeLink) AppendEntries(_ raft.ServerID, _ raft.ServerAddress, req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	l.mu.Lock()
	l.attempts++
	l.inFlight++
	l.peak = max(l.peak, l.inFlight)
	n, dialed := l.attempts, l.idle == 0
	if dialed {
		l.dials++
	} else {
		l.idle--
	}
	delay, err := l.outcome(n, dialed)
	l.mu.Unlock()

	time.Sleep(delay)

	l.mu.Lock()
	defer l.mu.Unlock()
	l.inFlight--
	if err == nil {
		l.idle = min(l.idle+1, pooledConns)
		*resp = raft.AppendEntriesResponse{Term: req.Term, LastLog: uint64(n), Success: true}
	}
	return err
}

// heartbeatRun drives a heartbeater as raft does, with the default timeout, on a fake clock.
type heartbeatRun struct {
	*heartbeater
	term uint64
	resp raft.AppendEntriesResponse // reused, as by raft; LastLog is the attempt that answered
}

func runHeartbeats(t *testing.T, link *fakeLink, f func(*testing.T, *heartbeatRun)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		defer time.Sleep(time.Hour) // lets stalled attempts finish
		f(t, &heartbeatRun{heartbeater: newHeartbeater(link, defaultHeartbeatTimeout, nil), term: 1})
	})
}

func (r *heartbeatRun) beat() error {
	time.Sleep(defaultHeartbeatTimeout / 5) // raft's longest pause
	return r.send("peer", "addr", &raft.AppendEntriesRequest{Term: r.term}, &r.resp)
}

// longestGap sends count heartbeats and returns the longest time between two responses.
func (r *heartbeatRun) longestGap(t *testing.T, count int) (longest time.Duration) {
	t.Helper()
	for range count {
		last := time.Now()
		if err := r.beat(); err != nil {
			t.Fatal(err)
		}
		longest = max(longest, time.Since(last))
	}
	return longest
}

func TestHedgingSurvivesConsecutiveStalls(t *testing.T) {
	t.Parallel()
	for stalls := range maxHeartbeatsInFlight {
		link := &fakeLink{outcome: func(n int, _ bool) (time.Duration, error) {
			if n > 2 && n <= 2+stalls {
				return minRTO, nil
			}
			return time.Millisecond, nil
		}}
		runHeartbeats(t, link, func(t *testing.T, r *heartbeatRun) {
			if gap := r.longestGap(t, 3); gap >= defaultHeartbeatTimeout {
				t.Errorf("%d stalls: no response for %s", stalls, gap)
			}
			time.Sleep(time.Second) // late responses must not overwrite the one that raft has
			if want := 3 + stalls; link.attempts != want || r.resp.LastLog != uint64(want) || !r.resp.Success {
				t.Errorf("%d stalls: %d attempts and response %+v, want %d and the last one's", stalls, link.attempts, r.resp, want)
			}
		})
	}
}

// An hour with 2 % loss in each direction. A dial takes two more round trips, and a lost SYN costs 1 s.
func TestHedgingKeepsLeaseUnderRandomLoss(t *testing.T) {
	t.Parallel()
	random := rand.New(rand.NewPCG(1, 2))
	roundTrip := func(rto time.Duration) time.Duration {
		took := time.Millisecond
		for ; random.Float64() < 0.04; rto *= 2 {
			took += rto
		}
		return took
	}
	link := &fakeLink{outcome: func(_ int, dialed bool) (time.Duration, error) {
		if dialed {
			return roundTrip(time.Second) + roundTrip(minRTO) + roundTrip(minRTO), nil
		}
		return roundTrip(minRTO), nil
	}}
	runHeartbeats(t, link, func(t *testing.T, r *heartbeatRun) {
		if gap := r.longestGap(t, int(time.Hour/r.interval)); gap >= defaultHeartbeatTimeout {
			t.Errorf("no response for %s", gap)
		}
	})
	if link.dials > maxHeartbeatsInFlight {
		t.Errorf("%d dials: connections are not reused", link.dials)
	}
}

func TestHedgingIsBoundedOnSlowLinks(t *testing.T) {
	t.Parallel()
	for _, rtt := range []time.Duration{50 * time.Millisecond, 100 * time.Millisecond, time.Second} {
		for _, limit := range []int{1, 2, maxHeartbeatsInFlight} {
			link := &fakeLink{outcome: func(int, bool) (time.Duration, error) { return rtt, nil }}
			runHeartbeats(t, link, func(t *testing.T, r *heartbeatRun) {
				r.maxInFlight = func() int { return limit }
				r.longestGap(t, 100)
			})
			if link.peak > limit || link.dials > limit {
				t.Errorf("RTT %s, limit %d: %d in flight, %d dials", rtt, limit, link.peak, link.dials)
			}
		}
	}
}

func TestHedgingStopsWhilePeerIsDown(t *testing.T) {
	t.Parallel()
	for name, failAfter := range map[string]time.Duration{"refused": 0, "black hole": 2 * time.Second} {
		var down bool
		link := &fakeLink{outcome: func(int, bool) (time.Duration, error) {
			if down {
				return failAfter, os.ErrDeadlineExceeded
			}
			return time.Millisecond, nil
		}}
		runHeartbeats(t, link, func(t *testing.T, r *heartbeatRun) {
			step := func(when string, isDown, hedged bool) {
				down = isDown
				before := link.attempts
				if err := r.beat(); errors.Is(err, os.ErrDeadlineExceeded) != down {
					t.Errorf("%s, %s: error %v", name, when, err)
				}
				if sent := link.attempts - before; (sent > 1) != hedged || sent > heartbeatAttempts {
					t.Errorf("%s, %s: %d attempts", name, when, sent)
				}
			}
			step("first failure", true, true)
			step("second failure", true, false)
			step("third failure", true, false)
			step("recovery", false, false)
			step("failure after recovery", true, true)
			r.term++
			step("new term", true, true)
		})
		if link.peak > maxHeartbeatsInFlight {
			t.Errorf("%s: %d in flight", name, link.peak)
		}
	}
}

// After a peer restarts, every pooled connection fails on first use.
func TestHedgingDrainsStaleConnections(t *testing.T) {
	t.Parallel()
	link := &fakeLink{idle: pooledConns, outcome: func(_ int, dialed bool) (time.Duration, error) {
		if !dialed {
			return 0, io.EOF
		}
		return time.Millisecond, nil
	}}
	runHeartbeats(t, link, func(t *testing.T, r *heartbeatRun) {
		if gap := r.longestGap(t, 1); gap > r.interval {
			t.Errorf("no response for %s", gap)
		}
	})
}

func TestHedgingFitsConnectionLimit(t *testing.T) {
	t.Parallel()
	for members := 1; members <= 9; members++ {
		if got := heartbeatsWithin(defaultMaxConns, members); got != maxHeartbeatsInFlight {
			t.Errorf("%d members with the default limit: %d heartbeats", members, got)
		}
		for maxConns := 16; maxConns <= 256; maxConns++ {
			got := heartbeatsWithin(maxConns, members)
			if used := 2 * (members - 1) * (got + 1); got < 1 || got > 1 && used >= maxConns {
				t.Errorf("%d members, limit %d: %d heartbeats use %d connections", members, maxConns, got, used)
			}
		}
	}
}
