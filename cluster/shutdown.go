package cluster

import (
	"cmp"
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

// TransferLeadership hands leadership to the most caught-up voter that answers
// and waits until the new leader's client address is known here, so that
// waiting clients can be told. It does nothing on a node that is not raft's
// leader, and fails where no other voter can take over.
func (n *Node) TransferLeadership(ctx context.Context) error { return n.handOver(ctx, "") }

// handOver is TransferLeadership to one node; "" = the most caught-up.
func (n *Node) handOver(ctx context.Context, to string) error {
	r := n.raft.Load()
	if r == nil || n.hasFailed() || r.State() != raft.Leader {
		return nil
	}
	targets := n.heirs(ctx)
	if to != "" {
		targets = slices.DeleteFunc(targets, func(s raft.Server) bool {
			name, err := parseServerID(s.ID)
			return err != nil || name.node != to
		})
	}
	switch {
	case len(targets) == 0 && to != "":
		return fmt.Errorf("%w: %s is no voter that answers at once and has the newest entries", ErrRefused, to)
	case len(targets) == 0:
		return fmt.Errorf("%w: no other voter answers that has the newest entries", ErrRefused)
	}
	var last error
	for _, t := range targets {
		n.log.Info("handing over leadership", "to", string(t.ID))
		offered := time.Now()
		last = n.wait(ctx, r.LeadershipTransferToServer(t.ID, t.Address))
		if r.State() != raft.Leader {
			n.awaitSuccessor(ctx)
			return nil
		}
		n.peers.Load().keptWaiting(t.ID, offered)
		if ctx.Err() != nil {
			return ctx.Err()
		}
	}
	return fmt.Errorf("no voter took over: %w", last)
}

// voter is another voting member that answers.
type voter struct {
	raft.Server
	ans probeAnswer
}

// otherVoters returns those of the other voters that answer; it asks only who is worth it.
func (n *Node) otherVoters(ctx context.Context, worth func(raft.ServerID) bool) (found []voter) {
	var ask []Peer
	servers := map[string]raft.Server{}
	for _, s := range n.raft.Load().GetConfiguration().Configuration().Servers {
		if s.Suffrage != raft.Voter || s.ID == n.id.self.id() || !worth(s.ID) {
			continue
		}
		if _, p, err := serverPeer(s); err == nil {
			ask, servers[p.ID] = append(ask, p), s
		}
	}
	for _, p := range n.probeEach(ctx, ask) {
		if s := servers[p.peer.ID]; p.err == nil && p.ans.server.id() == s.ID {
			found = append(found, voter{s, p.ans})
		}
	}
	return found
}

// heirs returns the other voters that can take over at once, the most caught-up first: who has just
// been started may have the whole log, but serves nobody before it is applied. Raft waits until the
// chosen one has the log. A second transfer to one that is away, behind, or busy with what it was sent, would
// have raft take no entry until that is done.
func (n *Node) heirs(ctx context.Context) []raft.Server {
	last, peers := n.raft.Load().LastIndex(), n.peers.Load()
	found := n.otherVoters(ctx, func(id raft.ServerID) bool { return !peers.isAway(id) && !peers.busy(id, n.cfg.ElectionTimeout) })
	found = slices.DeleteFunc(found, func(v voter) bool { return v.ans.LastIndex+InFlight < last })
	slices.SortStableFunc(found, func(a, b voter) int { return cmp.Compare(b.ans.Applied, a.ans.Applied) })
	res := make([]raft.Server, len(found))
	for i, v := range found {
		res[i] = v.Server
	}
	return res
}

// awaitSuccessor waits, a second at most, until the new leader has taken over.
func (n *Node) awaitSuccessor(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	tick := time.NewTicker(5 * time.Millisecond)
	defer tick.Stop()
	for {
		if _, id := n.raft.Load().LeaderWithID(); id != "" && id != n.id.self.id() && n.table.Leader().NodeID != n.cfg.NodeID {
			return
		}
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
	}
}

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
			n.stream.mute(n.cfg.LeaderLeaseTimeout + 2*n.cfg.ElectionTimeout)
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
	if n.trans != nil {
		_ = n.trans.Close()
	}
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
	_ = n.stream.Close()
	if err := await(ctx, func() { n.wg.Wait(); n.stream.wg.Wait() }); err != nil {
		errs = append(errs, fmt.Errorf("the node's loops did not stop: %w", err))
	}
	if err := n.stores.close(ctx); err != nil {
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
