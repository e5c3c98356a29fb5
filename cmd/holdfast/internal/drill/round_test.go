package drill

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/client"
	"github.com/holdfast-lock/holdfast/internal/testutil/virtual"
)

func TestQuickRestartCountsAsKill(t *testing.T) {
	onSite(t, "kill-leader", func(s *site) {
		s.after(sigKill, func(n *virtual.Node) {
			n.Start()
			s.WaitReady()
		})
		_, _ = s.expect(Passed, "has restarted", "a new process answers")
	})
}

func TestSilenceIsNoKill(t *testing.T) {
	onSite(t, "kill-follower", func(s *site) {
		s.handle = func(verb string, n *virtual.Node) error {
			return s.obey(map[string]string{sigKill: sigStop, "start": sigCont}[verb], n)
		}
		_, _ = s.expect(Inconclusive, "--stop-cmd did not kill")
	})
}

func TestFailedCommandIsReverted(t *testing.T) {
	onSite(t, "kill-follower kill-all", func(s *site) {
		s.handle = func(verb string, n *virtual.Node) error { return errors.Join(s.obey(verb, n), errCommand) }
		_, err := s.expect(Inconclusive, "--stop-cmd failed for n", "was not reached")
		if err == nil || !strings.Contains(err.Error(), password) {
			s.t.Errorf("the error lacks the command: %v", err)
		}
		s.expectRestored()
	})
}

// The start command does nothing while the old process is still shutting down.
func TestCleanupOutlastsGracefulStop(t *testing.T) {
	onSite(t, "stop-leader", func(s *site) {
		const shutdown = time.Second
		s.handle = func(verb string, n *virtual.Node) error {
			if verb != sigTerm {
				return s.obey(verb, n)
			}
			time.AfterFunc(shutdown, n.Kill)
			s.interrupt()
			return nil
		}
		_, _ = s.expect(Inconclusive, "interrupted")
		time.Sleep(shutdown)
		s.expectRestored()
	})
}

func TestWrongClusterGetsNoFault(t *testing.T) {
	onSite(t, "kill-all", func(s *site) {
		refused := func(text string) {
			_, err := Run(s.t.Context(), s.cfg)
			if !errors.Is(err, client.ErrWrongCluster) || !strings.Contains(err.Error(), text) {
				s.t.Errorf("got %v, want %q", err, text)
			}
		}
		s.cfg.ClusterName = "staging"
		refused(`belongs to cluster "test"`)

		s.cfg.ClusterName = ""
		s.cfg.Nodes[2].Addr = s.Neighbor(virtual.Config{Name: "other", Nodes: 1}).Nodes[0].Client
		refused("different clusters")
		s.expectCommands("")
	})
}

func TestProductionScenarios(t *testing.T) {
	onSite(t, "kill-leader", func(s *site) {
		s.cfg.Production = true
		const want = "kill-leader stop-leader kill-follower rolling-restart partition-leader"
		if got := strings.Join(s.cfg.Possible(), " "); got != want {
			s.t.Errorf("possible: %s", got)
		}
		s.cfg.StopCmd = "docker compose kill -s {signal}"
		if err := s.cfg.Check(); err == nil || !strings.Contains(err.Error(), "put {node} in") {
			s.t.Errorf("a command for all nodes: %v", err)
		}
	})
}
