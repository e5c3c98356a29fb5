package fsm

import "time"

// OutcomeCode is the effect of one operation.
type OutcomeCode uint8

// The outcomes.
const (
	Granted    OutcomeCode = iota + 1
	Held                   // grant rejected: Token and Deadline are the oldest holder's
	Released               // the grant with this token was released
	NotHeld                // release or renewal of a token that is not an active grant of the key
	Kept                   // the lease was renewed
	Expired                // the lease had expired and the grant was removed
	NotExpired             // the token does not match, or the lease has not expired
	Ticked
	TookOver
	Forbidden // release or renewal of a grant that belongs to another identity
	Staged
	Restored // a takeover that committed staged grants
	Delayed  // the grant was released, and keeps its slot until Deadline
	Paused   // the pause was replaced, and now ends at Deadline; 0 means that there is none
)

// Outcome is the result of one operation.
type Outcome struct {
	Code OutcomeCode
	// Shared is set if the grant that the outcome is about has a limit above 1, so that the key may have
	// other holders.
	Shared   bool
	Slot     uint32        // Granted
	Token    uint64        // Granted: the new token; Held: the holder's; Restored: the grant count
	Deadline time.Duration // Granted, Kept, Held, Delayed, Paused
}

// executeAll executes the operations of an entry in order.
func (t *Table) executeAll(ops []Op) []Outcome {
	outcomes := make([]Outcome, len(ops))
	for i := range ops {
		op := &ops[i]
		t.endings.beginOp(op)

		if op.Extended() {
			t.state.markExtended()
			// Consecutive grants for a key are the head of its queue, so none may pass a rejected one. A grant
			// that is not extended needs no check: it is exclusive, so the same holders reject it.
			followsRejected := i > 0 && outcomes[i-1].Code == Held && ops[i-1].Key == op.Key
			if op.Kind == KindGrant && followsRejected {
				outcomes[i] = outcomes[i-1]
				continue
			}
		}
		outcomes[i] = t.execute(op)
		if i > 0 && ops[i-1].isAuditNote() {
			t.observeJob(&ops[i-1], op, outcomes[i])
		}
	}

	t.endings.reset()
	return outcomes
}

// execute executes one operation other than a takeover.
func (t *Table) execute(op *Op) Outcome {
	switch op.Kind {
	case KindTick:
		return Outcome{Code: Ticked}
	case KindPause:
		return t.pause(op.Delay)
	case KindStage:
		return t.stage(op)
	case KindGrant:
		return t.grant(op)
	}

	// The other operations name their grant by its token, so that a late one cannot affect the key's next holder.
	at, old := t.findToken(op.Key, op.Token)
	active := at.occupied() && old.deadline > t.state.clock
	// After a delayed release only a break can end the grant early. A retried release must not end the delay.
	alreadyReleased := old.lease.released() && op.Kind != KindBreak

	switch {
	case op.Kind == KindExpire && (!at.occupied() || active):
		// The grant may have been released or renewed since the leader proposed its expiry.
		return Outcome{Code: NotExpired}
	case op.Kind == KindExpire:
		t.endings.expired(&old)
		t.remove(at, &old)
		return Outcome{Code: Expired, Shared: old.shared()}
	case !active, alreadyReleased:
		return Outcome{Code: NotHeld}
	case !old.belongsTo(op.Identity):
		return Outcome{Code: Forbidden}
	case op.Kind == KindKeep:
		return t.restartLease(at, old, op.Lease, Kept)
	case op.Kind == KindRelease && op.Delay > 0:
		t.endings.released(&old, op, Delayed)
		return t.restartLease(at, old, op.Delay, Delayed)
	default: // a break, or a release without a delay
		t.endings.released(&old, op, Released)
		t.remove(at, &old)
		return Outcome{Code: Released, Shared: old.shared()}
	}
}

// grant applies the grant rule. It replaces an exclusive grant whose lease has expired. An expired shared
// grant counts until an expiry removes it, so that the cost of a grant does not depend on their number.
func (t *Table) grant(op *Op) Outcome {
	s := &t.state

	var slot uint16
	at, old := t.findOldest(op.Key)
	switch {
	case at.occupied() && old.shared():
		if !t.admits(&old, op.limit()) {
			return Outcome{Code: Held, Shared: true, Token: old.token, Deadline: old.deadline}
		}
		slot = t.freeSlot(op.Key)
		at, _ = t.find(op.Key, slot)
	case at.occupied() && old.deadline > s.clock:
		return Outcome{Code: Held, Token: old.token, Deadline: old.deadline}
	}
	if at.occupied() { // by an expired exclusive grant, which insert replaces
		t.endings.expired(&old)
	}

	s.lastToken++
	t.hasGranted = true
	g := t.newRecord(op, s.lastToken, slot)
	g.deadline = s.clock + op.Lease
	t.insert(at, &g)
	if op.Value != "" && t.onValue != nil {
		t.onValue(g.grant())
	}
	return Outcome{Code: Granted, Shared: g.shared(), Slot: uint32(slot), Token: g.token, Deadline: g.deadline}
}

// restartLease makes g expire after lease from now. code is Kept for a renewal and Delayed for a delayed
// release.
func (t *Table) restartLease(at position, g grantRecord, lease time.Duration, code OutcomeCode) Outcome {
	released := code == Delayed
	oldFingerprint := g.fingerprint()
	g.lease = newLease(lease, released)
	g.deadline = t.state.clock + lease
	t.put(at, &g)

	// Watchers must see a delayed release, so it changes Holders.Version. A renewal does not.
	if released && t.groups.m[g.key] != nil {
		t.groups.m[g.key].checksum += g.fingerprint() - oldFingerprint
	}
	return Outcome{Code: code, Shared: g.shared(), Token: g.token, Deadline: g.deadline}
}
