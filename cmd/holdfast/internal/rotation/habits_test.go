//go:build integration && nightly

package rotation

import (
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/client"
	"github.com/holdfast-lock/holdfast/cluster/node"
	"github.com/holdfast-lock/holdfast/internal/sleep"
	"github.com/holdfast-lock/holdfast/internal/testutil/virtual"
)

const n2Untested = "not_tested passed passed"

// startWorker starts a caller with the default lease, whose work items take these seconds over and over.
func (s *site) startWorker(host string, seconds ...float64) {
	s.startCaller(host, client.DefaultLease, func(c *caller) {
		c.work(1000, func(item int) time.Duration { return time.Duration(seconds[item%len(seconds)] * float64(time.Second)) })
	})
}

func TestWatchdogIsSparedAndItsVoterNamed(t *testing.T) {
	onSite(t, withoutHandovers, func(s *site) {
		s.block("a", 2)
		s.startWorker("a", 7.5)
		s.expect(n2Fails, "n2 failed: the holder of a ")
	})
}

func TestShortJobsNameTheirVoter(t *testing.T) {
	onSite(t, withoutHandovers, func(s *site) {
		s.block("a", 2)
		s.startCaller("a", client.DefaultLease, func(c *caller) { c.work(3, func(int) time.Duration { return 5 * time.Second }) })
		s.expect(n2Fails, "n2 failed: the holder of a ")
	})
}

func TestWorkerThatOnlySeemsSteadyFailsNoVoter(t *testing.T) {
	for name, seconds := range map[string][]float64{
		"the usual interval by chance": {5, 9, 1, 3, 2, 4, 1, 3, 2, 4, 1, 3, 2, 4},
		"one longer item":              {3, 3, 9, 3, 3, 3, 3, 3, 3, 3, 3, 3, 3},
	} {
		t.Run(name, func(t *testing.T) {
			onSite(t, virtual.Config{}, func(s *site) {
				s.startWorker("a", seconds...)
				s.expect(allPass, "took the leadership from n2")
			})
		})
	}
}

func TestWrongAddressBehindASlowItemIsNamedInARepeat(t *testing.T) {
	cfg := withN3(func(cfg *node.Config) {
		cfg.Cluster.AdvertiseAdminAddr = strings.Replace(cfg.Cluster.AdvertiseAdminAddr, "n3.test", "n2.test", 1)
	})
	onSite(t, cfg, func(s *site) {
		var slowItem atomic.Bool
		s.triggers["n2 passed"] = func() { slowItem.Store(true) }
		s.startCaller("a", client.DefaultLease, func(c *caller) {
			c.work(1000, func(item int) time.Duration {
				// The item that is in progress at the transfer becomes the slow one.
				sleep.For(s.running, 4*time.Second+time.Duration(item%2)*1600*time.Millisecond)
				if slowItem.Swap(false) {
					return 4 * time.Second
				}
				return 0
			})
		})

		output := s.expect("passed not_tested passed", "the addresses of n3 were not checked, .*; repeat the test\n")
		output += s.expect(n3Fails, "leads to another node")
		if strings.Count(output, "were not checked") != 1 {
			t.Errorf("a voter whose addresses were checked has a warning:\n%s", output)
		}
	})
}

func TestUnsteadyWorkerIsSpared(t *testing.T) {
	onSite(t, withoutHandovers, func(s *site) {
		s.block("a", 2)
		s.startWorker("a", 1, 3, 2)
		s.expect(allPass, "n2 can lead; clients not tested")

		s.startJob("long", client.WithLease(time.Minute))
		s.triggers["n2: clients not tested, because the lease of a "] = func() { s.interrupt() }
		s.expect(stopped)
	})
}

func TestWorkerWhoseLeaseIsNearlyOverAtTheTransferIsSpared(t *testing.T) {
	onSite(t, withoutHandovers, func(s *site) {
		s.block("a", 2)
		s.startWorker("a", 1, 3, 12, 1, 3, 2, 4, 1, 3, 2, 4)
		s.startJob("long", client.WithLease(45*time.Second)) // the first transfer follows its renewal, after 15 s
		s.triggers["n2: clients not tested, because the lease of a "] = func() { s.interrupt() }
		s.expect(stopped)
	})
}

func TestUnsteadyWorkerIsGuardedWhileAddressesAreChecked(t *testing.T) {
	tune := func(cfg *node.Config) { cfg.Cluster.AdvertiseAdminAddr = "nowhere:1" }
	onSite(t, virtual.Config{Tune: tune}, func(s *site) {
		s.keepBusy()
		s.block("a", 2)
		s.startCaller("a", 4*time.Second, func(c *caller) {
			c.work(1000, func(item int) time.Duration { return time.Duration(1+item%3) * 400 * time.Millisecond })
		})
		s.expect(n2Untested, "because the lease of a ", "the addresses of n2 were not checked")
	})
}

func TestCallerThatNeverRenewsCausesNoRetreat(t *testing.T) {
	onSite(t, virtual.Config{}, func(s *site) {
		s.startJob("job")
		s.startCaller("a", client.DefaultLease, func(c *caller) { c.work(1, func(int) time.Duration { return 12 * time.Second }) })
		if output := s.expect(allPass); strings.Contains(output, "took the leadership") {
			s.t.Error(output)
		}
	})
}

func TestReleasesThatAVoterDelaysAreNoHabit(t *testing.T) {
	onSite(t, withoutHandovers, func(s *site) {
		s.block("a", 2)
		s.startCaller("a", client.DefaultLease, func(c *caller) { c.work(1, func(int) time.Duration { return 4 * time.Second }) })
		s.expect(n2Untested, "released only after n1 took over")
	})
}

func TestVoterThatWouldRefuseRequestsNeverLeads(t *testing.T) {
	noHTTP := func(cfg *node.Config) { cfg.Cluster.AdvertiseHTTPAddr = "" }
	lowLimit := func(cfg *node.Config) { cfg.FrontEnd.MaxLease = 5 * time.Minute }
	hold := func(lease time.Duration) func(*site) {
		return func(s *site) {
			job := s.startJob("a", client.WithLease(lease))
			delete(s.jobs, "a")
			s.triggers["watching"] = func() { _ = job.Release(s.t.Context()) }
		}
	}
	const fails, untested = "not_tested failed not_tested", "passed not_tested passed"

	for want, c := range map[string]struct {
		tune     func(*node.Config)
		use      func(*site)
		outcomes string
	}{
		"has served locks over HTTP":       {noHTTP, func(s *site) { s.startWorker("a", 1) }, fails},
		"because it lacks the --http-addr": {noHTTP, func(s *site) { s.expect(untested) }, untested}, // its own probes are no use
		"than the lease of a ":             {lowLimit, hold(301 * time.Second), fails},
		"because its --max-lease of 5m":    {lowLimit, hold(300 * time.Second), untested},
	} {
		t.Run(want, func(t *testing.T) {
			onSite(t, withN3(c.tune), func(s *site) {
				s.admin.Endpoints = s.admin.Endpoints[1:2] // n2 relays the leader's metrics
				c.use(s)
				term := s.Term()
				s.expect(c.outcomes, want, "the leader is n1\n$")
				if s.Term() > term+2 {
					s.t.Error("n3 has led")
				}

				s.Transfer(s.Nodes[2]) // the others offer more than it does
				if c.outcomes == untested {
					s.expect(allPass)
				}
			})
		})
	}
}
