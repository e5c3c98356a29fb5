package cluster

import (
	"errors"
	"fmt"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast-lock/holdfast/cluster/internal/replica"
	"github.com/holdfast-lock/holdfast/fsm"
)

// enqueueTimeout bounds how long Propose waits for space in raft's queue, which is full only while raft's
// main loop is stalled. Raft starts the timer first and then selects at random between it and a free slot,
// so a timeout of a few milliseconds would cause spurious rejections on a busy machine.
const enqueueTimeout = 250 * time.Millisecond

// Propose appends one encoded entry to the log and takes ownership of entry. done is called exactly once,
// from another goroutine, within ProposeTimeout.
//
// A nil error means that the entry is committed and applied on this node, and the Result (which may be
// Stale) is its outcome. fsm.ErrNotExecuted means that it was not appended and never will be.
// fsm.ErrUnknown means that it may have been, or may yet be.
func (n *Node) Propose(entry []byte, done func(fsm.Result, error)) {
	if !n.leading.Load() {
		go done(fsm.Result{}, fmt.Errorf("%w: not the leader", fsm.ErrNotExecuted))
		return
	}
	n.propose(entry, done)
}

// propose is Propose without the leadership check, which the Takeover itself could not pass.
func (n *Node) propose(entry []byte, done func(fsm.Result, error)) {
	r := n.replica.Raft()
	if r == nil || n.replica.HasFailed() {
		go done(fsm.Result{}, fmt.Errorf("%w: this node is not running", fsm.ErrNotExecuted))
		return
	}

	// Raft's answer, the timeout and abortProposals race to finish the proposal. Only the first calls done.
	pending := new(pendingAppend)
	finish := func(res fsm.Result, err error) {
		if n.appends.leave(pending) {
			done(res, err)
		}
	}
	pending.abort = func() { go finish(fsm.Result{}, fmt.Errorf("%w: %w", fsm.ErrUnknown, raft.ErrLeadershipLost)) }
	if err := n.appends.enter(pending); err != nil {
		go done(fsm.Result{}, classify(err, noIndex))
		return
	}

	future := r.Apply(entry, enqueueTimeout)

	// After a failure raft never resolves some futures, so a timer enforces ProposeTimeout.
	timeout := time.AfterFunc(n.cfg.ProposeTimeout, func() {
		finish(fsm.Result{}, fmt.Errorf("%w: no answer within %v", fsm.ErrUnknown, n.cfg.ProposeTimeout))
	})

	go func() {
		err := n.replica.Resolve(future)
		timeout.Stop()
		if errors.Is(err, replica.ErrStopped) { // raft may still own the future, so its index cannot be read
			finish(fsm.Result{}, fmt.Errorf("%w: %w", fsm.ErrUnknown, err))
			return
		}
		if err != nil {
			finish(fsm.Result{}, classify(err, future.Index()))
			return
		}

		res, ok := future.Response().(fsm.Result)
		if !ok {
			finish(fsm.Result{}, fmt.Errorf("%w: the state machine returned no result", fsm.ErrUnknown))
			return
		}
		finish(res, nil)
	}()
}

// abortProposals implements termHost.
func (n *Node) abortProposals() { n.appends.abortAll() }

// noIndex is the log index of a proposal that raft has not appended.
const noIndex = 0

// classify maps a failed proposal to ErrNotExecuted or ErrUnknown. In raft v1.7.3:
//   - ErrNotLeader is returned for entries that a follower, a candidate or a leader that is stepping down
//     dequeued and dropped.
//   - ErrLeadershipTransferInProgress is returned by appendGate before the entry is queued.
//   - ErrEnqueueTimeout means that the entry was not queued.
//   - ErrRaftShutdown means that the entry was not queued, or is already committed. Only in the latter case
//     does it have an index.
//
// Every other error (ErrLeadershipLost, a store error) concerns an entry that is in the log.
func classify(err error, index uint64) error {
	switch {
	case errors.Is(err, raft.ErrNotLeader),
		errors.Is(err, raft.ErrLeadershipTransferInProgress),
		errors.Is(err, raft.ErrEnqueueTimeout),
		errors.Is(err, raft.ErrRaftShutdown) && index == noIndex:
		return fmt.Errorf("%w: %w", fsm.ErrNotExecuted, err)
	default:
		return fmt.Errorf("%w: %w", fsm.ErrUnknown, err)
	}
}
