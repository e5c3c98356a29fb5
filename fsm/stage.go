package fsm

import (
	"slices"
	"strings"
)

// A backup is restored in two phases. First the leader stages its grants, over many entries, in a list
// that readers cannot see. Then a Takeover that carries their count commits them all at one log index.
// Any other Takeover, such as after a leader change or an aborted restore, discards them. The restore
// is therefore atomic, and every entry that was built on the earlier state belongs to an old epoch and
// is ignored.

// stage records a grant for the next Takeover to commit.
func (t *Table) stage(op *Op) Outcome {
	g := t.newRecord(op, op.Token, uint16(op.Slot))
	g.key = strings.Clone(g.key) // op.Key aliases the entry
	t.staged = append(t.staged, g)
	return Outcome{Code: Staged}
}

// commitStaged inserts the staged grants, each with a full lease starting now. Current holders stay, and a
// staged grant joins them if the grant rule admits it: its holder may still be running, and must keep a
// writer out after the current holders have gone.
//
// keepTokens means that this cluster has never issued a token. The grants then keep their original
// tokens, and their holders can continue. Otherwise a key may have been granted and released since the
// backup, and its old token would follow a newer one. Each grant then gets a new token that no client
// has, and only blocks the key for one lease.
func (t *Table) commitStaged(staged []grantRecord, keepTokens bool) Outcome {
	s := &t.state

	// A backup of this cluster may list a current holder, which must not join its key a second time.
	staged = slices.DeleteFunc(staged, func(g grantRecord) bool {
		at, old := t.findToken(g.key, g.token)
		return at.occupied() && old.shared() && old.owner == g.owner
	})
	// The order decides the new tokens. Release 0.1 did not sort, and a log that it has applied must give the same
	// tokens again. It cannot have applied the log of an extended table.
	if s.extended() {
		sortByToken(staged)
	}

	var restored uint64
	for i, g := range staged {
		staged[i].key = "" // lets the garbage collector free each key once the table has copied it

		// As in Table.grant, an expired exclusive grant does not count.
		at, old := t.find(g.key, 0)
		expiredExclusive := at.occupied() && !old.shared() && old.deadline <= s.clock
		if expiredExclusive {
			t.endings.expired(&old)
			t.remove(at, &old)
		}
		// A shared holder keeps its slot, so the staged grant tries another.
		at, old = t.find(g.key, g.slot)
		if at.occupied() && old.shared() {
			g.slot = t.freeSlot(g.key)
		}

		// A token above the counter cannot be kept, because the counter would issue it again.
		renumber := !keepTokens || g.token > s.lastToken
		if renumber {
			g.token = s.lastToken + 1
		}
		g.deadline = s.clock + g.lease.duration()
		if !t.place(&g) {
			continue
		}

		if renumber {
			s.lastToken++
		}
		t.hasGranted = true
		restored++
	}
	return Outcome{Code: Restored, Token: restored}
}

// place inserts a grant that already has its token and slot. It returns false if another grant of the key
// has either of them, or if the grant rule forbids it.
func (t *Table) place(g *grantRecord) bool {
	at, _ := t.find(g.key, g.slot)
	if at.occupied() || t.conflicts(g) {
		return false
	}
	t.insert(at, g)
	return true
}

// conflicts reports whether another holder of g's key has its token, or the holders leave no room for it.
func (t *Table) conflicts(g *grantRecord) bool {
	at, oldest := t.findOldest(g.key)
	if !at.occupied() {
		return false
	}
	sameToken, _ := t.findToken(g.key, g.token)
	return sameToken.occupied() || !t.admits(&oldest, g.holder.limit)
}

// Staging reports whether any grants are staged. No snapshot may be taken while they are, because it
// would omit them.
func (t *Table) Staging() bool {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return len(t.staged) > 0
}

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

// Refound returns a copy of the table to use as the initial state when forcing a new cluster after
// quorum loss. The copy has no cluster ID.
//
// This table may lack the old cluster's last renewals and grants. Every unexpired lease therefore
// restarts at its full length, and the token counter rises to tokenFloor, which must cover the lost grants.
func (t *Table) Refound(tokenFloor uint64) *Table {
	f := t.Freeze()
	defer f.Release()

	next := NewTable(t.hash)
	s := &next.state
	s.clock = f.state.clock
	s.pauseEnd = f.state.pauseEnd
	s.epoch = f.state.epoch
	s.applied = f.state.applied
	s.lastToken = max(f.state.lastToken, tokenFloor)
	s.leader = f.state.leader
	s.longestLease = f.state.longestLease

	var active []grantRecord
	f.each(func(g grantRecord) bool {
		if g.deadline > s.clock {
			// A holder counts the grants that refer to it, so two tables cannot share one.
			h := g.holder
			g.holder = next.memory.intern(&Op{
				Label: h.label(), Addr: h.addr(), Identity: h.identity(), Value: h.value(), Limit: h.limit,
			})
			g.deadline = s.clock + g.lease.duration()
			active = append(active, g)
		}
		return true
	})

	sortByToken(active)
	for i := range active {
		next.place(&active[i])
	}
	return next
}
