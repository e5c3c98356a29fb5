package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/holdfast-lock/holdfast/cluster/backup"
	"github.com/holdfast-lock/holdfast/cluster/internal/origin"
	"github.com/holdfast-lock/holdfast/fsm"
	"github.com/holdfast-lock/holdfast/internal/tokenfloor"
)

// The leader restores a backup through the log. The grants are staged beside the table and then installed
// atomically by a new Takeover of the same leader. To the followers, the clock and the front end this is
// an ordinary leadership change. Raft's own Restore is not used: it installs a snapshot on the leader
// before a majority has it, and if the leader then failed, its table would differ from the others'
// permanently.

// One log entry stages at most stageOps grants and about stageBytes bytes, so that it also reaches peers
// behind slow links.
const (
	stageOps   = 1024
	stageBytes = 128 << 10
)

// Restoration is the result of restoring a backup.
type Restoration struct {
	Locks    int  // in the backup; each holder of a key counts
	Restored int  // how many were restored; the rest are present, or their keys are held by others
	Tokens   bool // the restored locks kept their tokens, so their holders can continue
	Present  int  // how many the cluster already had, such as from an earlier restore
}

// restoreRequest asks for a Takeover that installs staged grants.
type restoreRequest struct {
	staged      uint64             // how many grants are staged
	unusedToken uint64             // from fsm.Table.Unused; 0 if the cluster may have granted a lock
	tokenFloor  uint64             // from tokenfloor.After
	done        chan restoreResult // capacity 1
}

func newRestoreRequest(m backup.Manifest, table *fsm.Table, staged int, unusedToken uint64) *restoreRequest {
	return &restoreRequest{
		staged: uint64(staged), unusedToken: unusedToken,
		tokenFloor: tokenfloor.After(table.LastToken(), m.Taken, wallClock()),
		done:       make(chan restoreResult, 1),
	}
}

type restoreResult struct {
	outcome fsm.Outcome
	err     error
}

// applyTo makes t install the staged grants. It does nothing if req is nil.
func (req *restoreRequest) applyTo(t *fsm.Takeover) {
	if req != nil {
		t.Staged = req.staged
		t.Unused = req.unusedToken
		t.TokenFloor = max(req.tokenFloor, t.TokenFloor)
	}
}

// Restore restores the locks of a backup, each with its full lease or delay. Keys that are currently
// held stay with their holders, and all later tokens exceed the backup's. The restore is atomic and
// idempotent: after fsm.ErrUnknown, which means that it is not known whether it took effect, call it again.
// Clients are interrupted briefly, as in a leader change.
//
// Restore calls prepare, unless it is nil, once nothing can refuse the backup any more, and before the first change.
// An error of prepare ends the restore.
func (n *Node) Restore(ctx context.Context, m backup.Manifest, table *fsm.Table, prepare func() error) (Restoration, error) {
	res := Restoration{Locks: table.Len()}
	if m.Cluster != n.cfg.ClusterName {
		return res, fmt.Errorf("%w: the backup belongs to cluster %q, but this is cluster %q", ErrRefused, m.Cluster, n.cfg.ClusterName)
	}
	if !n.leading.Load() {
		return res, ErrNotLeader
	}
	if !n.restoring.CompareAndSwap(false, true) {
		return res, fmt.Errorf("%w: another backup is being restored", ErrRefused)
	}
	defer n.restoring.Store(false)

	unusedToken := n.table.Unused()
	grants, err := grantsByToken(table)
	if err != nil {
		return res, err
	}

	if prepare != nil {
		if err := prepare(); err != nil {
			return res, err
		}
	}

	// Read the epoch before comparing with the table. If another restore adds grants after the comparison, it also
	// starts a new epoch, and staging fails instead of adding them twice.
	epoch := n.table.Epoch()
	grants = missingGrants(n.table, grants)
	res.Present = res.Locks - len(grants)
	req := newRestoreRequest(m, table, len(grants), unusedToken)

	if err := n.stage(ctx, epoch, grants); err != nil {
		n.lead.requestNewTerm() // which discards the staged grants
		if !errors.Is(err, ErrNotLeader) {
			// Drop ErrUnknown: one entry's outcome may be unknown, but the restore has certainly failed.
			err = errors.New(err.Error())
		}
		return res, fmt.Errorf("nothing was restored: %w", err)
	}

	// Record the ancestor first, because the Takeover can succeed without this node learning of it.
	isAncestor := m.ClusterID != n.replica.ClusterID().String()
	if isAncestor {
		source := origin.Cluster{ID: m.ClusterID, Origin: m.Origin}
		n.origin.Merge(source.Inheritance())
	}

	// The leadership loop commits the Takeover that installs the staged grants.
	select {
	case n.lead.restores <- req:
	case <-n.ctx.Done():
		return res, ErrNotLeader
	}
	select {
	case out := <-req.done:
		if out.err != nil {
			return res, out.err
		}
		if len(grants) > 0 && out.outcome.Code != fsm.Restored {
			return res, errors.New("nothing was restored: leadership changed meanwhile; try again")
		}
		res.Restored = int(out.outcome.Token) // for fsm.Restored, this field holds the number of grants
	case <-n.replica.Failing():
		return res, fmt.Errorf("%w: the node failed", fsm.ErrUnknown)
	case <-n.ctx.Done():
		return res, fmt.Errorf("%w: the node stopped", fsm.ErrUnknown)
	}

	// Only a cluster that has never granted a lock lets the grants keep their tokens. The Takeover checks that again,
	// so the table shows whether they did.
	neverGranted := req.unusedToken != 0
	res.Tokens = neverGranted && slices.ContainsFunc(grants, n.holds)
	n.log.Warn("a backup was restored", "taken", m.Taken, "cluster_id", m.ClusterID, "index", m.Index, "locks", res.Locks, "restored", res.Restored, "present", res.Present, "old_tokens", res.Tokens)
	if isAncestor {
		n.origin.AwaitSpread(ctx, n.prober.Origins)
	}
	return res, nil
}

