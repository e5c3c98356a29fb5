package history

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

func TestOutages(t *testing.T) {
	// An entry has the milliseconds since the previous one.
	type entry struct {
		ran, stopped, step time.Duration
		empties            bool // the table
		afterSnapshot      bool
	}
	type log = []entry
	ticks := slices.Repeat(log{{ran: 500}}, 4)
	for name, c := range map[string]struct {
		log  log
		want time.Duration
	}{
		"no leader":               {log{{stopped: 10000}}, 11000},
		"stall that jobs survive": {log{{ran: 1000, stopped: 5000}}, 0},
		"longer stall":            {log{{ran: 1000, stopped: 5001}}, 6001},
		"stall and election":      {log{{ran: 1000, stopped: 3000}, {stopped: 3000}}, 7000},
		"two stalls in a row":     {log{{ran: 1000, stopped: 2500}, {ran: 500}, {ran: 1000, stopped: 2500}}, 7500},
		"paused under load":       {slices.Repeat(log{{stopped: 10}}, 800), 9000},
		"outage and failover":     {slices.Concat(log{{stopped: 10000}}, ticks, log{{stopped: 1000}}), 11000},
		"two outages":             {slices.Concat(log{{stopped: 10000}}, ticks, log{{stopped: 7000}}), 8000},
		"ends with a release":     {log{{ran: 1000, stopped: 9000, empties: true}}, 10000},
		"outage, leader ahead":    {log{{stopped: 10000, step: 60000}}, 11000},
		"outage, leader behind":   {log{{stopped: 10000, step: -3000}}, 8000},
		"outage and snapshot":     {log{{stopped: 10000}, {afterSnapshot: true}}, 11000},
		"many failovers":          {slices.Repeat(slices.Concat(ticks, log{{stopped: 2000}}), 10), 0},
		"slow commits":            {slices.Repeat(log{{ran: 1000, stopped: 400}}, 100), 0},
		"clocks drift apart":      {slices.Repeat(log{{ran: 460, stopped: 40}}, 1000), 0},
		"idle":                    {log{{empties: true}, {stopped: 60000}}, 0},
		"idle between two stops":  {log{{stopped: 4000, empties: true}, {stopped: 60000}, {stopped: 4000}}, 0},
		"idle within a snapshot":  {log{{stopped: 60000, afterSnapshot: true}}, 0},
		"step forward":            {log{{ran: 500, step: 60000}}, 0},
		"step back and forward":   {log{{ran: 500, step: -60000}, {ran: 500, step: 60000}}, 0},
		"failover, leader ahead":  {log{{stopped: 1000, step: 60000}}, 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			var outages Outages
			var clock, skew time.Duration
			for _, e := range slices.Concat(ticks, c.log, ticks) {
				time.Sleep((e.ran + e.stopped) * time.Millisecond)
				clock += e.ran * time.Millisecond
				skew += e.step * time.Millisecond
				if e.afterSnapshot {
					outages.Reset()
				}
				outages.Observe(Entry{Appended: time.Now().Add(skew), Current: true}, clock, !e.empties)
			}
			if got, want := outages.Last().Length, c.want*time.Millisecond; got != want {
				t.Errorf("%s: an outage of %v, want %v", name, got, want)
			}
		})
	}
}
