package cluster

import "github.com/holdfast-lock/holdfast/cluster/internal/latency"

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
