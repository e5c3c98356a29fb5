package frontend

import (
	"strings"
	"time"

	"github.com/holdfast-lock/holdfast/fsm"
	"github.com/holdfast-lock/holdfast/internal/relay"
)

// A keep (renewal) sets the lease that it names, even if that is shorter than the time remaining. But a
// client that has not received the reply still relies on the old deadline. The sequencer therefore sets
// the lease when it proposes the keep, using only the table and the keeps already in the log.

// pendingRenewal is the deadline that an in-flight keep will give its grant.
type pendingRenewal struct {
	deadline time.Duration // cluster time
	lease    time.Duration
	entry    uint64 // entry.number
}

// setRenewalLease sets the lease of a keep in the entry being proposed: the requested length, or more if
// the grant would otherwise expire earlier than without the keep. Only a shortening is exempt, if its client has seen
// the latest lease.
func (q *sequencer) setRenewalLease(op *fsm.Op, r *record, entry uint64) {
	// A token that has not been granted yet was guessed. It must not match a grant in flight, whose deadline is unknown.
	// Entries are applied concurrently, so check this before the lookup.
	if op.Token > q.table.LastToken() {
		op.Token = voidToken
		return
	}
	g, ok := q.table.LookupToken(op.Key, op.Token)
	if !ok || g.Released || !g.BelongsTo(op.Identity) {
		return // the keep will have no effect
	}

	// A shortening must not cut a renewal that its client has not seen. A shared grant has no version to prove that.
	pending, renewing := q.renewals[op.Token]
	if r.shortens && (renewing || r.leaseVersion != leaseVersion(&g) || g.Limit > 1) {
		op.Token = voidToken
		return
	}

	remaining := max(g.Deadline, pending.deadline) - q.clock.cluster
	if remaining > op.Lease && !r.shortens {
		// Rounding up to seconds with every keep can hold a lease at its length for as long as the keeps continue.
		// It is therefore done only for a grant with a plain lease, whose keep must not become an extended operation
		// by the rounding.
		unit := time.Second
		if (&fsm.Op{Kind: fsm.KindKeep, Lease: g.Lease}).Extended() || adoptable(&g) {
			unit = time.Millisecond
		}
		roundedUp := (remaining + unit - 1).Truncate(unit)
		// The table may already hold a later leader's entries. The bound keeps that from turning the keep
		// into an extended operation.
		op.Lease = min(roundedUp, max(q.table.LongestLease(), pending.lease))
	}

	if adoptable(&g) {
		op.Lease = renewedLease(op.Lease)
	}
	q.renewals[op.Token] = pendingRenewal{q.clock.cluster + op.Lease, op.Lease, entry}
}

// renewsEarlierLease reports whether op is a keep that asks for no more than its grant already had. Such a keep is
// exempt from --max-lease and the quota, so that lowering them costs no holder its lock.
func (q *sequencer) renewsEarlierLease(op *fsm.Op) bool {
	if op.Kind != fsm.KindKeep || op.Token > q.table.LastToken() { // see setRenewalLease
		return false
	}

	g, ok := q.table.LookupToken(op.Key, op.Token)
	switch {
	case !ok || g.Released:
		// The keep has no effect. The holder stops if it is answered Not held, but would work on after a refusal.
		return op.Lease <= q.table.LongestLease()
	case adoptable(&g):
		return min(op.Lease, renewedLease(op.Lease)) <= g.Lease // a renewal of 24 hours has lost a millisecond
	}
	return op.Lease <= g.Lease
}

// leaseVersion identifies the current lease of an exclusive grant. A renewal that leaves it unchanged has the same
// deadline and, but for a coincidence of nanoseconds, the same start.
func leaseVersion(g *fsm.Grant) uint64 {
	if g.Limit > 1 { // a shared grant has no version, which keeps the pages of keys with many holders small
		return 0
	}
	const multiplier = 0x9e3779b97f4a7c15 // Fibonacci hashing
	hash := uint64(g.Deadline)*multiplier + uint64(g.Lease)
	return hash | 1 // never 0, which means no version
}

// forgetRenewals drops the pending renewals of a resolved entry; the table is now authoritative for
// them. If the entry was rejected while earlier ones are in flight, nothing is proposed until those are
// resolved too (termState.firstRejected).
func (q *sequencer) forgetRenewals(e *entry) {
	for i := range e.recs {
		if r := &e.recs[i]; r.kind == fsm.KindKeep && q.renewals[r.token].entry == e.number {
			delete(q.renewals, r.token)
		}
	}
}

// A gateway's caller knows its lock by the value, not by the token. If it sends a command again, it can adopt a grant
// whose reply was lost, and that grant must no longer be released as an orphan. A gateway renews a grant before it
// confirms it, so the leader needs one replicated bit: whether the grant was ever renewed.
//
// That bit is the parity of the lease in milliseconds. A gateway acquires with an even lease, and every renewal gets an
// odd one. It thus survives leader changes and snapshots without a field of its own.

// renewedBit is set in the lease, in milliseconds, of an adoptable grant that has been renewed.
const renewedBit = 1

// hasRenewedBit reports whether the lease of an adoptable grant comes from a renewal.
func hasRenewedBit(lease time.Duration) bool { return lease.Milliseconds()&renewedBit != 0 }

// adoptable reports whether a gateway made g, so that a caller can claim it by its value.
func adoptable(g *fsm.Grant) bool {
	return g.Limit == 1 && strings.HasPrefix(g.Value, relay.ValuePrefix)
}

// neverRenewed reports whether g is adoptable and still has the lease of its acquire.
func neverRenewed(g *fsm.Grant) bool {
	return adoptable(g) && !g.Released && !hasRenewedBit(g.Lease)
}

// renewedLease sets the renewedBit, which rounds a lease up to an odd number of milliseconds. The longest, of 24 hours,
// loses one instead.
func renewedLease(lease time.Duration) time.Duration {
	return min(time.Duration(lease.Milliseconds()|renewedBit)*time.Millisecond, fsm.MaxExtendedLease-time.Millisecond)
}

// voidReleaseIfAdopted voids the release of an orphan, in the entry being proposed, if a renewal of it is ahead in
// the log.
func (q *sequencer) voidReleaseIfAdopted(op *fsm.Op) {
	g, ok := q.table.LookupToken(op.Key, op.Token)
	_, renewing := q.renewals[op.Token]
	adopted := ok && adoptable(&g) && (renewing || !neverRenewed(&g))
	if adopted {
		op.Token = voidToken
	}
}
