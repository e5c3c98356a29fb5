package cluster

import (
	"errors"
	"fmt"
	"time"
)

// livenessWait is how long the leadership loop may take to answer.
const livenessWait = 2 * time.Second

// Liveness returns nil if the node's main loop answers. It never depends on a
// quorum, on peers or on a leader.
func (n *Node) Liveness() error {
	if err := n.failure(); err != nil {
		return err
	}
	if n.raft.Load() == nil {
		return errors.New("not started")
	}
	pong, timeout := make(chan struct{}), time.NewTimer(livenessWait)
	defer timeout.Stop()
	select {
	case n.lead.pings <- pong:
		return nil
	case <-n.ctx.Done():
		return errors.New("stopped")
	case <-timeout.C:
		return fmt.Errorf("the leadership loop has not answered for %v", livenessWait)
	}
}
