package verify

import (
	"testing"
	"time"
)

// obstacles are the ways to keep a writer waiting. Each takes the key for 3 s from about 1 s.
var obstacles = map[string]func(y *builder){
	"lease": func(y *builder) { y.grant(s, 10, Unlimited, 0).Lease = 3 * s },
	"renewed lease": func(y *builder) {
		y.grant(0, 10, Unlimited, 0)
		y.at(s, Keep, 10, Kept).Lease = 3 * s
	},
	"delayed release": func(y *builder) {
		y.grant(0, 10, Unlimited, 0)
		y.at(s, Release, 10, Released).Delay = 3 * s
	},
	"unanswered acquire": func(y *builder) {
		op := y.at(s, Acquire, 0, Unknown)
		op.Limit = Unlimited
		op.Lease = 3 * s
	},
}

// TestOutagesProlongLeases checks each obstacle under each pattern of outages, alone and beside a reader that comes
// and goes just before the writer arrives. The writer may be granted until the deadline, and no later. That is
// 500 ms after its arrival or the lease's end, whichever is later. The lease ends at 4 s, and an outage that interrupts
// it adds its own length and up to 500 ms.
func TestOutagesProlongLeases(t *testing.T) {
	var slowCommits []Gap
	for at := 2 * s; at < 10*s; at += 200 * ms {
		slowCommits = append(slowCommits, Gap{at, at + 200*ms})
	}
	for pattern, tc := range map[string]struct {
		outages           []Gap
		arrival, deadline time.Duration
	}{
		"no outage":                     {nil, 2 * s, 4500 * ms},
		"before the lease":              {[]Gap{{100 * ms, 900 * ms}}, 2 * s, 4500 * ms},
		"during the lease":              {[]Gap{{2 * s, 10 * s}}, 10500 * ms, 13 * s},
		"after the lease":               {[]Gap{{4100 * ms, 10 * s}}, 10500 * ms, 11 * s},
		"many after the lease":          {slowCommits[11:], 10500 * ms, 11 * s},
		"during the wait":               {[]Gap{{2 * s, 10 * s}}, 1500 * ms, 13 * s},
		"again in the prolonged lease":  {[]Gap{{2 * s, 10 * s}, {11 * s, 15 * s}}, 15500 * ms, 17500 * ms},
		"again during the wait":         {[]Gap{{2 * s, 10 * s}, {11 * s, 15 * s}}, 10500 * ms, 17500 * ms},
		"twice during the wait":         {[]Gap{{2 * s, 5 * s}, {6 * s, 10 * s}}, 1500 * ms, 12500 * ms},
		"again after the grant":         {[]Gap{{2 * s, 10 * s}, {14 * s, 20 * s}}, 10500 * ms, 13 * s},
		"at most a whole lease remains": {slowCommits, 10500 * ms, 13500 * ms},
	} {
		for name, obstacle := range obstacles {
			history := func(reader bool, granted time.Duration) func(*builder) {
				return func(y *builder) {
					y.steady(tc.outages...)
					obstacle(y)
					if reader {
						y.grant(tc.arrival-200*ms, 11, Unlimited, 1)
						y.at(tc.arrival-100*ms, Release, 11, Released)
					}
					y.waiter(tc.arrival, granted, 12, 1, 0)
				}
			}
			t.Run(pattern+"/"+name, func(t *testing.T) {
				runHolderCases(t, []holderCase{
					{"alone", "", history(false, tc.deadline)},
					{"alone, late", "late", history(false, tc.deadline+50*ms)},
					{"beside a reader", "", history(true, tc.deadline)},
					{"beside a reader, late", "late", history(true, tc.deadline+50*ms)},
				})
			})
		}
	}
}

// TestOutageExcusesOnlyTheHolderInTheWay prolongs one of the two leases of a semaphore. The other one then ends
// first, and makes room.
func TestOutageExcusesOnlyTheHolderInTheWay(t *testing.T) {
	history := func(granted time.Duration) func(*builder) {
		return func(y *builder) {
			y.steady(Gap{s, 10 * s})
			y.grant(0, 10, 2, 0).Lease = 9 * s
			y.grant(10*s, 11, 2, 1)
			y.waiter(10100*ms, granted, 12, 2, 1)
		}
	}
	runHolderCases(t, []holderCase{{"in time", "", history(12500 * ms)}, {"late", "late", history(12550 * ms)}})
}

// TestRequestsInAnOutage checks requests that begin or end within an outage from 1 s to 10 s.
func TestRequestsInAnOutage(t *testing.T) {
	var cases []holderCase
	for name, build := range map[string]func(y *builder, late time.Duration){
		"an acquire loses its session": func(y *builder, late time.Duration) {
			y.op(Acquire, 900*ms, 3*s, 0, Unknown)
			y.waiter(10100*ms, 12500*ms+late, 11, 1, 0)
		},
		"a stalled node may execute an acquire afterwards": func(y *builder, late time.Duration) {
			y.h.Faults = []Fault{{From: s, To: 11 * s, Stalls: true}}
			y.op(Acquire, 900*ms, 3*s, 0, Unknown)
			y.waiter(10100*ms, 14*s+late, 11, 1, 0)
		},
		"the waiter calls": func(y *builder, late time.Duration) {
			y.grant(900*ms, 10, 1, 0).Lease = 10 * s
			waiter := y.waiter(9*s, 20900*ms+late, 11, 1, 0)
			waiter.Queued = 10100 * ms
		},
	} {
		cases = append(cases,
			holderCase{name, "", func(y *builder) { y.steady(Gap{s, 10 * s}); build(y, 0) }},
			holderCase{name + ", late", "late", func(y *builder) { y.steady(Gap{s, 10 * s}); build(y, 50*ms) }})
	}
	cases = append(cases, holderCase{"an unanswered renewal leaves no deadline", "", func(y *builder) {
		y.steady(Gap{s, 10 * s})
		y.grant(0, 10, 1, 0)
		y.op(Keep, 900*ms, 3*s, 10, Unknown)
		y.waiter(10100*ms, 20*s, 11, 1, 0)
	}})
	runHolderCases(t, cases)
}

// TestWorstLatenessExcludesOutages prolongs a lease to 11.51 s, and grants its key 200 ms later.
func TestWorstLatenessExcludesOutages(t *testing.T) {
	for _, arrival := range []time.Duration{500 * ms, 10500 * ms} {
		var y builder
		y.steady(Gap{s, 10 * s})
		y.grant(0, 10, 1, 0)
		y.waiter(arrival, 11720*ms, 11, 1, 0)
		worst, checked, _ := Late(y.history(), options.Lateness)
		if worst != 200*ms || checked != 1 {
			t.Errorf("a waiter from %v: %d expiries, at worst %v late; want 1 and 200ms", arrival, checked, worst)
		}
	}
}
