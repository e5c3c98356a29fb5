package verify

import (
	"slices"
	"testing"
	"time"
)

// grant adds an acquire that is granted within 10 ms.
func (y *builder) grant(at time.Duration, token uint64, limit, slot uint32) *Op {
	op := y.op(Acquire, at, at+10*ms, token, Acquired)
	op.Limit, op.Slot = limit, slot
	return op
}

// waiter adds an acquire that is queued within 10 ms. With token 0 it times out.
func (y *builder) waiter(call, ret time.Duration, token uint64, limit, slot uint32) *Op {
	op := y.grant(call, token, limit, slot)
	op.Queued, op.Return, op.Waited = call+10*ms, ret, ret-call-10*ms
	if token == 0 {
		op.Result, op.Wait, op.Waited = Timeout, ret-call, 0
	}
	return op
}

// at adds a request that is answered within 10 ms.
func (y *builder) at(at time.Duration, kind Kind, token uint64, res Result) *Op {
	return y.op(kind, at, at+10*ms, token, res)
}

// steady adds replies on another key for 30 s, so that Late sees no outages but the given ones.
func (y *builder) steady(outages ...Gap) {
	y.grant(-20*ms, 1, 1, 0).Key = "steady"
	for at := time.Duration(0); at < 30*s; at += 50 * ms {
		if !slices.ContainsFunc(outages, func(g Gap) bool { return g.From < at && at < g.To }) {
			y.op(Keep, at-10*ms, at, 1, Kept).Key = "steady"
		}
	}
}

// holderCase is a history and the checks that must reject it. Leases last 2 s.
type holderCase struct {
	name, checks string
	build        func(y *builder)
}

func runHolderCases(t *testing.T, cases []holderCase) {
	for _, tc := range cases {
		t.Run(tc.name, func(t *testing.T) {
			var y builder
			tc.build(&y)
			expectChecks(t, All(y.history(), options), tc.checks)
		})
	}
}

// TestLimits grants a key three times, with the given limits, and releases nothing.
func TestLimits(t *testing.T) {
	const broken, u = "linear exclusive", Unlimited
	three := func(limits, slots [3]uint32) func(*builder) {
		return func(y *builder) {
			for i := range 3 {
				y.grant(time.Duration(i)*100*ms, uint64(i+1), limits[i], slots[i])
			}
		}
	}
	inOrder := [3]uint32{0, 1, 2}
	runHolderCases(t, []holderCase{
		{"a full semaphore", "", three([3]uint32{3, 3, 3}, inOrder)},
		{"mixed limits", "", three([3]uint32{5, 3, u}, inOrder)},
		{"readers", "", three([3]uint32{u, u, u}, inOrder)},
		{"unseen grants take slots", "", three([3]uint32{u, u, u}, [3]uint32{1, 4, 0})},
		{"over the oldest holder's limit", broken, three([3]uint32{2, 3, 3}, inOrder)},
		{"over another holder's limit", broken, three([3]uint32{3, 2, 3}, inOrder)},
		{"over the newcomer's limit", broken, three([3]uint32{3, 3, 2}, [3]uint32{1, 2, 0})},
		{"readers join a writer", broken, three([3]uint32{1, u, u}, inOrder)},
		{"readers join a version 1 holder", broken, three([3]uint32{0, u, u}, inOrder)},
		{"a writer joins readers", broken, three([3]uint32{u, u, 1}, [3]uint32{1, 2, 0})},
		{"a slot is shared", broken, three([3]uint32{3, 3, 3}, [3]uint32{0, 1, 0})},
		{"a slot beyond the limit", "linear", three([3]uint32{3, 3, 3}, [3]uint32{0, 1, 3})},
	})
}

