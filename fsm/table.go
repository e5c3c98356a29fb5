// Package fsm is the replicated state: who holds which key, until when on the
// cluster clock, and the token counter. It is deterministic and does no I/O;
// adapter.go fits it to Raft. DESIGN.md has the rules and invariants.
package fsm

import (
	"fmt"
	"strings"
	"sync"
	"time"
)

// Grant is one held key, as it was when it was read from the table.
type Grant struct {
	Key         string
	Token       uint64 // exact authority and fencing token; never 0
	Owner       uint64 // the correlation number of the acquire that got it
	Lease       time.Duration
	Deadline    time.Duration // on the cluster clock
	Label, Addr string        // of the holder, for operators
	Identity    string        // who alone may keep and release it; empty: whoever has the token
}

// BelongsTo reports whether this identity may keep and release the grant with its
// token. A grant made without an identity belongs to everybody, and who asks
// without one is the leader itself or a cluster that knows no identities.
func (g *Grant) BelongsTo(identity string) bool {
	return g.Identity == "" || identity == "" || g.Identity == identity
}

// held is a grant on its way into a shard or out of one.
type held struct {
	key      string
	token    uint64
	owner    uint64
	deadline time.Duration
	holder   *holder
	lease    uint8 // seconds
}

func (g *held) grant() Grant {
	return Grant{Key: g.key, Token: g.token, Owner: g.owner, Lease: g.span(), Deadline: g.deadline,
		Label: g.holder.label, Addr: g.holder.addr, Identity: g.holder.identity}
}

func (g *held) span() time.Duration { return time.Duration(g.lease) * time.Second }

// belongsTo is Grant's.
func (g *held) belongsTo(identity string) bool {
	return (&Grant{Identity: g.holder.identity}).BelongsTo(identity)
}

// OutcomeCode says what one operation did.
type OutcomeCode uint8

// The outcomes.
const (
	Granted    OutcomeCode = iota + 1
	Held                   // a grant was refused: Token and Deadline are the holder's
	Released               // exactly this grant ended
	NotHeld                // a release or keep of a token that is not the key's active grant
	Kept                   // the lease began anew
	Expired                // the lease had run out; the grant ended
	NotExpired             // not this grant any more, or its lease goes on
	Ticked
	TookOver
	Forbidden // a release or keep of a grant that belongs to another identity
	Staged
	Restored // a takeover that put staged grants in the table
)

// Outcome is the result of one operation.
type Outcome struct {
	Code     OutcomeCode
	Token    uint64        // Granted: the new token; Held: the holder's; Restored: how many grants
	Deadline time.Duration // Granted, Kept, Held
}

// Result is the result of one entry.
type Result struct {
	Index    uint64
	Clock    time.Duration // the cluster clock after the entry
	Stale    bool          // of another epoch: nothing was executed
	Outcomes []Outcome     // one per operation, unless Stale or Err
	Err      error         // not understood: the node must stop
}

// MaxTokenFloor keeps a leader with an absurd wall clock from using up the
// tokens that are exact in a JSON number.
const MaxTokenFloor = 1<<53 - 1<<40

// Table is the replicated state. Apply and Restore are called from one
// goroutine; every other method is safe from any.
type Table struct {
	hash  func(key string) uint32
	entry Entry // the one being applied; of the goroutine that calls Apply

	mu     sync.RWMutex
	stuck  error // an entry was not understood: nothing after it is applied
	state  state
	heap   deadlineHeap
	known  map[holder]*holder // to be shared
	latest *holder            // the last one that was

	staged []held // for the next Takeover; never in a snapshot
	given  bool   // this cluster has granted something, or may have
}

// state is what a snapshot holds.
type state struct {
	shards    []*shard
	gen       uint64
	grants    int
	owned     int // of them with an identity
	clock     time.Duration
	epoch     uint64
	applied   uint64
	lastToken uint64
	leader    Takeover
	clusterID [16]byte
}

// NewTable returns an empty table: clock zero, no leader, no cluster id. Its keys are spread by
// this hash; replicas may have different ones. See package seeded for keys that clients choose.
func NewTable(hash func(key string) uint32) *Table {
	return &Table{hash: hash, state: state{shards: make([]*shard, shardCount)}, known: make(map[holder]*holder)}
}

// place is where a key's grant is, or would be. It is good until the table changes.
type place struct {
	hash  uint32
	index int // in the shard; -1 = the key has no grant
}

func (p place) taken() bool { return p.index >= 0 }

// find returns the place of a key, and its grant if that is taken.
func (t *Table) find(key string) (place, held) {
	hash := t.hash(key)
	sh := t.state.shards[shardOf(hash)]
	p := place{hash, sh.index(hash, key)}
	if !p.taken() {
		return p, held{}
	}
	g := sh.at(p.index)
	g.key = key
	return p, g
}

