package fsm

import (
	"fmt"
	"strings"
	"sync"
	"time"
)

// Grant is a copy of a held key's state at the time it was read.
type Grant struct {
	Key         string
	Token       uint64 // identifies this grant and is its fencing token; never 0
	Owner       uint64 // correlation number of the acquire request
	Lease       time.Duration
	Deadline    time.Duration // on the cluster clock
	Label, Addr string        // describe the holder, for operators
	Identity    string        // the only identity that may renew or release; if empty, the token suffices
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
	lease    uint8 // seconds
}

func (g *grantRecord) grant() Grant {
	return Grant{Key: g.key, Token: g.token, Owner: g.owner, Lease: g.leaseDuration(), Deadline: g.deadline,
		Label: g.holder.label, Addr: g.holder.addr, Identity: g.holder.identity}
}

func (g *grantRecord) leaseDuration() time.Duration { return time.Duration(g.lease) * time.Second }

// belongsTo is Grant.BelongsTo for a grantRecord.
func (g *grantRecord) belongsTo(identity string) bool {
	return (&Grant{Identity: g.holder.identity}).BelongsTo(identity)
}

// OutcomeCode is the effect of one operation.
type OutcomeCode uint8

// The outcomes.
const (
	Granted    OutcomeCode = iota + 1
	Held                   // grant rejected: Token and Deadline are the current holder's
	Released               // the grant with this token was released
	NotHeld                // release or renewal of a token that is not the key's active grant
	Kept                   // the lease was renewed
	Expired                // the lease had expired and the grant was removed
	NotExpired             // the token does not match, or the lease has not expired
	Ticked
	TookOver
	Forbidden // release or renewal of a grant that belongs to another identity
	Staged
	Restored // a takeover that committed staged grants
)

// Outcome is the result of one operation.
type Outcome struct {
	Code     OutcomeCode
	Token    uint64        // Granted: the new token; Held: the holder's; Restored: the grant count
	Deadline time.Duration // Granted, Kept, Held
}

// Result is the result of one entry.
type Result struct {
	Index    uint64
	Clock    time.Duration // the cluster clock after the entry
	Stale    bool          // the entry belongs to another epoch and was not executed
	Outcomes []Outcome     // one per operation, unless Stale or Err
	Err      error         // this or an earlier entry could not be decoded; the node must stop
}

// MaxTokenFloor is the highest token floor that a Takeover can set. Higher floors are ignored, so that
// a leader with a broken wall clock cannot exhaust the tokens that a JSON number represents exactly.
const MaxTokenFloor = 1<<53 - 1<<40

// Table is the replicated lock table. Apply and Restore must be called from a single goroutine. All
// other methods are safe for concurrent use.
type Table struct {
	hash  func(key string) uint32
	entry Entry // decode buffer, owned by the goroutine that calls Apply

	mu           sync.RWMutex
	decodeErr    error // first decode error; no later entry is applied
	state        state
	heap         deadlineHeap
	interned     map[holder]*holder // see intern
	lastInterned *holder            // most recent result of intern

	staged     []grantRecord // awaiting the next Takeover; never part of a snapshot
	hasGranted bool          // this cluster has granted a lock, or may have
}

// state is the part of a Table that a snapshot captures.
type state struct {
	shards       []*shard
	gen          uint64
	grants       int
	withIdentity int // number of grants that have an identity
	clock        time.Duration
	epoch        uint64
	applied      uint64
	lastToken    uint64
	leader       Takeover
	clusterID    [16]byte
}

// NewTable returns an empty table with a zero clock, no leader and no cluster ID. hash assigns keys to
// shards and may differ between replicas. Use package seeded if clients choose the keys.
func NewTable(hash func(key string) uint32) *Table {
	return &Table{hash: hash, state: state{shards: make([]*shard, shardCount)}, interned: make(map[holder]*holder)}
}

// slot is where a key's grant is stored, or would be. It is valid until the table changes.
type slot struct {
	hash  uint32
	index int // row in the shard, or -1 if the key has no grant
}

func (p slot) occupied() bool { return p.index >= 0 }

// find returns the slot of key and, if the slot is occupied, its grant.
func (t *Table) find(key string) (slot, grantRecord) {
	hash := t.hash(key)
	sh := t.state.shards[shardOf(hash)]
	p := slot{hash, sh.index(hash, key)}
	if !p.occupied() {
		return p, grantRecord{}
	}
	g := sh.at(p.index)
	g.key = key
	return p, g
}

// Apply executes one encoded entry. An entry from an epoch other than the current one only advances
// the applied index and sets Result.Stale. An entry that cannot be decoded changes nothing and sets
// Result.Err, as does every later call, so an entry is never skipped.
//
// entry must not be modified during the call. Apply does not retain it.
func (t *Table) Apply(index uint64, entry []byte) Result {
	e := &t.entry
	err := e.decode(entry)
	defer e.reset()
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.decodeErr == nil && err != nil {
		t.decodeErr = fmt.Errorf("log entry %d: %w", index, err)
	}
	if t.decodeErr != nil {
		return Result{Index: index, Err: t.decodeErr}
	}
	t.state.applied = index
	takeover := len(e.Ops) == 1 && e.Ops[0].Kind == KindTakeover
	if !takeover && (e.Epoch != t.state.epoch || e.Epoch == 0) { // 0: no Takeover yet
		return Result{Index: index, Clock: t.state.clock, Stale: true}
	}
	if takeover {
		out := t.takeOver(index, e.Ops[0].Takeover)
		return Result{Index: index, Clock: t.state.clock, Outcomes: []Outcome{out}}
	}
	t.state.clock = max(t.state.clock, e.Stamp)
	res := Result{Index: index, Clock: t.state.clock, Outcomes: make([]Outcome, len(e.Ops))}
	for i := range e.Ops {
		res.Outcomes[i] = t.execute(&e.Ops[i])
	}
	return res
}

