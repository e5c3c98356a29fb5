package fsm

import (
	"fmt"
	"strings"
	"sync"
	"time"
)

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

	endings endings
	onValue func(Grant)    // may be nil
	onJob   func(JobEvent) // may be nil

	mu        sync.RWMutex
	decodeErr error // first decode error; no later entry is applied
	state     state
	heap      deadlineHeap
	groups    shrinkingMap[*group] // by key
	memory    memory

	staged     []grantRecord // awaiting the next Takeover; never part of a snapshot
	hasGranted bool          // this cluster has granted a lock, or may have
}

// state is the part of a Table that a snapshot captures.
type state struct {
	shards       []*shard
	gen          uint64 // incremented by Freeze; a shard of an older generation may be shared with a view
	grants       int
	withIdentity int // number of grants that have an identity
	valueBytes   int // total length of the grants' values
	// longestLease is 0 until the first extended operation. From then on it is the longest lease or release
	// delay so far, and at least MaxLease.
	longestLease time.Duration
	clock        time.Duration
	pauseEnd     time.Duration // after clock, or 0 if there is no pause
	epoch        uint64
	applied      uint64 // log index
	lastToken    uint64
	leader       Takeover
	clusterID    [16]byte
}

// NewTable returns an empty table with a zero clock, no leader and no cluster ID. hash assigns keys to
// shards and may differ between replicas. Use package seeded if clients choose the keys.
func NewTable(hash func(key string) uint32) *Table {
	return &Table{
		hash:   hash,
		state:  state{shards: make([]*shard, shardCount)},
		memory: memory{usage: make(map[string]Usage)},
	}
}

// position is where a grant is stored, or would be. It is valid until the table changes.
type position struct {
	hash  uint32
	index int // row in the shard, or -1 if there is no such grant
}

func (p position) occupied() bool { return p.index >= 0 }

// slotStride spreads the holders of one key over the shards. It is odd, so no two slots of a key have the
// same hash.
const slotStride = 0x9e3779b1

// find returns the position of the given slot of key and, if it is occupied, its grant.
func (t *Table) find(key string, slot uint16) (position, grantRecord) {
	hash := t.hash(key) + uint32(slot)*slotStride
	sh := t.state.shards[shardOf(hash)]
	p := position{hash, sh.index(hash, key)}
	if !p.occupied() {
		return p, grantRecord{}
	}

	g := sh.at(p.index)
	g.key = key // the shard's copy would keep all of its keys in memory
	return p, g
}

// findToken is find for the grant of key that has this token.
func (t *Table) findToken(key string, token uint64) (position, grantRecord) {
	var slot uint16
	if grp := t.groups.m[key]; grp != nil {
		slot, _ = grp.slotOf(token) // an unknown token yields slot 0, and fails the comparison below
	}
	at, g := t.find(key, slot)
	if g.token != token {
		return position{index: -1}, grantRecord{}
	}
	return at, g
}

// findOldest is find for the grant of key that has the lowest token.
func (t *Table) findOldest(key string) (position, grantRecord) {
	if grp := t.groups.m[key]; grp != nil {
		return t.find(key, grp.oldest().slot)
	}
	return t.find(key, 0)
}

// Apply executes one encoded entry. An entry from an epoch other than the current one only advances
// the applied index and sets Result.Stale. An entry that cannot be decoded changes nothing and sets
// Result.Err, as does every later call, so an entry is never skipped.
//
// entry must not be modified during the call. Apply does not retain it.
func (t *Table) Apply(index uint64, entry []byte) Result {
	// Decode before taking the lock, so that readers wait only for the execution.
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

	// A stamp is valid only in the epoch whose base it was computed from. Before the first Takeover the table's
	// epoch is 0, and no stamp is valid.
	takeover := len(e.Ops) == 1 && e.Ops[0].Kind == KindTakeover
	wrongEpoch := e.Epoch != t.state.epoch || e.Epoch == 0
	if !takeover && wrongEpoch {
		return Result{Index: index, Clock: t.state.clock, Stale: true}
	}
	if takeover {
		out := t.takeOver(index, e.Ops[0].Takeover)
		return Result{Index: index, Clock: t.state.clock, Outcomes: []Outcome{out}}
	}

	t.advanceClock(e.Stamp)
	return Result{Index: index, Clock: t.state.clock, Outcomes: t.executeAll(e.Ops)}
}

