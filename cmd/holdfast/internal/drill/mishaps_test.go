//go:build integration && nightly

package drill

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/client"
	"github.com/holdfast-lock/holdfast/internal/testutil/virtual"
)

// interruptBeforeFault interrupts the drill during its first command, which returns result. The fault follows later,
// as when the remote part of ssh outlives the local one. The returned channel is closed then.
func (s *site) interruptBeforeFault(result error) <-chan struct{} {
	acted := make(chan struct{})
	turn := make(chan struct{}, 1) // not a mutex, which would stop virtual time
	obey := func(verb string, n *virtual.Node) error {
		turn <- struct{}{}
		defer func() { <-turn }()
		return s.obey(verb, n)
	}
	s.handle = func(verb string, n *virtual.Node) error {
		s.handle = obey
		time.AfterFunc(2*time.Second, func() {
			defer close(acted)
			_ = obey(verb, n)
		})
		s.interrupt()
		return result
	}
	return acted
}

func TestCleanupRevertsLateFault(t *testing.T) {
	for scenario, result := range map[string]error{"kill-follower": nil, "freeze-leader": errCommand, "partition-leader": errCommand} {
		t.Run(scenario, func(t *testing.T) {
			onSite(t, scenario, func(s *site) {
				acted := s.interruptBeforeFault(result)
				_, _ = s.expect(Inconclusive, "interrupted")
				<-acted
				time.Sleep(time.Second) // for a leader to notice a cut
				s.expectRestored()
			})
		})
	}
}

func TestCleanupRevertsLateFaultOnWrongNode(t *testing.T) {
	onSite(t, "rolling-restart", func(s *site) {
		s.cfg.Nodes[0].Name = "n2"
		s.cfg.Nodes[1].Name = "n1"
		acted := s.interruptBeforeFault(nil)
		_, _ = s.expect(Inconclusive, "interrupted")
		<-acted
		s.expectRestored()
	})
}

// breakFailover cuts the link between the other two nodes some time after one is killed, until the drill starts it again.
func (s *site) breakFailover(delay time.Duration) {
	s.after(sigKill, func(n *virtual.Node) {
		others := s.Others(n)
		time.AfterFunc(delay, func() { s.Net.Cut(others[0].Host, others[1].Host) })
	})
	s.after("start", func(*virtual.Node) { s.Net.Heal() })
}

// A new leader is elected but cannot keep its quorum. The outage until the restart would fit into the budget.
func TestLostQuorumDoesNotPass(t *testing.T) {
	onSite(t, "kill-leader", func(s *site) {
		s.cfg.Production = true
		s.breakFailover(300 * time.Millisecond)
		_, _ = s.expect(Unavailable, "waiting for a leader")
		s.expectRestored()
	})
}

func TestProductionRevertsWhileCommandHangs(t *testing.T) {
	onSite(t, "kill-leader", func(s *site) {
		s.cfg.Production = true
		s.breakFailover(0)
		s.cfg.machine.shell = func(ctx context.Context, text string) ([]byte, error) {
			output, err := s.shell(ctx, text)
			if strings.HasPrefix(text, sigKill) {
				<-ctx.Done()
				err = errCommand
			}
			return output, err
		}
		rep, _ := s.expect(Unavailable, "waiting for a leader")
		if rep.holders().Lost > 0 {
			s.t.Error(rep.holders())
		}
		s.expectRestored()
	})
}

func TestInterruptLeavesExpiriesIncomplete(t *testing.T) {
	onSite(t, "kill-follower", func(s *site) {
		s.cfg.Production = true
		s.acquire(s.Client(), "job")
		s.after("start", func(*virtual.Node) { s.interrupt() })
		_, _ = s.expect(Inconclusive, "more may expire")
	})
}

func TestProductionWarnsOfLargeAllow(t *testing.T) {
	for allow, want := range map[time.Duration]bool{time.Second: false, client.DefaultLease: true} {
		onSite(t, "", func(s *site) {
			s.cfg.Production = true
			s.cfg.Allow = allow
			_, err := Run(s.t.Context(), s.cfg)
			if err != nil || strings.Contains(s.output.String(), "lower --allow") != want {
				s.t.Errorf("--allow %v: %v\n%s", allow, err, &s.output)
			}
		})
	}
}
