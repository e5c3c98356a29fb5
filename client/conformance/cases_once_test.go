//go:build linux

package conformance

import (
	"cmp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/client/conformance/internal/adapter"
	"github.com/holdfast-lock/holdfast/client/internal/script"
	"github.com/holdfast-lock/holdfast/internal/jobs"
	"github.com/holdfast-lock/holdfast/internal/tests/clustertest"
	"github.com/holdfast-lock/holdfast/wire"
)

// period is that of these cases' jobs, in milliseconds.
const period = 600_000

var onceCases = []testCase{
	{"once-record:through-an-outage", func(c *trial) {
		n := c.connected(manual("Z"))
		a := c.running(n, "once", command{LeaseMS: outageLease, AtMostMS: 2 * outageLease})
		a.finish(false)
		first := c.next(n, "Z")
		n.Restart(leaderless)
		time.Sleep(transport + millis(outageLease)) // beyond the lease, the maximum hold and the time of a release
		c.skipKeeps(n)
		c.require(!a.done(), "the call gave up its success during the outage")

		n.Announce(leader)
		c.next(n, "K")
		restarted := time.Now()
		n.Restart(manual(""))
		c.require(a.succeeds().Ran, "the call that ran the job reports a skip")
		reports := n.Requests("Z")
		last := reports[len(reports)-1]
		atLeast := restarted.Sub(first.At) * 9 / 10
		c.require(min(millis(int(last.AgeMS)), millis(int(last.CallMS))) >= atLeast, "the report does not have the success's age: %v", last)
		c.none(n, "R", "the key was released without the record")
	}},
	{"once-record:before-the-call-ends", func(c *trial) {
		n := c.connected(manual("Z"))
		a := c.running(n, "once", command{})
		time.Sleep(time.Second)
		finished := time.Now()
		a.finish(false)
		r := c.next(n, "Z")
		c.reports(r, jobs.Succeeded)
		c.require(r.PeriodMS == period && r.DelayMS == 0, "the report does not match the call: %v", r)
		c.require(millis(int(r.AgeMS)-1) <= r.At.Sub(finished) && r.CallMS >= r.AgeMS+900, "the ages are wrong: %v", r)
		c.require(!a.done(), "the call ended before its success was recorded")

		r.Answer(wire.OpReleased)
		n.Set(manual("")) // for a report that a slow machine has sent again
		c.require(a.succeeds().Ran, "the call that ran the job reports a skip")
		settle()
		c.none(n, "R", "the key was released a second time")
	}},
	{"once-record:busy", func(c *trial) {
		n := c.connected(manual("Z"))
		a := c.running(n, "once", command{}).finish(false)
		r := c.next(n, "Z")
		n.Set(manual(""))
		r.Answer(wire.OpBusy)
		c.require(a.succeeds().Ran, "the call that ran the job reports a skip")
		c.require(len(n.Requests("Z")) > 1, "the report was not repeated")
	}},
	{"once-record:too-late", func(c *trial) {
		n := c.connected(manual("Z"))
		a := c.running(n, "once", command{}).finish(false)
		c.next(n, "Z").Answer(wire.OpNotHeld)
		a.fails(adapter.NotRecorded)
	}},
	{"once-record:refused", func(c *trial) {
		n := c.connected(manual("Z"))
		a := c.running(n, "once", command{}).finish(false)
		c.next(n, "Z").Refuse(wire.CodeBadDelay)
		a.fails(adapter.NotRecorded)
		c.reports(c.next(n, "R"), jobs.Succeeded)
	}},
	{"once-record:broken-meanwhile", func(c *trial) {
		n := c.connected(manual("Z"))
		a := c.running(n, "once", command{}).finish(false)
		done(c.next(n, "Z"))
		a.fails(adapter.NotHeld)
	}},
	{"once-record:repeated", func(c *trial) {
		n := c.connected(manual("Z"))
		a := c.running(n, "once", command{}).finish(false)
		c.next(n, "Z").Session.Reset()
		done(c.next(n, "Z"))
		c.require(a.succeeds().Ran, "the call that ran the job reports a skip")
	}},
	{"once-result:failed", func(c *trial) {
		n := c.connected()
		c.running(n, "once", command{}).finish(true).fails(adapter.Failed)
		c.noSuccess(n, jobs.Failed)
	}},
	{"once-result:stopped", func(c *trial) {
		n := c.connected()
		a := c.running(n, "once", command{})
		c.send("cancel", command{Target: a.ID}).succeeds()
		settle()
		c.none(n, "R", "the key was released under a running function")
		a.finish(false).fails(adapter.Cancelled)
		c.noSuccess(n, jobs.Stopped)
	}},
	{"once-result:overran", func(c *trial) {
		n := c.connected()
		a := c.running(n, "once", command{AtMostMS: 2000})
		a.awaitLoss()
		a.finish(false).fails(adapter.NotHeld)
		c.noSuccess(n, jobs.Overran)
	}},
	{"once-result:lost", func(c *trial) {
		n := c.connected()
		a := c.running(n, "once", command{LeaseMS: outageLease})
		n.Set(manual("K"))
		a.awaitLoss()
		n.Restart(manual(""))
		a.finish(false).fails(adapter.NotHeld)
		c.noSuccess(n, jobs.Lost)
	}},
	{"once-result:unused-grant", func(c *trial) {
		n := c.connected()
		a, r := c.callJob(n, "once", command{})
		a.cancel()
		c.next(n, "C")
		r.Grant(7)
		a.fails(adapter.Cancelled, adapter.Indeterminate)
		c.noSuccess(n, jobs.NotStarted)
	}},
	{"once-result:orphan", func(c *trial) {
		n := c.connected()
		_, r := c.callJob(n, "once", command{})
		n.Restart(heldBy(r.Owner, 7))
		c.noSuccess(n, jobs.NotStarted)
	}},
	{"once-request:on-the-wire", func(c *trial) {
		n := c.connected()
		for _, tc := range []struct {
			once command
			want time.Duration
		}{
			{command{UnsetWait: true}, time.Hour},
			{command{UnsetWait: true, AtMostMS: 2 * 3600_000, LeaseMS: 60_000}, 6*time.Hour + 3*time.Minute},
			{command{WaitMS: 30_000}, 30 * time.Second},
		} {
			a, r := c.callJob(n, "once", tc.once)
			c.require(r.Op == wire.OpRun && r.PeriodMS == period, "the request is no run with the period: %v", r)
			longest := tc.want + tc.want/100 // a client may add its time to stop a job
			c.require(r.WaitTime() <= longest && r.WaitTime() >= tc.want-r.At.Sub(a.started), "want a wait of %v, got %v", tc.want, r)
			r.Answer(wire.OpBusy)
			a.fails(adapter.Busy)
		}
	}},
	{"once-request:age-of-the-call", func(c *trial) {
		n := c.connected()
		a, first := c.callJob(n, "once", command{})
		time.Sleep(time.Second)
		first.Session.Reset()
		r := c.sent(n, a)
		c.require(r.Op == wire.OpRun && r.PeriodMS == period, "the new attempt is no run with the period: %v", r)
		c.require(r.CallMS >= 900 && millis(int(r.CallMS)-1) <= r.At.Sub(a.started), "the new attempt does not have the call's age: %v", r)
	}},
	{"once-request:invalid", func(c *trial) {
		n := c.connected()
		for _, cmd := range []command{
			{Key: "k", PeriodMS: 0},
			{Key: "k", PeriodMS: wire.MaxLeaseMS + 1000},
			{Key: strings.Repeat("k", jobs.MaxOnceKeyLen+1), PeriodMS: period},
			{Key: "k", PeriodMS: period, Limit: 2},
			{Key: "k", PeriodMS: period, Shared: true},
			{Key: "k", PeriodMS: period, AtLeastMS: minimum},
		} {
			cmd.WaitMS = long
			cmd.LeaseMS = long
			a := c.send("once", cmd)
			c.await("the result", func() bool { return a.done() || len(n.Requests("A")) > 0 })
			c.none(n, "A", "an invalid run was sent")
			a.optional().fails(adapter.Refused)
		}
	}},
	{"once-skip:done", func(c *trial) {
		n := c.connected()
		a, r := c.callJob(n, "once", command{})
		done(r)
		a.skips()
	}},
	{"once-skip:unknown", func(c *trial) {
		a, r := c.callJob(c.connected(), "once", command{})
		r.Refuse(wire.CodeUnknownRun)
		a.fails(adapter.UnknownRun)
	}},
	{"once-skip:timeout", func(c *trial) {
		a, r := c.callJob(c.connected(), "once", command{})
		r.Answer(wire.OpTimeout)
		a.fails(adapter.Timeout)
	}},
	{"once-skip:after-an-indeterminate-attempt", func(c *trial) {
		n := c.connected()
		a, r := c.callJob(n, "once", command{})
		r.Session.Reset()
		done(c.sent(n, a))
		a.skips()

		a, r = c.callJob(n, "once", command{})
		r.Session.Reset()
		c.sent(n, a).Refuse(wire.CodeUnknownRun)
		a.fails(adapter.UnknownRun)
	}},
	{"once-next-tick:warns", func(c *trial) {
		c.skipAfter(c.connected(), period+2000, 60_000)
		c.requireNextTickWarning("next scheduled run")
	}},
	{"once-next-tick:behind-a-long-run", func(c *trial) {
		c.skipAfter(c.connected(), period+2000, 0)
		c.requireNextTickWarning("succeeded only while this one waited")
	}},
	{"once-next-tick:not-for-the-same-tick", func(c *trial) {
		n := c.connected()
		c.skipAfter(n, 2000, 1000)
		c.skipAfter(n, 0, 1000)
		c.skipAfter(n, period*9/10, 1000) // this call's own age makes the gap shorter than that
		settle()
		c.require(len(c.nextTickWarnings()) == 0, "the client warned of an ordinary skip")
	}},
	{"once-next-tick:once-a-minute", func(c *trial) {
		n := c.connected()
		for range 3 {
			c.skipAfter(n, period+2000, 60_000)
		}
		settle()
		c.requireNextTickWarning("next scheduled run")
	}},
	{"listed-job:results", func(c *trial) {
		n := c.connected()
		for _, kind := range []jobs.Kind{jobs.Succeeded, jobs.Failed} {
			a, r := c.callJob(n, "run", command{AtLeastMS: minimum, Listed: true})
			c.require(r.Op == wire.OpRun && r.PeriodMS == 0 && r.LeaseTime() == millis(minimum), "the request is no run with a minimum hold: %v", r)
			r.Grant(7)
			a.granted(7)
			got := a.finish(kind == jobs.Failed).reply().Error
			c.require((got == adapter.Failed) == (kind == jobs.Failed), "the call's result is %q after the job %v", got, kind)

			r = c.next(n, "R")
			c.reports(r, kind)
			c.require(millis(int(r.DelayMS)) >= millis(minimum)-r.At.Sub(a.started), "the release ends the minimum early: %v", r)
		}
	}},
	{"listed-job:off-by-default", func(c *trial) {
		n := c.connected()
		c.running(n, "run", command{AtLeastMS: minimum}).finish(false).succeeds()
		listed := n.Requests("A")[0].Op == wire.OpRun || c.next(n, "R").Op == wire.OpReport
		c.require(!listed, "the job is listed without the option")
	}},
	{"listed-job:without-a-minimum", func(c *trial) {
		n := c.connected()
		a := c.send("run", command{Key: "k", WaitMS: long, LeaseMS: long, Listed: true})
		c.await("the result", func() bool { return a.done() || len(n.Requests("A")) > 0 })
		c.none(n, "A", "an invalid run was sent")
		a.optional().fails(adapter.Refused)
	}},
}

