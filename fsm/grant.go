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

// grantRecord is the form in which a grant is passed to and from a shard.
type grantRecord struct {
	key      string
	token    uint64
	owner    uint64
	deadline time.Duration
	holder   *holder
	slot     uint16
}

// holder describes the client that holds a grant and the terms that it asked for. Holders are immutable,
// interned and shared between grants.
type holder struct {
	label, addr, identity, value string

	lease    time.Duration
	limit    uint32
	released bool
}

// holderOf returns the holder that a grant or stage operation describes.
func holderOf(op *Op) holder {
	return holder{label: op.Label, addr: op.Addr, identity: op.Identity, value: op.Value,
		lease: op.Lease, limit: op.limit(), released: op.Kind == KindStage && op.Released}
}

func (g *grantRecord) grant() Grant {
	h := g.holder
	return Grant{Key: g.key, Token: g.token, Owner: g.owner, Lease: h.lease, Deadline: g.deadline,
		Label: h.label, Addr: h.addr, Identity: h.identity,
		Limit: h.limit, Slot: uint32(g.slot), Value: h.value, Released: h.released}
}

// shared reports whether the grant tolerates other holders, and so belongs to a group.
func (g *grantRecord) shared() bool { return g.holder.limit > 1 }

// belongsTo is Grant.BelongsTo for a grantRecord.
func (g *grantRecord) belongsTo(identity string) bool {
	return (&Grant{Identity: g.holder.identity}).BelongsTo(identity)
}

// fingerprint is the grant's contribution to Holders.Version. A renewal does not change it.
func (g *grantRecord) fingerprint() uint64 {
	if g.holder.released {
		return mix(^g.token)
	}
	return mix(g.token)
}
