package cluster

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/holdfast-lock/holdfast/internal/sleep"
)

const (
	stopLimit     = 15 * time.Second // for Shutdown, if the caller's context allows that long
	transferLimit = 3 * time.Second  // for the leadership transfer when stopping
	killLimit     = 10 * time.Second // for Kill
)

// OnReadyDelay sets the check that fails while this node is ready, but must not yet replace another: its new address
// may not have reached all hosts. Peers in [Node.AwaitSafeStop] do not count on it until the check passes.
func (n *Node) OnReadyDelay(check func() error) { n.shutdown.readyDelay.Store(&check) }

// AwaitSafeStop returns when the node can stop without taking away the quorum, or when ctx ends. The node serves
// meanwhile, and the caller must stop it afterwards.
//
// It also returns if there is no quorum to keep: the cluster has fewer than three members to begin with, too few
// voters are running, all of them have been told to stop, or they have had no leader for a minute.
func (n *Node) AwaitSafeStop(ctx context.Context) { n.shutdown.await(ctx) }

// TransferLeadership transfers leadership to a caught-up, reachable voter and waits until the new
// leader's client address is known here, so that waiting clients can be redirected. It does nothing on a
// node that is not raft's leader, and fails if no other voter can take over.
func (n *Node) TransferLeadership(ctx context.Context) error {
	if n.replica.HasFailed() {
		return nil
	}
	return n.transfers.ToNode(ctx, "")
}

// Resign gives up leadership in the background. It attempts a transfer and, if that fails, steps down
// and leaves the choice to an election. If no other node can be elected, as in a single-node cluster,
// the node begins a new term instead. A call made while another is in progress is handled afterwards,
// because leadership may have been lost and regained in between.
func (n *Node) Resign(reason string) { n.transfers.Resign(reason) }

// Shutdown transfers leadership if the node is the leader, then stops it and closes its files. It returns
// by ctx's deadline and within 15 s, whatever raft, the disk or the peers do. The error names what did not
// stop in time.
func (n *Node) Shutdown(ctx context.Context) error {
	n.stopOnce.Do(func() {
		ctx, cancel := context.WithTimeout(ctx, stopLimit)
		defer cancel()

		transferCtx, cancelTransfer := context.WithTimeout(ctx, transferLimit)
		if err := n.TransferLeadership(transferCtx); err != nil && n.replica.Voters() > 1 {
			n.log.Warn("stopping without transferring leadership", "error", err)
		}
		cancelTransfer()

		n.stopErr = n.stop(ctx)
	})
	return n.stopErr
}

// Kill stops the node as a crash would, without transferring leadership, and closes its files.
func (n *Node) Kill() error {
	n.stopOnce.Do(func() {
		ctx, cancel := context.WithTimeout(context.Background(), killLimit)
		defer cancel()
		n.stopErr = n.stop(ctx)
	})
	return n.stopErr
}

// stop shuts down in an order in which nothing waits for a part that has already stopped. It signals raft,
// closes raft's connections so that no RPC delays it, keeps draining its notifications until it has
// stopped, and closes the files once they are unused.
func (n *Node) stop(ctx context.Context) error {
	var errs []error
	if err := n.replica.StopRaft(ctx); err != nil {
		errs = append(errs, err)
	}

	// Raft no longer needs its notifications read, so the node's own loops can end.
	n.mu.Lock()
	n.stopping = true
	n.mu.Unlock()
	n.cancel()
	n.replica.ReleaseWaiters()
	waitForLoops := func() {
		n.wg.Wait()
		n.stream.Wait()
	}
	if err := sleep.Await(ctx, waitForLoops); err != nil {
		errs = append(errs, fmt.Errorf("the node's loops did not stop: %w", err))
	}

	if err := n.replica.Close(ctx); err != nil {
		errs = append(errs, err)
	}

	n.log.Info("stopped")
	return errors.Join(errs...)
}
