package cluster

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/cluster/internal/storage"
)

// Each vote is three writes that must last, on the candidate's disk and then on the voter's.
// Where that takes longer than an election had, none ended with a leader.
func TestSlowDisksElectALeader(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 3)
	var slow atomic.Bool
	for _, tn := range c.nodes {
		tn.silence(DefaultConfig().HeartbeatTimeout)
		tn.opt.hook = func(op storage.Op, _ uint64, after bool) error {
			if op == storage.OpWriteVote && !after && slow.Load() {
				time.Sleep(200 * time.Millisecond)
			}
			return nil
		}
	}
	old := c.start().leader()
	slow.Store(true)
	old.kill()
	next := c.leader()
	eventually(t, "the election timeout is as it was", func() bool {
		return next.n.raft.Load().ReloadableConfig().ElectionTimeout == next.cfg.ElectionTimeout
	})
}
