package fsm

import (
	"strings"
)

// Grants come back from a backup in two steps. The leader stages them, entry by entry,
// beside the table, where nothing sees them. Then a Takeover that names their
// number puts them in, all at one index. A Takeover that does not, because the leader
// changed or gave up in between, drops them. So a backup is restored whole or not at all, and every
// entry that was decided on the table as it was before belongs to an epoch that is over.

// stage keeps a grant for the next Takeover.
func (t *Table) stage(op *Op) Outcome {
	t.staged = append(t.staged, held{key: strings.Clone(op.Key), token: op.Token, owner: op.Owner, lease: seconds(op.Lease),
		holder: t.share(holder{op.Label, op.Addr, op.Identity})})
	return Outcome{Code: Staged}
}

// bring puts the staged grants in the table, each with a full lease from now on. A
// key that is held stays with its holder. keep says that no token was given since
// the cluster was founded: then the grants have their old ones, and their
// holders go on. Otherwise one of the keys may have been given, and given back, since: each
// grant gets a new token, which nobody has, and only keeps others out for a lease.
func (t *Table) bring(staged []held, keep bool) Outcome {
	s := &t.state
	out := Outcome{Code: Restored}
	for _, g := range staged {
		at, old := t.find(g.key)
		if at.taken() && old.deadline > s.clock {
			continue
		}
		if !keep || g.token > s.lastToken {
			s.lastToken++
			g.token = s.lastToken
		}
		g.deadline = s.clock + g.span()
		t.put(at, &g)
		t.given = true
		out.Token++
	}
	return out
}

// Staging reports whether grants are staged. No snapshot may be taken then, as it would be
// without them.
func (t *Table) Staging() bool { t.mu.RLock(); defer t.mu.RUnlock(); return len(t.staged) > 0 }

// Unused returns the last token, which is then but a floor, if it is certain that this
// cluster has never granted anything; else 0. A node that began with a
// snapshot is not certain.
func (t *Table) Unused() uint64 {
	t.mu.RLock()
	defer t.mu.RUnlock()
	if t.given {
		return 0
	}
	return t.state.lastToken
}

// refoundGap is more tokens than are granted in a good while.
const refoundGap = 1 << 26

// Refound returns this table as the first state of another cluster: without an id, and with each
// lease that goes on whole again. What its holders were told since is not known here; nor
// which tokens others were given, so the next one is well above the last that is. That is
// for machines whose wall clock is wrong: otherwise the floor of the next Takeover is higher still.
func (t *Table) Refound() *Table {
	f := t.Freeze()
	defer f.Release()
	next := NewTable(t.hash)
	s := &next.state
	s.clock, s.epoch, s.applied, s.lastToken, s.leader = f.state.clock, f.state.epoch, f.state.applied, f.state.lastToken+refoundGap, f.state.leader
	f.each(func(g held) bool {
		if g.deadline > s.clock {
			g.deadline = s.clock + g.span()
			at, _ := next.find(g.key)
			next.put(at, &g)
		}
		return true
	})
	return next
}
