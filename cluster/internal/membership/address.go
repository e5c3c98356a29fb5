package membership

import (
	"context"
	"fmt"
	"slices"

	"github.com/hashicorp/raft"

	"github.com/holdfast-lock/holdfast/cluster/internal/peers"
	"github.com/holdfast-lock/holdfast/cluster/internal/serverid"
)

// MoveSelf commits the leader's own new address. own is its entry in the configuration, and runID that of this process.
func (m *Changer) MoveSelf(ctx context.Context, own raft.Server, addr string, runID uint64) error {
	return m.do(ctx, func(ctx context.Context) error {
		_, index, err := m.conf()
		if err != nil {
			return err
		}
		if err := m.CheckMoved(ctx, m.cfg.Self, own, addr, runID); err != nil {
			return err
		}
		m.cfg.Log.Info("updating the leader's own address", "addr", addr)
		return m.configure(ctx, raft.Server{Suffrage: raft.Voter, ID: own.ID, Address: m.cfg.Self.At(addr)}, index)
	})
}

// CheckMoved verifies that a server no longer runs at its configured address, now that the process with the given
// run ID runs it at newAddr. A copied data directory gives two processes one vote, and they would take the address
// from each other forever.
//
// A detected clone stays rejected while this node leads. Otherwise it would retry until the original is slow to answer
// once, and would then replace the original without the entries that the original has acknowledged since.
//
// While Run is running, only its loop may call this method.
func (m *Changer) CheckMoved(ctx context.Context, server serverid.Name, configured raft.Server, newAddr string, runID uint64) error {
	_, peer, err := peers.FromServer(configured)
	if err != nil {
		return err
	}

	if atOldAddr, err := m.probeAs(ctx, server, peer.Addr); err == nil && atOldAddr.Run != runID {
		// The leader has every committed entry even if it is a clone, so it is never recorded.
		isLeader := server == m.cfg.Self
		if !isLeader && !slices.Contains(m.clones, runID) {
			excess := max(len(m.clones)+1-maxPendingJoiners, 0) // the oldest are dropped, to bound the list
			m.clones = append(m.clones[excess:], runID)
		}
		return fmt.Errorf("%w: two processes are running with copies of one data directory of %s, at %s and at %s: stop the one that was started by mistake, and never start it with that copy again", ErrRefused, server.Node, peer.Addr, newAddr)
	}

	if slices.Contains(m.clones, runID) {
		return fmt.Errorf("%w: the process at %s has a copy of the data directory of %s, and the one at %s has advanced since: stop the copy; if the original is gone for good, start it with a new, empty directory and run 'holdfast member replace %s'", ErrRefused, newAddr, server.Node, peer.Addr, server.Node)
	}
	return nil
}
