package failover

import (
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast-lock/holdfast/cluster/internal/health"
)

// checkedLeader feeds a QuorumWatch.
type checkedLeader struct {
	*fakeNode
	t     *testing.T
	watch *QuorumWatch
}

func watchQuorum(t *testing.T, name string, test func(checkedLeader)) {
	simulate(t, name, func(t *testing.T, n *fakeNode) { test(checkedLeader{n, t, NewQuorumWatch(n.env, firstTerm)}) })
}

// stays requires that the term lasts for d, while the given peers answer.
func (l checkedLeader) stays(d time.Duration, answering ...*fakePeer) {
	l.t.Helper()
	for range d / health.StallStep {
		time.Sleep(health.StallStep)
		for _, p := range answering {
			p.lastAnswer = time.Now()
		}
		if l.watch.Step() {
			l.t.Fatal("the term has ended")
		}
	}
	l.expect(l.t)
}

// goesAfter requires that the term ends after exactly d.
func (l checkedLeader) goesAfter(d time.Duration, answering ...*fakePeer) {
	l.t.Helper()
	l.stays(d-health.StallStep, answering...)
	time.Sleep(health.StallStep)
	if !l.watch.Step() {
		l.t.Fatalf("the leader stays after %v", d)
	}
	l.expect(l.t, "step down")
}

func nonVoter(s raft.Server) raft.Server {
	s.Suffrage = raft.Nonvoter
	return s
}

func TestRuleCheckQuorum(t *testing.T) {
	const limit = 600 * time.Millisecond // the heartbeat timeout in whole steps, and three more
	watchQuorum(t, "fires", func(l checkedLeader) {
		l.stays(long, l.n2, l.n3)
		l.goesAfter(limit)
		if l.abstainFor != 0 {
			l.t.Error("the node abstains, although it may be the only one that can win")
		}
	})
	watchQuorum(t, "the election counts as an answer", func(l checkedLeader) { l.goesAfter(limit) })
	watchQuorum(t, "one follower makes a quorum", func(l checkedLeader) { l.stays(long, l.n3) })
	watchQuorum(t, "resets with an answer", func(l checkedLeader) {
		l.stays(limit - health.StallStep)
		l.stays(health.StallStep, l.n2)
		l.goesAfter(limit)
	})
	watchQuorum(t, "ignores that handovers are off", func(l checkedLeader) {
		l.env.LeaderHandover = false
		l.goesAfter(limit)
	})
	watchQuorum(t, "waits one heartbeat timeout, not two", func(l checkedLeader) {
		l.env.HeartbeatTimeout = 5*time.Second + heartbeatTimeout
		l.goesAfter(5*time.Second + limit)
	})
	watchQuorum(t, "a pause of the process is one step with a quorum", func(l checkedLeader) {
		l.stays(time.Second, l.n2)
		time.Sleep(time.Hour)
		l.goesAfter((1 + maxStepsWithoutQuorum) * health.StallStep)
	})
	watchQuorum(t, "a single voter", func(l checkedLeader) {
		l.configuration = []raft.Server{server("n1"), nonVoter(l.n2.Server), nonVoter(l.n3.Server)}
		l.stays(long)
	})
	watchQuorum(t, "a non-voter's answers do not count", func(l checkedLeader) {
		l.configuration = []raft.Server{server("n1"), l.n2.Server, nonVoter(l.n3.Server)}
		l.goesAfter(limit, l.n3)
	})
	for name, self := range map[string][]raft.Server{"removed": nil, "demoted": {nonVoter(server("n1"))}} {
		watchQuorum(t, "a "+name+" leader does not count", func(l checkedLeader) {
			l.configuration = append(self, l.n2.Server, l.n3.Server)
			l.stays(long, l.n2, l.n3)
			l.goesAfter(limit, l.n2)
		})
	}
}
