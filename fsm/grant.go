package fsm

import "time"

// Grant is a copy of one holder's state at the time it was read.
type Grant struct {
	Key         string
	Token       uint64 // identifies this grant and is its fencing token; never 0
	Owner       uint64 // correlation number of the acquire request
	Lease       time.Duration
	Deadline    time.Duration // on the cluster clock
	Label, Addr string        // describe the holder, for operators
	Identity    string        // the only identity that may renew or release; if empty, the token suffices

	Limit uint32 // the most holders that this one tolerates: 1 (exclusive) to MaxLimit, or Unlimited
	Slot  uint32 // unique among the key's holders
	Value string
	// Released is set after a delayed release. The token no longer works, Lease is the delay, and the grant
	// keeps its slot until Deadline.
	Released bool
}

// BelongsTo reports whether identity may renew or release the grant, given its token. A grant without
// an identity accepts any caller. An empty identity is always accepted, because it comes from the
// leader itself or from a cluster without authentication.
func (g *Grant) BelongsTo(identity string) bool {
	return g.Identity == "" || identity == "" || g.Identity == identity
}

// noToken is the token of no grant, because the counter is incremented before each use. A release or renewal that
// carries it matches nothing, which is how a leader voids one.
const noToken = 0

// grantRecord is the form in which a grant is passed to and from a shard.
type grantRecord struct {
	key      string
	token    uint64
	owner    uint64
	deadline time.Duration
	holder   *holder
	lease    lease
	slot     uint16
}

// lease is a grant's lease in milliseconds. With releasedBit set, it is the delay of its release.
//
// A lease must never be rounded: package frontend records in its parity whether a gateway's grant was ever renewed.
type lease uint32

const releasedBit lease = 1 << 31

func newLease(d time.Duration, released bool) lease {
	if released {
		return lease(d/time.Millisecond) | releasedBit
	}
	return lease(d / time.Millisecond)
}

func (l lease) duration() time.Duration { return time.Duration(l&^releasedBit) * time.Millisecond }
func (l lease) released() bool          { return l&releasedBit != 0 }

// holder is the part of a grant that is usually the same for many and never changes: the client, the value
// and the limit. Holders are interned and shared between grants.
type holder struct {
	text  string // limit and ends (holderHeader bytes), then label, address, identity and value
	limit uint32
	ends  [3]uint16 // the offsets in text at which the label, the address and the identity end

	// Frozen views do not read these two fields.
	idle   bool  // it is listed in memory.idle
	grants int32 // how many grants in the table refer to it
}

// holderHeader is the size of the limit and the ends at the start of holder.text. With them, text alone identifies
// a holder, and serves as its key in memory.holders.
const holderHeader = 4 + 3*2

func (h *holder) label() string    { return h.text[holderHeader:h.ends[0]] }
func (h *holder) addr() string     { return h.text[h.ends[0]:h.ends[1]] }
func (h *holder) identity() string { return h.text[h.ends[1]:h.ends[2]] }
func (h *holder) value() string    { return h.text[h.ends[2]:] }

// newRecord returns the grant that a grant or stage operation describes, without its deadline.
func (t *Table) newRecord(op *Op, token uint64, slot uint16) grantRecord {
	released := op.Kind == KindStage && op.Released
	return grantRecord{key: op.Key, token: token, owner: op.Owner, slot: slot,
		lease: newLease(op.Lease, released), holder: t.memory.intern(op)}
}

func (g *grantRecord) grant() Grant {
	h := g.holder
	return Grant{Key: g.key, Token: g.token, Owner: g.owner, Lease: g.lease.duration(), Deadline: g.deadline,
		Label: h.label(), Addr: h.addr(), Identity: h.identity(),
		Limit: h.limit, Slot: uint32(g.slot), Value: h.value(), Released: g.lease.released()}
}

// shared reports whether the grant tolerates other holders.
func (g *grantRecord) shared() bool { return g.holder.limit > 1 }

// belongsTo is Grant.BelongsTo for a grantRecord.
func (g *grantRecord) belongsTo(identity string) bool {
	return (&Grant{Identity: g.holder.identity()}).BelongsTo(identity)
}

// fingerprint is the grant's contribution to Holders.Version. A delayed release changes it, and a renewal does not.
func (g *grantRecord) fingerprint() uint64 {
	if g.lease.released() {
		return mix(^g.token)
	}
	return mix(g.token)
}