// takeOver starts a new epoch. It does not advance the clock: the new leader measures time from the
// clock value in this entry's Result.
func (t *Table) takeOver(index uint64, to *Takeover) Outcome {
	s := &t.state
	unused := to.Unused != 0 && to.Unused == s.lastToken
	s.epoch = index
	if to.TokenFloor <= MaxTokenFloor {
		s.lastToken = max(s.lastToken, to.TokenFloor)
	}
	if s.clusterID == ([16]byte{}) {
		s.clusterID = to.ClusterID
	}
	s.leader = Takeover{ // Staged and Unused describe this entry, not the leader
		NodeID: strings.Clone(to.NodeID), ClientAddr: strings.Clone(to.ClientAddr), AdminAddr: strings.Clone(to.AdminAddr),
		TokenFloor: to.TokenFloor, ClusterID: to.ClusterID,
	}
	staged := t.staged
	t.staged = nil
	if to.Staged > 0 && to.Staged == uint64(len(staged)) {
		return t.commitStaged(staged, unused)
	}
	return Outcome{Code: TookOver}
}

func (t *Table) execute(op *Op) Outcome {
	s := &t.state
	switch op.Kind {
	case KindTick:
		return Outcome{Code: Ticked}
	case KindStage:
		return t.stage(op)
	}
	at, old := t.find(op.Key)
	active := at.occupied() && old.deadline > s.clock
	switch op.Kind {
	case KindGrant:
		if active {
			return Outcome{Code: Held, Token: old.token, Deadline: old.deadline}
		}
		s.lastToken++
		t.hasGranted = true
		g := &grantRecord{key: op.Key, token: s.lastToken, owner: op.Owner, lease: seconds(op.Lease),
			deadline: s.clock + op.Lease, holder: t.intern(holder{op.Label, op.Addr, op.Identity})}
		t.put(at, g)
		return Outcome{Code: Granted, Token: g.token, Deadline: g.deadline}
	case KindKeep:
		if !active || old.token != op.Token {
			return Outcome{Code: NotHeld}
		}
		if !old.belongsTo(op.Identity) {
			return Outcome{Code: Forbidden}
		}
		g := old
		g.lease, g.deadline = seconds(op.Lease), s.clock+op.Lease
		t.put(at, &g)
		return Outcome{Code: Kept, Token: g.token, Deadline: g.deadline}
	case KindRelease:
		if !active || old.token != op.Token {
			return Outcome{Code: NotHeld}
		}
		if !old.belongsTo(op.Identity) {
			return Outcome{Code: Forbidden}
		}
		t.remove(at)
		return Outcome{Code: Released}
	case KindExpire:
		if !at.occupied() || active || old.token != op.Token {
			return Outcome{Code: NotExpired}
		}
		t.remove(at)
		return Outcome{Code: Expired}
	}
	panic("fsm: unhandled operation kind passed validation")
}

// seconds converts a lease, always 1 to 255 whole seconds, to its stored form.
func seconds(lease time.Duration) uint8 { return uint8(lease / time.Second) }

// mutableShard returns shard i for writing. It creates the shard if needed, and copies it if a Frozen
// view may share it.
func (t *Table) mutableShard(i uint32) *shard {
	sh := t.state.shards[i]
	if sh != nil && sh.gen == t.state.gen {
		return sh
	}
	writable := &shard{deadline: noDeadline}
	if sh != nil && len(sh.rows) > 0 {
		*writable = *sh
		writable.copyColumns()
		t.heap.set(int(sh.pos), writable)
	} else {
		writable.text = new(strings.Builder)
	}
	writable.gen = t.state.gen
	t.state.shards[i] = writable
	return writable
}

// put stores g at the given slot, replacing the key's previous grant, if any.
func (t *Table) put(at slot, g *grantRecord) {
	sh := t.mutableShard(shardOf(at.hash))
	oldDeadline := sh.deadline
	if at.occupied() {
		t.state.count(sh.holders[at.index], -1)
	} else {
		at.index = sh.add(at.hash, g.key)
	}
	t.state.count(g.holder, +1)
	sh.set(at.index, g)
	t.heap.update(sh, oldDeadline)
}

func (t *Table) remove(at slot) {
	sh := t.mutableShard(shardOf(at.hash))
	oldDeadline := sh.deadline
	t.state.count(sh.holders[at.index], -1)
	sh.remove(at.index)
	t.heap.update(sh, oldDeadline)
}

func (s *state) count(h *holder, delta int) {
	s.grants += delta
	if h.identity != "" {
		s.withIdentity += delta
	}
}

// intern returns the shared copy of h. The map is cleared when it grows large, because it would
// otherwise retain departed clients forever.
func (t *Table) intern(h holder) *holder {
	if t.lastInterned != nil && *t.lastInterned == h {
		return t.lastInterned
	}
	if have, ok := t.interned[h]; ok {
		t.lastInterned = have
		return have
	}
	if len(t.interned) >= 1<<16 {
		clear(t.interned)
	}
	// Clone the strings, which alias the entry, so that the table does not keep the entry in memory.
	fresh := &holder{strings.Clone(h.label), strings.Clone(h.addr), strings.Clone(h.identity)}
	t.interned[*fresh], t.lastInterned = fresh, fresh
	return fresh
}

// reset clears the operations. It keeps their capacity for the next entry unless it is large.
func (e *Entry) reset() {
	if cap(e.Ops) > 4096 {
		e.Ops = nil
	}
	clear(e.Ops)
}
