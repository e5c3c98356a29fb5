package cluster

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/hashicorp/raft"
)

const (
	stopLimit     = 15 * time.Second // of Shutdown where the caller's context has no deadline
	transferLimit = 3 * time.Second  // of handing over leadership on the way out
	killLimit     = 10 * time.Second
	brokenLimit   = time.Second // for raft to stop after a storage failure
)

// Resign gives up leadership in the background: by a transfer or, where that
// fails, by falling silent until the leader's lease has run out. Where nobody else can
// be elected, as in a cluster of one, the node begins a new term instead. A call while another is under way is
// made good after it: leadership may have been lost and regained in between.
func (n *Node) Resign(reason string) {
	select {
	case n.resign <- reason:
	default: // one waits already
	}
}

// resigning does what Resign asks for.
func (n *Node) resigning() {
	for {
		select {
		case <-n.ctx.Done():
			return
		case reason := <-n.resign:
			if r := n.raft.Load(); r.State() == raft.Leader {
				n.log.Warn("giving up leadership", "reason", reason)
				n.giveUp(r)
			}
		}
	}
}

func (n *Node) giveUp(r *raft.Raft) {
	if n.voters() > 1 {
		ctx, cancel := context.WithTimeout(n.ctx, transferLimit)
		defer cancel()
		err := n.TransferLeadership(ctx)
		if err == nil {
			return
		}
		committed := max(r.CommitIndex(), r.AppliedIndex()) // after a start only the latter may be known
		electable := slices.ContainsFunc(n.otherVoters(n.ctx, func(raft.ServerID) bool { return true }), func(v voter) bool { return v.ans.LastIndex >= committed })
		if n.ctx.Err() != nil || r.State() != raft.Leader {
			return
		}
		if electable {
			n.log.Warn("leadership could not be handed over, falling silent", "error", err)
			n.stream.Mute(n.cfg.LeaderLeaseTimeout + 2*n.cfg.ElectionTimeout)
			return
		}
		// Nobody else can be elected. Those who lack what is committed get it from here, and silence would cut that off.
	}
	select {
	case n.lead.again <- struct{}{}:
	default:
	}
}

func (n *Node) voters() (count int) {
	for _, s := range n.raft.Load().GetConfiguration().Configuration().Servers {
		if s.Suffrage == raft.Voter {
			count++
		}
	}
	return count
}

// Shutdown hands over leadership if the node leads, then stops it and closes its
// files. It takes no longer than ctx, or 15 s if that has no deadline, whatever
// raft, the disk or the peers do; the error says what did not stop in time.
func (n *Node) Shutdown(ctx context.Context) error {
	n.stopOnce.Do(func() {
		ctx, cancel := context.WithTimeout(ctx, stopLimit)
		defer cancel()
		tctx, tcancel := context.WithTimeout(ctx, transferLimit)
		if err := n.TransferLeadership(tctx); err != nil && n.voters() > 1 {
			n.log.Warn("stopping without handing over leadership", "error", err)
		}
		tcancel()
		n.stopErr = n.stop(ctx)
	})
	return n.stopErr
}

// Kill stops the node as a crash would, without handing over leadership, and
// closes its files.
func (n *Node) Kill() error {
	n.stopOnce.Do(func() {
		ctx, cancel := context.WithTimeout(context.Background(), killLimit)
		defer cancel()
		n.stopErr = n.stop(ctx)
	})
	return n.stopErr
}

// stop ends everything, in an order in which nothing waits for what is gone: raft
// is told, its connections are cut so that no message holds it up, our loops
// drain its notifications to the last, and the files go when nobody uses them.
func (n *Node) stop(ctx context.Context) error {
	var errs []error
	r := n.raft.Load()
	var f raft.Future
	if r != nil {
		n.replica.hurry.Store(true)
		f = r.Shutdown()
	}
	_ = n.transport.Close()
	if r != nil {
		rctx, cancel := ctx, context.CancelFunc(func() {})
		if n.hasFailed() { // the goroutines that others wait for may have ended at the disk
			rctx, cancel = context.WithTimeout(ctx, brokenLimit)
		}
		err := await(rctx, func() { _ = f.Error() })
		cancel()
		if err != nil && !n.hasFailed() {
			errs = append(errs, fmt.Errorf("raft did not stop: %w", err))
		}
	}
	n.mu.Lock()
	n.stopping = true
	n.mu.Unlock()
	n.cancel()
	if err := await(ctx, func() { n.wg.Wait(); n.stream.Wait() }); err != nil {
		errs = append(errs, fmt.Errorf("the node's loops did not stop: %w", err))
	}
	if err := n.store.Shutdown(ctx); err != nil {
		errs = append(errs, err)
	}
	n.log.Info("stopped")
	return errors.Join(errs...)
}

// await runs f, but waits for it no longer than ctx.
func await(ctx context.Context, f func()) error {
	done := make(chan struct{})
	go func() { defer close(done); f() }()
	select {
	case <-done:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}