// TestEndOfAHolder fills a semaphore of two, ends a holder in some way, and grants the key again.
func TestEndOfAHolder(t *testing.T) {
	const broken = "linear exclusive"
	then := func(at time.Duration, limit, slot uint32, between func(*builder)) func(*builder) {
		return func(y *builder) {
			y.grant(0, 1, 2, 0)
			y.grant(20*ms, 2, 2, 1).Lease = 9 * s
			between(y)
			y.grant(at, 3, limit, slot)
		}
	}
	release := func(delay time.Duration, res Result, after ...func(*builder)) func(*builder) {
		return func(y *builder) {
			y.at(100*ms, Release, 1, res).Delay = delay
			for _, f := range after {
				f(y)
			}
		}
	}
	use := func(kind Kind, res Result) func(*builder) { return func(y *builder) { y.at(200*ms, kind, 1, res) } }
	nothing := func(*builder) {}
	runHolderCases(t, []holderCase{
		{"expiry", "", then(2000*ms, 2, 0, nothing)},
		{"early expiry", broken, then(1980*ms, 2, 0, nothing)},
		{"an expiry frees another holder's slot", broken, then(2000*ms, 2, 1, nothing)},
		{"a renewal is forgotten", broken, then(2100*ms, 2, 0, use(Keep, Kept))},
		{"release", "", then(200*ms, 2, 0, release(0, Released))},
		{"a release ends both holders", broken, then(200*ms, 1, 0, release(0, Released))},
		{"a release disables the other token", "linear", then(s, 2, 0, release(0, Released, func(y *builder) { y.at(200*ms, Keep, 2, NotHeld) }))},
		{"a delay shorter than the lease", "", then(1100*ms, 2, 0, release(s, Released, use(Keep, NotHeld), use(Release, NotHeld)))},
		{"a delay ends early", broken, then(1080*ms, 2, 0, release(s, Released))},
		{"a delay longer than the lease", "", then(3100*ms, 2, 0, release(3*s, Released))},
		{"a delay ends with the lease", broken, then(2500*ms, 2, 0, release(3*s, Released))},
		{"a delayed release does not count", broken, then(500*ms, 3, 2, release(s, Released))},
		{"renewed during the delay", "linear", then(5*s, 2, 0, release(s, Released, use(Keep, Kept)))},
		{"released during the delay", "linear", then(5*s, 2, 0, release(s, Released, use(Release, Released)))},
		{"an unanswered delayed release was executed", "", then(1100*ms, 2, 0, release(s, Unknown, use(Release, NotHeld)))},
		{"an unanswered delayed release was not executed", "", then(400*ms, 2, 0, release(s, Unknown, use(Release, Released)))},
		{"an unanswered delayed release ends early", "linear", then(1080*ms, 2, 0, release(s, Unknown))},
	})
}

// TestBarging queues a writer behind a reader. A second reader fits, but must wait.
func TestBarging(t *testing.T) {
	starved := func(alter func(writer, reader *Op)) func(*builder) {
		return func(y *builder) {
			y.grant(0, 1, Unlimited, 0)
			y.waiter(100*ms, 1100*ms, 0, 1, 0)
			y.grant(500*ms, 2, Unlimited, 1)
			alter(&y.h.Ops[1], &y.h.Ops[2])
		}
	}
	delayed := func(alreadyWaited time.Duration) func(*builder) {
		return func(y *builder) {
			y.grant(0, 1, Unlimited, 0)
			y.waiter(100*ms, 710*ms, 3, 1, 0)
			y.grant(500*ms, 2, Unlimited, 1).AlreadyWaited = alreadyWaited
			y.at(600*ms, Release, 1, Released)
			y.at(700*ms, Release, 2, Released)
		}
	}
	runHolderCases(t, []holderCase{
		{"the writer is granted later", "fifo", delayed(0)},
		{"the reader had waited longer", "", delayed(450 * ms)},
		{"the reader had not waited long enough", "fifo", delayed(300 * ms)},
		{"the writer times out", "fifo", starved(func(_, _ *Op) {})},
		{"the writer cancels afterwards", "fifo", starved(func(w, _ *Op) { w.Cancelled, w.Return = 600*ms, 610*ms })},
		{"the writer had cancelled", "", starved(func(w, _ *Op) { w.Cancelled = 400 * ms })},
		{"the writer's wait had ended", "", starved(func(w, _ *Op) { w.Wait = 300 * ms })},
		{"the writer was not queued yet", "", starved(func(w, _ *Op) { w.Queued = 600 * ms })},
		{"the writer waits at a deposed leader", "", starved(func(w, _ *Op) { w.Server = "n2" })},
		{"the reader had waited at an earlier leader", "", starved(func(_, r *Op) { r.AlreadyWaited = 450 * ms })},
	})
}

