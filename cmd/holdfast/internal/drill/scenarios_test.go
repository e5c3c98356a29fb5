//go:build integration && nightly

package drill

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/client"
	"github.com/holdfast-lock/holdfast/internal/testutil/virtual"
)

// These tests run in virtual time, but take too much CPU for the fast tier.

// forEachScenario also checks that the drill leaves no fault behind.
func forEachScenario(t *testing.T, test func(*site)) {
	for _, one := range scenarios {
		t.Run(one.name, func(t *testing.T) {
			onSite(t, one.name, func(s *site) {
				test(s)
				s.expectRestored()
			})
		})
	}
}

func (s *site) expectBlamedCommand(texts ...string) {
	rep, err := s.expect(Inconclusive, append(texts, "-cmd did not ")...)
	res := rep.Scenarios[0]
	if err != nil || res.tested() || res.evidence[0].Observed || len(res.Violations) != 1 {
		s.t.Errorf("error %v, evidence %+v, violations %v", err, res.evidence[0], res.Violations)
	}
}

func TestCorrectCommands(t *testing.T) {
	forEachScenario(t, func(s *site) {
		rep, err := s.expect(Passed)
		res := rep.Scenarios[0]
		if err != nil || !res.tested() || !res.evidence[0].Observed || strings.Contains(s.output.String(), "warning") {
			s.t.Errorf("error %v, evidence %+v", err, res.evidence[0])
		}
	})
}

func TestCommandsThatDoNothing(t *testing.T) {
	forEachScenario(t, func(s *site) {
		s.cfg.Patience = time.Second
		s.handle = func(string, *virtual.Node) error { return nil }
		s.expectBlamedCommand()
	})
}

func TestCommandsThatHitTheWrongNode(t *testing.T) {
	forEachScenario(t, func(s *site) {
		s.handle = func(verb string, n *virtual.Node) error {
			next := (slices.Index(s.Nodes, n) + 1) % len(s.Nodes)
			return s.obey(verb, s.Nodes[next])
		}
		s.expectBlamedCommand("each name in --nodes")
	})
}

func TestInterruptDuringEachFault(t *testing.T) {
	forEachScenario(t, func(s *site) {
		for _, verb := range []string{sigKill, sigTerm, sigStop, "cut"} {
			s.after(verb, func(*virtual.Node) { time.AfterFunc(15*time.Millisecond, s.interrupt) })
		}
		_, err := s.expect(Inconclusive, "the drill was interrupted")
		if !errors.Is(err, context.Canceled) {
			s.t.Error(err)
		}
	})
}

func TestCommandThatAlsoHitsAnotherNode(t *testing.T) {
	onSite(t, "kill-follower", func(s *site) {
		s.after("start", func(n *virtual.Node) {
			other := s.Others(n)[0]
			other.Kill()
			other.Start()
		})
		_, _ = s.expect(Inconclusive, "which the drill did not ask for")
	})
}

func TestCutThatDoesNotLast(t *testing.T) {
	onSite(t, "partition-leader", func(s *site) {
		s.after("cut", func(*virtual.Node) { time.AfterFunc(time.Second, s.Net.Heal) })
		s.expectBlamedCommand()
	})
}

func TestNodeThatStaysDownIsNamed(t *testing.T) {
	onSite(t, "rolling-restart", func(s *site) {
		s.cfg.Patience = time.Second
		s.cfg.StartCmd = "true {node}"
		_, _ = s.expect(Unavailable)
		if !strings.Contains(s.output.String(), "still out of service: n1 at") || !slices.Equal(s.pending, []string{"true n1"}) {
			s.t.Errorf("pending: %v", s.pending)
		}
	})
}

func (s *site) acquire(cl *client.Client, key string) *client.Lock {
	lock, err := cl.Acquire(s.t.Context(), key)
	if err != nil {
		s.t.Fatal(err)
	}
	return lock
}

func TestOtherClientsOnlyCauseAWarning(t *testing.T) {
	onSite(t, "kill-follower", func(s *site) {
		s.acquire(s.Client(), "job")
		s.acquire(s.Client(), keyPrefix+"leftover")
		_, _ = s.expect(Passed)
		if !strings.Contains(s.output.String(), "warning: other clients hold 1 grant,") {
			s.t.Error("no warning")
		}
	})
}

func TestProductionDrill(t *testing.T) {
	onSite(t, "", func(s *site) {
		s.cfg.Production = true
		s.cfg.Scenarios = s.cfg.Possible()
		job := s.acquire(s.Client(), "job")
		s.acquire(s.Client(client.WithDialer(s.Net.Host("stranded").Dial)), "lost")
		s.after("cut", func(*virtual.Node) { s.Net.Host("stranded").Vanish() }) // its grant outlasts the last round

		rep, _ := s.expect(Passed, "takes the quorum away", "would leave a node paused")
		s.expectCommands("KILL start TERM start KILL start TERM start TERM start TERM start cut heal")
		if job.Err() != nil || !strings.Contains(rep.others.String(), "held 2 grants before the drill; 1 expired") {
			s.t.Errorf("job: %v; %v", job.Err(), rep.others)
		}
	})
}

func TestProductionStopsAtFirstFailedRound(t *testing.T) {
	onSite(t, "kill-follower kill-leader", func(s *site) {
		s.cfg.Production = true
		s.cfg.Rounds = 3
		s.cfg.Allow = 0
		s.after(sigKill, func(*virtual.Node) {
			if len(s.verbs) > 1 {
				s.Leader().PauseDisk(150 * time.Millisecond)
			}
		})
		_, _ = s.expect(Slow, "was not reached")
		s.expectCommands("KILL start KILL start")
		if !strings.Contains(s.output.String(), "did not run kill-leader") {
			s.t.Error("the terminal does not name the scenario that was left out")
		}
	})
}

// The link between the followers breaks too late for any warning, so only the old leader's return makes a quorum.
func TestProductionRevertsFailedFailover(t *testing.T) {
	for scenario, verb := range map[string]string{"kill-leader": sigKill, "partition-leader": "cut"} {
		onSite(t, scenario, func(s *site) {
			s.cfg.Production = true
			s.cfg.Patience = time.Minute
			s.cfg.Allow = 0
			job := s.acquire(s.Client(), "job")
			s.after(verb, func(n *virtual.Node) { s.Net.Cut(s.Others(n)[0].Host, s.Others(n)[1].Host) })
			s.after("start", func(*virtual.Node) { time.AfterFunc(client.DefaultLease, s.Net.Heal) }) // ends the cleanup
			_, _ = s.expect(Unavailable, "waiting for a leader")
			if job.Err() != nil {
				s.t.Errorf("%s has stopped a job: %v", scenario, job.Err())
			}
		})
	}
}

func TestProductionChecksBeforeEachFault(t *testing.T) {
	onSite(t, "rolling-restart", func(s *site) {
		s.cfg.Production = true
		s.cfg.Patience = 2 * time.Second
		s.Nodes[0].Config.Admin.ReadyDelay = time.Hour
		_, _ = s.expect(Unavailable, "a failover is not safe: n1 is not ready")
		s.expectCommands("TERM start")
	})
}

func TestProductionChecksAfterLastFault(t *testing.T) {
	onSite(t, "kill-follower", func(s *site) {
		s.cfg.Production = true
		s.cfg.Patience = 2 * time.Second
		s.after(sigKill, func(n *virtual.Node) { n.Config.Admin.ReadyDelay = time.Hour })
		_, _ = s.expect(Unavailable, "is not ready")
	})
}
