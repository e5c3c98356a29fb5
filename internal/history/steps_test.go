package history

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-lock/holdfast/fsm"
)

const tickInterval = 500 * time.Millisecond

// tick lets time pass as a leader does while locks are held.
func (n *node) tick(d time.Duration) {
	for range d / tickInterval {
		time.Sleep(tickInterval)
		n.apply(fsm.Op{Kind: fsm.KindTick})
	}
}

// pause stops the cluster clock, and writes nothing meanwhile, as a paused process does.
func (n *node) pause(d time.Duration) {
	time.Sleep(d)
	n.stopped += d
}

func (n *node) restart() {
	n.stop()
	n.start()
}

func TestDurationsAcrossStepsAndPauses(t *testing.T) {
	step := func(d time.Duration) func(*node) { return func(n *node) { n.skew += d } }
	pause := func(d time.Duration) func(*node) { return func(n *node) { n.pause(d) } }
	elect := func(outage time.Duration) func(*node) { return func(n *node) { n.elect(outage) } }
	gate := func(n *node) { // the ticks go on
		for range 17 {
			n.pause(tickInterval)
			n.apply(fsm.Op{Kind: fsm.KindTick})
		}
	}
	stall := func(n *node) { // a tick is applied long after it was appended
		n.pause(5 * time.Second)
		n.skew -= 5 * time.Second
		n.apply(fsm.Op{Kind: fsm.KindTick})
		n.skew += 5 * time.Second
	}
	type events = []func(*node)
	for name, c := range map[string]struct {
		events events
		// replayed is by how much a replay overstates the duration, after the events have happened twice.
		replayed time.Duration
	}{
		"step back":             {events: events{step(-2 * time.Hour)}},
		"small step back":       {events: events{step(-time.Second)}},
		"step back, no reverse": {events: events{func(*node) { time.Sleep(10 * time.Second) }, step(-3 * time.Second)}},
		"step forward":          {events: events{step(time.Hour)}, replayed: 2 * time.Hour},
		"small step forward":    {events: events{step(time.Second)}, replayed: 2 * time.Second},
		"short pause":           {events: events{pause(time.Second)}},
		"process pause":         {events: events{pause(time.Hour)}},
		"handshake gate":        {events: events{gate}},
		"step in a pause":       {events: events{pause(time.Minute), step(time.Hour)}, replayed: 2 * time.Hour},
		"step after the gate":   {events: events{gate, step(time.Hour)}, replayed: 2 * time.Hour},
		"disk stall":            {events: events{stall}},
		"step after a stall":    {events: events{stall, step(time.Hour)}, replayed: 2 * time.Hour},
		"outage":                {events: events{elect(time.Hour)}},
		"leader behind":         {events: events{step(-time.Hour), elect(0)}},
		"leader ahead":          {events: events{step(time.Hour), elect(0)}, replayed: 2 * time.Hour},
		"outage, leader ahead":  {events: events{step(3 * time.Second), elect(time.Minute)}, replayed: 6 * time.Second},
	} {
		for _, replay := range []bool{false, true} {
			withNode(t, func(n *node) {
				token := n.acquire("k")
				for range 2 {
					n.tick(2 * time.Second)
					for _, event := range c.events {
						event(n)
					}
				}
				n.tick(2 * time.Second)

				want := time.Since(n.began)
				if replay {
					n.restart()
					want += c.replayed
				}
				age, _ := n.rec.Age(token)
				n.apply(end(fsm.KindRelease, "k", token))
				held := time.Duration(*n.query(Query{}).Rows[0].DurationMS) * time.Millisecond
				if age != want || held != want {
					t.Errorf("%s, replayed %v: age %v and duration %v, want %v", name, replay, age, held, want)
				}
			})
		}
	}
}

// The step back is hidden, because the cluster clock stands still while no lock is held.
func TestStepIsCorrectedAfterIdleTime(t *testing.T) {
	for _, hidden := range []time.Duration{0, -time.Minute} {
		withNode(t, func(n *node) {
			n.tick(2 * time.Second)
			n.pause(time.Hour)
			n.skew += hidden
			token := n.acquire("k")
			n.tick(2 * time.Second)
			n.skew += time.Hour
			n.apply(end(fsm.KindRelease, "k", token))
			if held := *n.query(Query{}).Rows[0].DurationMS; held != 2000 {
				t.Errorf("after a hidden step of %v, 2s became %dms", hidden, held)
			}
		})
	}
}

// Each entry has the times in milliseconds at which it was stamped on the cluster clock, appended and applied.
func TestDelayedEntriesAreNoClockStep(t *testing.T) {
	type entries = []struct{ stamped, appended, applied time.Duration }
	for name, log := range map[string]entries{
		"follower paused through an outage": {{0, 0, 0}, {1000, 1000, 1000}, {1500, 1500, 60000}, {1500, 60000, 60000}},
		"stamped before a stall":            {{0, 0, 0}, {1000, 1000, 1000}, {1010, 9000, 9000}, {2000, 9001, 9001}},
		"pause in a backlog":                {{0, 0, 90000}, {1000, 1000, 90000}, {2000, 60000, 90000}},
		"backlog that keeps pace at first": {
			{0, 0, 90000}, {1000, 1000, 91000}, {1500, 1500, 91000}, {2000, 60000, 91000},
		},
		"slow disks recover": {{0, 0, 3000}, {1000, 3000, 6000}, {2000, 6000, 9000}, {3000, 9000, 9000}},
	} {
		synctest.Test(t, func(t *testing.T) {
			var d stepDetector
			began := time.Now()
			for i, e := range log {
				time.Sleep(time.Until(began.Add(e.applied * time.Millisecond)))
				entry := Entry{Appended: began.Add(e.appended * time.Millisecond), Current: true}
				if step := d.observe(entry, e.stamped*time.Millisecond, false); step != 0 {
					t.Errorf("%s: a step of %dms before entry %d", name, step, i)
				}
			}
		})
	}
}
