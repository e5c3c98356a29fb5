package failover

import (
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/cluster/internal/audience"
	"github.com/holdfast-lock/holdfast/cluster/internal/health"
)

// A fault changes the sample of an idle leader. It is applied to each follower in turn.
type fault func(*Sample, *Follower)

func pending(s *Sample, _ *Follower)       { s.LastIndex = s.Commit + 1 }
func commits(s *Sample, _ *Follower)       { s.Commit = uint64(time.Now().UnixMilli()) }
func holdsLocks(s *Sample, _ *Follower)    { s.Locks = 1 }
func ownPause(s *Sample, _ *Follower)      { s.Paused = true }
func othersPause(_ *Sample, f *Follower)   { f.State.Pause = time.Minute }
func othersUnready(_ *Sample, f *Follower) { f.State.Unready = true }
func othersApart(_ *Sample, f *Follower)   { delete(f.State.Links, "third") }
func noReportYet(_ *Sample, f *Follower)   { f.Link = Link{Answered: f.Answered} }
func noHeartbeats(_ *Sample, f *Follower)  { f.Reachable = false }
func stranded(_ *Sample, f *Follower)      { f.Stranded = audience.Stranded{1: time.Second} }
func newEpoch(s *Sample, _ *Follower)      { s.Epoch = 1 }

func hungDisk(s *Sample, _ *Follower) {
	s.Appending = true
	s.Fsync = 2 * time.Second
}

func othersFsync(d time.Duration) fault {
	return func(_ *Sample, f *Follower) { f.State.Fsync = d }
}

func lastPing(ago time.Duration) fault {
	return func(_ *Sample, f *Follower) { f.Answered = time.Now().Add(-ago) }
}

var noPings = lastPing(2 * time.Second)

func only(node string, inject fault) fault {
	return func(s *Sample, f *Follower) {
		if f.Node == node {
			inject(s, f)
		}
	}
}

// watchedLeader feeds a ProgressWatch.
type watchedLeader struct {
	*ProgressWatch
	t    *testing.T
	node *fakeNode
}

func watchProgress(t *testing.T, name string, test func(watchedLeader)) {
	simulate(t, name, func(t *testing.T, n *fakeNode) {
		test(watchedLeader{NewProgressWatch(n.env.Config, &audience.Tracker{}), t, n})
	})
}

func (l watchedLeader) step(faults []fault) *ProgressVerdict {
	time.Sleep(health.StallStep)
	var s Sample
	for _, link := range l.node.Links() {
		f := Follower{Link: link, Reachable: true}
		f.State = healthyState()
		for _, inject := range faults {
			inject(&s, &f)
		}
		s.Followers = append(s.Followers, f)
	}
	return l.Step(s)
}

// stays requires that the leader outlasts the faults for d.
func (l watchedLeader) stays(d time.Duration, faults ...fault) {
	l.t.Helper()
	began := time.Now()
	for time.Since(began) < d {
		if v := l.step(faults); v != nil {
			l.t.Fatalf("the leader goes after %v, because it %s", time.Since(began), v.reason)
		}
	}
}

// goesAfter requires a verdict after exactly d.
func (l watchedLeader) goesAfter(d time.Duration, faults ...fault) *ProgressVerdict {
	l.t.Helper()
	l.stays(d-health.StallStep, faults...)
	v := l.step(faults)
	if v == nil {
		l.t.Fatalf("the leader stays after %v", d)
	}
	return v
}

// long is longer than any rule waits.
const long = 12 * time.Second

