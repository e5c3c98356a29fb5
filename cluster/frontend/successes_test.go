package frontend

import (
	"strings"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/fsm"
	"github.com/holdfast-lock/holdfast/internal/jobs"
	"github.com/holdfast-lock/holdfast/wire"
)

// successReport reports that "job", which ran for ten seconds, succeeded age ago.
func successReport(owner, token uint64, age time.Duration) wire.Request {
	return wire.Request{
		Op: wire.OpSuccess, Owner: owner, Text: []byte("job"), Token: token, Result: jobs.Result{Kind: jobs.Succeeded}.Pack(),
		PeriodMS: ms(testPeriod), AgeMS: ms(age), CallMS: ms(age + 10*time.Second),
	}
}

// goneToken returns the token of a run of "job" that has ended without a report.
func (p *peer) goneToken() uint64 {
	p.t.Helper()
	token := p.startRun()
	p.send(release(1, "job", token))
	p.next(wire.OpReleased, 1)
	return token
}

// wantMarker checks that the marker records a success, and is released with this delay.
func (b *harness) wantMarker(delay time.Duration) fsm.Grant {
	b.t.Helper()
	g, _ := b.table.Lookup(testMarker)
	if !strings.HasPrefix(g.Value, jobs.MarkerDone) || !g.Released || (g.Lease-delay).Abs() > 10*time.Millisecond {
		b.t.Fatalf("the marker is %+v, want a delay of %v", g, delay)
	}
	return g
}

func TestSuccessTakesOneEntry(t *testing.T) {
	inBubble(t, nil, func(b *harness) {
		p := b.dial2()
		p.send(successReport(2, p.startRun(), 0))
		p.next(wire.OpReleased, 2)
		b.wantMarker(testPeriod)
		if b.log.count() != 2 || b.table.Len() != 1 {
			t.Errorf("%d entries, and %d grants are left", b.log.count(), b.table.Len())
		}

		p.send(runRequest(3, 0))
		if done := p.next(wire.OpDone, 3); done.AgeMS > 10 || done.CallMS < 10_000 || done.CallMS > 11_010 {
			t.Errorf("got %+v", done)
		}

		// The end of the marker is no lost lease, but that of a run is one.
		time.Sleep(testPeriod + time.Second)
		p.startRun()
		if n := b.srv.Stats().Expired; n != 0 {
			t.Errorf("%d expiries after the period", n)
		}
		time.Sleep(time.Hour + time.Second)
		if n := b.srv.Stats().Expired; n != 1 {
			t.Errorf("%d expiries after the lease", n)
		}
	})
}

func TestSuccessCanDelayTheRelease(t *testing.T) {
	inBubble(t, nil, func(b *harness) {
		p := b.dial2()
		report := successReport(2, p.startRun(), 0)
		report.DelayMS = 15_000
		p.send(report)
		p.next(wire.OpReleased, 2)
		b.wantMarker(testPeriod)
		if g, _ := b.table.Lookup("job"); !g.Released || g.Lease != 15*time.Second {
			t.Errorf("the key has %+v", g)
		}
	})
}

func TestSuccessIsSafeToRepeat(t *testing.T) {
	inBubble(t, nil, func(b *harness) {
		p := b.dial2()
		token := p.startRun()
		p.send(successReport(2, token, 0), successReport(3, token, 0)) // in one entry
		p.next(wire.OpReleased, 2)
		p.next(wire.OpDone, 3)
		first := b.wantMarker(testPeriod)

		time.Sleep(30 * time.Second)
		p.send(successReport(4, token, 30*time.Second))
		p.next(wire.OpDone, 4)
		if again := b.wantMarker(testPeriod); again != first || b.log.ops(fsm.KindGrant) != 2 {
			t.Errorf("the marker has changed from %+v to %+v", first, again)
		}
	})
}

func TestSuccessWithoutItsToken(t *testing.T) {
	for age, left := range map[time.Duration]time.Duration{
		0: testPeriod, 40 * time.Second: 20 * time.Second, 59500 * time.Millisecond: 500 * time.Millisecond, testPeriod: 0, time.Hour: 0,
	} {
		inBubble(t, nil, func(b *harness) {
			p := b.dial2()
			p.send(successReport(2, p.goneToken(), age))
			if left > 0 {
				p.next(wire.OpDone, 2)
				b.wantMarker(left)
				return
			}
			p.next(wire.OpNotHeld, 2)
			p.startRun()
		})
	}
}

// An outage has kept the key held. The waiter of that run returns later than the report, and so does the next scheduled run.
func TestLateSuccessCoversOnlyItsOwnRun(t *testing.T) {
	const late = 55 * time.Minute
	inBubble(t, nil, func(b *harness) {
		p := b.dial2()
		p.send(successReport(2, p.startRun(), late))
		p.next(wire.OpReleased, 2)
		time.Sleep(30 * time.Second)
		p.send(runRequest(3, time.Hour))
		p.next(wire.OpDone, 3)
		p.startRun()
	})
}

