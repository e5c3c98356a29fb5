package fsm

import (
	"strings"
)

// A backup is restored in two phases. First the leader stages its grants, over many entries, in a list
// that readers cannot see. Then a Takeover that carries their count commits them all at one log index.
// Any other Takeover, such as after a leader change or an aborted restore, discards them. The restore
// is therefore atomic, and every entry that was built on the earlier state belongs to an old epoch and
// is ignored.

// stage records a grant for the next Takeover to commit.
func (t *Table) stage(op *Op) Outcome {
	t.staged = append(t.staged, grantRecord{key: strings.Clone(op.Key), token: op.Token, owner: op.Owner, lease: seconds(op.Lease),
		holder: t.intern(holder{op.Label, op.Addr, op.Identity})})
	return Outcome{Code: Staged}
}

// commitStaged inserts the staged grants, each with a full lease starting now. A key that is currently
// held stays with its holder.
//
// keepTokens means that this cluster has never issued a token. The grants then keep their original
// tokens, and their holders can continue. Otherwise a key may have been granted and released since the
// backup, and its old token would follow a newer one. Each grant then gets a new token that no client
// has, and only blocks the key for one lease.
func (t *Table) commitStaged(staged []grantRecord, keepTokens bool) Outcome {
	s := &t.state
	out := Outcome{Code: Restored}
	for _, g := range staged {
		at, old := t.find(g.key)
		if at.occupied() && old.deadline > s.clock {
			continue
		}
		if !keepTokens || g.token > s.lastToken {
			s.lastToken++
			g.token = s.lastToken
		}
		g.deadline = s.clock + g.leaseDuration()
		t.put(at, &g)
		t.hasGranted = true
		out.Token++
	}
	return out
}

// Staging reports whether any grants are staged. No snapshot may be taken while they are, because it
// would omit them.
func (t *Table) Staging() bool { t.mu.RLock(); defer t.mu.RUnlock(); return len(t.staged) > 0 }

// Unused returns the token counter, which is then just the token floor, if this cluster has certainly
// never granted a lock. Otherwise it returns 0. A table restored from a snapshot cannot be certain and
// returns 0.
func (t *Table) Unused() uint64 {
	t.mu.RLock()
	defer t.mu.RUnlock()
	if t.hasGranted {
		return 0
	}
	return t.state.lastToken
}

// refoundGap is how far Refound advances the token counter. It is meant to exceed the number of tokens
// issued in log entries that the surviving node never received.
const refoundGap = 1 << 26

// Refound returns a copy of the table to use as the initial state when forcing a new cluster after
// quorum loss. The copy has no cluster ID.
//
// This table may lack the old cluster's last renewals and grants. Every unexpired lease therefore
// restarts at its full length, and the token counter jumps well past the last known token. The jump
// matters only if the wall clock is wrong: otherwise the next Takeover's token floor is higher still.
func (t *Table) Refound() *Table {
	f := t.Freeze()
	defer f.Release()
	next := NewTable(t.hash)
	s := &next.state
	s.clock, s.epoch, s.applied, s.lastToken, s.leader = f.state.clock, f.state.epoch, f.state.applied, f.state.lastToken+refoundGap, f.state.leader
	f.each(func(g grantRecord) bool {
		if g.deadline > s.clock {
			g.deadline = s.clock + g.leaseDuration()
			at, _ := next.find(g.key)
			next.put(at, &g)
		}
		return true
	})
	return next
}