func TestRuleStalled(t *testing.T) {
	watchProgress(t, "fires", func(l watchedLeader) {
		v := l.goesAfter(3*time.Second, pending)
		if v.reason != "committed nothing for 3s" || !v.stuck {
			l.t.Errorf("verdict: %+v", v)
		}
	})
	watchProgress(t, "resets with each commit", func(l watchedLeader) { l.stays(long, commits, pending) })
	watchProgress(t, "resets after a short stall", func(l watchedLeader) {
		l.stays(time.Second, pending)
		l.stays(health.StallStep)
		l.goesAfter(MaxStall, pending)
	})
	watchProgress(t, "resets some time after a long stall", func(l watchedLeader) {
		l.stays(2*time.Second, pending)
		l.stays(long)
		l.goesAfter(MaxStall, pending)
	})
	watchProgress(t, "long stalls add up", func(l watchedLeader) {
		l.stays(2*time.Second, pending)
		l.stays(time.Second)
		l.goesAfter(time.Second, pending)
	})
	watchProgress(t, "short stalls of its own disk add up", func(l watchedLeader) {
		l.stays(time.Second, hungDisk)
		l.stays(time.Second)
		l.goesAfter(2*time.Second, hungDisk)
	})
	watchProgress(t, "needs a successor that could do better", func(l watchedLeader) {
		l.stays(long, pending, othersPause)
		l.stays(long, pending, othersApart)
		l.stays(long, pending, noHeartbeats)
		l.stays(long, hungDisk, othersFsync(time.Second))
		l.stays(long, pending, hungDisk, noReportYet)
	})
	watchProgress(t, "chooses the longest log", func(l watchedLeader) {
		v := l.goesAfter(MaxStall, pending, only("n3", func(_ *Sample, f *Follower) { f.Match++ }))
		if v.to.Node != "n3" {
			l.t.Errorf("the successor is %s", v.to.Node)
		}
	})
	watchProgress(t, "a voter that has not reported yet may succeed", func(l watchedLeader) {
		l.goesAfter(MaxStall, pending, noReportYet)
	})
	watchProgress(t, "a hung disk overrides pauses", func(l watchedLeader) {
		l.goesAfter(MaxStall, hungDisk, othersPause)
	})
	watchProgress(t, "a slow election begins earlier", func(l watchedLeader) {
		l.goesAfter(2*time.Second, hungDisk, othersFsync(600*time.Millisecond))
	})
	watchProgress(t, "waits longer between distant sites", func(l watchedLeader) {
		l.cfg.HeartbeatTimeout = 2 * time.Second
		l.goesAfter(4*time.Second, pending)
	})
	watchProgress(t, "with handovers off, only one long stall of the disk counts", func(l watchedLeader) {
		l.cfg.LeaderHandover = false
		l.stays(long, pending, noPings)
		l.stays(long, stranded)
		l.stays(2*time.Second, hungDisk)
		l.stays(health.StallStep)
		l.goesAfter(MaxStall, hungDisk)
	})
}

func TestRuleCutOff(t *testing.T) {
	const limit = 1800 * time.Millisecond // the rest of 3 s once the links count as broken, in whole steps
	watchProgress(t, "fires", func(l watchedLeader) {
		v := l.goesAfter(limit, noPings)
		if v.reason != "reached no quorum with full packets" || !v.stuck {
			l.t.Errorf("verdict: %+v", v)
		}
	})
	watchProgress(t, "resets when the links work again", func(l watchedLeader) {
		l.stays(limit-health.StallStep, noPings)
		l.stays(health.StallStep)
		l.goesAfter(limit, noPings)
	})
	watchProgress(t, "one working link makes a quorum", func(l watchedLeader) { l.stays(long, only("n2", noPings)) })
	watchProgress(t, "distrusts outdated reports", func(l watchedLeader) { l.goesAfter(limit, noPings, othersApart) })
	watchProgress(t, "waits until the pauses have ended", func(l watchedLeader) {
		l.stays(long, noPings, ownPause)
		l.stays(long, noPings, othersPause)
		l.goesAfter(health.StallStep, lastPing(time.Minute), othersPause)
	})
}

func TestRuleStranded(t *testing.T) {
	const withoutLocks = health.StallStep + gracePeriod // which begins at the first step
	watchProgress(t, "fires at once if locks are at risk", func(l watchedLeader) {
		v := l.goesAfter(health.StallStep, stranded, holdsLocks)
		if v.reason != "was unreachable for its clients" || v.stuck {
			l.t.Errorf("verdict: %+v", v)
		}
	})
	watchProgress(t, "resets when the reports end", func(l watchedLeader) {
		l.stays(4*time.Second, stranded)
		l.stays(3 * time.Second)
		l.goesAfter(withoutLocks, stranded)
	})
	watchProgress(t, "outlasts a short gap in the reports", func(l watchedLeader) {
		l.stays(time.Second, stranded)
		l.stays(time.Second)
		l.goesAfter(withoutLocks-2*time.Second, stranded)
	})
	watchProgress(t, "ignores a client that has arrived since", func(l watchedLeader) {
		l.clients.Heard(1, 0)
		l.stays(time.Second, stranded, holdsLocks)
	})
	watchProgress(t, "needs a current report from a willing voter", func(l watchedLeader) {
		l.stays(long, stranded, newEpoch)
		l.stays(long, only("n2", stranded), only("n2", noPings))
		l.stays(long, stranded, othersPause)
		l.stays(long, stranded, othersUnready)
	})
	watchProgress(t, "the successor's quorum may include the leader", func(l watchedLeader) {
		l.goesAfter(withoutLocks, stranded, othersApart)
	})
}
