package frontend

import (
	"fmt"
	"math"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-lock/holdfast/cluster/internal/lastscan"
	"github.com/holdfast-lock/holdfast/wire"
)

func TestOnlyLaterPagesOfWaitersUseAnEarlierScan(t *testing.T) {
	inBubble(t, nil, func(b *harness) {
		p := b.dial()
		owner := uint64(0)
		enqueue := func(key string, waiters int) {
			owner++
			p.send(acquire(owner, key, 0, 10))
			p.next(wire.OpAcquired, owner)
			for range waiters {
				owner++
				p.send(acquire(owner, key, 5, 1))
			}
			p.wantNoReply()
		}
		expect := func(key string, offset int, want string) {
			t.Helper()
			list, total := b.srv.Queues(key, func(key string) bool { return key != "hidden" }, offset, 2)
			got := fmt.Sprint(total, ":")
			for _, w := range list {
				got += fmt.Sprint(" ", w.Key, w.Position)
			}
			if got != want {
				t.Errorf("key %q, offset %d: %q, want %q", key, offset, got, want)
			}
		}

		enqueue("c", 3)
		enqueue("hidden", 1)
		enqueue("d", 2)
		expect("", 0, "5: c1 c2")
		enqueue("b", 2)
		expect("", 2, "5: c3 d1")
		expect("", 4, "5: d2")
		expect("b", 1, "2: b2")
		expect("hidden", 0, "0:")
		expect("free", 0, "0:")
		expect("", 0, "7: b1 b2")

		all := b.srv.Contention("")
		if one := b.srv.Contention("c"); len(all) != 4 || len(one) != 1 || one[0] != all[0] {
			t.Errorf("the contention of c is %+v, and that of all keys %+v", one, all)
		}

		enqueue("a", 1)
		time.Sleep(lastscan.Life)
		synctest.Wait()
		expect("", 2, "8: b2 c1")
		time.Sleep(10 * time.Second)
	})
}

// A script may stop at the first page that is not full.
func TestLaterPageOfWaitersIsFullAfterQueuesHaveEmptied(t *testing.T) {
	inBubble(t, nil, func(b *harness) {
		p := b.dial()
		leaving := b.dial()
		for i, waiter := range []*peer{p, leaving, leaving, p, p} {
			key := fmt.Sprint("k", i)
			p.send(acquire(uint64(100+i), key, 0, 10))
			p.next(wire.OpAcquired, uint64(100+i))
			waiter.send(acquire(uint64(200+i), key, 5, 1))
			waiter.wantNoReply()
		}

		all := func(string) bool { return true }
		b.srv.Queues("", all, 0, 1)
		_ = leaving.conn.Close()
		synctest.Wait()
		if list, _ := b.srv.Queues("", all, 1, 2); len(list) != 2 || list[0].Key != "k3" {
			t.Errorf("the second page is %+v", list)
		}
		time.Sleep(11 * time.Second)
	})
}

// Few queues are scanned for each request. Many are scanned once a second, however many operators ask.
func TestOperatorsShareAScanOfManyQueues(t *testing.T) {
	for _, queues := range []int{3, manyQueues} {
		inBubble(t, nil, func(b *harness) {
			p := b.dial()
			queue := func(i int) {
				p.send(acquire(uint64(2*i+1), fmt.Sprint("k", i), 0, 10))
				p.next(wire.OpAcquired, uint64(2*i+1))
				p.send(acquire(uint64(2*i+2), fmt.Sprint("k", i), 200, 1))
			}
			for i := range queues {
				queue(i)
			}
			synctest.Wait()
			b.srv.View(1)

			queue(queues)
			synctest.Wait()
			isShared := len(b.srv.View(math.MaxInt).Hot) == queues
			time.Sleep(lastscan.Life)
			if later := len(b.srv.View(math.MaxInt).Hot); isShared != (queues == manyQueues) || later != queues+1 {
				t.Errorf("%d queues: shared %t, and %d a second later", queues, isShared, later)
			}
		})
	}
}