func TestSuccessReplacesAnOlderMarker(t *testing.T) {
	for name, tc := range map[string]struct {
		value            func() string
		duringRun, holds bool
		replaced         bool
	}{
		"outdated":                      {value: func() string { return endedAgo(time.Hour) }, holds: true, replaced: true},
		"outdated, token gone":          {value: func() string { return endedAgo(time.Hour) }, replaced: true},
		"probe":                         {value: func() string { return jobs.MarkerProbe }, holds: true, replaced: true},
		"from a backup, token gone":     {value: func() string { return endedAgo(time.Hour) }, duringRun: true, replaced: true},
		"of an earlier run, held token": {value: func() string { return endedAgo(time.Second) }, duringRun: true, holds: true, replaced: true},
		"newer, token gone":             {value: func() string { return endedAgo(0) }, duringRun: true},
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, nil, func(b *harness) {
				p := b.dial2()
				var old, token uint64
				mark := func() {
					p.send(takeMarker(2, tc.value()))
					old = p.next(wire.OpGranted, 2).Token
					p.send(releaseAfter(2, testMarker, old, 10*time.Minute))
					p.next(wire.OpReleased, 2)
				}
				if !tc.duringRun {
					mark()
				}
				want := wire.OpReleased
				if tc.holds {
					token = p.startRun()
				} else {
					token = p.goneToken()
					want = wire.OpDone
				}
				if tc.duringRun {
					mark()
				}

				p.send(successReport(3, token, 0))
				p.next(want, 3)
				if tc.replaced {
					b.wantMarker(testPeriod)
				} else if g := b.wantMarker(10 * time.Minute); g.Token != old {
					t.Errorf("the marker is %+v", g)
				}
			})
		})
	}
}

func TestSuccessLeavesAnOrdinaryKeyAlone(t *testing.T) {
	inBubble(t, nil, func(b *harness) {
		p := b.dial2()
		token := p.startRun()
		p.send(takeMarker(2, ""))
		holder := p.next(wire.OpGranted, 2).Token
		p.send(successReport(3, token, 0))
		p.wantRefused(3, wire.CodeBadKey, "ordinary key")

		p.send(release(4, "job", token), release(5, testMarker, holder))
		p.next(wire.OpReleased, 4)
		p.next(wire.OpReleased, 5)
	})
}

func TestSuccessOfAnotherIdentityIsForbidden(t *testing.T) {
	withRules(t, quotaRules("{}"), nil, func(b *harness, _ *rulesFile) {
		token := b.dialAs("hog").startRun()
		other := b.dialAs("other")
		other.send(successReport(2, token, 0))
		other.wantRefused(2, wire.CodeForbidden, "another client")
		if b.table.Len() != 1 {
			t.Errorf("%d grants", b.table.Len())
		}
	})
}

// Each limit leaves room for one grant.
func TestMarkerObeysTheLimits(t *testing.T) {
	for name, tc := range map[string]struct {
		quota  string
		change func(*Config)
	}{
		"max-grants":   {"{}", func(c *Config) { c.MaxGrants = 1 }},
		"quota-grants": {"{grants: 1}", nil},
	} {
		t.Run(name, func(t *testing.T) {
			withRules(t, quotaRules(tc.quota), tc.change, func(b *harness, _ *rulesFile) {
				p := b.dialAs("hog")
				gone := p.goneToken()
				token := p.startRun()
				p.send(successReport(2, gone, 0))
				p.next(wire.OpBusy, 2)

				// The marker takes the room of its run, so the waiter does not.
				p.send(acquireExt(3, "job", 1, time.Hour))
				p.send(successReport(4, token, 0))
				p.next(wire.OpBusy, 3)
				p.next(wire.OpReleased, 4)
				if busy := b.srv.BusyReplies()[name]; b.table.Len() != 1 || busy != 2 {
					t.Errorf("%d grants after %d replies of Busy", b.table.Len(), busy)
				}

				// Nor do the markers of one entry share their room.
				time.Sleep(2 * testPeriod)
				second := successReport(6, gone, 0)
				second.Text = []byte("second")
				p.send(successReport(5, gone, 0), second)
				p.next(wire.OpDone, 5)
				p.next(wire.OpBusy, 6)
			})
		})
	}
}

func TestMarkerObeysTheLimitsOnBytes(t *testing.T) {
	for name, tc := range map[string]struct {
		quota  string
		change func(*Config)
	}{
		"max-value-bytes": {"{}", func(c *Config) { c.MaxValueBytes = 1000 }},
		"memory-budget":   {"{}", func(c *Config) { c.MemoryBudget = 4 << 10 }},
		"quota-bytes":     {"{bytes: 4KiB}", nil},
	} {
		t.Run(name, func(t *testing.T) {
			withRules(t, quotaRules(tc.quota), tc.change, func(b *harness, _ *rulesFile) {
				var reports []wire.Request
				for i := range uint64(100) {
					report := successReport(i+2, 0, 0)
					report.Text = []byte(longKey(i)[400:])
					reports = append(reports, report)
				}
				b.dialAs("hog").send(reports...)
				time.Sleep(time.Second)

				markers := b.table.Len()
				if busy := b.srv.BusyReplies()[name]; markers == 0 || markers > 20 || int(busy) != len(reports)-markers {
					t.Errorf("%d markers, and %d replies of Busy", markers, busy)
				}
			})
		})
	}
}
