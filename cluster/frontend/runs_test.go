package frontend

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/fsm"
	"github.com/holdfast-lock/holdfast/internal/jobindex"
	"github.com/holdfast-lock/holdfast/internal/jobs"
	"github.com/holdfast-lock/holdfast/wire"
)

const (
	testPeriod = time.Minute
	testMarker = "job" + jobs.MarkerSuffix
)

func ms(d time.Duration) uint32 { return uint32(d.Milliseconds()) }

// runRequest asks to run "job" for a call that began callAge ago.
func runRequest(owner uint64, callAge time.Duration) wire.Request {
	return wire.Request{
		Op: wire.OpRun, Owner: owner, Text: []byte("job"), WaitMS: ms(time.Hour), LeaseMS: ms(time.Hour),
		PeriodMS: ms(testPeriod), CallMS: ms(callAge),
	}
}

// startRun returns the token of a new run of "job".
func (p *peer) startRun() uint64 {
	p.t.Helper()
	p.send(runRequest(1, 0))
	return p.next(wire.OpGranted, 1).Token
}

// takeMarker grants the marker with a plain acquire, as a program does.
func takeMarker(owner uint64, value string) wire.Request {
	req := acquireExt(owner, testMarker, 1, 0)
	req.Value = []byte(value)
	return req
}

func endedAgo(age time.Duration) string {
	return jobs.Completion{Started: time.Now().Add(-age), Ended: time.Now().Add(-age)}.MarkerValue()
}

func TestMarkerCoversACallByTheAgeOfItsSuccess(t *testing.T) {
	for name, tc := range map[string]struct {
		value   func() string
		callAge time.Duration
		period  time.Duration
		want    wire.Op
	}{
		"recent":                      {func() string { return endedAgo(59 * time.Second) }, 0, testPeriod, wire.OpDone},
		"a period old":                {func() string { return endedAgo(testPeriod) }, 0, testPeriod, wire.OpGranted},
		"recent when it was due":      {func() string { return endedAgo(time.Hour) }, time.Hour - time.Second, testPeriod, wire.OpDone},
		"old when it was due":         {func() string { return endedAgo(time.Hour) }, 30 * time.Second, testPeriod, wire.OpGranted},
		"within a longer period":      {func() string { return endedAgo(time.Hour) }, 0, 2 * time.Hour, wire.OpDone},
		"dated in the future":         {func() string { return endedAgo(-time.Hour) }, 0, testPeriod, wire.OpDone},
		"dated in the first year":     {func() string { return jobs.MarkerDone + ", ended 0001-01-02T00:00:00Z" }, 0, testPeriod, wire.OpGranted},
		"without a date":              {func() string { return jobs.MarkerDone }, 0, testPeriod, wire.OpDone},
		"a probe":                     {func() string { return jobs.MarkerProbe }, 0, testPeriod, wire.OpGranted},
		"an ordinary key":             {func() string { return "not once: done" }, 0, testPeriod, wire.OpRefused},
		"a minimum hold":              {func() string { return endedAgo(0) }, time.Second, 0, wire.OpGranted},
		"a hold, and an ordinary key": {func() string { return "" }, 0, 0, wire.OpGranted},
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, nil, func(b *harness) {
				p := b.dial2()
				p.send(takeMarker(1, tc.value()))
				p.next(wire.OpGranted, 1)

				before := b.log.count()
				req := runRequest(2, tc.callAge)
				req.PeriodMS = ms(tc.period)
				p.send(req)
				p.next(tc.want, 2)
				if commits := b.log.count() - before; (commits == 1) != (tc.want == wire.OpGranted) {
					t.Errorf("it took %d commits", commits)
				}
			})
		})
	}
}

// The marker is from before this leader's term, as after a restore, and the leader's clock is behind its writer's.
func TestMarkerThatIsDatedInTheFuture(t *testing.T) {
	for ahead, want := range map[time.Duration]wire.Op{time.Hour: wire.OpRefused, 4 * time.Second: wire.OpDone} {
		inBubble(t, nil, func(b *harness) {
			p := b.dial2()
			p.send(takeMarker(1, endedAgo(-ahead)))
			p.next(wire.OpGranted, 1)
			b.takeOver()

			p.send(runRequest(2, 0))
			if r := p.next(want, 2); want == wire.OpRefused && r.Code != wire.CodeUnknownRun {
				t.Errorf("got %+v", r)
			}
		})
	}
}

