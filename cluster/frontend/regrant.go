package frontend

import (
	"github.com/holdfast-lock/holdfast/fsm"
	"github.com/holdfast-lock/holdfast/wire"
)

// A gateway's caller can acquire a key that it holds already, while its earlier release is still on the way. A regrant
// (wire.OpRegrant) gives the lock a new token, so that the release names a grant that has ended.
//
// A regrant is proposed as a keep. Behind the other operations of that entry, the leader adds a release of the grant, and
// the grant of its successor. The table applies an entry atomically, so the key is never free, and every member knows
// these operations. The successor is the same lock, so neither the queue, a quota nor a grant pause applies to it.

// regrants holds the operations that replace grants in the entry being closed.
type regrants struct {
	ops  []fsm.Op
	recs []record
}

// regrantKind is the kind of the records in regrants. Together, a release and the successor's grant neither make nor
// take room, and the request waits for its keep. So the sequencer resolves them like ticks.
const regrantKind = fsm.KindTick

// addRegrant adds the keep of a regrant to the batch.
func (q *sequencer) addRegrant(s *session, owner uint64, keep fsm.Op) {
	r := record{sess: s, owner: owner}
	g, ok := q.table.LookupToken(keep.Key, keep.Token)
	switch {
	case !ok || !regrantable(&g):
		keep.Token = voidToken
	case g.BelongsTo(keep.Identity): // otherwise the table answers the keep with Forbidden
		r.successor = &fsm.Op{
			Kind: fsm.KindGrant, Key: keep.Key, Owner: g.Owner, Limit: 1, Value: g.Value,
			Label: g.Label, Addr: g.Addr, Identity: g.Identity,
		}
	}
	q.add(keep, r)
}

// regrantable reports whether wire.OpRegrant applies to g.
func regrantable(g *fsm.Grant) bool { return adoptable(g) && !g.Released }

// voidRegrantIfEnding voids the keep of a regrant, in the entry being proposed, unless its grant is certain to be active
// at the end of that entry. The table does not make the successor depend on the release before it, so the successor
// would otherwise revive a lock that has ended.
func (q *sequencer) voidRegrantIfEnding(keep *fsm.Op, k *keyState) {
	g, ok := q.table.LookupToken(keep.Key, keep.Token)
	if pending, renewing := q.renewals[keep.Token]; renewing {
		g.Deadline = min(g.Deadline, pending.deadline) // the renewal may be a shortening
	}

	active := ok && !g.Released && g.Deadline > q.clock.cluster
	mayEnd := k.endsResolved < k.ends || q.replacedTokens[keep.Token]
	if !active || mayEnd {
		keep.Token = voidToken
	}
}

// replaceGrants builds the operations for the regrants among the first n pending operations. It must run after all
// their leases are set, because a successor takes over the lease of the last renewal. Regrants of one grant share one
// successor.
func (q *sequencer) replaceGrants(n int) (built regrants) {
	for i := range q.recs[:n] {
		r := &q.recs[i]
		keep := &q.ops[i]
		if r.successor == nil || keep.Token == voidToken || q.replacedTokens[keep.Token] {
			continue
		}

		successor := *r.successor
		successor.Lease = q.renewals[keep.Token].lease // it has the renewedBit, so the successor is never taken for an orphan
		q.replacedTokens[keep.Token] = true
		built.ops = append(built.ops, fsm.Op{Kind: fsm.KindRelease, Key: keep.Key, Token: keep.Token}, successor)
		built.recs = append(built.recs, record{kind: regrantKind}, record{kind: regrantKind, key: r.key, replaces: keep.Token})
	}
	return built
}

// forgetRegrants drops the tokens that a resolved entry was to replace.
func (q *sequencer) forgetRegrants(e *entry) {
	if len(q.replacedTokens) > 0 {
		for i := range e.recs {
			delete(q.replacedTokens, e.recs[i].replaces)
		}
	}
}

// successorTokens returns the tokens of the successors that an entry has granted, by the token that each has replaced.
func successorTokens(e *entry, outcomes []fsm.Outcome) (tokens map[uint64]uint64) {
	for i := range e.recs {
		if replaced := e.recs[i].replaces; replaced != 0 && outcomes[i].Code == fsm.Granted {
			if tokens == nil {
				tokens = make(map[uint64]uint64)
			}
			tokens[replaced] = outcomes[i].Token
		}
	}
	return tokens
}

// replyRegrant answers a regrant with its successor's token. The successor is not released if the reply is lost, because
// the caller may have held the lock all along.
func (q *sequencer) replyRegrant(r *record, token uint64) {
	q.lineages.add(q.table, r.successor.Key, r.token, token)
	q.stats.kept.Add(1)
	q.reply(r.sess, &wire.Reply{Op: wire.OpGranted, Owner: r.owner, Token: token}, grantRef{})
}
