package cluster

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/cluster/internal/storage"
)

// A restarted node must apply its log before it can lead. Until then it reports that it is catching up,
// and a leadership transfer prefers another voter.
func TestReplayingNodeIsNotThePreferredTransferTarget(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c := newCluster(t, 3).start()
		for i := range 3 * InFlight {
			c.grant(fmt.Sprint("key", i))
		}
		lead := c.leader()
		restarted, other := c.nodes[0], c.nodes[1]
		switch lead {
		case restarted:
			restarted = c.nodes[2]
		case other:
			other = c.nodes[2]
		}
		restarted.kill()
		slow := make(chan struct{})
		restarted.opt.hook = func(op storage.Op, _ uint64, after bool) error {
			if op == storage.OpReadEntry && !after {
				select {
				case <-slow:
				case <-time.After(5 * time.Millisecond):
				}
			}
			return nil
		}
		restarted.start()
		eventually(t, "the node to report that it is catching up", func() bool {
			err := restarted.n.Ready()
			return err != nil && strings.Contains(err.Error(), "catching up")
		})
		if first := lead.n.transfers.Preferred(t.Context()); first.ID != other.n.id.Self.ID() {
			t.Errorf("the first transfer target is %q, want %s", first.ID, other.cfg.NodeID)
		}
		for i := range 3 * InFlight {
			c.grant(fmt.Sprint("meanwhile", i))
		}
		close(slow)
		eventually(t, "the node to be ready", func() bool {
			committed := c.leader().n.replica.Raft().CommitIndex()
			if restarted.n.Ready() != nil {
				return false
			}
			if applied := restarted.n.Table().AppliedIndex(); applied+2*InFlight < committed {
				t.Errorf("ready with only %d of %d entries applied", applied, committed)
			}
			return true
		})
	})
}
