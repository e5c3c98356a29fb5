//go:build integration && nightly

package rotation

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/client"
	"github.com/holdfast-lock/holdfast/internal/sleep"
	"github.com/holdfast-lock/holdfast/internal/testutil/virtual"
)

// startBusyJob starts an official client with the default lease whose timer fires late, as in a busy event loop.
func (s *site) startBusyJob(host string, delay func() time.Duration) {
	lock := s.startJob(host, client.WithoutRenewal())
	go s.watchLease(host, lock)
	s.callers.Go(func() {
		for sleep.For(s.running, client.DefaultLease/3+delay()) {
			_ = lock.Keep(s.running) // onSite reports a lost lock
		}
	})
}

// inPhase makes each delay count from a fixed grid of times that starts now, and not from the last renewal.
func inPhase(delay func() time.Duration) func() time.Duration {
	start := time.Now()
	return func() time.Duration { return delay() - time.Since(start)%(client.DefaultLease/3) }
}

// inTurn returns these delays over and over.
func inTurn(millis ...int) func() time.Duration {
	calls := -1
	return func() time.Duration {
		calls++
		return time.Duration(millis[calls%len(millis)]) * time.Millisecond
	}
}

func TestBusyJobIsWaitedFor(t *testing.T) {
	onSite(t, withoutHandovers, func(s *site) {
		s.block("a", 2)
		s.startBusyJob("a", inTurn(200, 700, 450))
		s.expect(n2Untested, `n2: clients not tested, because the renewal of a \(.* was overdue`, "passed: n3, n1;")

		s.Net.Heal()
		s.expect(allPass, "passed: n2, n3, n1;")
	})
}

// Whichever job is overdue first, a voter that a steady job cannot reach must fail. Otherwise a drill would go on, and stop them all.
func TestBusyJobHidesNoSteadyJob(t *testing.T) {
	for phase := 500 * time.Millisecond; phase < client.DefaultLease/3; phase += time.Second {
		t.Run(phase.String(), func(t *testing.T) {
			onSite(t, withoutHandovers, func(s *site) {
				s.block("busy", 2)
				s.block("steady", 2)
				s.block("later", 2)
				s.startBusyJob("busy", inTurn(200, 700, 450))
				time.Sleep(phase)
				s.startJob("steady")
				time.Sleep(500 * time.Millisecond)
				s.startBusyJob("later", inTurn(200, 700, 450))
				s.expect(n2Fails, "n2 failed: the holder of ")
			})
		})
	}
}

// One gap equals the usual interval, so the job counts as steady, but no further gap confirms that.
func TestBusyJobThatIsNeverConfirmedIsNamed(t *testing.T) {
	onSite(t, withoutHandovers, func(s *site) {
		s.block("a", 2)
		delays := append([]int{0}, slices.Repeat([]int{200, 700, 450}, 100)...)
		s.startBusyJob("a", inTurn(delays...))
		s.expect(n2Untested, "because the renewal of a ", "the leader is n1\n$")
	})
}

// Two renewals between two reads look like one long gap.
func TestBusyJobIsWaitedForAfterUnseenRenewals(t *testing.T) {
	onSite(t, withoutHandovers, func(s *site) {
		s.block("a", 3)
		s.startBusyJob("a", inTurn(200, 700, 450))
		s.triggers["n2 passed"] = func() { time.Sleep(12 * time.Second) }
		s.expect("passed not_tested passed", "because the renewal of a ")
	})
}

// Every gap is within 2 s of the usual interval, but only the longer lease survives a wait under n2.
func TestShortLeaseNearTheUsualIntervalIsSpared(t *testing.T) {
	for lease, outcomes := range map[time.Duration]string{3 * time.Second: allPass, 6 * time.Second: n2Untested} {
		t.Run(lease.String(), func(t *testing.T) {
			onSite(t, withoutHandovers, func(s *site) {
				s.block("a", 2)
				next := inTurn(200, 700, 450)
				s.startCaller("a", lease, func(c *caller) { c.work(1000, func(int) time.Duration { return next() }) })
				s.expect(outcomes, "clients not tested: n2")
			})
		})
	}
}

// The transfer comes so late in the lease that less than a third would be left once the renewal is overdue.
func TestNearlySteadyWorkerIsAlsoGuarded(t *testing.T) {
	onSite(t, withoutHandovers, func(s *site) {
		s.block("a", 3)
		next := inTurn(4200, 2800, 1500)
		s.startCaller("a", 7*time.Second, func(c *caller) { c.work(1000, func(int) time.Duration { return next() }) })
		s.triggers["n2 passed"] = func() { time.Sleep(3400 * time.Millisecond) }
		s.expect("passed not_tested passed", "because the lease of a ")
	})
}

// Each seed draws up to four jobs that renew up to 1 s late. In two of three seeds, some of them cannot reach one voter.
func TestBusyFleets(t *testing.T) {
	seeds := 200
	if testing.Short() {
		seeds = 6
	}

	for i := range seeds {
		seed := uint64(*firstSeed + i)
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			onSite(t, virtual.Config{}, func(s *site) {
				blocked := []int{0, 2, 3}[seed%3]
				s.startBusyFleet(seed, blocked)
				term := s.Term()
				began := time.Now()

				const named = `( failed: the holder of blocked| failed: it was unreachable|: clients not tested, because the renewal of blocked)`
				const noError = "the leader is n1\n$"
				var output string
				switch blocked {
				case 0:
					output = s.expect(allPass, "passed: n2, n3, n1; "+noError)
				case 2:
					output = s.expect("("+n2Fails+"|"+n2Untested+")", "n2"+named, "failed: n2;|passed: n3, n1;", noError)
				case 3:
					output = s.expect("("+n3Fails+"|passed not_tested passed)", "n3"+named, "n2 passed", noError)
				}
				if strings.Contains(output, "not waited for") {
					s.t.Error(output)
				}
				s.t.Logf("%d leader changes in %.0f s", s.Term()-term, time.Since(began).Seconds())
			})
		})
	}
}

// startBusyFleet keeps at least one job from the node with the given number, unless that is 0.
func (s *site) startBusyFleet(seed uint64, blocked int) {
	random := rand.New(rand.NewPCG(seed, 0))
	for i := range 1 + random.IntN(4) {
		host := fmt.Sprint("job", i)
		if blocked != 0 && (i == 0 || random.IntN(4) == 0) {
			host = fmt.Sprint("blocked", i)
			s.block(host, blocked)
		}

		maxMillis := []int{1, 300, 700, 1000, 1000}[random.IntN(5)]
		delays := rand.New(rand.NewPCG(seed, uint64(1+i)))
		delay := func() time.Duration { return time.Duration(delays.IntN(maxMillis+1)) * time.Millisecond }
		if random.IntN(2) == 0 {
			delay = inPhase(delay)
		}
		s.startBusyJob(host, delay)
		time.Sleep(time.Duration(random.IntN(5000)) * time.Millisecond)
	}
}
