package failover

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
)

func TestRuleSilence(t *testing.T) {
	// checksAfter applies the rule, and requires that it first has Raft check the heartbeat timeout after exactly d.
	checksAfter := func(t *testing.T, n *fakeNode, d time.Duration) {
		t.Helper()
		e := NewElectionTimer(n.env)
		began := time.Now()
		next := e.checkSilence()
		for n.instance.checks == 0 && time.Since(began) <= d {
			time.Sleep(next)
			next = e.checkSilence()
		}
		if n.instance.checks != 1 || time.Since(began) != d {
			t.Errorf("%d checks after %v, want the first after %v", n.instance.checks, time.Since(began), d)
		}
		n.instance.checks = 0
	}
	simulate(t, "fires, and resets with a heartbeat", func(t *testing.T, n *fakeNode) {
		checksAfter(t, n, 0)
		n.instance.lastContact = time.Now()
		time.Sleep(100 * time.Millisecond)
		checksAfter(t, n, heartbeatTimeout-100*time.Millisecond)
	})
	simulate(t, "is staggered", func(t *testing.T, n *fakeNode) {
		n.env.Place = 2
		n.instance.lastContact = time.Now()
		checksAfter(t, n, heartbeatTimeout*10/8)
	})
	simulate(t, "waits for a candidate that has its pre-vote", func(t *testing.T, n *fakeNode) {
		n.lastPreVote = time.Now()
		checksAfter(t, n, heartbeatTimeout/2)
	})
	simulate(t, "leaves a candidate alone", func(t *testing.T, n *fakeNode) {
		n.instance.state = raft.Candidate
		NewElectionTimer(n.env).checkSilence()
		if n.instance.checks != 0 {
			t.Error("Raft was notified")
		}
	})
	simulate(t, "a single node does not wait", func(t *testing.T, n *fakeNode) {
		n.n2 = nil
		n.n3 = nil
		go NewElectionTimer(n.env).Run(t.Context())
		synctest.Wait()
		if n.instance.checks != 1 {
			t.Errorf("%d checks", n.instance.checks)
		}
	})
}

func TestRuleSuspect(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNode()
		e := NewElectionTimer(n.env)
		expect := func(when string, want raft.ServerAddress) {
			t.Helper()
			if got := e.SuspectedLeader(); got != want {
				t.Errorf("%s: suspects %q, want %q", when, got, want)
			}
		}
		n.instance.lastContact = time.Now()
		time.Sleep(heartbeatTimeout * 14 / 16)
		expect("well before the timeout", "")
		time.Sleep(heartbeatTimeout / 16)
		expect("just before the timeout", n.n2.Address)
		n.lastHeartbeat = time.Now()
		expect("after a heartbeat that Raft has not seen", "")
		n.instance.state = raft.Candidate
		expect("as a candidate", n.n2.Address)
		n.instance.state = raft.Leader
		time.Sleep(heartbeatTimeout)
		expect("as the leader", "")
	})
}

// The test of the same name in package transport shows when the rule applies.
func TestRuleSuspend(t *testing.T) {
	n := newNode()
	configured := n.instance.config
	e := NewElectionTimer(n.env)
	e.Suspend(true)
	if n.instance.config.ElectionTimeout != 3*peerTimeout || n.instance.checks != 1 {
		t.Errorf("suspended: %+v", n.instance)
	}
	e.Suspend(false)
	if n.instance.config != configured || n.instance.checks != 2 {
		t.Errorf("restored: %+v", n.instance)
	}
}

// Otherwise the suspend rule would not reset after an election that this or another node has won.
func TestTimerKeepsEndingCandidacies(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNode()
		go NewElectionTimer(n.env).Run(t.Context())
		time.Sleep(2 * heartbeatTimeout)
		synctest.Wait()
		n.expect(t, "end candidacy", "end candidacy")
	})
}
