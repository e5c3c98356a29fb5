package cluster

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/cluster/internal/storage"
)

// A vote takes two writes, on the candidate and then on the voter. If that exceeds a fixed election
// timeout, no election ever succeeds.
func TestSlowDisksElectALeader(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c := newCluster(t, 3)
		var slow atomic.Bool
		for _, tn := range c.nodes {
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
		eventually(t, "the election timeout to be reset", func() bool {
			return next.n.replica.Raft().ReloadableConfig().ElectionTimeout == next.cfg.ElectionTimeout
		})
	})
}
