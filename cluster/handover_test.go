package cluster

import (
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/cluster/internal/storage"
)

// A follower with a fast disk and fast pings must not report that it could take over while it lacks entries.
func TestLaggingVoterIsNoHandoverTarget(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c := newCluster(t, 3)
		var slow atomic.Pointer[testNode]
		for _, tn := range c.nodes {
			tn.cfg.MaxAppendEntries, tn.opt.hook = 1, func(op storage.Op, _ uint64, after bool) error {
				if op == storage.OpAppend && !after && slow.Load() == tn {
					time.Sleep(20 * time.Millisecond)
				}
				return nil
			}
		}
		c.start().grant("first")
		behind := c.follower()
		m := behind.n.health.start(t.Context(), pingRequest{})
		defer m.Stop()
		eventually(t, "an up-to-date follower", func() bool { return behind.n.health.ownReport(m).UpToDate })
		slow.Store(behind)
		for i := range 2 * InFlight {
			c.grant(fmt.Sprint("key", i))
		}
		if time.Sleep(50 * time.Millisecond); behind.n.health.ownReport(m).UpToDate {
			t.Fatal("a lagging follower reports that it is up to date")
		}
	})
}
