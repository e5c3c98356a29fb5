//go:build integration && nightly

package drill

import (
	"encoding/json"
	"fmt"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/client"
	"github.com/holdfast-lock/holdfast/cluster/node"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/rotation"
	"github.com/holdfast-lock/holdfast/internal/adminapi"
	"github.com/holdfast-lock/holdfast/internal/testutil/virtual"
)

func inProduction(t *testing.T, scenarios string, test func(*site)) {
	onSite(t, scenarios, func(s *site) {
		s.cfg.Production = true
		s.Transfer(s.Nodes[0])
		test(s)
	})
}

func (s *site) startJob(host string) *client.Lock {
	return s.acquire(s.Client(client.WithDialer(s.Net.Host(host).Dial)), host)
}

func (s *site) reconfigure(change func(*node.Config)) {
	for _, n := range s.Nodes {
		change(&n.Config)
		n.Stop()
		n.Start()
		s.WaitReady()
	}
}

func (s *site) expectOutput(text string) {
	s.t.Helper()
	if !strings.Contains(s.output.String(), text) {
		s.t.Errorf("the terminal lacks %q", text)
	}
}

// The voter hands over by itself only if the drill has no client at that time.
func TestProductionStopsAtVoterThatJobsCannotReach(t *testing.T) {
	inProduction(t, "kill-leader", func(s *site) {
		s.Net.Cut("app", s.Nodes[2].Host)
		job := s.startJob("app")
		rep, err := s.expect(Unavailable, "n3 failed: it was unreachable for its clients", "was not reached")
		s.expectCommands("")
		raw, _ := json.Marshal(rep)
		if err != nil || job.Err() != nil || !strings.Contains(string(raw), `"scenarios":[]`) {
			s.t.Errorf("drill: %v; job: %v; %s", err, job.Err(), raw)
		}
	})
}

func TestProductionWarnsOfUntestedVoterBeforeAnyFault(t *testing.T) {
	inProduction(t, "kill-follower", func(s *site) {
		s.Nodes[2].Config.FrontEnd.MaxLease = 5 * time.Minute
		s.Nodes[2].Stop()
		s.Nodes[2].Start()
		s.WaitReady()
		s.after(sigKill, func(*virtual.Node) { s.expectOutput("unless you press Ctrl-C") })
		_, _ = s.expect(Passed)
		s.expectOutput("with n3: a failover stops the jobs that the new leader cannot serve\n") // again at the end
	})
}

func TestWarningNamesVotersThatMayNotServeAll(t *testing.T) {
	result := transfers{Voters: []*rotation.Voter{
		{Node: "n2", Outcome: rotation.Passed},
		{Node: "n3", Outcome: rotation.Passed, Unknown: 1},
		{Node: "n4", Outcome: rotation.NotTested, Reason: "a lease was running out"},
		{Node: "n5", Outcome: rotation.NotTested},
		{Node: "n1", Outcome: rotation.Passed, Unknown: 1},
	}}
	if !strings.Contains(result.warning(), "with n3, n4:") {
		t.Error(result.warning())
	}
}

func TestProductionWithoutTransfersNamesNodesThatNeverLed(t *testing.T) {
	for reason, prepare := range map[string]func(*site){
		"--skip-transfers":       func(s *site) { s.cfg.SkipTransfers = true },
		"from this machine only": func(s *site) { s.reconfigure(func(cfg *node.Config) { cfg.Admin.RemoteChanges = false }) },
	} {
		inProduction(t, "kill-follower", func(s *site) {
			prepare(s)
			followers := s.Others(s.Leader())
			_, _ = s.expect(Passed, reason)
			s.expectOutput(fmt.Sprintf("warning: %s, %s never led", followers[0].ID, followers[1].ID))
		})
	}
}

func TestProductionAwaitsRenewalsBeforeEachFault(t *testing.T) {
	inProduction(t, "rolling-restart", func(s *site) {
		s.cfg.SkipTransfers = true
		s.startJob("app")
		var last int64
		obey := s.handle
		s.handle = func(verb string, n *virtual.Node) error {
			if verb == sigTerm {
				list := s.Leader().Locks("?prefix=app")
				deadline := list.ClusterClockMS + list.Locks[0].RemainingMS
				if deadline < last+1000 {
					s.t.Errorf("%s is stopped before the job has renewed", n.ID)
				}
				last = deadline
			}
			return obey(verb, n)
		}
		_, _ = s.expect(Passed)
	})
}