// TestWakeUp checks that a waiter is granted once there is room for it, and need not be before.
func TestWakeUp(t *testing.T) {
	var cases []holderCase
	for name, build := range map[string]func(y *builder, late time.Duration){
		"a release wakes every reader": func(y *builder, late time.Duration) {
			y.grant(0, 10, 1, 0)
			y.waiter(100*ms, 1010*ms, 11, Unlimited, 0)
			y.waiter(200*ms, 1010*ms+late, 12, Unlimited, 1)
			y.at(s, Release, 10, Released)
		},
		"a writer leaves the queue": func(y *builder, late time.Duration) {
			y.grant(0, 10, Unlimited, 0)
			y.waiter(100*ms, 1100*ms, 0, 1, 0)
			y.waiter(200*ms, 1110*ms+late, 11, Unlimited, 1)
		},
		"the first expiry makes room in a semaphore": func(y *builder, late time.Duration) {
			y.grant(0, 10, 2, 0).Lease = 9 * s
			y.grant(20*ms, 11, 2, 1)
			y.waiter(100*ms, 2040*ms+late, 12, 2, 1)
		},
		"the last expiry makes room for a writer": func(y *builder, late time.Duration) {
			y.grant(0, 10, Unlimited, 0).Lease = 3 * s
			y.grant(20*ms, 11, Unlimited, 1)
			y.waiter(100*ms, 3020*ms+late, 12, 1, 0)
		},
		"a delay ends": func(y *builder, late time.Duration) {
			y.grant(0, 10, 1, 0)
			y.at(20*ms, Release, 10, Released).Delay = 3 * s
			y.waiter(100*ms, 3040*ms+late, 11, 1, 0)
		},
	} {
		cases = append(cases,
			holderCase{name, "", func(y *builder) { y.steady(); build(y, 0) }},
			holderCase{name + ", late", "late", func(y *builder) { y.steady(); build(y, 600*ms) }})
	}
	runHolderCases(t, cases)
}

// TestFencingOfHolders accesses a Resource with a token, and then with a lower one. The Resource must
// give the right answer, and Fenced must reject the other.
func TestFencingOfHolders(t *testing.T) {
	type access func(r *Resource, y *builder, at time.Duration, token uint64) (*Op, bool)
	read := func(r *Resource, y *builder, at time.Duration, token uint64) (*Op, bool) {
		return y.at(at, Read, token, Accepted), r.Read("k", token)
	}
	write := func(r *Resource, y *builder, at time.Duration, token uint64) (*Op, bool) {
		return y.at(at, Write, token, Accepted), r.Write("k", token)
	}
	slot1 := func(r *Resource, y *builder, at time.Duration, token uint64) (*Op, bool) {
		op := y.at(at, Write, token, Accepted)
		op.Slot = 1
		return op, r.WriteSlot("k", 1, token)
	}
	for name, tc := range map[string]struct {
		newer, older access
		accepted     bool
	}{
		"a read after a newer read":    {read, read, true},
		"a read after a newer write":   {write, read, false},
		"a write after a newer read":   {read, write, false},
		"a write to another slot":      {slot1, write, true},
		"a write to a reassigned slot": {slot1, slot1, false},
	} {
		t.Run(name, func(t *testing.T) {
			var r Resource
			var y builder
			tc.newer(&r, &y, 0, 2)
			op, accepted := tc.older(&r, &y, s, 1)
			if accepted != tc.accepted {
				t.Errorf("accepted: %v", accepted)
			}
			result := map[bool]Result{true: Accepted, false: TurnedAway}
			op.Result = result[tc.accepted]
			expectChecks(t, Fenced(y.history()), "")
			op.Result = result[!tc.accepted]
			expectChecks(t, Fenced(y.history()), "fenced")
		})
	}
}

// TestSearchIsBounded checks a long history of readers whose leases all expire, in which every expiry is
// an operation that no client observed. The search must also terminate when the last grant is illegal.
func TestSearchIsBounded(t *testing.T) {
	const readers, rounds = 8, 250
	var y builder
	for i := range readers * rounds {
		y.grant(time.Duration(i)*2100*ms/readers, uint64(i+1), Unlimited, uint32(i%readers))
	}
	expectChecks(t, Linear(y.history(), time.Minute), "")
	if c := Cover(y.history()); c.Shared != (readers-1)*rounds || c.Expiries != readers*(rounds-1) {
		t.Errorf("%+v", c)
	}
	y.grant(rounds*2100*ms, readers*rounds+1, 1, 0)
	expectChecks(t, Linear(y.history(), time.Minute), "linear")
}
