package client

import (
	"container/heap"
	"math/rand/v2"
	"testing"
	"time"
)

// After any sequence of schedule and unschedule, the remaining timers fire exactly once, in order.
func TestTimersAgainstAModel(t *testing.T) {
	for seed, n := range []int{1, 2, 3, 50, 3 * maxNewTimers} {
		random := rand.New(rand.NewPCG(uint64(seed), 0))
		c, all, want := &Client{}, make([]timer, n), map[*timer]time.Duration{}
		for range 20_000 {
			switch one := &all[random.IntN(n)]; {
			case random.IntN(4*n) == 0:
				c.timers.flush()
			case random.IntN(3) == 0:
				c.timers.unschedule(one)
				delete(want, one)
			default:
				want[one] = time.Duration(random.IntN(1000))
				c.timers.schedule(one, want[one])
			}
			if len(c.timers.recent) > maxNewTimers || len(c.timers.recent)+len(c.timers.heap) != len(want) {
				t.Fatalf("of %d timers %d are set: %d new, %d in the heap", n, len(want), len(c.timers.recent), len(c.timers.heap))
			}
		}
		for last := time.Duration(0); len(c.timers.flush()) > 0; {
			one := heap.Pop(&c.timers.heap).(*timer)
			if at, set := want[one]; !set || one.at != at || at < last {
				t.Fatalf("of %d timers one came at %v, after %v; set: %t, for %v", n, one.at, last, set, at)
			}
			last = one.at
			delete(want, one)
		}
	}
}