func TestRunsWaitForTheCommitOfTheMarker(t *testing.T) {
	for name, record := range map[string]func(token uint64) []wire.Request{
		"report": func(token uint64) []wire.Request { return []wire.Request{successReport(5, token, 0)} },
		"plain requests": func(token uint64) []wire.Request {
			return []wire.Request{takeMarker(4, jobs.MarkerDone), release(5, "job", token)}
		},
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, nil, func(b *harness) {
				runner, waiter, plain := b.dial2(), b.dial2(), b.dial2()
				token := runner.startRun()
				waiter.send(runRequest(2, 0), runRequest(3, 0))
				plain.send(acquireExt(6, "job", 1, time.Hour))

				b.log.Set(true, nil)
				runner.send(record(token)...)
				time.Sleep(10 * time.Millisecond)
				waiter.wantNoReply()

				b.log.Set(false, nil)
				if done := waiter.next(wire.OpDone, 2); string(done.Text) != "web" || done.RemainingMS < 59_000 {
					t.Errorf("got %+v", done)
				}
				waiter.next(wire.OpDone, 3)
				plain.next(wire.OpGranted, 6)
				if grants := b.log.ops(fsm.KindGrant); grants != 3 {
					t.Errorf("%d grants, want those of the run, the marker and the plain acquire", grants)
				}
			})
		})
	}
}

func TestFailureHandsTheKeyToTheNextRun(t *testing.T) {
	inBubble(t, nil, func(b *harness) {
		p := b.dial2()
		token := p.startRun()
		p.send(runRequest(2, 0), runRequest(3, 0))
		p.send(release(4, "job", token))
		p.next(wire.OpReleased, 4)
		p.next(wire.OpGranted, 2)
		p.wantNoReply()
		if ops := b.log.last().Ops; len(ops) != 3 || ops[1] != fsm.RunNote() {
			t.Errorf("the entry has %+v, want the release, a note and the grant", ops)
		}
	})
}

// A wrong clock makes the marker seem outdated when the request arrives, and is corrected while it waits.
func TestMarkerIsCheckedAgainBeforeAGrant(t *testing.T) {
	var clockError time.Duration
	wrongClock := func(c *Config) { c.wallClock = func() time.Time { return time.Now().Add(clockError) } }
	inBubble(t, wrongClock, func(b *harness) {
		p := b.dial2()
		token := p.startRun()
		p.send(takeMarker(2, endedAgo(0)))
		p.next(wire.OpGranted, 2)

		b.srv.do(func() { clockError = time.Hour })
		p.send(runRequest(3, 0))
		p.wantNoReply()
		b.srv.do(func() { clockError = 0 })
		p.send(release(4, "job", token))
		p.next(wire.OpDone, 3)
	})
}

func TestRunsDuringAPause(t *testing.T) {
	inBubble(t, nil, func(b *harness) {
		p := b.dial2()
		token := p.startRun()
		b.pauseGrants(30 * time.Minute)
		p.send(runRequest(2, 0))
		p.send(successReport(3, token, 0))
		p.next(wire.OpReleased, 3)
		p.next(wire.OpDone, 2)

		try := runRequest(4, 0)
		try.WaitMS = 0
		p.send(try)
		p.next(wire.OpDone, 4)

		time.Sleep(testPeriod)
		p.send(try, runRequest(5, 0))
		p.next(wire.OpBusy, 4)
		time.Sleep(28 * time.Minute)
		p.wantNoReply()
		p.next(wire.OpGranted, 5)
	})
}

func TestCallThatIsAPeriodOld(t *testing.T) {
	for _, tc := range []struct {
		missed       jobindex.Missed
		callAge, led time.Duration
		unknown      bool
	}{
		{jobindex.MarkerMissed, testPeriod, 0, true},
		{jobindex.MarkerMissed, testPeriod - time.Second, time.Hour, false},
		{jobindex.NoneMissed, time.Hour, time.Hour, false},
		{jobindex.MaybeMissed, testPeriod, testPeriod, true},
		{jobindex.MaybeMissed, time.Hour, testPeriod - time.Second, false},
		{jobindex.MaybeMissed, testPeriod - time.Second, time.Hour, false},
	} {
		t.Run(fmt.Sprint(tc), func(t *testing.T) {
			inBubble(t, nil, func(b *harness) {
				b.log.missed = tc.missed
				time.Sleep(tc.led)
				p := b.dial2()
				p.send(runRequest(1, tc.callAge))
				if tc.unknown {
					p.wantRefused(1, wire.CodeUnknownRun, "a whole period after it began")
				} else {
					p.next(wire.OpGranted, 1)
				}
			})
		})
	}
}

