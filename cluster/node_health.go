package cluster

import (
	"errors"
	"fmt"
	"time"

	"github.com/holdfast-lock/holdfast/cluster/internal/latency"
	"github.com/holdfast-lock/holdfast/cluster/internal/quorum"
)

// Ready returns nil if the node is the leader, or a caught-up follower in recent contact with the leader.
// Otherwise the error gives the reason.
func (n *Node) Ready() error { return n.readiness.check() }

// livenessWait is how long the leadership loop may take to answer.
const livenessWait = 2 * time.Second

// Liveness returns nil unless the node has failed, its leadership loop does not answer, or raft's
// main loop is stuck. It never depends on a quorum, on peers or on a leader. It also returns nil while
// files of the data directory are missing, because a restart would then lose the lock table.
func (n *Node) Liveness() error {
	if n.replica.Files().AreMissing() {
		return nil
	}
	if err := n.replica.Failure(); err != nil {
		return err
	}
	if n.replica.Raft() == nil {
		return errors.New("not started")
	}
	if n.watchdog.Stuck() {
		return fmt.Errorf("raft's main loop has neither answered nor made progress for %v: restart the node", n.watchdog.StallLimit())
	}

	// The leadership loop is live if it receives the ping.
	pong := make(chan struct{})
	timeout := time.NewTimer(livenessWait)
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

// Quorum returns what the node knows of the voters and their links, for package admin.
func (n *Node) Quorum() quorum.Observer { return n.monitor }

// FsyncLatency holds the durations of a node's durable writes since the process started.
type FsyncLatency struct {
	// Log has one value per batch of log entries: the write and its fsync (two with the bolt
	// store), or the fsync alone where a leader runs it in parallel with replication.
	Log latency.Snapshot
	// Vote has one value per write of Raft's term or vote.
	Vote latency.Snapshot
}

// FsyncLatency may be called from any goroutine.
func (n *Node) FsyncLatency() FsyncLatency {
	log, vote := n.store.FsyncLatency()
	return FsyncLatency{Log: log, Vote: vote}
}