func TestMaxExpired(t *testing.T) {
	for _, c := range []struct {
		limit, rounds int
		verdict       Verdict
		commands      string
	}{
		{1, 2, Passed, "KILL start KILL start"},
		{0, 2, Unavailable, "KILL start"},
		{0, 1, Unavailable, "KILL start"}, // the grant expires after the last round
	} {
		inProduction(t, "kill-follower", func(s *site) {
			s.cfg.SkipTransfers = true
			s.cfg.MaxExpired = &c.limit
			s.cfg.Rounds = c.rounds
			s.startJob("app")
			s.after(sigKill, func(*virtual.Node) { s.Net.Host("app").Crash() })
			rep, _ := s.expect(c.verdict)
			s.expectCommands(c.commands)
			s.expectOutput(fmt.Sprintf("verdict: %v; 1 GRANT OF OTHER CLIENTS EXPIRED", c.verdict))

			var page strings.Builder
			_ = rep.WriteHTML(&page)
			if !strings.Contains(page.String(), "1 grant of other clients expired</span></h1>\n<p class=\"summary\"><b>other clients held") {
				s.t.Error("the report does not open with the other clients")
			}
		})
	}
}

func TestMaxExpiredFailsNoScenarioThatHasNotRun(t *testing.T) {
	inProduction(t, "kill-follower kill-leader", func(s *site) {
		s.cfg.SkipTransfers = true
		s.cfg.MaxExpired = new(0)
		s.startJob("app")
		s.after(sigKill, func(*virtual.Node) { s.Net.Host("app").Crash() })
		rep, _ := s.expect(Unavailable, "was not reached", "1 grant of other clients expired, and")
		s.expectOutput("did not run kill-leader")
		if len(rep.Scenarios) != 1 || !rep.Scenarios[0].OK {
			s.t.Errorf("scenarios: %+v", rep.Scenarios)
		}
	})
}

func TestMaxExpiredCountsLongerLeaseAfterLastFault(t *testing.T) {
	inProduction(t, "kill-follower", func(s *site) {
		s.cfg.SkipTransfers = true
		s.cfg.MaxExpired = new(0)
		_, _ = s.Client(client.WithDialer(s.Net.Host("app").Dial)).Acquire(s.t.Context(), "job", client.WithLease(30*time.Second))
		s.after(sigKill, func(*virtual.Node) { s.Net.Host("app").Crash() })
		_, _ = s.expect(Unavailable)
		s.expectOutput("warning: while n1 leads, a renewal is overdue: job (")
	})
}

func TestMaxExpiredWithoutHistoryDoesNotPass(t *testing.T) {
	inProduction(t, "kill-follower", func(s *site) {
		s.reconfigure(func(cfg *node.Config) { cfg.Cluster.HistoryBytes = 0 })
		s.cfg.MaxExpired = new(0)
		_, _ = s.expect(Inconclusive, " cannot be checked")
	})
}

func TestSecondDrillNamesTheFirst(t *testing.T) {
	inProduction(t, "kill-follower", func(s *site) {
		second := s.cfg
		second.Progress = io.Discard
		second.Scenarios = nil
		var refusal error
		s.after(sigKill, func(*virtual.Node) { _, refusal = Run(s.t.Context(), second) })
		_, _ = s.expect(Passed)
		if !strings.Contains(fmt.Sprint(refusal), "/drill.test/") {
			s.t.Errorf("beside the first: %v", refusal)
		}
		if _, err := Run(s.t.Context(), second); err != nil {
			s.t.Errorf("after the first: %v", err)
		}
	})
}

func TestOnlyOneOfTwoSimultaneousDrillsRuns(t *testing.T) {
	inProduction(t, "kill-follower", func(s *site) {
		s.cfg.SkipTransfers = true
		s.cfg.Progress = io.Discard
		results := make(chan error)
		for range 2 {
			go func() {
				_, err := Run(s.t.Context(), s.cfg)
				results <- err
			}()
		}
		refusal, result := <-results, <-results
		if !strings.Contains(fmt.Sprint(refusal), "a drill is already running") || result != nil {
			s.t.Errorf("%v, and %v", refusal, result)
		}
		s.expectCommands("KILL start")
	})
}

func TestProductionStopsWithoutItsLock(t *testing.T) {
	inProduction(t, "kill-follower kill-leader", func(s *site) {
		s.after(sigKill, func(*virtual.Node) {
			time.Sleep(virtual.Prompt)
			lock := s.Leader().Locks("?prefix=" + rotation.DrillKey).Locks[0]
			_ = s.Leader().Change("/v1/locks/break", adminapi.Change{Key: lock.Key, Token: lock.Token})
		})
		_, _ = s.expect(Inconclusive, "so another may be running")
		s.expectCommands("KILL start")
	})
}

func TestProductionReportsWarningsAndChangedVersions(t *testing.T) {
	inProduction(t, "rolling-restart", func(s *site) {
		s.Nodes[2].Config.FrontEnd.MaxWaiters++
		s.reconfigure(func(cfg *node.Config) { cfg.Cluster.Version = "v1.old" })
		s.Nodes[1].Config.Cluster.Version = "v2.new"
		rep, _ := s.expect(Passed, "v1.old", "v2.new", " differs")
		s.expectOutput("warning: a restart has changed the version of n2 from v1.old to v2.new")
		if len(rep.versionChanges) != 1 || strings.Count(s.output.String(), "warning: --max-waiters differs") != 1 {
			s.t.Errorf("want one change and one warning of the setting: %v", rep.versionChanges)
		}
	})
}
