package cluster

import (
	"context"
	"errors"
	"net"

	"github.com/holdfast-lock/holdfast/cluster/internal/health"
	"github.com/holdfast-lock/holdfast/cluster/internal/storage"
)

// Machine is the network, the disk and the CPU of a node that runs in virtual time. The listener for peers is
// Config.PeerListener.
type Machine struct {
	// Dial connects to a peer. nil means the real network.
	Dial func(ctx context.Context, network, addr string) (net.Conn, error)
	// Disk, if not nil, is called before each storage operation, with no mutex held. It may sleep or block,
	// and stopping the node waits for it. fsync reports whether the operation waits for durability; it is
	// then called once per fsync.
	Disk func(fsync bool)
	// NoPreallocation lets the log's files grow as they are written. In a directory in memory, preallocating them is
	// much of the cost of a short test.
	NoPreallocation bool
	// CPU, if not nil, reports the node's CPU time so far and the cores that it could use.
	CPU health.CPU
}

// noResolver keeps the names of a virtual network, whose Dial resolves them, from the real DNS.
func noResolver(context.Context, string) ([]net.IPAddr, error) { return nil, errors.ErrUnsupported }

// cpu returns the CPU of the virtual machine, or else of this process.
func (n *Node) cpu() health.CPU {
	if cpu := n.cfg.Machine.CPU; cpu != nil {
		return cpu
	}
	return health.Process{}
}

// storageHook returns the hook that tests have set, preceded by the wait for a virtual disk if there is one.
func (n *Node) storageHook() storage.Hook {
	disk := n.cfg.Machine.Disk
	next := n.opt.hook
	if disk == nil {
		return next
	}

	return func(op storage.Op, count uint64, after bool) error {
		if !after {
			fsyncs := n.fsyncs(op)
			for range max(fsyncs, 1) { // an operation without an fsync still waits for a disk that hangs
				disk(fsyncs > 0)
			}
		}
		if next == nil {
			return nil
		}
		return next(op, count, after)
	}
}

// fsyncs returns how many fsyncs a storage operation waits for. A bbolt transaction makes two, and the WAL keeps its
// list of segments in bbolt. A leader's append to the WAL leaves its fsync to a later OpSync.
func (n *Node) fsyncs(op storage.Op) int {
	switch op {
	case storage.OpWriteVote, storage.OpDelete:
		return 2
	case storage.OpSync, storage.OpFinishSnapshot, storage.OpProbe:
		return 1
	case storage.OpAppend:
		if n.cfg.LogStore != LogStoreWAL {
			return 2
		}
		if !n.replica.NeedsFollowers() {
			return 1
		}
	}
	return 0
}
