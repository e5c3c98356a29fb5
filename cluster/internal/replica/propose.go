package replica

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast-lock/holdfast/fsm"
)

// enqueueTimeout bounds how long Propose waits for space in raft's queue, which is full only while raft's
// main loop is stalled. Raft starts the timer first and then selects at random between it and a free slot,
// so a timeout of a few milliseconds would cause spurious rejections on a busy machine.
const enqueueTimeout = 250 * time.Millisecond

// Propose implements cluster.Node.Propose without the leadership check, which the Takeover itself could not pass.
func (rp *Replica) Propose(entry []byte, done func(fsm.Result, error)) {
	r := rp.Raft()
	if r == nil || rp.HasFailed() {
		go done(fsm.Result{}, fmt.Errorf("%w: this node is not running", fsm.ErrNotExecuted))
		return
	}

	// Raft's answer, the timeout and AbortProposals race to finish the proposal. Only the first calls done.
	pending := new(pendingAppend)
	finish := func(res fsm.Result, err error) {
		if rp.appends.leave(pending) {
			done(res, err)
		}
	}
	pending.abort = func() { go finish(fsm.Result{}, fmt.Errorf("%w: %w", fsm.ErrUnknown, raft.ErrLeadershipLost)) }
	if err := rp.appends.enter(pending); err != nil {
		go done(fsm.Result{}, classify(err, noIndex))
		return
	}

	future := r.Apply(entry, enqueueTimeout)

	// After a failure raft never resolves some futures, so a timer enforces ProposeTimeout.
	timeout := time.AfterFunc(rp.cfg.ProposeTimeout, func() {
		finish(fsm.Result{}, fmt.Errorf("%w: no answer within %v", fsm.ErrUnknown, rp.cfg.ProposeTimeout))
	})

	go func() {
		err := rp.resolve(future)
		timeout.Stop()
		if errors.Is(err, errStopped) { // raft may still own the future, so its index cannot be read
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

// ChangeConfiguration makes one configuration change and waits for it, unless leadership is being transferred.
func (rp *Replica) ChangeConfiguration(ctx context.Context, change func(*raft.Raft) raft.Future) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	pending := &pendingAppend{abort: cancel}
	if err := rp.appends.enter(pending); err != nil {
		return err
	}
	defer rp.appends.leave(pending)

	return rp.Wait(ctx, change(rp.Raft()))
}

// Appends returns the gate that proposals and configuration changes pass.
func (rp *Replica) Appends() *AppendGate { return &rp.appends }

// AbortProposals tells the callers of the proposals in flight that the outcome is unknown.
func (rp *Replica) AbortProposals() { rp.appends.abortAll() }

// noIndex is the log index of a proposal that raft has not appended.
const noIndex = 0

// classify maps a failed proposal to ErrNotExecuted or ErrUnknown. In raft v1.7.3:
//   - ErrNotLeader is returned for entries that a follower, a candidate or a leader that is stepping down
//     dequeued and dropped.
//   - ErrLeadershipTransferInProgress is returned by AppendGate before the entry is queued.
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
