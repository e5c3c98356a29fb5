package cluster

import (
	"context"
	"errors"
	"net"

	"github.com/holdfast-lock/holdfast/cluster/internal/health"
	"github.com/holdfast-lock/holdfast/cluster/internal/storage"
	"github.com/holdfast-lock/holdfast/internal/seam"
)

func init() {
	seam.VirtualNode = func(config any, m seam.Machine) { config.(*Config).machine = m }
}

// noResolver keeps the names of a virtual network, whose Dial resolves them, from the real DNS.
func noResolver(context.Context, string) ([]net.IPAddr, error) { return nil, errors.ErrUnsupported }

// cpu returns the CPU of the virtual machine, or else of this process.
func (n *Node) cpu() health.CPU {
	if cpu := n.cfg.machine.CPU; cpu != nil {
		return cpu
	}
	return health.Process{}
}

// storageHook returns the hook that tests have set, preceded by the wait for a virtual disk if there is one.
func (n *Node) storageHook() storage.Hook {
	disk := n.cfg.machine.Disk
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
