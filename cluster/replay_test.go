package cluster

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/cluster/internal/storage"
)

// A node that was restarted has its log to apply before it could lead. It says so, and
// a leader that stops hands over to another one meanwhile.
func TestRestartedNodeIsNoHeirYet(t *testing.T) {
	t.Parallel()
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
	eventually(t, "it says that it catches up", func() bool {
		err := restarted.n.Ready()
		return err != nil && strings.Contains(err.Error(), "catching up")
	})
	if heirs, _ := lead.n.transferTargets(t.Context()); len(heirs) == 0 || heirs[0].ID != other.n.id.Self.ID() {
		t.Errorf("the first heir of %v is not %s", heirs, other.cfg.NodeID)
	}
	for i := range 3 * InFlight {
		c.grant(fmt.Sprint("meanwhile", i))
	}
	close(slow)
	eventually(t, "it is ready", func() bool {
		committed := c.leader().n.raft.Load().CommitIndex()
		if restarted.n.Ready() != nil {
			return false
		}
		if applied := restarted.n.Table().AppliedIndex(); applied+2*InFlight < committed {
			t.Errorf("it says so with %d of %d entries applied", applied, committed)
		}
		return true
	})
}