// TestCommandCompletesJobs holds "holdfast lock" to the libraries' rules. The exceptions are that it lists every job, and that
// each of its calls is a client of its own.
func TestCommandCompletesJobs(t *testing.T) {
	ownTest(t)
	t.Parallel()
	runCases(t, self(t, "lock")+" "+quote(clustertest.Binary(t)), slices.DeleteFunc(slices.Clone(onceCases), func(tc testCase) bool {
		return tc.name == "once-next-tick:once-a-minute" || tc.name == "listed-job:off-by-default" || tc.name == "listed-job:without-a-minimum"
	}))
}

// callJob starts a once or a run, and returns its first request. The key defaults to "k", and the wait and the lease to long ones.
func (c *trial) callJob(n *script.Node, op string, cmd command) (a *call, r *script.Request) {
	cmd.Key = cmp.Or(cmd.Key, "k")
	cmd.WaitMS = cmp.Or(cmd.WaitMS, long)
	cmd.LeaseMS = cmp.Or(cmd.LeaseMS, long)
	if op == "once" {
		cmd.PeriodMS = period
	}

	a = c.send(op, cmd)
	c.await("an acquire", func() bool { r = c.poll(n, "A"); return r != nil || a.done() })
	if r == nil {
		c.require(false, "the call ended without sending an acquire: %+v", a.optional().reply().Reply)
	}
	return a, r
}

