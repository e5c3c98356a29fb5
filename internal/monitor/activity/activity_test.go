package activity

import (
	"fmt"
	"testing"
	"time"
)

func same(n Name) Name { return n }

func TestRatesRiseAndFall(t *testing.T) {
	var cs Clients
	c := cs.Join(Name{Label: "flood"}, 3*time.Second)
	cs.Join(Name{Label: "idle"}, 0)
	now := 3 * time.Second
	for second := range 20 {
		for range 100 {
			now += 10 * time.Millisecond
			c.Count(Timeout, now)
		}
		if list := Group(cs.List(now), same); list[0].Rates.Timeout < 99 || list[0].Rates.All() > 101 || list[1].Sessions != 1 {
			t.Fatalf("after %d s: %+v", second+1, list)
		}
	}
	cs.Leave(c, now)
	if got := Group(cs.List(now+2*rateStep), same)[0]; got.Rates.All() != 0 || got.Totals.Timeout != 2000 || got.Sessions != 0 {
		t.Errorf("after the flood: %+v", got)
	}
	if list := cs.List(now + retention + time.Second); len(list) != 1 || cs.idle != 0 {
		t.Errorf("long after the flood: %+v, %d idle", list, cs.idle)
	}
}

func TestClientsAreBoundedAndNoReplyIsLost(t *testing.T) {
	for _, hosts := range []int{1, 1 << 30} {
		var cs Clients
		const n = 4 * MaxListed
		for i := range n {
			c := cs.Join(NameOf(fmt.Sprint(i), "billing", fmt.Sprintf("host%d:%d", i%hosts, i)), 0)
			c.Count(Busy, 0)
			cs.Leave(c, 0)
		}
		list := Group(cs.List(0), same)
		all := Group(list, func(n Name) Name { return Name{Identity: n.Identity} })
		if len(list) > 2*MaxListed+1 || list[0].Label != OtherName || len(all) != 1 || all[0].Totals.Busy != n {
			t.Errorf("%d hosts: %d clients, the busiest %+v, in all %+v", hosts, len(list), list[0], all)
		}
	}
}

func TestContendedKeysStandOutFromManyOthers(t *testing.T) {
	var c Contention
	c.Add("slow", Waiting{Waited: 30 * time.Second}, 0)
	for i := range 50_000 {
		now := time.Duration(i) * 3 * time.Millisecond
		if c.Add(fmt.Sprint(i), Waiting{Failed: 1}, now); i%50 == 0 {
			c.Add("hot", Waiting{Failed: 1}, now)
		}
	}
	keys := Rank(nil, c.Sum(150*time.Second))
	if len(keys) > minutesKept*keysPerMinute || keys[0].Key != "hot" || keys[0].Failed < 990 || keys[1].Key != "slow" || keys[1].WaitedMS != 30_000 {
		t.Errorf("%d keys, the first are %+v", len(keys), keys[:2])
	}
	if left := c.Sum(150*time.Second + ContentionWindow); len(left) > 0 {
		t.Errorf("%d keys after the window", len(left))
	}
}