// Apply executes one encoded entry. An entry of another epoch than the current
// one changes nothing (Result.Stale). One that cannot be understood changes
// nothing either and sets Result.Err, for itself and for all that come after
// it: an entry is never skipped. entry must not change during the call, and is not kept.
func (t *Table) Apply(index uint64, entry []byte) Result {
	e := &t.entry
	err := e.decode(entry)
	defer e.forget()
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.stuck == nil && err != nil {
		t.stuck = fmt.Errorf("log entry %d: %w", index, err)
	}
	if t.stuck != nil {
		return Result{Index: index, Err: t.stuck}
	}
	t.state.applied = index
	takeover := len(e.Ops) == 1 && e.Ops[0].Kind == KindTakeover
	if !takeover && (e.Epoch != t.state.epoch || e.Epoch == 0) { // 0: nobody has led yet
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

// takeOver begins an epoch. The clock does not move: the new leader counts on
// from what this Apply returns.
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
	s.leader = Takeover{ // the rest is of this entry alone, not of the leader
		NodeID: strings.Clone(to.NodeID), ClientAddr: strings.Clone(to.ClientAddr), AdminAddr: strings.Clone(to.AdminAddr),
		TokenFloor: to.TokenFloor, ClusterID: to.ClusterID,
	}
	staged := t.staged
	t.staged = nil
	if to.Staged > 0 && to.Staged == uint64(len(staged)) {
		return t.bring(staged, unused)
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
	active := at.taken() && old.deadline > s.clock
	switch op.Kind {
	case KindGrant:
		if active {
			return Outcome{Code: Held, Token: old.token, Deadline: old.deadline}
		}
		s.lastToken++
		t.given = true
		g := &held{key: op.Key, token: s.lastToken, owner: op.Owner, lease: seconds(op.Lease),
			deadline: s.clock + op.Lease, holder: t.share(holder{op.Label, op.Addr, op.Identity})}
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
		if !at.taken() || active || old.token != op.Token {
			return Outcome{Code: NotExpired}
		}
		t.remove(at)
		return Outcome{Code: Expired}
	}
	panic("fsm: an operation passed validation and has no meaning")
}

// seconds is a lease as held has it. Every lease is of 1 to 255 whole seconds.
func seconds(lease time.Duration) uint8 { return uint8(lease / time.Second) }

// own returns the shard for changing it.
func (t *Table) own(i uint32) *shard {
	sh := t.state.shards[i]
	if sh != nil && sh.gen == t.state.gen {
		return sh
	}
	mine := &shard{deadline: never}
	if sh != nil && len(sh.rows) > 0 {
		*mine = *sh
		mine.copyColumns()
		t.heap.set(int(sh.pos), mine)
	} else {
		mine.text = new(strings.Builder)
	}
	mine.gen = t.state.gen
	t.state.shards[i] = mine
	return mine
}

// put puts in a grant, instead of the key's old one if there is one.
func (t *Table) put(at place, g *held) {
	sh := t.own(shardOf(at.hash))
	was := sh.deadline
	if at.taken() {
		t.state.count(sh.holders[at.index], -1)
	} else {
		at.index = sh.add(at.hash, g.key)
	}
	t.state.count(g.holder, +1)
	sh.set(at.index, g)
	t.heap.update(sh, was)
}

func (t *Table) remove(at place) {
	sh := t.own(shardOf(at.hash))
	was := sh.deadline
	t.state.count(sh.holders[at.index], -1)
	sh.remove(at.index)
	t.heap.update(sh, was)
}

func (s *state) count(of *holder, grants int) {
	s.grants += grants
	if of.identity != "" {
		s.owned += grants
	}
}

// share returns the one copy of a holder. The map is dropped when it grows large,
// because clients long gone would stay in it for ever.
func (t *Table) share(h holder) *holder {
	if t.latest != nil && *t.latest == h {
		return t.latest
	}
	if have, ok := t.known[h]; ok {
		t.latest = have
		return have
	}
	if len(t.known) >= 1<<16 {
		clear(t.known)
	}
	// Copies: what is in the table must not keep a whole entry in memory.
	fresh := &holder{strings.Clone(h.label), strings.Clone(h.addr), strings.Clone(h.identity)}
	t.known[*fresh], t.latest = fresh, fresh
	return fresh
}

// forget empties the entry and keeps its room for the next, unless it is large.
func (e *Entry) forget() {
	if cap(e.Ops) > 4096 {
		e.Ops = nil
	}
	clear(e.Ops)
}
