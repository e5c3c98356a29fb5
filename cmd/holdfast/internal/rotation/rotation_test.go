package rotation

import (
	"strings"
	"testing"

	"github.com/holdfast-lock/holdfast/internal/testutil/virtual"
)

const (
	allPass = "passed passed passed"
	n2Fails = "failed not_tested not_tested"
	n3Fails = "passed failed not_tested"
	stopped = "not_tested not_tested not_tested"
)

func TestHealthyClusterPassesThroughOneNode(t *testing.T) {
	onSite(t, virtual.Config{}, func(s *site) {
		s.admin.Endpoints = s.admin.Endpoints[1:2]
		s.startJob("a")
		output := s.expect(allPass, "n3 passed; grants renewed under it: 1,", "passed: n2, n3, n1; the leader is n1\n$")
		if strings.Contains(output, "warning") {
			s.t.Error(output)
		}
	})
}

func TestIdleClusterSaysThatClientsWereNotTested(t *testing.T) {
	onSite(t, virtual.Config{Nodes: 5}, func(s *site) {
		term := s.Term()
		s.expect(allPass+" passed passed", "\nclients not tested: n2, n3, n4, n5, n1; the leader is n1")
		if s.Term() < term+5 {
			s.t.Errorf("only %d terms have begun", s.Term()-term)
		}
	})
}

func TestVoterThatOneClientCannotReachFails(t *testing.T) {
	onSite(t, virtual.Config{}, func(s *site) {
		s.block("b", 3)
		s.keepBusy()
		s.startJob("b")
		s.expect(n3Fails, `n3 failed: the holder of b \(.*did not renew until n1 took over`, "the leader is n1\n$")
	})
}

func TestCrashedJobIsNotBlamedOnTheVoter(t *testing.T) {
	onSite(t, virtual.Config{}, func(s *site) {
		s.startJob("a")
		s.startJob("b")
		s.triggers["n2 leads"] = func() { s.crash("b") }
		s.expect(allPass, `warning: the renewals of b \(.*have ended`, "n2 passed; .*no longer renewed: 1")
	})
}