// running is callJob, and returns once the function runs with the token 7.
func (c *trial) running(n *script.Node, op string, cmd command) *call {
	a, r := c.callJob(n, op, cmd)
	r.Grant(7)
	a.granted(7)
	return a
}

// done answers that the job has a recorded success.
func done(r *script.Request) {
	r.Reply(wire.Reply{Op: wire.OpDone, RemainingMS: period - 1000, CallMS: 2000, AgeMS: 1000, Text: []byte("web1")})
}

// skipAfter has a call skipped for a call and a success of these ages, in milliseconds.
func (c *trial) skipAfter(n *script.Node, callMS, ageMS uint32) {
	a, r := c.callJob(n, "once", command{Key: skippedKey})
	time.Sleep(50 * time.Millisecond) // so that the call has an age
	r.Reply(wire.Reply{Op: wire.OpDone, RemainingMS: period - ageMS, CallMS: callMS, AgeMS: ageMS, Text: []byte("web1")})
	a.skips()
}

// skippedKey is a key that no warning contains by accident.
const skippedKey = "billing/skipped"

func (c *trial) nextTickWarnings() []string { return c.logged("was due") }

// requireNextTickWarning requires a single warning, which has the key and the given words.
func (c *trial) requireNextTickWarning(words string) {
	c.await("the warning of a skipped tick", func() bool { return len(c.nextTickWarnings()) > 0 })
	warnings := c.nextTickWarnings()
	c.require(len(warnings) == 1, "the client has warned %d times within a minute", len(warnings))
	for _, want := range []string{skippedKey, words} {
		c.require(strings.Contains(warnings[0], want), "the warning lacks %q", want)
	}
}

func (a *call) skips() {
	r := a.succeeds()
	a.p.c.require(!r.Ran && r.Token == 0, "the job ran although it is complete")
}

// reports requires that r reports the given result of a scheduled run under the token 7.
func (c *trial) reports(r *script.Request, want jobs.Kind) {
	got := jobs.Unpack(r.Result)
	c.require(r.Key == "k" && r.Token == 7 && got.Kind == want && got.Scheduled && !got.Further, "want the result %v of a scheduled run, got %v", want, r)
}

// noSuccess requires that the key is released at once with the given result, and that no success is recorded.
func (c *trial) noSuccess(n *script.Node, want jobs.Kind) {
	r := c.next(n, "RZ")
	c.none(n, "Z", "a success was reported")
	c.reports(r, want)
	c.require(r.DelayMS == 0, "the release keeps the next caller waiting: %v", r)
}