// takeOver starts a new epoch. It does not advance the clock: the new leader measures time from the
// clock value in this entry's Result.
func (t *Table) takeOver(index uint64, to *Takeover) Outcome {
	s := &t.state
	// The leader saw that no token had been issued, and the counter has not moved since. This must be checked before
	// the token floor raises the counter.
	noTokenIssued := to.Unused != 0 && to.Unused == s.lastToken

	s.epoch = index
	if to.TokenFloor <= MaxTokenFloor {
		s.lastToken = max(s.lastToken, to.TokenFloor)
	}
	if s.clusterID == ([16]byte{}) {
		s.clusterID = to.ClusterID
	}
	// The strings alias the entry. Staged and Unused are omitted, because they describe the entry, not the leader.
	s.leader = Takeover{
		NodeID:     strings.Clone(to.NodeID),
		ClientAddr: strings.Clone(to.ClientAddr),
		AdminAddr:  strings.Clone(to.AdminAddr),
		TokenFloor: to.TokenFloor,
		ClusterID:  to.ClusterID,
	}

	// Every Takeover ends the staging. It commits the grants only if all are there, so that a restore is atomic.
	staged := t.staged
	t.staged = nil
	if to.Staged > 0 && to.Staged == uint64(len(staged)) {
		return t.commitStaged(staged, noTokenIssued)
	}
	return Outcome{Code: TookOver}
}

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
		writable.copyColumns() // the keys are append-only, so they stay shared
		t.heap.set(int(sh.pos), writable)
	} else {
		writable.text = new(strings.Builder)
	}
	writable.gen = t.state.gen
	t.state.shards[i] = writable
	return writable
}

// insert stores a new grant. If the position is occupied, it must be by an exclusive grant, which is
// replaced.
func (t *Table) insert(at position, g *grantRecord) {
	t.put(at, g)
	if g.shared() {
		t.join(g)
	}
}

// put writes g to its shard, replacing the grant at that position, if any. It returns the row's index.
func (t *Table) put(at position, g *grantRecord) int {
	sh := t.mutableShard(shardOf(at.hash))
	oldDeadline := sh.deadline

	switch {
	case !at.occupied():
		at.index = sh.add(at.hash, g.key)
		t.count(g.key, g.holder, +1)
	case sh.holders[at.index] != g.holder: // with the same holder, as in a renewal, the totals do not change
		t.count(g.key, sh.holders[at.index], -1)
		t.count(g.key, g.holder, +1)
	}
	// A shorter lease must leave longestLease alone, because any value but 0 marks the table as extended.
	if lease := g.lease.duration(); lease > MaxLease {
		t.state.longestLease = max(t.state.longestLease, lease)
	}

	sh.set(at.index, g)
	t.heap.update(sh, oldDeadline)
	return at.index
}

// remove deletes g, which is stored at the given position.
func (t *Table) remove(at position, g *grantRecord) {
	sh := t.mutableShard(shardOf(at.hash))
	oldDeadline := sh.deadline
	t.count(g.key, g.holder, -1)
	sh.remove(at.index)
	t.heap.update(sh, oldDeadline)

	if g.shared() {
		t.leave(g)
	}
}

// maxReusedOps bounds the capacity that the decode buffer keeps between entries.
const maxReusedOps = 4096

// reset clears the operations, whose strings alias the encoded entry. It keeps their capacity for the next entry
// unless it is large.
func (e *Entry) reset() {
	if cap(e.Ops) > maxReusedOps {
		e.Ops = nil
	}
	clear(e.Ops)
}