// holds reports whether the table has the grant under its original token.
func (n *Node) holds(g fsm.Grant) bool {
	_, ok := n.table.LookupToken(g.Key, g.Token)
	return ok
}

func stageOp(g fsm.Grant) fsm.Op {
	return fsm.Op{Kind: fsm.KindStage, Key: g.Key, Token: g.Token, Owner: g.Owner, Lease: g.Lease,
		Label: g.Label, Addr: g.Addr, Identity: g.Identity, Limit: g.Limit, Slot: g.Slot, Value: g.Value, Released: g.Released}
}

func stageEntry(epoch uint64, stamp time.Duration, grants []fsm.Grant) fsm.Entry {
	entry := fsm.Entry{Epoch: epoch, Stamp: stamp}
	for _, g := range grants {
		entry.Ops = append(entry.Ops, stageOp(g))
	}
	return entry
}

// grantsByToken returns the table's grants in the order in which they were made. They can keep their
// tokens only if they are restored in that order.
func grantsByToken(table *fsm.Table) ([]fsm.Grant, error) {
	frozen := table.Freeze()
	defer frozen.Release()
	grants := slices.AppendSeq(make([]fsm.Grant, 0, frozen.Len()), frozen.Grants)
	slices.SortFunc(grants, func(a, b fsm.Grant) int { return cmp.Compare(a.Token, b.Token) })

	for i := 1; i < len(grants); i++ {
		if grants[i].Token == grants[i-1].Token {
			return nil, fmt.Errorf("%w: the backup has the token %d twice", ErrRefused, grants[i].Token)
		}
	}
	return grants, nil
}

// stageBatchLen returns how many of the grants fit into the next entry.
func stageBatchLen(grants []fsm.Grant) int {
	size := 0
	for i, g := range grants {
		size += len(g.Key) + len(g.Label) + len(g.Addr) + len(g.Identity) + len(g.Value)
		tooLarge := size > stageBytes && i > 0 // an entry takes at least one grant
		if i == stageOps || tooLarge {
			return i
		}
	}
	return len(grants)
}

// stage writes the grants to the log, where they wait for a Takeover. It fails if the epoch has ended.
func (n *Node) stage(ctx context.Context, epoch uint64, grants []fsm.Grant) error {
	clock := n.table.Clock() // stamped with the table's own clock, the entries do not advance it
	for len(grants) > 0 && ctx.Err() == nil {
		batch := grants[:stageBatchLen(grants)]
		grants = grants[len(batch):]

		entry := stageEntry(epoch, clock, batch)
		data, err := fsm.AppendEntry(nil, &entry)
		if err != nil {
			return err
		}

		done := make(chan error, 1)
		n.Propose(data, func(res fsm.Result, err error) {
			if err == nil && res.Stale {
				err = errors.New("leadership changed meanwhile; try again")
			}
			done <- err
		})
		if err := <-done; err != nil {
			return err
		}
	}
	return ctx.Err()
}