func TestRunIsRefusedIfItsSuccessCouldNotBeRecorded(t *testing.T) {
	withRules(t, quotaRules("{lease: 2h}"), func(c *Config) { c.MaxLease = 3 * time.Hour }, func(b *harness, _ *rulesFile) {
		for _, op := range []wire.Op{wire.OpRun, wire.OpSuccess} {
			ask := func(identity, key string, period time.Duration) *peer {
				p := b.dialAs(identity)
				p.send(wire.Request{Op: op, Owner: 2, Text: []byte(key), LeaseMS: 1000, PeriodMS: ms(period)})
				return p
			}
			ask("hog", "job", 2*time.Hour+time.Millisecond).wantRefused(2, wire.CodeBadDelay, "at most 2h0m0s, this client's quota")
			ask("other", "job", 3*time.Hour+time.Millisecond).wantRefused(2, wire.CodeBadDelay, "at most 3h0m0s, the server's --max-lease")
			ask("other", strings.Repeat("k", jobs.MaxOnceKeyLen+1), time.Hour).wantRefused(2, wire.CodeBadKey, "at most 498 bytes")

			want := map[wire.Op]wire.Op{wire.OpRun: wire.OpGranted, wire.OpSuccess: wire.OpDone}[op]
			ask("hog", strings.Repeat("k", jobs.MaxOnceKeyLen), 2*time.Hour).next(want, 2)
		}
	})
}

func TestRightToAMarkerIsTheRightToItsJob(t *testing.T) {
	const rules = "clients: {owner: {secrets: SECRET(owner), acquire: [job]}, other: {secrets: SECRET(other), acquire: [job.]}}"
	withRules(t, rules, nil, func(b *harness, _ *rulesFile) {
		other := b.dialAs("other")
		for _, req := range []wire.Request{takeMarker(2, jobs.MarkerDone), successReport(2, 0, 0), query(2, testMarker)} {
			other.send(req)
			other.wantRefused(2, wire.CodeForbidden, "permission denied")
		}
		other.send(acquireExt(3, "job.a"+jobs.MarkerSuffix, 1, 0))
		other.next(wire.OpGranted, 3)

		owner := b.dialAs("owner")
		owner.send(successReport(2, owner.startRun(), 0))
		owner.next(wire.OpReleased, 2)
		owner.send(query(3, testMarker))
		owner.next(wire.OpState, 3)
	})
}

func TestNotStartedTakesNoGrant(t *testing.T) {
	inBubble(t, nil, func(b *harness) {
		p := b.dial2()
		token := p.startRun()
		p.send(wire.Request{Op: wire.OpNotStarted, Owner: 2, Text: []byte("job")})
		p.next(wire.OpReleased, 2)
		if g, _ := b.table.Lookup("job"); g.Token != token || b.log.ops(fsm.KindGrant) != 1 {
			t.Errorf("the key is held by %+v", g)
		}
	})
}

// All runs of a session get Done at once, with a label that is longer than the space reserved for a reply.
func TestDoneFitsTheWriteBuffer(t *testing.T) {
	const waiters = 9000
	inBubble(t, nil, func(b *harness) {
		runner := b.dial()
		runner.send(wire.Request{Op: wire.OpHello, Version: wire.Version2, Owner: 1, Text: []byte(strings.Repeat("l", wire.MaxLabelLen))})
		runner.next(wire.OpWelcome, 1)
		token := runner.startRun()

		p := b.dial2()
		var reqs []wire.Request
		for owner := range uint64(waiters) {
			reqs = append(reqs, runRequest(owner+2, 0))
		}
		p.send(reqs...)
		runner.send(successReport(2, token, 0))
		for owner := range uint64(waiters) {
			p.next(wire.OpDone, owner+2)
		}
	})
}
