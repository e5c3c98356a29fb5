package frontend

import (
	"math/rand/v2"
	"testing"
	"time"
)

// Waiters that return in any order, while others leave, end up sorted, and no walk to their place is long twice.
func TestQueueIsRebuiltInAnyOrder(t *testing.T) {
	rnd := rand.New(rand.NewPCG(1, 2))
	var k keyState
	var all []*waiter
	for i := range 5000 {
		w := &waiter{since: time.Duration(rnd.IntN(2000)), arrival: uint64(i)}
		k.insertAfter(k.findPredecessor(w), w)
		if all = append(all, w); i%5 == 0 {
			j := rnd.IntN(len(all))
			k.remove(all[j])
			all[j], all = all[len(all)-1], all[:len(all)-1]
		}
	}
	marks, gap := 0, 0
	for w := k.head; w != nil; w = w.next {
		if gap++; w.inSkipIndex && k.skipIndex[marks] == w {
			marks, gap = marks+1, 0
		}
		if w.next != nil && !w.before(w.next) || gap > 4*skipSpacing {
			t.Fatalf("%+v is out of order, or %d behind the last mark", w, gap)
		}
	}
	if marks != len(k.skipIndex) || k.n != len(all) {
		t.Errorf("%d of %d marks and %d of %d waiters are in the queue", marks, len(k.skipIndex), k.n, len(all))
	}
}
